namespace GrainKeeper.Core.AtomicCommit.Grains;

/// <summary>
/// The list that a grain stores with its state, so that it applies no transaction twice. It names the last few
/// transactions. A watermark for each coordinator tree stands for all earlier ones.
/// </summary>
/// <remarks>
/// Transactions do not arrive in the order of their ids. So a grain stores an exemption before it votes on one below a
/// watermark, and a watermark rises only with the commit of the transaction that holds the lock. Therefore no
/// watermark covers a transaction between its vote and its commit.
/// <para>An exemption costs a second write. It is needed for a transaction that 16 others have overtaken, and while the
/// home tree has lower epochs than before, because it was restored with --keep-epoch.</para>
/// </remarks>
/// <param name="entries">The stored list.</param>
internal readonly struct FinishedTransactions(List<string> entries)
{
    /// <summary>The number of ids in a compacted list.</summary>
    public const int Recent = 16;

    /// <summary>The number of entries, besides watermarks, in a list that is not compacted.</summary>
    public const int MaxEntries = 1_000;

    private const char Watermark = '^';
    private const char Exemption = '?';
    private const char Undone = '!';

    /// <summary>Whether the list names a transaction as finished.</summary>
    public bool Names(string id) => entries.Contains(id);

    /// <summary>Whether a transaction counts as finished.</summary>
    public bool Covers(string id) => Names(id) || (IsBelowWatermark(id) && !entries.Contains(Exemption + id));

    /// <summary>Whether the state needs no change for a decision.</summary>
    public bool Includes(string id, Decision decision) =>
        Covers(id) || (decision == Decision.Abort && entries.Contains(Undone + id));

    /// <summary>Notes that a transaction below a watermark is not finished.</summary>
    public void Exempt(string id) => Add(Exemption + id);

    /// <summary>Notes that a vote was undone. A later leader may still prepare and commit the transaction.</summary>
    public void AddUndone(string id) => Add(Undone + id);

    /// <summary>Reverses <see cref="AddUndone"/>. Returns whether the list has changed.</summary>
    public bool RemoveUndone(string id) => entries.Remove(Undone + id);

    /// <summary>Adds an id, as all versions understand it.</summary>
    public void Add(string id)
    {
        entries.Add(id);
        if (entries.Count > MaxEntries && CountWatermarks() is var first && entries.Count - first > MaxEntries)
        {
            entries.RemoveAt(first);
        }
    }

    /// <summary>Replaces all but the last ids by watermarks. No other transaction may be prepared.</summary>
    public void Compact()
    {
        entries.RemoveAll(static entry => entry.StartsWith(Exemption));
        var first = CountWatermarks();
        var old = entries.GetRange(first, Math.Max(0, entries.Count - first - Recent));
        entries.RemoveRange(first, old.Count);
        foreach (var entry in old)
        {
            var id = entry.TrimStart(Undone);
            if (FindWatermark(id) is not (>= 0 and var index))
            {
                entries.Insert(0, Watermark + id);
            }
            else if (!IsBelowWatermark(id))
            {
                entries[index] = Watermark + id;
            }
        }
    }

    private static ReadOnlySpan<char> HomeOf(ReadOnlySpan<char> id) => id[..(id.IndexOf(':') + 1)];

    private static (long Incarnation, long Sequence) PositionOf(ReadOnlySpan<char> id)
    {
        var numbers = id[HomeOf(id).Length..];
        return numbers.IndexOf(':') is >= 0 and var colon
            && long.TryParse(numbers[..colon], out var incarnation)
            && long.TryParse(numbers[(colon + 1)..], out var sequence)
            ? (incarnation, sequence)
            : default;
    }

    private bool IsBelowWatermark(string id) =>
        FindWatermark(id) is >= 0 and var index && PositionOf(id).CompareTo(PositionOf(entries[index])) <= 0;

    private int CountWatermarks() =>
        entries.FindIndex(static entry => !entry.StartsWith(Watermark)) is >= 0 and var count ? count : entries.Count;

    private int FindWatermark(string id)
    {
        for (var i = 0; i < entries.Count && entries[i].StartsWith(Watermark); i++)
        {
            if (HomeOf(entries[i].AsSpan(1)).SequenceEqual(HomeOf(id)))
            {
                return i;
            }
        }

        return -1;
    }
}

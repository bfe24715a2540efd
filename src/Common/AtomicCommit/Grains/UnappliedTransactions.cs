namespace GrainKeeper.Common.AtomicCommit.Grains;

/// <summary>
/// The transactions that Orleans has forgotten at a state, although their rows or nodes may still appear: committed
/// writers, and readers that were asked to prepare. Each write of the state stores them. Not thread-safe.
/// </summary>
/// <remarks>
/// Orleans writes the timestamp of each read anyway, so a reader needs no further write. An outdated activation cannot
/// write, so its readers abort. The caller releases a reader after an abort, or with a one-way call after an applied
/// commit. If that call is lost, a waiting access reads the record.
/// <para>Readers that also insert a row lose no speed by being stored. Without a database, 64 readers of one state keep
/// 0.76 of their rate, and 16 readers of eight states 0.79. These are medians of three alternating runs of 2 to 3 s,
/// with one silo and one server on two processors.</para>
/// </remarks>
internal sealed class UnappliedTransactions
{
    /// <summary>The number of transactions at which a further reader waits before it prepares.</summary>
    public const int Limit = 1_000;

    private readonly Dictionary<string, Entry> _entries = [];

    public IEnumerable<UnappliedTransaction> All => _entries.Values.Select(e => e.Transaction);

    public bool IsFull => _entries.Count >= Limit;

    /// <summary>Returns the id of a record for which an access must wait, or null.</summary>
    /// <param name="isExclusive">Whether it updates or reads exclusively.</param>
    /// <param name="siblings">See <see cref="GrainBranch.Siblings"/>.</param>
    public string? FindConflict(bool isExclusive, IReadOnlySet<string>? siblings = null) =>
        All.Where(t => siblings?.Contains(t.RecordId) != true)
            .FirstOrDefault(t => isExclusive || !t.IsShared)?.RecordId;

    /// <summary>Adds a transaction. Returns false if it is known.</summary>
    /// <param name="transaction">The transaction.</param>
    /// <param name="now">The time in milliseconds.</param>
    /// <param name="reader">Orleans' id of a reader that prepares in this activation.</param>
    public bool TryAdd(UnappliedTransaction transaction, long now, Guid? reader = null) =>
        _entries.TryAdd(transaction.RecordId, new(transaction, reader) { AskAt = now + EnlistedState.InquiryInterval });

    /// <summary>Notes that a successful write has contained these transactions.</summary>
    public void Stored(IEnumerable<UnappliedTransaction> transactions)
    {
        foreach (var transaction in transactions)
        {
            _entries.GetValueOrDefault(transaction.RecordId)?.IsStored = true;
        }
    }

    /// <summary>Whether a reader may vote Yes: each activation that can still write knows it.</summary>
    public bool IsStored(Guid reader) => Find(reader) is { IsStored: true };

    /// <summary>Removes a transaction that has aborted, or whose rows and nodes are visible.</summary>
    public void Remove(string recordId) => _entries.Remove(recordId);

    /// <inheritdoc cref="Remove(string)"/>
    public void Remove(Guid reader)
    {
        if (Find(reader) is { } entry)
        {
            Remove(entry.Transaction.RecordId);
        }
    }

    /// <summary>Returns the records to read although no access waits, because a caller may never report.</summary>
    public List<string> TakeDue(long now)
    {
        List<Entry> due = [.. _entries.Values.Where(e => e.AskAt <= now)];
        due.ForEach(e => e.AskAt = now + EnlistedState.InquiryInterval);
        return due.ConvertAll(e => e.Transaction.RecordId);
    }

    private Entry? Find(Guid reader) => _entries.Values.FirstOrDefault(e => e.Reader == reader);

    private sealed record Entry(UnappliedTransaction Transaction, Guid? Reader)
    {
        public long AskAt { get; set; }

        public bool IsStored { get; set; }
    }
}

/// <summary>A transaction whose rows or nodes may still appear.</summary>
/// <param name="RecordId">The id of its record.</param>
/// <param name="IsShared">Whether it has only read the state, without an exclusive lock.</param>
internal sealed record UnappliedTransaction(string RecordId, bool IsShared = false);

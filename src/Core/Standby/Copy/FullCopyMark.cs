using GrainKeeper.Core.Replica;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// States that one tree of a standby's server may be newer than the others. A full copy contains finished transactions
/// without their records, so the other trees cannot complete them. The mark lasts until all trees have caught up. The
/// host stores <see cref="IsSet"/>, because the trees themselves do not show it after a restart.
/// </summary>
/// <remarks>
/// A server stores the mark before it writes a received state, or a transaction that has not waited for another tree.
/// If it cannot, it ends.
/// </remarks>
/// <param name="wasSet">The stored value.</param>
/// <param name="startedAt">Monotonic ms of the server's start.</param>
internal sealed class FullCopyMark(bool wasSet, long startedAt)
{
    private readonly Dictionary<string, long> _received = new(StringComparer.Ordinal);
    private long? _since = wasSet ? startedAt : null;
    private long _completeAt = long.MinValue;

    public bool IsSet => _since is not null || _received.Count > 0;

    /// <summary>Whether the leaders' reports show a newer tree. An abandoned wait causes that without a copy.</summary>
    public static bool ShowsNewerTree(IReadOnlyList<StandbyStatus?> trees) =>
        trees.Min(t => t is { CompleteUntil: > 0 } ? t.CompleteUntil : (long?)null)
            < trees.Max(t => t?.InconsistentUntil);

    /// <summary>Call it, and store the mark, before a replica writes a received state.</summary>
    public void OnStateReceived(string name, StandbyStatus? tree, long now)
    {
        if (tree is { IsUnchecked: true })
        {
            _received[name] = now;
        }
    }

    /// <summary>Call it, and store the mark, for <see cref="ReplicaEffect.CopyJudged"/>.</summary>
    public void OnJudged(string name, bool mayBeNewer, long now)
    {
        _received.Remove(name);
        if (mayBeNewer)
        {
            _received[name] = now;
        }
    }

    /// <summary>Call it, and store the mark, for <see cref="ReplicaEffect.TreeOvertook"/>.</summary>
    public void OnOvertaken(long at) => _since = at > (_since ?? _completeAt) ? at : _since;

    /// <summary>Sets or removes the mark.</summary>
    /// <param name="trees">This server's replicas of all listed trees; null for one that does not answer.</param>
    /// <param name="serves">Whether all of them serve clients.</param>
    /// <param name="askedAt">Monotonic ms before these values were read.</param>
    public void Update(IReadOnlyList<StandbyStatus?> trees, bool serves, long askedAt)
    {
        var since = _received.Values.Select(at => (long?)at).Append(_since).Max();
        if (!serves && ShowsNewerTree(trees))
        {
            _since = since ?? askedAt;
        }
        else if (serves ? askedAt > since : trees.All(t => t?.CompleteAt >= since))
        {
            (_since, _completeAt) = (null, trees.Min(t => t?.CompleteAt) ?? _completeAt);
            _received.Clear();
        }
    }
}

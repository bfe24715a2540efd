using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica.Reconfiguration;

/// <summary>
/// On a leader: keeps participants from voting in a Paxos Commit whose acceptors have been removed, or are about to be.
/// A removal waits for those that have voted, and so succeeds although new transactions begin all the time.
/// </summary>
/// <remarks>
/// For the lifetime of its report, a tree other than the root tree refuses first votes that any one change could
/// endanger. Reports are not logged, so with reconfigEnabled a new leader does the same after its election. With the
/// default number of acceptors, these refusals occur only with six, eight or a larger even number of voters.
/// </remarks>
internal sealed class PaxosVoteGate(ReplicaState state, ZabPeer peer)
{
    /// <summary>Milliseconds for which a removal waits.</summary>
    private const int DrainTime = 2_000;

    /// <summary>Milliseconds between its attempts.</summary>
    private const int RetryTime = 20;

    /// <summary>Milliseconds after a report within which the root tree changes the list, or gives up.</summary>
    private const int ReportLifetime = 10_000;

    private readonly Queue<(Zxid Zxid, TransactionId Id, IReadOnlyList<ServerId> Sites)> _proposed = new();
    private QuorumConfiguration? _next;
    private long? _drainsUntil;
    private long? _reportedUntil;
    private bool _isWaiting;

    /// <summary>Monotonic ms at which <see cref="TakeRetry"/> is due.</summary>
    public long NextDeadline { get; private set; } = long.MaxValue;

    /// <summary>The acceptors of the unfinished transactions, including votes that are only proposed.</summary>
    public IEnumerable<IReadOnlyList<ServerId>> Acceptors => LedTree
        .AcceptorsOf(state.TransactionRecordTable.Unsettled)
        .Concat(_proposed.Where(p => p.Zxid > state.LastApplied).Select(p => p.Sites));

    /// <summary>
    /// In another tree than the root tree: returns <see cref="Acceptors"/> for a change of servers. The new list is
    /// unknown here, so until it ends this leadership, votes that any one change could endanger are refused.
    /// </summary>
    public IReadOnlyList<IReadOnlyList<ServerId>> Report(long now)
    {
        AssumeReport(now);
        return [.. Acceptors.DistinctBy(sites => string.Join(',', sites))];
    }

    /// <summary>Refuses the same votes as after <see cref="Report"/>.</summary>
    public void AssumeReport(long now) => _reportedUntil = now + ReportLifetime;

    /// <summary>Notes a requested list. Returns whether the request should wait for transactions.</summary>
    /// <param name="next">The list.</param>
    /// <param name="mayWait">Whether the request can wait.</param>
    /// <param name="now">The monotonic time.</param>
    public bool MustWait(QuorumConfiguration next, bool mayWait, long now)
    {
        var until = _drainsUntil is { } known && now < known + DrainTime ? known : now + DrainTime;
        _isWaiting = mayWait && now < until
            && Acceptors.Any(sites => ServerChangeGuard.Endangers(peer.Configuration, next, sites));
        (_next, _drainsUntil) = (next, _isWaiting ? until : null);
        NextDeadline = _isWaiting ? now + RetryTime : NextDeadline;
        return _isWaiting;
    }

    /// <summary>Returns true once after <see cref="MustWait"/> has returned true.</summary>
    public bool TakeWaiting()
    {
        var isWaiting = _isWaiting;
        _isWaiting = false;
        return isWaiting;
    }

    /// <summary>Returns true once when a waiting removal should be tried again.</summary>
    public bool TakeRetry(long now)
    {
        var isDue = now >= NextDeadline;
        NextDeadline = isDue ? long.MaxValue : NextDeadline;
        return isDue;
    }

    /// <summary>Admits a record that will be proposed with a zxid, or returns why it is refused.</summary>
    public string? Admit(KeyedTransactionRecord entry, Zxid zxid, long now)
    {
        if (LedTree.SitesOf(entry.Record) is not { Count: > 0 } numbers)
        {
            return null;
        }

        while (_proposed.TryPeek(out var oldest) && oldest.Zxid <= state.LastApplied)
        {
            _proposed.Dequeue();
        }

        ServerId[] sites = [.. numbers.Select(site => new ServerId(site))];
        var next = now < _drainsUntil || peer.IsReconfiguring ? _next : null;
        var hasMajority = AcceptorCount.HasMajority(peer.Configuration, sites)
            && (next is null || AcceptorCount.HasMajority(next, sites));

        // A transaction that already holds locks here ends sooner if its other participants can vote.
        if (!hasMajority && !HasVoted(entry.Id))
        {
            return $"most of the acceptors {string.Join(", ", sites)} leave the ensemble: begin another transaction";
        }

        if (now < _reportedUntil && IsFragile(sites) && !HasVoted(entry.Id))
        {
            return $"the servers may be changing, which could remove most of the acceptors {string.Join(", ", sites)}"
                + ": begin another transaction in some seconds, or use more acceptors";
        }

        _proposed.Enqueue((zxid, entry.Id, sites));
        return null;
    }

    // With several trees, three voters must stay, and old and new majorities must overlap.
    private bool IsFragile(ServerId[] sites)
    {
        var voters = peer.Configuration.Participants;
        var removable = Math.Clamp(voters.Count - 3, 0, voters.Count % 2 == 0 ? 2 : 1);
        return sites.Count(voters.Contains) - removable <= sites.Length / 2;
    }

    private bool HasVoted(TransactionId id) => _proposed.Any(p => p.Id == id)
        || state.TransactionRecordTable.Unsettled.Any(role => role.Key.Id == id && role.IsOpen);
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Knows what the connected servers have of the tree, and decides which of two histories must stop. Elections cannot
/// show this: a server with damaged data, another role or another server list takes no part in them.
/// </summary>
/// <remarks>
/// A server stops if the servers of other histories are a quorum of its list. With different lists, each history can
/// have a quorum. A server then stops for a serving history with a newer list; then with more voters; then with later
/// transactions. It continues only when those servers report that they have discarded that history, not when they are
/// merely unreachable. If a loss separates two histories, lists do not count: a server stops for a successor that
/// serves at an address in its own list, and continues only at the operator's order.
/// <para>A server of another fork is admitted only at its listed address, so it displaces no server. A restore counts
/// as a later fork if it has founded the ensemble, its backup is of 0.6.0 or later, and no other loss has followed. A
/// copy whose loss is only declared may join a later fork that serves, so marked copies can start in any order. An
/// undeclared copy can win an election: to one voter it looks like a server that has continued with the third. When a
/// stopped root tree is set aside, the server's other trees stay stopped, and its acceptor forgets its horizon.</para>
/// </remarks>
internal sealed class PeerSurvey(ZabPeer peer)
{
    private readonly SortedDictionary<ServerId, ReplicaSummary?> _connected = [];
    private readonly SortedDictionary<ServerId, Rival> _rivals = [];
    private readonly HashSet<ServerId> _elsewhere = [];

    /// <summary>The last report of each connected server.</summary>
    public IEnumerable<ReplicaSummary> Connected => _connected.Values.OfType<ReplicaSummary>();

    /// <summary>Names the servers of another history, with the remedy; null if none is known.</summary>
    public string? Conflict => _rivals.Count == 0 || Rivals is not [_, ..] rivals ? null
        : $"two histories have met: server {string.Join(", ", rivals.Select(r => r.Server))} has data of another "
            + $"origin than server {peer.Self}. Run 'gk recover' to choose one (docs/use/recovery.md)";

    private List<Rival> Rivals => [.. _rivals.Values.Where(r =>
        r.History != peer.HistoryId || (r.Branch is { } branch ? peer.Branch.Excludes(branch) : r.IsRecalled))];

    private bool HasStopped => peer.Condition == ReplicaCondition.Foreign;

    private bool Serves => peer.Phase == ZabPhase.Broadcast;

    /// <summary>Explains an election that cannot end, because too many voters are damaged; otherwise null.</summary>
    public string? FindLackOfCopies()
    {
        // An election needs no quorum of a proposed list, so such a lack shows only in discovery.
        var (list, lists) = (peer.Configuration, peer.History.Configurations);
        if (peer.Role != ReplicaRole.Looking && !(lists.IsAnyPending && peer.Phase == ZabPhase.Discovery))
        {
            return null;
        }

        var damaged = Connected
            .Where(s => s.Condition.NeedsCopy() && s.ProvesHistory(list) && s.Condition != ReplicaCondition.Empty)
            .Select(s => s.Server).Where(lists.IsParticipant).ToList();
        return damaged.Count == 0 || lists.IsQuorumWithout(damaged) ? null
            : $"server {string.Join(", ", damaged)} has damaged data, and the others are no majority: run 'gk recover'";
    }

    /// <summary>Whether both servers have the same history.</summary>
    public bool IsSettled(ServerId server) => Serves && !_rivals.ContainsKey(server)
        && _connected.GetValueOrDefault(server) is { Condition: ReplicaCondition.Complete } other
        && other.History == peer.HistoryId && other.History != HistoryId.None;

    /// <summary>Records a report; null if the server has disconnected.</summary>
    public void Note(ServerId server, ReplicaSummary? other, bool isElsewhere)
    {
        _ = isElsewhere && peer.Configuration.Contains(server) ? _elsewhere.Add(server) : _elsewhere.Remove(server);
        _connected[server] = other;
        if (other is { Serves: true } && other.History == peer.HistoryId && other.History != HistoryId.None)
        {
            // The files are back in their own ensemble, where servers of the other one may never report.
            _rivals.Values.Where(r => r.IsRecalled && !r.Succeeds && !peer.Configuration.Contains(r.Server)).ToList()
                .ForEach(r => _rivals.Remove(r.Server));
        }

        _rivals.Remove(server, out var before);
        if (Judge(other, HasStopped ? before : null) is { } rival)
        {
            _rivals[server] = rival;
        }
    }

    /// <summary>Returns the servers of other histories, for <see cref="Recall"/>.</summary>
    public StoredRival[] ToStored() => [.. Rivals.Select(r => new StoredRival(r.Server, r.History, Prevails(r)))];

    /// <summary>Restores the servers for which this one had stopped before its restart.</summary>
    public void Recall(IEnumerable<StoredRival> stored)
    {
        foreach (var (server, history, prevails) in stored)
        {
            var succeeds = prevails && history == peer.HistoryId;
            _rivals[server] = new Rival(server, history, prevails, Summary: null, null, succeeds) { IsRecalled = true };
        }
    }

    /// <summary>Records that ZAB has met a server whose history is another one, and has a quorum.</summary>
    public void NoteQuorumOf(ServerId server, HistoryId history) =>
        _rivals[server] = new Rival(server, history, HasServed: true, _rivals.GetValueOrDefault(server)?.Summary);

    /// <summary>Records the branch of a leader that has refused this server.</summary>
    public void NoteBranch(ServerId server, HistoryBranch branch) => _rivals[server] =
        peer.Branch.IsAheadOf(branch) && !peer.Branch.Excludes(branch)
            ? new(server, peer.HistoryId, HasServed: true, Summary: null, Succeeds: true) { IsRecalled = true }
            : RivalOf(server, branch);

    /// <summary>Records a <see cref="ZabInput.LossReported"/>.</summary>
    public void NoteSuccessor(ServerId server, Epoch loss) =>
        _rivals[server] = RivalOf(server, new(loss, loss, loss, Serves: true)) with { Succeeds = true };

    /// <summary>Keeps only what the connected servers report now.</summary>
    public void ForgetEarlierReports()
    {
        _rivals.Clear();
        foreach (var rival in Connected.Select(other => Judge(other, null)).OfType<Rival>())
        {
            _rivals[rival.Server] = rival;
        }
    }

    /// <summary>Returns a server for whose history this one must stop, or null.</summary>
    public Rival? FindPrevailing()
    {
        var rivals = Rivals;
        var isOutvoted = !Serves && peer.History.Configurations.IsQuorum([.. rivals.Select(r => r.Server)]);
        return rivals.Find(r => r.Succeeds) ?? (isOutvoted ? rivals[0] : rivals.Find(Prevails));
    }

    private bool Prevails(Rival rival) => rival.Succeeds || (rival.HasServed && Outranks(rival.Summary)
        && !(Serves && _elsewhere.Contains(rival.Server))
        && (peer.History.Loss == default || rival.History != peer.History.Loss.History));

    private Rival RivalOf(ServerId server, HistoryBranch branch)
    {
        var succeeds = branch is { Serves: true, HasBegun: true } && branch.Loss > peer.Branch.Loss
            && peer.Configuration.Contains(server) && !_elsewhere.Contains(server);
        return new(server, peer.HistoryId, HasServed: false, Summary: null, branch, succeeds);
    }

    private Rival? Judge(ReplicaSummary? other, Rival? before)
    {
        if (other is null or { Condition: ReplicaCondition.Unknown })
        {
            return before;
        }

        // Lost machines that return to the successor's addresses must not release each other.
        if (before is { Succeeds: true } && before.Branch?.Loss != peer.Branch.Loss)
        {
            return before;
        }

        if (other.History == peer.HistoryId && !other.Condition.NeedsCopy()
            && peer.Branch.Excludes(HistoryBranch.Of(other)))
        {
            return RivalOf(other.Server, HistoryBranch.Of(other));
        }

        if (other.Condition.NeedsCopy() || (other.LastZxid == Zxid.Zero && !other.Serves))
        {
            return null;
        }

        if (other.History == HistoryId.None || peer.HistoryId == HistoryId.None)
        {
            // Only ZAB has the evidence for data without an identity. After a restart it must check again.
            return before is { IsRecalled: true } && other.History != before.History ? null : before;
        }

        // A server without transactions adopts another identity when it follows.
        var mayAdopt = peer.LastLogged == Zxid.Zero && !Serves && !HasStopped;
        var hasServed = other.Serves || (before?.HasServed == true && other.Condition != ReplicaCondition.Foreign);
        return other.History == peer.HistoryId || mayAdopt ? null
            : other.Loss.History != peer.HistoryId ? new(other.Server, other.History, hasServed, other)
            : RivalOf(other.Server, HistoryBranch.Of(other)) is { Succeeds: true } restored ? restored
            : new(other.Server, other.History, HasServed: false, other);
    }

    private bool Outranks(ReplicaSummary? other)
    {
        var own = peer.Configuration;
        if (other?.Configuration is not { } list || list.Members.SequenceEqual(own.Members))
        {
            // One list has only one quorum. If this server is in it, the report is out of date.
            return !Serves;
        }

        return (list.Version, list.Participants.Count, other.LastZxid, other.History.Value)
            .CompareTo((own.Version, own.Participants.Count, peer.LastLogged, peer.HistoryId.Value)) > 0;
    }

    /// <summary>A server with another history or branch. It succeeds this server's if it serves after a loss.</summary>
    internal sealed record Rival(
        ServerId Server,
        HistoryId History,
        bool HasServed,
        ReplicaSummary? Summary,
        HistoryBranch? Branch = null,
        bool Succeeds = false)
    {
        /// <summary>Whether it is known only from before this server's restart, or from a leader's proof.</summary>
        public bool IsRecalled { get; init; }
    }
}

/// <summary>A server of another history, as a replica that has stopped for that history stores it.</summary>
/// <param name="Server">The server.</param>
/// <param name="History">Its history.</param>
/// <param name="Prevails">Whether the replica must stop for it even if such servers are no quorum.</param>
internal readonly record struct StoredRival(ServerId Server, HistoryId History, bool Prevails);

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
/// merely unreachable.
/// </remarks>
internal sealed class PeerSurvey(ZabPeer peer)
{
    private readonly SortedDictionary<ServerId, ReplicaSummary> _connected = [];
    private readonly SortedDictionary<ServerId, Rival> _rivals = [];

    /// <summary>The last report of each connected server.</summary>
    public IEnumerable<ReplicaSummary> Connected => _connected.Values;

    /// <summary>Names the servers of another history, with the remedy; null if none is known.</summary>
    public string? Conflict => _rivals.Count == 0 ? null
        : $"two histories have met: server {string.Join(", ", _rivals.Keys)} has data of another origin than server "
            + $"{peer.Self}. Run 'gk recover' to choose one (docs/use/recovery.md)";

    private bool HasStopped => peer.Condition == ReplicaCondition.Foreign;

    private bool Serves => peer.Phase == ZabPhase.Broadcast;

    public bool IsConnected(ServerId server) => _connected.ContainsKey(server);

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

    /// <summary>Whether both servers have the same history, as far as the peer's version can report it.</summary>
    public bool IsSettled(ServerId server) => Serves && !_rivals.ContainsKey(server)
        && _connected.GetValueOrDefault(server) is { Condition: ReplicaCondition.Complete } other
        && (other.Configuration is null || (other.History == peer.HistoryId && other.History != HistoryId.None));

    /// <summary>Records a report; null if the server has disconnected.</summary>
    public void Note(ServerId server, ReplicaSummary? other)
    {
        if (other is null)
        {
            _connected.Remove(server);
        }
        else
        {
            _connected[server] = other;
        }

        if (other is { Serves: true } && other.History == peer.HistoryId && other.History != HistoryId.None)
        {
            // The files are back in their own ensemble, where servers of the other one may never report.
            _rivals.Values.Where(r => r.IsRecalled && !peer.Configuration.Contains(r.Server)).ToList()
                .ForEach(r => _rivals.Remove(r.Server));
        }

        _rivals.Remove(server, out var before);
        if (Judge(other, HasStopped ? before : null) is { } rival)
        {
            _rivals[server] = rival;
        }
    }

    /// <summary>Returns the servers of other histories, for <see cref="Recall"/>.</summary>
    public StoredRival[] ToStored() =>
        [.. _rivals.Values.Select(r => new StoredRival(r.Server, r.History, r.HasServed && Outranks(r.Summary)))];

    /// <summary>Restores the servers for which this one had stopped before its restart.</summary>
    public void Recall(IEnumerable<StoredRival> stored)
    {
        foreach (var (server, history, prevails) in stored)
        {
            _rivals[server] = new Rival(server, history, prevails, Summary: null) { IsRecalled = true };
        }
    }

    /// <summary>Records that ZAB has met a server whose history is another one, and has a quorum.</summary>
    public void NoteQuorumOf(ServerId server, HistoryId history) =>
        _rivals[server] = new Rival(server, history, HasServed: true, _rivals.GetValueOrDefault(server)?.Summary);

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
        var rivals = _rivals.Values.Where(r => r.History != peer.HistoryId).ToList();
        return !Serves && peer.History.Configurations.IsQuorum([.. rivals.Select(r => r.Server)])
            ? rivals[0]
            : rivals.Find(r => r.HasServed && Outranks(r.Summary));
    }

    private Rival? Judge(ReplicaSummary? other, Rival? before)
    {
        if (other is null or { Condition: ReplicaCondition.Unknown })
        {
            return before;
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
        return other.History == peer.HistoryId || mayAdopt ? null : new(other.Server, other.History, hasServed, other);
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

    /// <summary>A server with another history.</summary>
    internal sealed record Rival(ServerId Server, HistoryId History, bool HasServed, ReplicaSummary? Summary)
    {
        /// <summary>Whether it is known only from before this server's restart.</summary>
        public bool IsRecalled { get; init; }
    }
}

/// <summary>A server of another history, as a replica that has stopped for that history stores it.</summary>
/// <param name="Server">The server.</param>
/// <param name="History">Its history.</param>
/// <param name="Prevails">Whether the replica must stop for it even if such servers are no quorum.</param>
public readonly record struct StoredRival(ServerId Server, HistoryId History, bool Prevails);

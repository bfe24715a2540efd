using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Inspection;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Inspection;

/// <summary>Begins the scans of one replica for one caller. Use it only between the steps of the replica.</summary>
internal sealed class ReplicaInspector
{
    private readonly ReplicaState _state;
    private readonly ConnectedClients _connections;
    private readonly Lineage _lineage;
    private readonly Credentials _caller;

    internal ReplicaInspector(ReplicaState state, ConnectedClients connections, Lineage lineage, Credentials caller) =>
        (_state, _connections, _lineage, _caller) = (state, connections, lineage, caller);

    /// <summary>Scans a tiny tree, so that no write waits while the code of a step is compiled. Any thread.</summary>
    public static void WarmUp()
    {
        var tree = new DataTree();
        foreach (var path in new[] { "/lock-0000000000"u8.ToArray(), "/lock-0000000001"u8.ToArray() })
        {
            var node = tree.Store.Add(path);
            tree.Store.SetValues(node, [], false, tree.Store[0].Acl, NodeKind.Ephemeral, lifetime: 1);
            tree.Store.Link(0, node);
        }

        new UsageScan(tree, Credentials.None, "/"u8.ToArray(), limit: 2, byNodes: false).Step();
        new LockScan(tree, Credentials.None, "/"u8.ToArray(), limit: 2, wall: 0).Step();
    }

    /// <summary>Returns Ok if the caller may read a node, and otherwise NoNode or NoAuth.</summary>
    public ErrorCode Check(byte[] path) => !_state.Tree.TryFind(path, out var node) ? ErrorCode.NoNode
        : new Visibility(_caller).MayRead(node.Acl) ? ErrorCode.Ok : ErrorCode.NoAuth;

    /// <summary>Finds the largest subtrees of a node, by memory or by nodes.</summary>
    public UsageScan ScanUsage(byte[] path, int limit, bool byNodes) => new(_state.Tree, _caller, path, limit, byNodes);

    /// <summary>Finds the locks at and below a node: all, or those of a session.</summary>
    public LockScan ScanLocks(byte[] path, int limit, Now now, long session = 0) =>
        new(_state.Tree, _caller, path, limit, now.Wall) { Session = session };

    /// <summary>Sums up the operations of this server's clients.</summary>
    public TrafficScan ScanTraffic(Now now) => new(_state, _caller, _connections.Traffic, now.Monotonic);

    /// <summary>Describes the given sessions, or all, each with a limited number of paths.</summary>
    public SessionScan ScanSessions(long[]? sessions, int maxPaths) =>
        ScanSessions(sessions, maxPaths, exactPaths: false);

    /// <summary>The same. Exact paths are neither cut nor made printable.</summary>
    internal SessionScan ScanSessions(long[]? sessions, int maxPaths, bool exactPaths) =>
        new(_state, _caller, _connections, sessions, maxPaths) { HasExactPaths = exactPaths };

    /// <summary>Whether the caller may change the ACL of <c>/</c>.</summary>
    internal bool OwnsRoot() => new Visibility(_caller).Allows(_state.Tree.Root.Acl, Permissions.Admin);

    internal ProtectionScan ScanProtection(string? administrator) => new(_state, _caller, administrator);

    internal ChrootScan ScanChroots(byte[] top, string? record, int limit) => new(_state, _caller, top, record, limit);

    internal RecordScan ScanRecords(long wall, Action<StoredRecord> found) =>
        new(_state, _caller, _lineage, wall, found);
}

/// <summary>Describes sessions. Only the server of a session's client knows its connection and watches.</summary>
internal sealed class SessionScan : TreeScan
{
    private const int MaxExaminedPaths = 2_000;

    private readonly ReplicaState _state;
    private readonly ConnectedClients _connections;
    private readonly long[]? _sessions;
    private readonly int _maxPaths;
    private readonly List<SessionDetails> _result = [];

    internal SessionScan(
        ReplicaState state, Credentials caller, ConnectedClients connections, long[]? sessions, int maxPaths)
        : base(state.Tree, caller) =>
        (_state, _connections, _sessions, _maxPaths) = (state, connections, sessions, maxPaths);

    /// <summary>The sessions that exist. Only those that are connected to this server have a client.</summary>
    public IReadOnlyList<SessionDetails> Result => _result;

    internal bool HasExactPaths { get; init; }

    private protected override IEnumerable<int> Run()
    {
        foreach (var session in _sessions ?? _state.Sessions.ToArray().Select(s => s.Key))
        {
            if (_state.Sessions.TryGetTimeout(session, out var timeout))
            {
                _result.Add(Describe(session, timeout));
            }

            if (Spend(CostOfNode))
            {
                yield return Pause;
            }
        }
    }

    private SessionDetails Describe(long session, int timeout)
    {
        var client = _connections.FindSession(session);
        var ephemerals = _state.Tree.EphemeralsOf(session);
        var details = new SessionDetails(session, timeout, ephemerals.Count, _connections.Revoked.ContainsKey(session))
        {
            Client = client?.Description,
            Waiting = client?.Pipeline.Count,
            Watches = client is null ? null : _connections.Watches.CountOf(client.Id.Value),
        };
        if (_maxPaths == 0)
        {
            return details;
        }

        var (nodes, watched) = (new List<string>(), new List<string>());
        var owned = ephemerals.GetEnumerator();
        for (var i = 0; i < MaxExaminedPaths && owned.MoveNext(); i++)
        {
            Add(nodes, owned.Current.Path);
        }

        if (client is not null)
        {
            _connections.Watches.Visit(client.Id.Value, (path, _) => Add(watched, path), MaxExaminedPaths);
        }

        return details with
        {
            Nodes = [.. nodes.Order(StringComparer.Ordinal)], Watched = [.. watched.Order(StringComparer.Ordinal)],
        };
    }

    private void Add(List<string> paths, ReadOnlySpan<byte> path)
    {
        Spend(CostOfNode);
        if (paths.Count < _maxPaths && Visibility.VisibleLength(_state, path) == path.Length)
        {
            paths.Add(HasExactPaths ? Encoding.UTF8.GetString(path) : TextOf(path));
        }
    }
}

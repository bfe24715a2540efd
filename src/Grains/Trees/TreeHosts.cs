using System.Collections.Concurrent;
using System.Net;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Storage;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Grains.Trees;

/// <summary>The trees that run on this server. Thread-safe.</summary>
/// <param name="options">The server's options.</param>
internal sealed class TreeHosts(GrainKeeperServerOptions options) : IReplicaConnections, ITreeStatusSource, ITreeViewer, ITreeTransfer, ITreeEditor
{
    /// <summary>The maximum number of a session's watched paths in reports.</summary>
    private const int MaxPaths = 20;

    private readonly ConcurrentDictionary<string, TreeHost> _trees = new(StringComparer.Ordinal);
    private volatile string[] _names = [];
    private volatile bool _areAllStarted;

    /// <summary>The trees with unfinished transactions.</summary>
    public TreeUsage Use { get; } = new();

    /// <summary>The amount of data by which the trees may still grow.</summary>
    public DataCapacity Capacity { get; } = new(options.Limits);

    /// <summary>Records messages between servers for display to users.</summary>
    public MessageTrace Trace { get; } = new(TimeProvider.System);

    /// <summary>The clock for timestamps of the replicas' transactions.</summary>
    public WallClock Clock { get; } = new();

    /// <summary>The state of the pair of ensembles.</summary>
    public RootStandby Standby { get; } = new() { CopyMark = new(options.DataDirectory) };

    /// <summary>The names, sorted.</summary>
    public string[] Names => _names;

    /// <summary>The names of the trees with a damaged replica on this server, sorted.</summary>
    public string[] Damaged => [.. _trees.Values.Where(t => t.Replica?.Damage is not null).Select(t => t.Context.Tree).Order(StringComparer.Ordinal)];

    /// <inheritdoc cref="Contracts.Servers.ServerStatus.IncompleteTrees"/>
    public string[] Incomplete =>
    [
        .. _names.Where(tree => Find(tree)?.Replica?.Leader is null && (GetCondition(tree) != ReplicaCondition.Complete
            || GetLatestSample(tree)?.Status is { Phase: ZabPhase.Synchronization, Role: not ReplicaRole.Leading })),
    ];

    /// <summary>Whether the trees of a committed list have been added since the root tree was loaded.</summary>
    public bool AreAllStarted
    {
        get => _areAllStarted;
        set => _areAllStarted = value;
    }

    /// <summary>Called for every replica that is started. Set it before the first tree is added.</summary>
    public Action<TreeHost, ReplicaHost>? ReplicaStarted { get; set; }

    /// <summary>The files of trees that the root tree no longer lists; null before the trees start.</summary>
    public UnlistedTrees? Unlisted { get; set; }

    /// <summary>The other trees that have files here. They run only if the root tree lists them.</summary>
    public IReadOnlyList<ListedTree> Stored { get; set; } = [];

    /// <summary>Names the trees in which acknowledged writes may be set aside; null if there are none.</summary>
    public string? SetAsideWarning =>
        _names.Where(name => Find(name)?.Replica?.Storage?.Engine.Alarms > 0)
            .Union(Unlisted?.Lost.Select(d => TreeName.OfDirectory(Path.GetFileName(d))) ?? [])
            .ToArray() is [_, ..] names
            ? $"writes that may have been acknowledged are set aside in tree {string.Join(", ", names)}: "
                + "save them with 'gk log export' on that server"
            : null;

    /// <summary>Called when a deleted tree has stopped, before another one with its name starts.</summary>
    public Func<string, Task> TreeDeleted { get; set; } = _ => Task.CompletedTask;

    public IEnumerable<TreeHost> All => _trees.Values;

    public TreeHost? Find(string tree) => _trees.GetValueOrDefault(tree);

    /// <summary>Finds the replica that has a tree's data; null on a witness, which has none.</summary>
    private ReplicaHost? FindData(string tree) => options.IsWitness ? null : Find(tree)?.Replica;

    public void Add(TreeHost server)
    {
        server.ReplicaStarted = ReplicaStarted;
        _trees[server.Context.Tree] = server;
        _names = [.. _trees.Keys.Order(StringComparer.Ordinal)];
    }

    public void Remove(TreeHost server)
    {
        _trees.TryRemove(new KeyValuePair<string, TreeHost>(server.Context.Tree, server));
        _names = [.. _trees.Keys.Order(StringComparer.Ordinal)];
    }

    /// <inheritdoc/>
    IReadOnlyList<string> ITreeStatusSource.Trees => _names;

    /// <inheritdoc/>
    public bool IsLoaded(string tree) => Find(tree)?.Replica is { Incarnation: > 0 };

    /// <inheritdoc/>
    public TreeSample? GetLatestSample(string tree) => Find(tree)?.Replica?.Latest;

    /// <inheritdoc/>
    public string? GetDamage(string tree) => Find(tree)?.Replica?.Damage;

    /// <inheritdoc/>
    public ReplicaCondition GetCondition(string tree) => Find(tree)?.Replica?.Condition ?? ReplicaCondition.Unknown;

    /// <inheritdoc/>
    public long GetUnfinishedWriteTime(string tree) => Find(tree)?.Replica?.UnfinishedWriteTime ?? 0;

    /// <inheritdoc/>
    public string? OtherEnsemble => Standby.State.Record?.Remote.ClusterId;

    /// <inheritdoc/>
    public IReplicaConnection? Open(string tree, IPAddress address, string? certificate, IConnectionSink sink, int keptResults = 0) =>
        Find(tree)?.Replica?.Open(address, certificate, sink, keptResults);

    /// <inheritdoc/>
    public IReplicaConnection? Open(
        string tree, IPAddress address, string? certificate, IConnectionSink sink, int keptResults, ClientName? name) =>
        Find(tree)?.Replica?.Open(address, certificate, sink, keptResults, name: name);

    /// <summary>Returns the memory of all trees, and the size at which no more fit; zeros on a witness.</summary>
    public (long Size, long Capacity) MeasureData()
    {
        var size = All.Select(t => t.Replica?.Latest?.Status).OfType<ReplicaStatus>()
            .Sum(s => s.DataBytes + ((long)s.Nodes * DataTree.BytesOfNode));
        return options.IsWitness ? default
            : (size, size + Math.Max(0, Capacity.GetOwnAvailable(Environment.TickCount64)));
    }

    /// <inheritdoc/>
    public Task<ReplicaView?> InspectAsync(string tree, ReplicaReportParts parts, int limit, CancellationToken cancellationToken) =>
        Find(tree)?.Replica?.InspectAsync(parts, limit).WaitAsync(cancellationToken) ?? Task.FromResult<ReplicaView?>(null);

    /// <inheritdoc/>
    public async Task<NodeReport?> QueryNodeAsync(string tree, NodeQuery question, CancellationToken cancellationToken)
    {
        while (FindData(tree) is { } host)
        {
            var isSorting = false;
            var report = await host
                .InspectAsync(core =>
                {
                    isSorting = core.Queries.TrySortChildren(question);
                    return isSorting ? null : core.Queries.FindNode(question);
                })
                .WaitAsync(cancellationToken);
            if (!isSorting)
            {
                return report;
            }
        }

        return null;
    }

    /// <inheritdoc/>
    public Task<SessionPage?> ListSessionsAsync(string tree, Credentials caller, long from, int max, CancellationToken cancellationToken) =>
        FindData(tree)?.InspectAsync(core => core.Queries.ListSessions(caller, from, max, MaxPaths)).WaitAsync(cancellationToken) ?? Task.FromResult<SessionPage?>(null);

    /// <inheritdoc/>
    public Task<ReplicaState?> CopyAsync(string tree, CancellationToken cancellationToken) =>
        FindData(tree) is { } replica ? ReplicaStateCopier.CopyAsync(replica, cancellationToken) : Task.FromResult<ReplicaState?>(null);

    /// <inheritdoc/>
    public void BeginSnapshot(string tree) => Find(tree)?.Replica?.BeginSnapshot();

    /// <inheritdoc/>
    public IReplicaConnection? OpenInternal(string tree, IConnectionSink sink) => FindData(tree)?.Open(IPAddress.None, null, sink, caller: Credentials.Server);

    /// <inheritdoc/>
    public Task<HistoryReport?> ReadHistoryAsync(string tree, Credentials caller, HistoryQuery query, CancellationToken cancellationToken) =>
        FindData(tree)?.History.ReadAsync(caller, query).WaitAsync(cancellationToken) ?? Task.FromResult<HistoryReport?>(null);

    /// <inheritdoc/>
    public Task<NodeChangeResult> ChangeAsync(string tree, Credentials caller, OpCode type, ReadOnlyMemory<byte> request, CancellationToken cancellationToken) =>
        FindData(tree) is { Leader: not null } replica ? OneShotRequest.RunAsync(replica, caller, type, request, cancellationToken) : Task.FromResult(NodeChangeResult.NoLeader);
}

/// <summary>Changes nodes on behalf of users without a session. Thread-safe.</summary>
internal interface ITreeEditor
{
    /// <summary>Sends a request in a temporary session with the user's identity: ACLs, limits, quotas and the audit log apply as for any client.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="who">The user.</param>
    /// <param name="type">The type of the request.</param>
    /// <param name="request">The request's serialized record.</param>
    /// <param name="cancellationToken">Ends the wait. The request may still be executed.</param>
    Task<NodeChangeResult> ChangeAsync(string tree, Credentials who, OpCode type, ReadOnlyMemory<byte> request, CancellationToken cancellationToken);
}

/// <summary>The status of this server's trees, for administrators. Thread-safe.</summary>
internal interface ITreeStatusSource
{
    /// <summary>The names of the trees that run on this server, sorted; empty while the server starts.</summary>
    IReadOnlyList<string> Trees { get; }

    /// <summary>Whether the tree's replica has loaded its data from disk.</summary>
    bool IsLoaded(string tree);

    /// <summary>Returns a sample of the tree's replica, which is up to a second old; null while it is loading, and if this server has no replica.</summary>
    TreeSample? GetLatestSample(string tree);

    /// <summary>Returns the damage to the data of the tree's replica; null if it is undamaged.</summary>
    string? GetDamage(string tree);

    /// <summary>Returns the condition of the data of the tree's replica.</summary>
    ReplicaCondition GetCondition(string tree) => GetDamage(tree) is not null ? ReplicaCondition.Damaged
        : IsLoaded(tree) ? ReplicaCondition.Complete
        : ReplicaCondition.Unknown;

    /// <summary>The time in ms for which a tree's present disk write has not finished; 0 without one.</summary>
    long GetUnfinishedWriteTime(string tree) => 0;
}

/// <summary>Exports and imports whole trees, for the administrator. Thread-safe.</summary>
internal interface ITreeTransfer
{
    /// <summary>Copies the state after one transaction, while clients are served. Needs as much memory as the tree.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="cancellationToken">Ends the copy.</param>
    /// <returns>Null if this server does not serve the tree, or stops serving it.</returns>
    Task<ReplicaState?> CopyAsync(string tree, CancellationToken cancellationToken);

    /// <summary>Starts a snapshot on this server's disk, unless one is in progress.</summary>
    /// <param name="tree">The tree.</param>
    void BeginSnapshot(string tree);

    /// <summary>Opens an internal connection, to which no ACL applies.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="sink">Receives the frames sent to the connection.</param>
    /// <returns>Null if the tree is not running on this server.</returns>
    IReplicaConnection? OpenInternal(string tree, IConnectionSink sink);
}

/// <summary>Reads this server's replicas on behalf of users without a session. Works also without a leader. Thread-safe.</summary>
internal interface ITreeViewer
{
    /// <summary>Returns a node.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="question">The node, and the user's identity.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>Null if the tree is not running on this server, or its data is incomplete.</returns>
    Task<NodeReport?> QueryNodeAsync(string tree, NodeQuery question, CancellationToken cancellationToken);

    /// <summary>Returns the ensemble's sessions in a tree, ordered by id.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="who">The user.</param>
    /// <param name="from">The first id to include.</param>
    /// <param name="max">The maximum number of sessions.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>Null if the tree is not running on this server.</returns>
    Task<SessionPage?> ListSessionsAsync(string tree, Credentials who, long from, int max, CancellationToken cancellationToken);

    /// <summary>Returns the changes of a node, one part of the log at a time.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="who">The user.</param>
    /// <param name="query">The node, and the position from which to read.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>Null if the tree is not running on this server, or its log cannot be read.</returns>
    Task<HistoryReport?> ReadHistoryAsync(string tree, Credentials who, HistoryQuery query, CancellationToken cancellationToken);
}

/// <summary>The result of a change.</summary>
/// <param name="Error">The server's result; null if there was no reply.</param>
/// <param name="IsSent">Whether the change may have been executed although there was no reply.</param>
internal sealed record NodeChangeResult(ErrorCode? Error, bool IsSent)
{
    /// <summary>The tree has no leader or is not running on this server: the request was not sent.</summary>
    public static NodeChangeResult NoLeader { get; } = new(null, false);
}

/// <summary>A sample of a tree's replica, taken once a second.</summary>
/// <param name="Status">The replica's status.</param>
/// <param name="Report">The replica's counts, without lists.</param>
/// <param name="Storage">The counters of its storage.</param>
/// <param name="OldestInDoubt">
/// The start of the oldest transaction about which a participant is in doubt, in milliseconds since the Unix epoch; null if no participant is in doubt.
/// </param>
internal sealed record TreeSample(
    ReplicaStatus Status, ReplicaReport Report, StorageMetrics Storage, long? OldestInDoubt)
{
    /// <summary>The number of bytes by which the tree's data may still grow while this server leads it, before the servers run out of memory; negative if new data is already rejected.</summary>
    public long DataCapacity { get; init; } = long.MaxValue;

    /// <summary>The start of the oldest unfinished transaction of a program, in Unix ms; null without one.</summary>
    internal long? OldestEnlisted { get; init; }

    /// <summary>The highest used share of a limit among all quotas; null without quotas.</summary>
    internal double? QuotaShare { get; init; }
}

/// <summary>Runs a single request in a temporary session, on behalf of a user who has no session.</summary>
internal static class OneShotRequest
{
    /// <summary>Sends the request and waits for the result.</summary>
    public static async Task<NodeChangeResult> RunAsync(ReplicaHost replica, Credentials caller, OpCode type, ReadOnlyMemory<byte> request, CancellationToken cancellationToken)
    {
        var isSent = false;
        try
        {
            await using var session = new InternalSession { IsRestoring = false };
            var name = new ClientName("dashboard", Environment.MachineName, null, null);
            await session.BeginAsync(
                sink => replica.Open(IPAddress.None, null, sink, caller: caller, name: name), cancellationToken);
            isSent = true;
            return new NodeChangeResult(await (await session.SendAsync(type, request, cancellationToken)).WaitAsync(cancellationToken), true);
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            return new NodeChangeResult(null, isSent);
        }
    }
}

using GrainKeeper.Common.Recovery;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Grains.Trees;
using Orleans.Concurrency;
using Orleans.GrainDirectory;

namespace GrainKeeper.Grains;

/// <summary>
/// Owns this server's replica of one tree: nodes, sessions, watches and the log. Its key is <c>tree/server</c>.
/// </summary>
/// <remarks>
/// <para>
/// <see cref="TreeManager"/> calls the grain when the election runs, and that call creates the replica. Its event loop
/// runs on this activation's scheduler. The replica ends with the activation or the tree.
/// </para>
/// <para>
/// The replica loads its data, and asks the election of <see cref="FastLeaderElectionGrain"/> for a leader. The winner
/// may write only after a quorum has promised it a new epoch and stored its history. That quorum rejects all earlier
/// leaders, so only one silo can commit writes. The other replicas forward writes to it, and answer reads themselves.
/// </para>
/// </remarks>
[PinnedToServer]
[GrainDirectory(NullGrainDirectory.Name)]
[KeepAlive]
[Reentrant]
internal sealed class ZNodeTreeGrain(
    LocalServer local,
    TreeHosts trees,
    GrainKeeperServerOptions options,
    ClientMemoryLimiter memory,
    EnsembleDirectory ensemble) : Grain, IZNodeTreeGrain
{
    private readonly VirtualConnections _connections = new(options.Replica.MaxFrame, options.MaxQueuedOutputBytes, memory);
    private ServerGrainKey _key;

    /// <inheritdoc/>
    public override Task OnActivateAsync(CancellationToken cancellationToken)
    {
        _key = local.ParseLocalKey(this.GetPrimaryKeyString());
        this.DeactivateWithoutTree(_key.Tree);
        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public override async Task OnDeactivateAsync(DeactivationReason reason, CancellationToken cancellationToken)
    {
        _connections.CloseAll();
        if (trees.Find(_key.Tree) is { } tree)
        {
            await tree.ResetAsync();
        }
    }

    /// <inheritdoc/>
    public Task<PeerBatchAck> DeliverPeerBatch(PeerBatch batch) => Task.FromResult(
        Start()?.Deliver(batch) ?? new PeerBatchAck(PeerBatchOutcome.NotReady, 0, "the tree does not run on this server (yet)"));

    /// <inheritdoc/>
    public Task<long> OpenConnection(VirtualConnectionOptions virtualConnectionOptions) =>
        Task.FromResult(Start() is { } replica ? _connections.Open(replica, virtualConnectionOptions) : -1L);

    /// <inheritdoc/>
    public Task<SendOutcome> Send(long connection, FrameBatch batch) => _connections.SendAsync(connection, batch);

    /// <inheritdoc/>
    public Task<ReceivedBatch> Receive(long connection, long after, int waitMilliseconds, CancellationToken cancellationToken = default) =>
        _connections.ReceiveAsync(connection, after, waitMilliseconds, cancellationToken);

    /// <inheritdoc/>
    public Task CloseConnection(long connection)
    {
        _connections.Close(connection);
        return Task.CompletedTask;
    }

    /// <inheritdoc/>
    public Task<ServerStatus> GetStatus()
    {
        var replica = Start();
        var election = trees.Find(_key.Tree)?.Election;
        var summary = replica?.Summary ?? new(_key.Server, ReplicaCondition.Unknown);
        summary = summary with
        {
            Configuration = summary.Configuration ?? ensemble.Quorum,
            StoredTrees = _key.Tree == TreeName.Root ? [.. trees.Stored.Select(t => (t.Name, t.Created))] : [],
            StartsTrees = _key.Tree == TreeName.Root && !trees.AreAllStarted,
            HasStandby = trees.Standby.State.Record is { IsActive: true, IsComplete: true, AwaitsReturn: false },
            Clock = trees.Clock.Now,
            FoundsExplicitly = options.Replica.Zab.ExplicitFounding,
        };
        var (size, capacity) = trees.MeasureData();
        return Task.FromResult(ServerStatusBuilder.Of(_key.Tree, _key.Server, replica, replica?.Status, election) with
        {
            Trees = trees.Names,
            Version = ServerInfoGrain.Version.Split('+')[0],
            DataSize = size,
            DataCapacity = capacity,
            DamagedTrees = trees.Damaged,
            IncompleteTrees = trees.Incomplete,
            EncodedSummary = summary.Encode(),
            EncodedProblems = LocalProblems.Encode(ServiceProvider),
            Settings = ReportedSettings.Known
                | (options.Replica.EnforceQuota ? ReportedSettings.EnforcesQuota : default)
                | (options.Replica.RequiresPair ? ReportedSettings.RequiresPair : default),
            ServerListWarning = options.FindServerListWarning?.Invoke(),
            SetAsideWarning = trees.SetAsideWarning,
        });
    }

    /// <summary>Creates the replica, and connects it to the election, which it asks when it needs a leader.</summary>
    private static ReplicaHost CreateReplica(TreeHost tree, ReplicaLoadTask? preloaded)
    {
        var replica = new ReplicaHost(tree.Context, election: tree, tree.TreesListed, preloaded);

        // During a migration, ZooKeeper's leader takes the place of an elected one.
        tree.Context.OutsideLeader?.Attach(replica);
        return replica;
    }

    /// <summary>Starts the replica unless it runs; null if it must not run.</summary>
    private ReplicaHost? Start() => trees.Find(_key.Tree)?.GetOrStartReplica(CreateReplica);
}

using GrainKeeper.Common;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Election;
using GrainKeeper.Grains.Replica;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// One tree on this server. <see cref="FastLeaderElectionGrain"/> creates its election, and
/// <see cref="ZNodeTreeGrain"/> its replica. This class lets the rest of the server reach both without a grain call,
/// admits only one of each at a time, and stops them together.
/// </summary>
internal sealed class TreeHost : IReplicaElection, IAsyncDisposable
{
    /// <summary>The maximum time for which the end of a leadership waits for transactions to be decided, in ms: most need some tens of ms.</summary>
    private const int TransactionTimeout = 500;

    /// <summary>The maximum time for which it then waits for writes to be committed and transactions to be applied, in ms.</summary>
    private const int WriteTimeout = 250;

    /// <summary>The maximum time for which a stop waits for the replies to accepted requests, in ms.</summary>
    private const int ReplyTimeout = 1_000;

    private readonly Lock _gate = new();
    private ReplicaLoadTask? _loading;
    private ReplicaHost? _replica;
    private ElectionHost? _election;
    private Task _reset = Task.CompletedTask;
    private bool _stopped;

    /// <param name="context">The tree.</param>
    /// <param name="treesListed">See <see cref="ReplicaHost"/>.</param>
    /// <param name="loading">The replica that is being loaded, for the first start; null to load it then.</param>
    public TreeHost(TreeContext context, Action<TreeListing> treesListed, ReplicaLoadTask? loading = null)
    {
        Context = context;
        TreesListed = treesListed;
        _loading = loading;
    }

    public TreeContext Context { get; }

    /// <summary>Receives the list of trees, which only the root tree's replica has.</summary>
    public Action<TreeListing> TreesListed { get; }

    /// <summary>Called for every replica that is started. Set it before the first start.</summary>
    public Action<TreeHost, ReplicaHost>? ReplicaStarted { get; set; }

    /// <summary>Makes the transaction hosts wait for the decisions of running transactions before a leadership ends. The argument is the maximum time in milliseconds.</summary>
    public Func<int, Task>? DrainTransactions { get; set; }

    /// <summary>The replica; null before its start and after its stop.</summary>
    public ReplicaHost? Replica
    {
        get
        {
            lock (_gate)
            {
                return _replica;
            }
        }
    }

    /// <summary>The election; null before its start and after its stop.</summary>
    public ElectionHost? Election
    {
        get
        {
            lock (_gate)
            {
                return _election;
            }
        }
    }

    /// <summary>Whether the grains must be called to start the tree, for the first time or again.</summary>
    public bool NeedsStart
    {
        get
        {
            lock (_gate)
            {
                return !_stopped && _replica is null;
            }
        }
    }

    /// <summary>
    /// Returns the election, and creates it if there is none. Returns null during a reset, while the previous replica
    /// still locks the directory, and if the tree is stopped.
    /// </summary>
    public ElectionHost? GetOrStartElection(Func<TreeHost, ElectionHost> create)
    {
        lock (_gate)
        {
            return _stopped || !_reset.IsCompleted ? null : _election ??= create(this);
        }
    }

    /// <summary>
    /// Returns the replica. If there is none, creates it and starts it on the caller's scheduler. Returns null while
    /// no election runs, because the replica's request for a leader would be lost.
    /// </summary>
    public ReplicaHost? GetOrStartReplica(Func<TreeHost, ReplicaLoadTask?, ReplicaHost> create)
    {
        lock (_gate)
        {
            if (_replica is null && _election is not null)
            {
                _replica = create(this, TakeLoading());
                _replica.Start();
                ReplicaStarted?.Invoke(this, _replica);
            }

            return _replica;
        }
    }

    void IReplicaElection.Post(ElectionInput input, long ticket)
    {
        if (Context.OutsideLeader is not { IsActive: true } leader)
        {
            Election?.Post(input, ticket);
        }
        else if (input is ElectionInput.StartLooking)
        {
            leader.FindLeader(ticket);
        }
    }

    /// <summary>
    /// Stops both the replica and the election, because neither works without the other. Called when one of their
    /// grains is deactivated while the tree still runs. The next activations start both again.
    /// </summary>
    /// <remarks>Both grains may call this at the same time. No call completes before the replica has released its directory.</remarks>
    public async Task ResetAsync()
    {
        var done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var (replica, election, earlierReset) = Take(done.Task);
        try
        {
            await earlierReset;
            await CloseAsync(replica, election);
        }
        finally
        {
            done.SetResult();
        }
    }

    /// <summary>Prepares the orderly end of a leadership: waits for running transactions to be decided and for writes to be committed. New ones have to wait.</summary>
    public async Task DrainAsync()
    {
        if (Replica is { } replica && replica.Leader == replica.Self)
        {
            await (DrainTransactions?.Invoke(TransactionTimeout) ?? Task.CompletedTask);
            await replica.DrainAsync(WriteTimeout);
        }
    }

    /// <summary>
    /// Transfers the leadership, if this server leads. It drains first, because the successor would abort undecided
    /// transactions.
    /// </summary>
    public async Task TransferLeadershipAsync(ServerId successor)
    {
        await DrainAsync();
        Replica?.TransferLeadership(successor);
    }

    /// <summary>Stops the tree on this server permanently.</summary>
    /// <param name="handOver">The maximum time for a leader to notify its followers, in milliseconds; 0 stops immediately.</param>
    /// <param name="cancellationToken">Ends that wait.</param>
    public async Task StopAsync(int handOver, CancellationToken cancellationToken)
    {
        if (handOver > 0 && !cancellationToken.IsCancellationRequested)
        {
            await PrepareStopAsync().WaitAsync(cancellationToken).ConfigureAwait(
                ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
        }

        var (replica, election, earlierReset) = Take(reset: null);
        await earlierReset;
        if (TakeLoading() is { } loading)
        {
            await loading.DisposeAsync();
        }

        if (replica is not null && handOver > 0 && !cancellationToken.IsCancellationRequested)
        {
            // The election stops first: this server must not be elected again while it stops.
            if (election is not null)
            {
                await election.StopAsync();
            }

            await LeaveAsync(replica, handOver, cancellationToken);
        }

        if (Context.OutsideLeader is { } leader)
        {
            await leader.DisposeAsync();
        }

        await CloseAsync(replica, election);
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync() => await StopAsync(0, CancellationToken.None);

    private static async Task LeaveAsync(ReplicaHost replica, int handOver, CancellationToken cancellationToken)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(handOver);
        try
        {
            await replica.ShutDownAsync().WaitAsync(limit.Token);
            while (!replica.LinksIdle)
            {
                await Task.Delay(5, limit.Token);
            }
        }
        catch (OperationCanceledException)
        {
            // The peers detect the end by missing heartbeats instead.
        }
    }

    private static async Task CloseAsync(ReplicaHost? replica, ElectionHost? election)
    {
        if (election is not null)
        {
            await election.DisposeAsync();
        }

        if (replica is not null)
        {
            await replica.DisposeAsync();
        }
    }

    /// <summary>Answers this server's clients first, because their writes would wait in a paused leader.</summary>
    private async Task PrepareStopAsync()
    {
        // A replica that is being loaded has no clients, and would not answer until it is loaded.
        if (Replica is { Storage: not null } replica)
        {
            await replica.DrainClientsAsync(ReplyTimeout)
                .WaitAsync(TimeSpan.FromMilliseconds(ReplyTimeout))
                .ConfigureAwait(
                    ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
        }

        await DrainAsync();
    }

    private ReplicaLoadTask? TakeLoading()
    {
        lock (_gate)
        {
            var taken = _loading;
            _loading = null;
            return taken;
        }
    }

    /// <param name="reset">Completes when the tree may start again; null to stop it permanently.</param>
    private (ReplicaHost? Replica, ElectionHost? Election, Task EarlierReset) Take(Task? reset)
    {
        lock (_gate)
        {
            var taken = (_replica, _election, _reset);
            _stopped |= reset is null;
            _reset = reset ?? _reset;
            _replica = null;
            _election = null;
            return taken;
        }
    }
}

/// <summary>Creates the status of a server in a tree for clients and other servers.</summary>
internal static class ServerStatusBuilder
{
    /// <param name="tree">The tree.</param>
    /// <param name="server">The server.</param>
    /// <param name="replica">Its replica; null if this server has none.</param>
    /// <param name="core">The status of the replica's core; null while it is loading.</param>
    /// <param name="election">Its election.</param>
    public static ServerStatus Of(string tree, ServerId server, ReplicaHost? replica, ReplicaStatus? core, ElectionHost? election)
    {
        var status = new ServerStatus { Tree = tree, Server = server.Value, Damage = replica?.Damage };
        return replica is null || core is null ? status : status with
        {
            Role = RoleOf(core.Role),
            Phase = core.Phase switch
            {
                ZabPhase.Election => ServerPhase.Election,
                ZabPhase.Discovery => ServerPhase.Discovery,
                ZabPhase.Synchronization => ServerPhase.Synchronization,
                ZabPhase.Broadcast => ServerPhase.Broadcast,
                _ => throw new InvariantViolationException($"unknown phase {core.Phase}"),
            },
            Leader = core.Leader?.Value,
            AcceptedEpoch = core.AcceptedEpoch.Value,
            CurrentEpoch = core.CurrentEpoch.Value,
            LastZxid = core.LastLogged.Value,
            LastCommitted = core.LastCommitted.Value,
            Nodes = core.Nodes,
            Watches = core.Watches,
            Sessions = core.Sessions,
            Connections = core.Connections,
            Outstanding = core.Outstanding,
            Incarnation = replica.Incarnation,
            Round = election?.Round ?? 0,
            SyncedByDiff = replica.Counters.Diffs,
            SyncedByTruncation = replica.Counters.Truncations,
            SyncedBySnapshot = replica.Counters.Snapshots,
            Reloads = replica.Counters.Reloads,
            KeeperFeaturesObstacle = tree == TreeName.Root ? core.KeeperFeaturesObstacle : null,
            IsWitness = replica.IsWitness,
            IsIrreplaceable = replica.Latest?.Report.Leader?.IsIrreplaceable == true,
            LeadershipObstacle = core.LeadershipObstacle,
            AwaitsPermission = core is { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast, Serving: false }
                && core.Standby?.Mode == StandbyMode.Active,
        };
    }

    /// <summary>Converts a role to the type for clients and other servers.</summary>
    public static ServerRole RoleOf(ReplicaRole role) => role switch
    {
        ReplicaRole.Looking => ServerRole.Looking,
        ReplicaRole.Following => ServerRole.Following,
        ReplicaRole.Leading => ServerRole.Leading,
        ReplicaRole.Observing => ServerRole.Observing,
        _ => throw new InvariantViolationException($"unknown role {role}"),
    };
}

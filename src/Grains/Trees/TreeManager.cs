using System.Diagnostics;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Election;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Replica;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Starts and stops trees on this server: the root tree with the silo, the others according to the root tree's list. It activates their grains, which are pinned to this silo,
/// and activates them again if an activation ends.
/// </summary>
/// <remarks>
/// If the activation of a tree's election or replica ends, both stop, and start again within a second. In a graceful
/// stop, the last messages are sent for at most 2 s, and everything queued for the disk is written.
/// </remarks>
internal sealed class TreeManager : ILifecycleParticipant<ISiloLifecycle>, IServerShutdown, IAsyncDisposable
{
    private const int RetryDelay = 50;
    private const int SupervisionInterval = 1_000;
    private const int ActivationTimeout = 5_000;

    private readonly Lock _gate = new();
    private readonly AsyncSignal _work = new();
    private readonly CancellationTokenSource _stopping = new();
    private readonly HashSet<string> _refused = new(StringComparer.Ordinal);
    private readonly GrainKeeperServerOptions _options;
    private readonly RootTreePreloader _loading;
    private readonly TreeHosts _trees;
    private readonly EnsembleDirectory _ensemble;
    private readonly ClientMemoryLimiter _memory;
    private readonly IPeerLiveness _liveness;
    private readonly ServerSiloMap _silos;
    private readonly IGrainFactory _grains;
    private readonly IServerFailureHandler _failures;
    private readonly ILoggerFactory _loggers;
    private readonly MigrationStore _migration;
    private readonly LeaderProxyFactory _proxies;
    private readonly PeerTransport? _transport;
    private readonly ILogger _logger;
    private TreeSet _set = new([]);
    private Task _loop = Task.CompletedTask;
    private Task? _shutdown;

    public TreeManager(
        GrainKeeperServerOptions options,
        RootTreePreloader loading,
        TreeHosts trees,
        EnsembleDirectory ensemble,
        ClientMemoryLimiter memory,
        IPeerLiveness liveness,
        ServerSiloMap silos,
        IGrainFactory grains,
        IServerFailureHandler failures,
        ILoggerFactory loggers,
        MigrationStore migration,
        LeaderProxyFactory proxies,
        PeerTransport? transport = null)
    {
        _options = options;
        _loading = loading;
        _trees = trees;
        _ensemble = ensemble;
        _memory = memory;
        _liveness = liveness;
        _silos = silos;
        _grains = grains;
        _failures = failures;
        _loggers = loggers;
        _migration = migration;
        _proxies = proxies;
        _transport = transport;
        _logger = loggers.CreateLogger<TreeManager>();
    }

    /// <inheritdoc/>
    public void Participate(ISiloLifecycle observer)
    {
        observer.Subscribe(nameof(TreeManager) + "Loading", ServiceLifecycleStage.First, BeginLoadingAsync, EndLoadingAsync);
        observer.Subscribe(nameof(TreeManager), ServiceLifecycleStage.Active + 1, StartAsync, StopAsync);
    }

    /// <inheritdoc/>
    public Task HandOverAsync(CancellationToken cancellationToken)
    {
        lock (_gate)
        {
            return _shutdown ??= ShutDownAsync(_options.HandOverTimeout, cancellationToken);
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        await StopAsync(new CancellationToken(canceled: true));
        _work.Dispose();
        _stopping.Dispose();
    }

    private Task BeginLoadingAsync(CancellationToken cancellationToken)
    {
        _loading.BeginLoading();
        return Task.CompletedTask;
    }

    // Releases the preloaded data if the silo stops before the root tree has taken it over.
    private Task EndLoadingAsync(CancellationToken cancellationToken) => _loading.DisposeAsync().AsTask();

    private async Task StartAsync(CancellationToken cancellationToken)
    {
        ReplicaLoadTask? loaded;
        lock (_gate)
        {
            _set = new TreeSet(TreeDirectories.Find(_options.DataDirectory));
            _trees.Stored = [.. _set.Stored];

            // Since the load began, other servers may have decided to replace the root tree.
            var context = RootContext();
            loaded = _loading.Take();
            var isUsable = loaded?.Directory == context.Directory;
            _trees.Add(new TreeHost(context, OnListed, isUsable ? loaded : null));
            loaded = isUsable ? null : loaded;
        }

        if (loaded is not null)
        {
            await loaded.DisposeAsync();
        }

        _ensemble.Changed += CheckRole;
        CheckRole();
        _loop = Task.Run(RunAsync, CancellationToken.None);
    }

    /// <summary>
    /// Returns the proxy that leads the root tree while the ensemble follows ZooKeeper. If the root tree is starting
    /// concurrently and is not found yet, it will see all migration decisions that were stored before this call.
    /// </summary>
    public LeaderProxyHost? FindOutsideLeader()
    {
        lock (_gate)
        {
            return _trees.Find(TreeName.Root)?.Context.OutsideLeader;
        }
    }

    /// <summary>Stops the root tree's replica, and starts a replica of the tree that <see cref="MigrationStore.Root"/> identifies. No other trees may exist.</summary>
    /// <param name="whileStopped">Called after the old replica has stopped and before the new one starts; may be null.</param>
    public async Task RestartRootAsync(Action? whileStopped = null)
    {
        TreeHost? root;
        ReplicaLoadTask? loaded;
        lock (_gate)
        {
            root = _trees.Find(TreeName.Root);
            loaded = root is null ? _loading.Take() : null;
        }

        if (loaded is not null)
        {
            // The root tree has not started yet. Discard the preloaded data, so that the tree loads the right data when it starts.
            await loaded.DisposeAsync();
        }

        if (_stopping.IsCancellationRequested || root is null)
        {
            return;
        }

        _trees.Remove(root);
        try
        {
            await root.StopAsync(_options.HandOverTimeout, _stopping.Token);
            whileStopped?.Invoke();
        }
        finally
        {
            lock (_gate)
            {
                if (_shutdown is null)
                {
                    _trees.Add(new TreeHost(RootContext(), OnListed));
                }
            }

            _work.Set();
        }
    }

    /// <summary>Stops all trees. A token that is already cancelled requests a stop without notifying the followers.</summary>
    private Task StopAsync(CancellationToken cancellationToken)
    {
        lock (_gate)
        {
            return _shutdown ??= ShutDownAsync(cancellationToken.IsCancellationRequested ? 0 : _options.HandOverTimeout, cancellationToken);
        }
    }

    /// <summary>Terminates the server if it was started as a witness but the latest server list gives it another role, or the reverse. It does not have the files for the other role.</summary>
    private void CheckRole()
    {
        var quorum = _ensemble.Quorum;
        if (quorum.Contains(_options.Self) && quorum.IsWitness(_options.Self) != _options.IsWitness)
        {
            var problem =
                $"server {_options.Self} was started as {(_options.IsWitness ? "a witness" : "a server with trees")}, but the ensemble's server list says the opposite: correct its server line, and start it with an empty dataDir";
            _failures.Fatal(problem, new InvalidOperationException(problem));
        }
    }

    private async Task ShutDownAsync(int handOver, CancellationToken cancellationToken)
    {
        _ensemble.Changed -= CheckRole;
        await _stopping.CancelAsync();
        _work.Set();
        await _loop;
        await Task.WhenAll(_trees.All.Select(t => t.StopAsync(handOver, cancellationToken)));
        _migration.TidyUp();
    }

    private TreeContext RootContext()
    {
        var context = Context(TreeName.Root, _migration.Root);
        return _proxies.Create(context) is { } leader ? context with { OutsideLeader = leader, Failures = new CopyFailureHandler(leader, _failures) } : context;
    }

    private TreeContext Context(string tree, Zxid created) => new(
        tree, created, _options, _ensemble, _trees.Use, _memory, _liveness, _silos, _grains, _transport, _failures, _loggers)
    {
        Capacity = _trees.Capacity,
        Trace = _trees.Trace,
        Clock = _trees.Clock,
        Standby = _trees.Standby,
        LedTrees = DescribeLedTreesAsync,
    };

    private async Task<LedTree[]> DescribeLedTreesAsync()
    {
        var reports = await Task.WhenAll(_trees.All.Select(async tree =>
            !tree.Context.IsRoot && tree.Replica is { } replica && replica.Leader == _options.Self
                ? await replica.InspectAsync(core => core.DescribeLeadership(tree.Context.Created))
                : null));
        return [.. reports.OfType<LedTree>()];
    }

    private void OnListed(TreeListing listing)
    {
        lock (_gate)
        {
            _set.OnListed(listing);
            _trees.AreAllStarted &= listing.IsCommitted;
        }

        _work.Set();
    }

    private async Task RunAsync()
    {
        try
        {
            var unlisted = _trees.Unlisted = new UnlistedTrees(_options.DataDirectory, _options.IsWitness, _logger);
            while (!_stopping.IsCancellationRequested)
            {
                await StepAsync(unlisted);
                var started = await ActivateAsync();
                await _work.WaitAsync(started ? SupervisionInterval : RetryDelay);
            }
        }
        catch (Exception error)
        {
            _failures.Fatal($"server {_options.Self} cannot start or stop trees: {error.Message}", error);
        }
    }

    private async Task StepAsync(UnlistedTrees unlisted)
    {
        var running = _trees.All.Where(t => !t.Context.IsRoot)
            .ToDictionary(t => new ListedTree(t.Context.Tree, t.Context.Created));
        List<TreeEffect> effects;
        lock (_gate)
        {
            effects = _set.Step(_trees.GetCondition(TreeName.Root), running.Keys);
            _trees.AreAllStarted &= !_set.IsSuspended;
            _trees.Stored = [.. _set.Stored];
        }

        foreach (var effect in effects)
        {
            switch (effect)
            {
                case TreeEffect.Start(var tree, var ifEmpty):
                    unlisted.Keep(tree);
                    StartTree(tree, ifEmpty);
                    break;
                case TreeEffect.Stop(var tree, var isUnlisted):
                    await StopTreeAsync(running[tree], isUnlisted);
                    break;
                case TreeEffect.SetAside(var tree, var fate):
                    unlisted.Add(tree, fate);
                    break;
                default:
                    throw new UnreachableException($"unknown effect {effect.GetType().Name} of the set of trees");
            }
        }

        unlisted.Review(DateTimeOffset.UtcNow);
        var shortage = _options.Shortage();
        int listed;
        lock (_gate)
        {
            _trees.AreAllStarted |= _set.IsComplete;
            _ensemble.Loss.AreTreesSuspended = _set.IsSuspended;
            listed = _set.Count;
        }

        _trees.Use.CanAddTree = shortage is null && listed < _options.MaxTrees - 1;
    }

    /// <summary>A tree waits while file descriptors are short, because its start could stop the whole server.</summary>
    private void StartTree(ListedTree tree, EmptyReason ifEmpty)
    {
        var obstacle = _trees.All.Count(t => !t.Context.IsRoot) >= _options.MaxTrees - 1
            ? $"{_options.MaxTrees} trees are the maximum on a server: raise MaxTrees on all servers, or delete trees"
            : _options.Shortage();
        if (obstacle is not null)
        {
            Refuse(tree.Name, obstacle);
            return;
        }

        _refused.Remove(tree.Name);
        _logger.LogInformation("Tree {Tree}, created at {Created}, is starting", tree.Name, tree.Created);
        var context = Context(tree.Name, tree.Created) with
        {
            IsNew = ifEmpty == EmptyReason.NothingToRecover,
            JoinedLater = ifEmpty == EmptyReason.JoinedLater,
        };
        _trees.Add(new TreeHost(context, static _ => { }));
    }

    private async Task StopTreeAsync(TreeHost tree, bool isUnlisted)
    {
        _trees.Remove(tree);
        await tree.StopAsync(0, CancellationToken.None);
        if (isUnlisted)
        {
            var (name, created) = (tree.Context.Tree, tree.Context.Created);
            _logger.LogInformation("Tree {Tree}, created at {Created}, was deleted and is stopped", name, created);
            await _trees.TreeDeleted(name);
            GrainKeeperMetrics.RemoveTree(name);
        }
    }

    private void Refuse(string name, string remedy)
    {
        if (_refused.Count < 1000 && _refused.Add(name))
        {
            _logger.LogError("Tree '{Tree}' is listed but cannot run here: {Remedy}", name, remedy);
        }
    }

    /// <returns>Whether all trees run.</returns>
    private async Task<bool> ActivateAsync()
    {
        var all = true;
        foreach (var tree in _trees.All)
        {
            if (!tree.NeedsStart)
            {
                continue;
            }

            var key = ServerGrainKey.Format(tree.Context.Tree, _options.Self);
            try
            {
                await _grains.GetGrain<IFastLeaderElectionGrain>(key).GetStatus().WaitAsync(TimeSpan.FromMilliseconds(ActivationTimeout), _stopping.Token);
                await _grains.GetGrain<IZNodeTreeGrain>(key).GetStatus().WaitAsync(TimeSpan.FromMilliseconds(ActivationTimeout), _stopping.Token);
                all &= !tree.NeedsStart;
            }
            catch (OperationCanceledException) when (_stopping.IsCancellationRequested)
            {
                return true;
            }
            catch (Exception error)
            {
                // The silo may be missing in its own membership view. The loop tries again.
                _logger.LogDebug(error, "The grains of tree {Tree} do not answer yet", tree.Context.Tree);
                all = false;
            }
        }

        return all;
    }
}

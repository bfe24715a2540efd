using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Elections;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Replicas;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Starts and stops trees on this server: the root tree with the silo, the others according to the root tree's list. It activates their grains, which are pinned to this silo,
/// and activates them again if an activation ends.
/// </summary>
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
    private Dictionary<string, Zxid> _wanted = [];
    private Zxid? _earlierEnd;
    private bool _hadLog;
    private bool _wasRootEmptied;
    private bool _isListCommitted;
    private bool _isSuspended;
    private TreeListing? _listed;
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
                _listed = null;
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
            _listed = listing;
            _trees.AreAllStarted &= listing.IsCommitted;
            _wasRootEmptied |= listing is { IsCommitted: false, Trees.Count: 0 } && listing.Recovered == Zxid.Zero;
        }

        _work.Set();
    }

    private async Task RunAsync()
    {
        try
        {
            _trees.LostTrees = SetAsideRecords.FindLostTrees(_options.DataDirectory);
            while (!_stopping.IsCancellationRequested)
            {
                _trees.LostTrees = Array.FindAll(_trees.LostTrees, SetAsideRecords.IsLostTree);
                TreeListing? listed;
                lock (_gate)
                {
                    listed = _listed;
                    _listed = null;

                    // The root tree's earlier log may belong to another history.
                    (_earlierEnd, _wasRootEmptied) = (_wasRootEmptied ? null : _earlierEnd, false);
                }

                if (listed is not null)
                {
                    await ReconcileAsync(listed);
                }

                _isSuspended = _trees.GetCondition(TreeName.Root) == ReplicaCondition.Foreign
                    || (_isSuspended && listed is not { IsCommitted: true });
                if (_isSuspended)
                {
                    await SuspendAsync();
                }
                else
                {
                    StartWanted();
                }

                var started = await ActivateAsync();
                await _work.WaitAsync(started ? SupervisionInterval : RetryDelay);
            }
        }
        catch (Exception error)
        {
            _failures.Fatal($"server {_options.Self} cannot start or stop trees: {error.Message}", error);
        }
    }

    private async Task ReconcileAsync(TreeListing listing)
    {
        var wanted = new Dictionary<string, Zxid>(StringComparer.Ordinal);
        foreach (var tree in listing.Trees)
        {
            if (!TreeName.IsValid(tree.Name) || tree.Name == TreeName.Root)
            {
                Refuse(tree.Name, $"use 1 to {TreeName.MaxLength} lower-case letters, digits, '-', '_' or '.', beginning with a letter or digit, and not 'root'");
            }
            else
            {
                // This includes trees beyond MaxTrees. They do not start, but they are not deleted, and their data must stay.
                wanted.Add(tree.Name, tree.Created);
            }
        }

        if (_earlierEnd is null && (listing.Recovered != Zxid.Zero || listing.IsCommitted))
        {
            // If this server has recovered no log, it may have lost the data of any existing tree.
            _earlierEnd = listing.Recovered != Zxid.Zero ? listing.Recovered : listing.Trees.Select(t => t.Created).DefaultIfEmpty().Max();
            _hadLog = listing.Recovered != Zxid.Zero;
        }

        if (listing.IsCommitted)
        {
            await StopUnlistedAsync(wanted);
        }

        (_wanted, _isListCommitted) = (wanted, listing.IsCommitted);
    }

    /// <summary>Stops the trees of a history that must not serve, and keeps their files.</summary>
    private async Task SuspendAsync()
    {
        _trees.AreAllStarted = false;
        foreach (var tree in _trees.All.Where(t => !t.Context.IsRoot).ToList())
        {
            _trees.Remove(tree);
            await tree.StopAsync(0, CancellationToken.None);
        }
    }

    /// <summary>Starts the listed trees that are not running yet. If the process is nearly out of file descriptors, new trees wait, because starting one could stop the server with all its trees.</summary>
    private void StartWanted()
    {
        var shortage = _options.Shortage();
        var running = _trees.All.Count(t => !t.Context.IsRoot);
        foreach (var (name, created) in _wanted)
        {
            if (_trees.Find(name) is not null)
            {
                continue;
            }

            var obstacle = running >= _options.MaxTrees - 1 ? $"{_options.MaxTrees} trees are the maximum on a server: raise MaxTrees on all servers, or delete trees" : shortage;
            if (obstacle is not null)
            {
                Refuse(name, obstacle);
                continue;
            }

            running++;
            _refused.Remove(name);
            _logger.LogInformation("Tree {Tree}, created at {Created}, is starting", name, created);
            var isNew = created > _earlierEnd;
            var context = Context(name, created) with { IsNew = isNew, JoinedLater = !isNew && !_hadLog };
            _trees.Add(new TreeHost(context, static _ => { }));
            shortage = _options.Shortage();
        }

        _trees.Use.CanAddTree = shortage is null && _wanted.Count < _options.MaxTrees - 1;
        lock (_gate)
        {
            _trees.AreAllStarted |= _isListCommitted && _listed is null;
        }
    }

    // Called only with a committed list. An uncommitted deletion at the end of this server's log may be truncated, and the data would then be missing.
    private async Task StopUnlistedAsync(Dictionary<string, Zxid> wanted)
    {
        foreach (var tree in _trees.All.ToList())
        {
            var (name, created) = (tree.Context.Tree, tree.Context.Created);
            if (name != TreeName.Root && !(wanted.TryGetValue(name, out var still) && still == created))
            {
                _logger.LogInformation("Tree {Tree}, created at {Created}, was deleted and is stopped", name, created);
                _trees.Remove(tree);
                await tree.StopAsync(0, CancellationToken.None);
                await _trees.TreeDeleted(name);
                GrainKeeperMetrics.RemoveTree(name);
            }
        }

        var kept = wanted.Select(w => TreeDirectories.Of(_options.DataDirectory, w.Key, w.Value)).ToHashSet(StringComparer.Ordinal);
        foreach (var directory in TreeDirectories.Find(_options.DataDirectory))
        {
            if (kept.Contains(directory) || TreeDirectories.SetAside(_options.DataDirectory, directory) is not { } target)
            {
                continue;
            }

            if (_options.IsWitness)
            {
                // A witness keeps only the end of the log, from which no tree can be restored.
                Directory.Delete(target, recursive: true);
            }
            else if (await IsLostAsync(TreeDirectories.CreationOf(directory)))
            {
                new SetAsideRecords(DiskFileSystem.Instance, target, _logger).RaiseAlarm(string.Empty, Zxid.Zero);
                _trees.LostTrees = [.. _trees.LostTrees, target];
            }
            else
            {
                _logger.LogInformation("The data of a deleted tree was moved to {Directory}; remove it when it is no longer needed", target);
            }
        }
    }

    /// <summary>Whether the root tree's history may lack the creation of an unlisted tree.</summary>
    private async Task<bool> IsLostAsync(Zxid created) => _trees.Find(TreeName.Root)?.Replica is not { } root
        || await root.InspectAsync(core => new { core.Gaps, core.Status.LastCommitted }) is not { } history
        || created > history.LastCommitted || history.Gaps.Any(gap => gap.Contains(created));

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

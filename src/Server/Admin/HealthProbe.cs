using System.Collections.Concurrent;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Silo.Admin;

/// <summary>Determines the health of this server for each tree.</summary>
internal sealed class HealthProbe(IServiceProvider services, ITreeStatusSource trees, IReplicaConnections replicas, EnsembleDirectory ensemble, IHostApplicationLifetime lifetime)
{
    /// <summary>The tree that every server has.</summary>
    public const string Root = "root";

    /// <summary>A replica that has not responded for this long is considered to hang permanently.</summary>
    private const int MaxSilence = 30_000;

    private readonly ConcurrentDictionary<string, ReplicaProbe> _probes = new(StringComparer.Ordinal);

    /// <summary>Returns the health of the root tree, unless this server still loads or copies another tree.</summary>
    public async Task<HealthReport?> CheckServerAsync()
    {
        var root = await CheckAsync(Root);
        return root?.Health is ServerHealth.Ready or ServerHealth.Standby
            && services.GetService<TreeReadiness>() is { } others && await others.FindObstacleAsync() is { } obstacle
            ? await ExplainAsync(new HealthReport(ServerHealth.CatchingUp, obstacle, root.Role), tree: null)
            : root;
    }

    /// <summary>Returns the health of the server's replica of a tree; null if the server does not have the tree.</summary>
    public async Task<HealthReport?> CheckAsync(string tree)
    {
        if (lifetime.ApplicationStopping.IsCancellationRequested)
        {
            return new HealthReport(ServerHealth.Stopping, "a stop was requested");
        }

        if (!trees.Trees.Contains(tree))
        {
            return tree == Root ? new HealthReport(ServerHealth.Starting, $"loading tree {tree}") : null;
        }

        var status = trees.IsLoaded(tree) ? await _probes.GetOrAdd(tree, name => new ReplicaProbe(name, replicas)).QueryAsync() : null;
        var isUp = services.GetRequiredService<IPeerLiveness>().IsUp;
        var (isLoaded, damage) = (trees.IsLoaded(tree), trees.GetDamage(tree));
        var health = trees.GetCondition(tree) == ReplicaCondition.Foreign
            ? new HealthReport(ServerHealth.Broken, $"this server cannot join tree {tree}: {damage}")
            : HealthEvaluator.Evaluate(tree, isLoaded, damage, status, ensemble.Quorum, isUp);
        return health.Health == ServerHealth.WithoutQuorum && !ensemble.Text.IsEmpty
            ? health with { Reason = $"{health.Reason}. The addresses are those of {EnsembleDirectory.FileName}" }
            : await ExplainAsync(health, tree);
    }

    /// <summary>
    /// Returns the reason why only a restart can help; null when none is needed. Damaged data, a full disk and a missing quorum are not
    /// reasons, because a restart would not change them.
    /// </summary>
    public async Task<string?> DetectHangAsync()
    {
        if (trees.IsLoaded(Root) && _probes.GetOrAdd(Root, name => new ReplicaProbe(name, replicas)) is var probe)
        {
            await probe.QueryAsync();
            return probe.Silence > MaxSilence ? $"the replica of tree {Root} has not responded for {probe.Silence / 1_000} s" : null;
        }

        return null;
    }

    /// <summary>A server does not catch up while the one with the data waits for the operator.</summary>
    private async Task<HealthReport> ExplainAsync(HealthReport health, string? tree) =>
        health.Health == ServerHealth.CatchingUp && services.GetService<TreeReadiness>() is { } readiness
        && await readiness.FindLackOfLeaderAsync(tree) is { } reason
            ? health with { Health = ServerHealth.WithoutQuorum, Reason = reason }
            : health;
}

/// <summary>Determines the health of a replica from its state.</summary>
internal static class HealthEvaluator
{
    /// <param name="tree">The tree.</param>
    /// <param name="isLoaded">Whether the replica has loaded its data.</param>
    /// <param name="damage">The damage of its data, or null.</param>
    /// <param name="status">The status that the replica reports; null when it does not respond.</param>
    /// <param name="quorum">The ensemble.</param>
    /// <param name="isUp">Whether this server is connected to another one.</param>
    public static HealthReport Evaluate(string tree, bool isLoaded, string? damage, ReplicaStatus? status, QuorumConfiguration quorum, Func<ServerId, bool> isUp)
    {
        if (status is { IsRestoring: true, Phase: ZabPhase.Broadcast })
        {
            return new HealthReport(ServerHealth.CatchingUp, RestoreSession.Unfinished, status.Role);
        }

        if (status is { ClientRefusal: { } refusal, Phase: ZabPhase.Broadcast })
        {
            return new HealthReport(ServerHealth.Standby, refusal, status.Role);
        }

        if (status is { Serving: true })
        {
            return new HealthReport(ServerHealth.Ready, status.Role == ReplicaRole.Leading ? $"leads tree {tree}" : $"follows server {status.Leader} in tree {tree}", status.Role);
        }

        if (damage is not null && status is null or { IsHistoryLost: true })
        {
            return new HealthReport(ServerHealth.Broken, $"the replica of tree {tree} is damaged, and will be restored from the other servers as soon as a quorum of them serves: {damage}");
        }

        if (!isLoaded)
        {
            return new HealthReport(ServerHealth.Starting, $"loading tree {tree}");
        }

        if (status is null)
        {
            return new HealthReport(ServerHealth.Broken, $"the replica of tree {tree} does not respond");
        }

        if (status is { Phase: ZabPhase.Broadcast, Standby.Record.IsDetached: true })
        {
            return new HealthReport(ServerHealth.Standby, "is detached: check 'gk standby status'", status.Role);
        }

        if (status is { Phase: ZabPhase.Broadcast, Standby: { } standby })
        {
            return standby.Mode == StandbyMode.Following
                ? new HealthReport(ServerHealth.Standby, $"follows the ensemble {standby.Record.Remote.Name} in tree {tree}", status.Role)
                : new HealthReport(ServerHealth.NotPermitted, $"waits until {standby.Record.Remote.Name} permits it to serve tree {tree}: check 'gk standby status'", status.Role);
        }

        var missing = quorum.Participants.Where(p => p != status.Self && !isUp(p)).ToArray();
        if (status is { Role: not ReplicaRole.Looking, Leader: { } leader } && leader != status.Self)
        {
            if (status.CurrentEpoch == Epoch.None && missing.Length > 0 && quorum.Contains(leader)
                && quorum.IsQuorum([status.Self, .. missing]))
            {
                return new HealthReport(
                    ServerHealth.WithoutQuorum,
                    $"this server has no data of tree {tree}, so it cannot complete a majority: "
                        + $"start server {string.Join(", ", missing)}",
                    status.Role);
            }

            if (status.CurrentEpoch == Epoch.None && quorum.Contains(leader))
            {
                return new HealthReport(
                    ServerHealth.CatchingUp,
                    $"this server needs a copy of tree {tree} from server {leader}: 'gk status' shows whether it leads",
                    status.Role);
            }

            return new HealthReport(
                ServerHealth.CatchingUp,
                quorum.Contains(leader) ? $"synchronizing with server {leader} in tree {tree}" : $"follows ZooKeeper in tree {tree}: 'gk migrate status' shows the progress",
                status.Role);
        }

        if (status.LeadershipObstacle is { } obstacle)
        {
            return new HealthReport(ServerHealth.WithoutQuorum, $"no server can lead tree {tree}: {obstacle}", status.Role);
        }

        return quorum.IsQuorum([.. quorum.Participants.Except(missing)])
            ? new HealthReport(ServerHealth.Electing, $"the servers are electing a leader for tree {tree}", status.Role)
            : new HealthReport(ServerHealth.WithoutQuorum, $"start more servers, or repair their network: {string.Join(", ", missing)} of {string.Join(", ", quorum.Participants)} cannot be reached", status.Role);
    }
}

/// <summary>The health of a server.</summary>
/// <param name="Health">The state.</param>
/// <param name="Reason">The reason in plain text, and the remedy if action is needed.</param>
/// <param name="Role">The server's role in the tree.</param>
internal sealed record HealthReport(ServerHealth Health, string Reason, ReplicaRole Role = ReplicaRole.Looking)
{
    /// <summary>The name of the state in responses.</summary>
    public string Name => Health switch
    {
        ServerHealth.Ready => "ready",
        ServerHealth.Starting => "starting",
        ServerHealth.Electing => "electing",
        ServerHealth.CatchingUp => "catching up",
        ServerHealth.Standby => "standby",
        ServerHealth.NotPermitted => "not permitted",
        ServerHealth.WithoutQuorum => "without a quorum",
        ServerHealth.Broken => "broken",
        _ => "stopping",
    };
}

/// <summary>Queries the status of a replica. Concurrent callers share one query. Thread-safe.</summary>
internal sealed class ReplicaProbe(string tree, IReplicaConnections replicas)
{
    /// <summary>The time in ms to wait for the replica. Must be less than the default timeout of a Kubernetes probe, which is one second.</summary>
    private const int Timeout = 700;

    /// <summary>
    /// The time in ms for which the last status is still returned when a query times out. A busy server may respond late, but it still serves.
    /// </summary>
    private const int MaxAge = 10_000;

    private readonly Lock _gate = new();
    private Task<ReplicaView?> _asked = Task.FromResult<ReplicaView?>(null);
    private long _askedAt;
    private (ReplicaStatus Status, long At)? _seen;

    /// <summary>The time in ms for which the replica has not responded.</summary>
    public long Silence
    {
        get
        {
            lock (_gate)
            {
                return _asked.IsCompleted ? 0 : Environment.TickCount64 - _askedAt;
            }
        }
    }

    /// <returns>The status, at most some seconds old; null when the replica does not respond.</returns>
    public async Task<ReplicaStatus?> QueryAsync()
    {
        Task<ReplicaView?> asked;
        lock (_gate)
        {
            if (_asked.IsCompleted)
            {
                _asked = replicas.InspectAsync(tree, ReplicaReportParts.None, 0, CancellationToken.None);
                _askedAt = Environment.TickCount64;
            }

            asked = _asked;
        }

        try
        {
            var status = (await asked.WaitAsync(TimeSpan.FromMilliseconds(Timeout)))?.Status;
            lock (_gate)
            {
                _seen = status is null ? null : (status, Environment.TickCount64);
            }

            return status;
        }
        catch (TimeoutException)
        {
            lock (_gate)
            {
                return _seen is var (status, at) && Environment.TickCount64 - at < MaxAge ? status : null;
            }
        }
    }
}

/// <summary>The health of a server's replica of a tree.</summary>
internal enum ServerHealth
{
    /// <summary>The replica serves.</summary>
    Ready,

    /// <summary>The replica loads its data, or has not started to do so.</summary>
    Starting,

    /// <summary>Enough servers are available, and they are electing a leader.</summary>
    Electing,

    /// <summary>The replica has a leader, and synchronizes with it.</summary>
    CatchingUp,

    /// <summary>Another ensemble serves the clients, and this one follows it.</summary>
    Standby,

    /// <summary>Another ensemble must permit this one to serve clients.</summary>
    NotPermitted,

    /// <summary>Too few servers are available to elect a leader.</summary>
    WithoutQuorum,

    /// <summary>The data is damaged, or the replica does not respond.</summary>
    Broken,

    /// <summary>The server is stopping.</summary>
    Stopping,
}

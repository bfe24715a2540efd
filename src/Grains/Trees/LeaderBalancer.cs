using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Balance;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Trees;

/// <summary>Transfers trees that this server leads according to <see cref="LeaderBalancePolicy"/>. Queries the other servers only while leaders are distributed unevenly.</summary>
internal sealed class LeaderBalancer : ILifecycleParticipant<ISiloLifecycle>, IDisposable
{
    // The maximum number of concurrent calls, so that the queries do not affect the ensemble.
    private const int MaxCalls = 8;

    private readonly CancellationTokenSource _stopping = new();
    private readonly GrainKeeperServerOptions _options;
    private readonly TreeHosts _trees;
    private readonly EnsembleDirectory _ensemble;
    private readonly IPeerLiveness _liveness;
    private readonly IGrainFactory _grains;
    private readonly RebalanceCooldown _rest;
    private readonly ILogger _logger;
    private readonly LeaderBalancePolicy _balance;
    private Task _loop = Task.CompletedTask;

    public LeaderBalancer(
        GrainKeeperServerOptions options, TreeHosts trees, EnsembleDirectory ensemble, IPeerLiveness liveness, IGrainFactory grains, RebalanceCooldown rest, ILogger<LeaderBalancer> logger)
    {
        (_options, _trees, _ensemble, _liveness, _grains, _rest, _logger) = (options, trees, ensemble, liveness, grains, rest, logger);
        _balance = new LeaderBalancePolicy(options.Self, options.BalanceQuiet);
    }

    /// <inheritdoc/>
    public void Participate(ISiloLifecycle observer)
    {
        // LeaderElection (algorithm 0) has no message that names a successor.
        if (_options.BalanceLeaders && _options.ElectionAlgorithm != 0)
        {
            observer.Subscribe(nameof(LeaderBalancer), ServiceLifecycleStage.Active + 2, StartAsync, StopAsync);
        }
    }

    /// <inheritdoc/>
    public void Dispose() => _stopping.Dispose();

    private Task StartAsync(CancellationToken cancellationToken)
    {
        _loop = Task.Run(RunAsync, CancellationToken.None);
        return Task.CompletedTask;
    }

    private async Task StopAsync(CancellationToken cancellationToken)
    {
        await _stopping.CancelAsync();
        await _loop;
    }

    private async Task RunAsync()
    {
        var interval = TimeSpan.FromMilliseconds(Math.Max(_options.BalanceQuiet / 6, 50));
        var balancing = new SideTask("The balancing of leaders", _logger);
        try
        {
            while (true)
            {
                await Task.Delay(interval, CoalescingTimeProvider.Instance, _stopping.Token);
                await balancing.RunAsync(BalanceAsync, _stopping.Token);
            }
        }
        catch (OperationCanceledException) when (_stopping.IsCancellationRequested)
        {
            // The server is stopping.
        }
    }

    private async Task BalanceAsync()
    {
        var configuration = _ensemble.Quorum;
        var seats = await CollectReportsAsync(configuration);
        if (_balance.Evaluate(configuration, seats, Environment.TickCount64) is { } move)
        {
            _logger.LogInformation(
                "Tree {Tree}: server {From} transfers the leadership to server {To}, which leads fewer trees",
                move.Tree,
                move.From,
                move.To);
            await (_trees.Find(move.Tree)?.TransferLeadershipAsync(move.To) ?? Task.CompletedTask);
        }
    }

    /// <returns>Null if a server is down or does not answer, or if there is nothing to transfer.</returns>
    private async Task<IReadOnlyList<ReportedReplica>?> CollectReportsAsync(QuorumConfiguration configuration)
    {
        var trees = _trees.Names;
        var leaders = trees.Select(t => _trees.Find(t)?.Replica?.Leader).ToArray();
        if (_rest.IsActive
            || leaders.Any(l => l is null)
            || !LeaderBalancePolicy.IsUneven(configuration, leaders.Select(l => l!.Value))
            || configuration.Members.Any(m => m.Id != _options.Self && !_liveness.IsUp(m.Id)))
        {
            return null;
        }

        using var gate = new SemaphoreSlim(MaxCalls);
        try
        {
            return await Task.WhenAll(trees.SelectMany(t => configuration.Members.Select(m => AskAsync(gate, t, m.Id))));
        }
        catch (Exception e) when (!_stopping.IsCancellationRequested)
        {
            // Whatever the cause is, no leadership should be transferred now.
            _logger.LogDebug(e, "Leaders are not balanced, because not all servers answer");
            return null;
        }
    }

    private async Task<ReportedReplica> AskAsync(SemaphoreSlim gate, string tree, ServerId server)
    {
        await gate.WaitAsync(_stopping.Token);
        try
        {
            var status = await _grains.GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(tree, server)).GetStatus()
                .WaitAsync(TimeSpan.FromMilliseconds(_options.Peers.CallTimeout), _stopping.Token);
            var leader = status is { Phase: ServerPhase.Broadcast, Leader: { } id } ? new ServerId(id) : (ServerId?)null;
            return new ReportedReplica(tree, server, leader, new Epoch(status.CurrentEpoch), status.Incarnation, new Zxid(status.LastCommitted));
        }
        finally
        {
            gate.Release();
        }
    }
}

/// <summary>Suspends balancing after an administrator has placed a leader, so that this server does not transfer it again. Thread-safe.</summary>
/// <param name="time">The clock.</param>
internal sealed class RebalanceCooldown(TimeProvider time)
{
    private static readonly TimeSpan Length = TimeSpan.FromMinutes(10);
    private long _until;

    /// <summary>Whether balancing is suspended.</summary>
    public bool IsActive => time.GetTimestamp() < Volatile.Read(ref _until);

    /// <summary>Starts the suspension, after an administrator has transferred a tree.</summary>
    public void Start() => Volatile.Write(ref _until, time.GetTimestamp() + (long)(Length.TotalSeconds * time.TimestampFrequency));
}

using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Silo.Endpoint;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Reports when clients are throttled because they send more requests than the server can process. The overload is logged once, and shown in the
/// health report while it lasts. The operator needs this report, because most clients cannot be notified that they are throttled.
/// </summary>
internal sealed partial class OverloadMonitor(
    ITreeStatusSource trees, EndpointStatistics statistics, ILogger<OverloadMonitor> logger)
    : IHostedService, IDisposable
{
    private const int Interval = 5_000;
    private const int LogInterval = 60_000;

    /// <summary>
    /// The number of consecutive checks with throttled clients after which an overload is reported. A single one is not sufficient, because a client
    /// that sends a large batch may saturate a server for a moment.
    /// </summary>
    private const int ChecksUntilOverload = 2;

    /// <summary>
    /// The number of consecutive checks without throttled clients after which an overload has ended. A single one is not sufficient, because
    /// throttled clients are briefly resumed from time to time.
    /// </summary>
    private const int ChecksUntilEnd = 3;

    private ITimer? _timer;
    private int _checks;
    private long _since;
    private long _logAfter;
    private volatile Problem? _problem;

    /// <summary>The overload, the client with the most requests, and the remedy; null while there is no overload.</summary>
    public Problem? Problem => _problem;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        _timer = new SideTask("The check of the load", logger).Repeat(() => Check(Environment.TickCount64), Interval);
        return Task.CompletedTask;
    }

    public Task StopAsync(CancellationToken cancellationToken)
    {
        Dispose();
        return Task.CompletedTask;
    }

    public void Dispose() => _timer?.Dispose();

    /// <summary>Checks the load.</summary>
    /// <param name="now">Monotonic ms.</param>
    internal void Check(long now)
    {
        var statuses = trees.Trees.Select(t => trees.GetLatestSample(t)?.Status).OfType<Core.Replica.ReplicaStatus>().ToArray();
        var heldBack = statuses.Sum(s => s.PausedConnections);

        // The number of consecutive checks that contradicted the reported state.
        _checks = heldBack > 0 == _problem is null ? _checks + 1 : 0;
        if (heldBack > 0 && (_problem is not null || _checks >= ChecksUntilOverload))
        {
            var hasBegun = _problem is null;
            _problem = Describe(heldBack, statuses.Sum(s => (long)s.Outstanding));
            if (hasBegun)
            {
                (_since, _checks) = (now, 0);
                if (now >= _logAfter)
                {
                    _logAfter = now + LogInterval;
                    LogOverload(_problem);
                }
            }
        }
        else if (_problem is not null && _checks >= ChecksUntilEnd)
        {
            (_problem, _checks) = (null, 0);
            LogOver((now - _since) / 1_000);
        }
    }

    private Problem Describe(int heldBack, long waiting)
    {
        var busiest = statistics.Open.MaxBy(c => c.Outstanding);
        var largest = busiest is null ? string.Empty : FormattableString.Invariant($", {busiest.Outstanding} of them from client {busiest.Remote}, session 0x{busiest.SessionId:x}");
        return new Problem(
            ProblemKind.Overload,
            $"clients send more requests than the server can process: {waiting} requests are waiting{largest}, and the "
                + $"server reads nothing more from {heldBack} {(heldBack == 1 ? "client" : "clients")} until these are "
                + "answered",
            $"Reduce the load of {(busiest is null ? "the clients" : "that client")}, or find out why the servers are "
                + "slow (docs/use/operations.md#overload)");
    }

    [LoggerMessage(LogLevel.Warning, "Overload: {Problem}.")]
    private partial void LogOverload(Problem problem);

    [LoggerMessage(LogLevel.Information, "Overload: ended after {Seconds} s.")]
    private partial void LogOver(long seconds);
}

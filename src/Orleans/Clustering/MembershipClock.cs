using GrainKeeper.Client;

namespace GrainKeeper.Orleans.Clustering;

/// <summary>
/// The clock of Orleans' membership. A stopping silo changes its row twice, and repeats each change for a minute,
/// despite the host's timeout. After that timeout, this clock ends such a minute as soon as no server is connected.
/// </summary>
/// <remarks>
/// The table cannot end the wait. Orleans retries after any exception, and would send a pretended change to the other
/// silos.
/// </remarks>
internal sealed class MembershipClock(TimeProvider clock, MembershipTableReader table)
    : TimeProvider, ILifecycleParticipant<ISiloLifecycle>
{
    private static readonly TimeSpan RetryTime = TimeSpan.FromMinutes(1);
    private static readonly TimeSpan CheckInterval = TimeSpan.FromMilliseconds(100);

    /// <summary>The host's timeout, once the silo stops.</summary>
    private CancellationToken _timeout;

    public override long TimestampFrequency => clock.TimestampFrequency;

    public override TimeZoneInfo LocalTimeZone => clock.LocalTimeZone;

    public override long GetTimestamp() => clock.GetTimestamp();

    public override DateTimeOffset GetUtcNow() => clock.GetUtcNow();

    public void Participate(ISiloLifecycle lifecycle) => lifecycle.Subscribe(
        nameof(MembershipClock),
        ServiceLifecycleStage.Active,
        _ => Task.CompletedTask,
        timeout =>
        {
            _timeout = timeout;
            return Task.CompletedTask;
        });

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
    {
        if (!_timeout.CanBeCanceled || state is not CancellationTokenSource || dueTime != RetryTime)
        {
            return clock.CreateTimer(callback, state, dueTime, period);
        }

        // A cancelled source disposes of its timer.
        var start = GetTimestamp();
        return clock.CreateTimer(Check, state, CheckInterval, CheckInterval);

        void Check(object? source)
        {
            if (GetElapsedTime(start) >= dueTime
                || (_timeout.IsCancellationRequested && table.Nodes.Client.State != ClientState.Connected))
            {
                callback(source);
            }
        }
    }
}

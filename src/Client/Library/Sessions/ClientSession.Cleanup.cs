using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Sessions;

/// <content>Limits the waits for cleanup, such as the release of a lock.</content>
internal sealed partial class ClientSession
{
    /// <summary>
    /// Waits for cleanup that continues in the background, unless the servers are silent. The silence counts from its
    /// beginning, so that several such waits during one outage do not add up.
    /// </summary>
    /// <param name="cleanup">The work. Its failure is ignored.</param>
    /// <param name="silence">The limit of the silence, if it is not the usual one.</param>
    /// <returns>A task that the program may await too: it runs its continuations asynchronously.</returns>
    internal Task WaitWhileAnsweredAsync(Task cleanup, TimeSpan? silence = null) =>
        new CleanupWait(this, cleanup, silence).Start();

    private TimeSpan CleanupTimeLeft(long begun, TimeSpan? silence)
    {
        var now = _time.GetTimestamp();
        var since = Math.Min(_silentSince ?? now, silence is null ? _stoppingSince ?? now : now);
        return TimeSpan.FromTicks(Math.Min(
            ((silence ?? MaxCleanupSilence) - _time.GetElapsedTime(since, now)).Ticks,
            (_options.AttemptTimeout - _time.GetElapsedTime(begun, now)).Ticks));
    }

    private sealed class CleanupWait(ClientSession session, Task cleanup, TimeSpan? silence)
        : TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)
    {
        private readonly long _begun = session._time.GetTimestamp();
        private ITimer? _timer;

        public Task Start()
        {
            if (!cleanup.IsCompleted)
            {
                cleanup.Ended().GetAwaiter().UnsafeOnCompleted(Check);
            }

            Check();
            return Task;
        }

        private void Check()
        {
            _timer?.Dispose();
            if (!cleanup.IsCompleted && session.CleanupTimeLeft(_begun, silence) is { TotalMilliseconds: >= 1 } left)
            {
                _timer = session._time.CreateTimer(
                    static wait => ((CleanupWait)wait!).Check(), this, left, System.Threading.Timeout.InfiniteTimeSpan);
                return;
            }

            // Marks a failure as observed.
            _ = cleanup.Exception;
            TrySetResult();
        }
    }
}

using System.Runtime.CompilerServices;

namespace GrainKeeper.Client.Scheduling;

/// <summary>
/// Runs the code of sessions, recipes and caches, one piece at a time, so that this code needs no locks. The code of
/// the program never runs here. The product uses a <see cref="SessionThread"/>, the simulation virtual time.
/// </summary>
/// <remarks>
/// A plain <c>await</c> continues on this scheduler. <c>ConfigureAwait(false)</c>, <c>CancelAsync</c> and the system's
/// timers would move the code to the thread pool, where the program can delay it.
/// </remarks>
internal abstract class SessionScheduler : SynchronizationContext
{
    /// <summary>
    /// The argument of <c>ConfigureAwait</c> in code that runs on the program's side. Only the simulation sets it,
    /// because its thread pool is a synchronization context.
    /// </summary>
    internal virtual bool KeepsContext => false;

    /// <summary>Queues work. Thread-safe.</summary>
    internal void Post(Action work) => Post(static work => ((Action)work!)(), work);

    /// <summary>Runs work at once, on the caller's thread, between two pieces of other work. Thread-safe.</summary>
    internal abstract void Run(Action work);

    /// <summary>Queues work that calls the program, for the thread pool.</summary>
    internal abstract void RunProgram(Action work);

    /// <summary>Starts work of the library on the program's side.</summary>
    internal virtual Task RunOnPoolAsync(Func<Task> work) => Task.Run(work);

    /// <summary>Marks all tokens as cancelled. Their callbacks run afterwards, outside this scheduler.</summary>
    /// <param name="sources">The sources of tokens that the program has.</param>
    /// <param name="failed">Receives the exceptions of the callbacks.</param>
    internal abstract void Cancel(IReadOnlyList<CancellationTokenSource> sources, Action<Exception> failed);

    /// <summary>Returns a random value.</summary>
    internal abstract Guid NewId();

    /// <summary>Returns a clock with the same time, whose timers fire on this scheduler.</summary>
    internal virtual TimeProvider Adopt(TimeProvider time) => new AdoptedTime(this, time);

    private sealed class AdoptedTime(SessionScheduler scheduler, TimeProvider time) : TimeProvider
    {
        public override long TimestampFrequency => time.TimestampFrequency;

        public override long GetTimestamp() => time.GetTimestamp();

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
            time.CreateTimer(_ => scheduler.Post(callback.Invoke, state), null, dueTime, period);
    }
}

/// <summary>Waits on a <see cref="SessionScheduler"/>.</summary>
internal static class ScheduledTasks
{
    /// <summary>Waits for a task, and ignores its failure or cancellation.</summary>
    internal static ConfiguredTaskAwaitable Ended(this Task task) =>
        task.ConfigureAwait(ConfigureAwaitOptions.ContinueOnCapturedContext | ConfigureAwaitOptions.SuppressThrowing);
}

using System.Runtime.CompilerServices;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Scheduling;

/// <summary>
/// Replaces the thread pool, clock and random numbers of code that runs on the program's side, such as transactions.
/// Only the simulation has one. Otherwise the static members use those of the system.
/// </summary>
internal abstract class ProgramContext : SynchronizationContext
{
    internal static ProgramContext? Active => Current as ProgramContext;

    internal static TimeProvider Time => Active?.Clock ?? TimeProvider.System;

    /// <inheritdoc cref="Environment.TickCount64"/>
    internal static long Ticks => (long?)Active?.Clock.GetElapsedTime(0).TotalMilliseconds ?? Environment.TickCount64;

    internal static Random Random => Active?.Numbers ?? Random.Shared;

    /// <summary>The marks of <see cref="FreshReads"/> that the sessions of the process share.</summary>
    internal StrongBox<long> Marks { get; } = new();

    internal abstract SessionScheduler Scheduler { get; }

    internal abstract TimeProvider Clock { get; }

    internal abstract Random Numbers { get; }

    internal static Task DelayAsync(int milliseconds, CancellationToken token) =>
        Task.Delay(TimeSpan.FromMilliseconds(milliseconds), Time, token);

    internal static void CancelAfter(CancellationTokenSource source, TimeSpan delay)
    {
        if (Active is { } context)
        {
            context.Schedule(source, delay);
        }
        else
        {
            source.CancelAfter(delay);
        }
    }

    internal static Task CancelAsync(CancellationTokenSource source)
    {
        if (Active is null)
        {
            return source.CancelAsync();
        }

        source.Cancel();
        return Task.CompletedTask;
    }

    /// <summary>Cancels a source after a time, unless it was disposed of.</summary>
    protected abstract void Schedule(CancellationTokenSource source, TimeSpan delay);
}

/// <summary>Waits like <c>ConfigureAwait(false)</c>, but stays in a <see cref="ProgramContext"/>.</summary>
internal static class ProgramTasks
{
    private static bool Stays => ProgramContext.Active is not null;

    internal static ConfiguredTaskAwaitable OnPool(this Task task) => task.ConfigureAwait(Stays);

    internal static ConfiguredTaskAwaitable<T> OnPool<T>(this Task<T> task) => task.ConfigureAwait(Stays);

    internal static ConfiguredValueTaskAwaitable OnPool(this ValueTask task) => task.ConfigureAwait(Stays);

    internal static ConfiguredValueTaskAwaitable<T> OnPool<T>(this ValueTask<T> task) => task.ConfigureAwait(Stays);

    internal static ConfiguredAsyncDisposable OnPool(this IAsyncDisposable owner) => owner.ConfigureAwait(Stays);

    internal static Task OrCompleted(this Task? task) => task ?? Task.CompletedTask;

    /// <summary>
    /// Prepares a task with <c>RunContinuationsAsynchronously</c> for <c>WhenAll</c>, <c>WhenAny</c> or
    /// <c>WaitAsync</c>, which would leave a <see cref="ProgramContext"/>.
    /// </summary>
    internal static Task InContext(this Task task)
    {
        return Stays ? FollowAsync(task) : task;

        static async Task FollowAsync(Task task) => await task.ConfigureAwait(true);
    }

    /// <summary>Ignores the task's failure or cancellation.</summary>
    internal static ConfiguredTaskAwaitable EndedOnPool(this Task task) =>
        Stays ? task.Ended() : task.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
}

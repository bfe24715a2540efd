using System.Diagnostics;
using GrainKeeper.Client.Recipes;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// Runs a schedule while its host leads. An occurrence starts only after a conditional write has advanced the stored
/// time to it. That time never decreases, so neither wrong clocks nor a replaced leader can start it again.
/// </summary>
internal sealed partial class ScheduleRunner(
    IServiceProvider services, Type service, CronSchedule schedule, string path)
{
    /// <summary>Limits each wait, so that a change of the clock is noticed.</summary>
    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(1);

    /// <summary>A stored time that is further ahead shows a wrong clock.</summary>
    private static readonly TimeSpan MaxSkew = TimeSpan.FromMinutes(1);

    /// <summary>The time that a run gets from a host whose stop has no limit.</summary>
    private static readonly TimeSpan DefaultDrainTime = TimeSpan.FromSeconds(15);

    private readonly TimeProvider _clock = services.GetService<TimeProvider>() ?? TimeProvider.System;
    private readonly ILogger _logger = services.GetRequiredService<ILogger<ScheduleRunner>>();
    private readonly Lock _stop = new();

    /// <summary>When the host began to stop. No occurrence starts afterwards.</summary>
    private long? _stoppingSince;

    /// <summary>Ends when the result of the present occurrence is stored, or the leadership has ended.</summary>
    private Task _occurrence = Task.CompletedTask;

    /// <summary>The state after this host's last run, which an outage may have kept from the servers.</summary>
    private ScheduleState? _lastRun;

    public async Task RunAsync(Holding leadership, CancellationToken end)
    {
        // The host stops its services one by one, so all schedules count from the beginning of its stop.
        using var stopping = services.GetService<IHostApplicationLifetime>()?.ApplicationStopping
            .Register(() => BeginStop());
        var store = new ScheduleStore(services.GetClient(), path, leadership, _logger);
        var state = await LoadAsync(store, end).ConfigureAwait(false);
        for (var wasAhead = false; ;)
        {
            var (first, now) = (schedule.After(state.SettledUntil), _clock.GetUtcNow());
            var isAhead = state.Last - now > MaxSkew;
            if (isAhead && !wasAhead)
            {
                LogAhead(path, state.Last);
            }

            wasAhead = isAhead;
            if (first > now || TryBeginOccurrence() is not { } occurrence)
            {
                var wait = TimeSpan.FromMilliseconds(Math.Ceiling((first - now).TotalMilliseconds));
                await Task.Delay(first > now && wait < MaxWait ? wait : MaxWait, _clock, end).ConfigureAwait(false);
                continue;
            }

            try
            {
                var due = schedule.Latest(first, now);
                var isLate = now - due > schedule.Options.MaxDelay;
                var status = isLate ? OccurrenceStatus.Skipped : OccurrenceStatus.Started;
                var next = state with { Last = due, Status = status };
                if (!await store.TryWriteAsync(WithPlan(next), end).ConfigureAwait(false))
                {
                    occurrence.SetResult();
                    await Task.Delay(MaxWait, _clock, end).ConfigureAwait(false);
                    continue;
                }

                state = next;
                if (isLate || due > first)
                {
                    LogSkipped(path, first, isLate ? schedule.After(due) : due);
                }

                if (!isLate)
                {
                    _lastRun = state;
                    _lastRun = state = await TryRunAsync(new(due, state.LastCompleted), leadership, end)
                        .ConfigureAwait(false) ? state.AsCompleted() : state with { Status = OccurrenceStatus.Failed };
                    await StoreAsync(store, state, leadership.Lost, end).ConfigureAwait(false);
                }
            }
            finally
            {
                occurrence.TrySetResult();
            }
        }
    }

    /// <summary>Waits for a running occurrence, until the host has used half of the time for its stop.</summary>
    /// <exception cref="TimeoutException">It still runs.</exception>
    public Task DrainAsync(CancellationToken token)
    {
        var limit = FindShutdownTimeout();
        var left = (limit >= TimeSpan.Zero ? limit.Value / 2 : DefaultDrainTime) - BeginStop();
        return _occurrence.WaitAsync(left > TimeSpan.Zero ? left : TimeSpan.Zero, token);
    }

    // A reference to the package of HostOptions would force its version, and its many dependencies, on every program.
    private TimeSpan? FindShutdownTimeout() =>
        Type.GetType("Microsoft.Extensions.Hosting.HostOptions, Microsoft.Extensions.Hosting") is { } type
        && services.GetService(typeof(IOptions<>).MakeGenericType(type)) is IOptions<object> options
            ? type.GetProperty("ShutdownTimeout")?.GetValue(options.Value) as TimeSpan?
            : null;

    /// <returns>The time since the first call.</returns>
    private TimeSpan BeginStop()
    {
        lock (_stop)
        {
            return Stopwatch.GetElapsedTime(_stoppingSince ??= Stopwatch.GetTimestamp());
        }
    }

    private TaskCompletionSource? TryBeginOccurrence()
    {
        lock (_stop)
        {
            if (_stoppingSince is not null)
            {
                return null;
            }

            var occurrence = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            _occurrence = occurrence.Task;
            return occurrence;
        }
    }

    private async Task<ScheduleState> LoadAsync(ScheduleStore store, CancellationToken end)
    {
        var state = WithLastRun(await store.ReadAsync(_clock, end).ConfigureAwait(false));
        if (state.Status == OccurrenceStatus.Started)
        {
            LogInterrupted(path, state.Last);
            state = state with { Status = OccurrenceStatus.Interrupted };
        }

        if (schedule.StartAfterChange(state, _clock.GetUtcNow()) is { } start)
        {
            state = state with { ValidAfter = start };
            LogChanged(path, schedule.Definition, schedule.After(state.SettledUntil));
        }

        await StoreAsync(store, state, end, end).ConfigureAwait(false);
        return state;
    }

    /// <summary>Adds what this host knows to a stored state, or to that of a new schedule.</summary>
    private ScheduleState WithLastRun(ScheduleState? stored)
    {
        if (stored is not null)
        {
            return _lastRun is { Status: OccurrenceStatus.Completed } && stored.Last == _lastRun.Last
                && stored.Status is OccurrenceStatus.Started or OccurrenceStatus.Interrupted
                ? stored with { Status = OccurrenceStatus.Completed, LastCompleted = stored.Last }
                : stored;
        }

        // Other hosts may have run occurrences until now. Deleting the node must still undo a wrong clock.
        var now = _clock.GetUtcNow();
        var known = _lastRun?.Last - now <= MaxSkew ? _lastRun : null;
        return new(known?.Last > now ? known.Last : now, OccurrenceStatus.Created, known?.LastCompleted);
    }

    private ScheduleState WithPlan(ScheduleState state) =>
        state with { Schedule = schedule.Definition, Next = schedule.After(state.SettledUntil) };

    // The host keeps its leadership while it waits, because another leader would not know the result of the run.
    private async Task StoreAsync(
        ScheduleStore store, ScheduleState state, CancellationToken endsWrite, CancellationToken endsWait)
    {
        while (!await store.TryWriteAsync(WithPlan(state), endsWrite).ConfigureAwait(false))
        {
            await Task.Delay(MaxWait, _clock, endsWait).ConfigureAwait(false);
        }
    }

    private async Task<bool> TryRunAsync(ScheduledOccurrence occurrence, Holding leadership, CancellationToken end)
    {
        leadership.Lost.ThrowIfCancellationRequested();
        try
        {
            var scope = services.CreateAsyncScope();
            await using var scopeEnd = scope.ConfigureAwait(false);
            var provider = scope.ServiceProvider.With(occurrence).With(new ServiceLeadership(leadership));
            var instance = (IHostedService)provider.GetRequiredService(service);
            await LeaderServiceHosting.RunAsync(instance, untilCancelled: false, end).ConfigureAwait(false);
            return true;
        }
        catch (Exception e) when (e is not OperationCanceledException || !end.IsCancellationRequested)
        {
            LogFailed(e, path, occurrence.Time);
            return false;
        }
    }

    [LoggerMessage(1, LogLevel.Warning, "{Path}: missed occurrences from {First:u} to before {Next:u} are skipped")]
    private partial void LogSkipped(string path, DateTimeOffset first, DateTimeOffset next);

    [LoggerMessage(2, LogLevel.Warning, "{Path}: the occurrence {Time:u} was interrupted, and is not repeated")]
    private partial void LogInterrupted(string path, DateTimeOffset time);

    [LoggerMessage(3, LogLevel.Error, "{Path}: the occurrence {Time:u} has failed, and is not repeated")]
    private partial void LogFailed(Exception error, string path, DateTimeOffset time);

    [LoggerMessage(4, LogLevel.Warning, "{Path}: nothing runs before {Time:u}; check the clocks, or delete the node")]
    private partial void LogAhead(string path, DateTimeOffset time);

    [LoggerMessage(6, LogLevel.Information, "{Path}: the schedule has changed to {Schedule}; it begins at {Next:u}")]
    private partial void LogChanged(string path, string schedule, DateTimeOffset next);
}

using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// Runs a schedule during one leadership. An occurrence starts only after a conditional write has advanced the stored
/// time to it. That time never decreases, so neither wrong clocks nor a replaced leader can start it again.
/// </summary>
internal sealed partial class ScheduleRunner(
    IServiceProvider services, Type service, CronSchedule schedule, string path, Holding leadership)
{
    /// <summary>Limits each wait, so that a change of the clock is noticed.</summary>
    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(1);

    private readonly IGrainKeeperClient _client = services.GetClient();
    private readonly TimeProvider _clock = services.GetService<TimeProvider>() ?? TimeProvider.System;
    private readonly ILogger _logger = services.GetRequiredService<ILogger<ScheduleRunner>>();
    private int _version;

    public async Task RunAsync(CancellationToken end)
    {
        var state = await LoadAsync(end).ConfigureAwait(false);
        while (true)
        {
            var (first, now) = (schedule.After(state.SettledUntil), _clock.GetUtcNow());
            if (first > now)
            {
                var wait = TimeSpan.FromMilliseconds(Math.Ceiling((first - now).TotalMilliseconds));
                await Task.Delay(wait < MaxWait ? wait : MaxWait, _clock, end).ConfigureAwait(false);
                continue;
            }

            var due = schedule.Latest(first, now);
            var isLate = now - due > schedule.Options.MaxDelay;
            state = state with { Last = due, Status = isLate ? OccurrenceStatus.Skipped : OccurrenceStatus.Started };
            await StoreAsync(state, end).ConfigureAwait(false);
            if (isLate || due > first)
            {
                LogSkipped(path, first, isLate ? schedule.After(due) : due);
            }

            if (!isLate)
            {
                state = await TryRunAsync(new ScheduledOccurrence(due, state.LastCompleted), end).ConfigureAwait(false)
                    ? new ScheduleState(due, OccurrenceStatus.Completed, due)
                    : state with { Status = OccurrenceStatus.Failed };
                await StoreAsync(state, leadership.Lost).ConfigureAwait(false);
            }
        }
    }

    private async Task<ScheduleState> LoadAsync(CancellationToken end)
    {
        var node = await _client.GetDataAsync(path, null, ReadConsistency.Linearizable, end).ConfigureAwait(false);
        _version = node.Stat.Version;
        var state = Parse(node) ?? new ScheduleState(_clock.GetUtcNow(), OccurrenceStatus.Created, null);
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

        if (state.Last - _clock.GetUtcNow() > TimeSpan.FromMinutes(1))
        {
            LogAhead(path, state.Last);
        }

        await StoreAsync(state, end).ConfigureAwait(false);
        return state;
    }

    private ScheduleState? Parse(NodeData node)
    {
        try
        {
            var json = node.Data.Span;
            return json.IsEmpty ? null : JsonSerializer.Deserialize(json, ScheduleJson.Default.ScheduleState);
        }
        catch (JsonException)
        {
            LogInvalid(path);
            return null;
        }
    }

    private async Task StoreAsync(ScheduleState state, CancellationToken end)
    {
        end.ThrowIfCancellationRequested();
        state = state with { Schedule = schedule.Definition, Next = schedule.After(state.SettledUntil) };
        var json = JsonSerializer.SerializeToUtf8Bytes(state, ScheduleJson.Default.ScheduleState);
        TreeOperation[] operations =
            [new TreeOperation.Check(leadership.Path, -1), new TreeOperation.SetData(path, json, _version++)];
        if (await _client.MultiAsync(operations, end).ConfigureAwait(false) is { Succeeded: false } result)
        {
            var error = result.Results[result.FailedAt].Error;
            if (error is ErrorCode.NoNode or ErrorCode.BadVersion)
            {
                throw new LockLostException($"the schedule {path} has another leader, or was changed");
            }

            throw GrainKeeperException.Of(error, "setData", path);
        }
    }

    private async Task<bool> TryRunAsync(ScheduledOccurrence occurrence, CancellationToken end)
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

    [LoggerMessage(5, LogLevel.Warning, "{Path} contains invalid data; the schedule starts again from now")]
    private partial void LogInvalid(string path);

    [LoggerMessage(6, LogLevel.Information, "{Path}: the schedule has changed to {Schedule}; it begins at {Next:u}")]
    private partial void LogChanged(string path, string schedule, DateTimeOffset next);
}

/// <summary>The data of a schedule's node.</summary>
/// <param name="Last">No occurrence up to this time may start.</param>
/// <param name="Status">The result of the last occurrence.</param>
/// <param name="LastCompleted">See <see cref="ScheduledOccurrence.LastCompleted"/>.</param>
internal sealed record ScheduleState(DateTimeOffset Last, OccurrenceStatus Status, DateTimeOffset? LastCompleted)
{
    /// <summary>The <see cref="CronSchedule.Definition"/> of the last leader.</summary>
    public string? Schedule { get; init; }

    /// <summary>The occurrence that this leader planned to run next.</summary>
    public DateTimeOffset? Next { get; init; }

    /// <summary>After a change of the schedule: its occurrences up to this time do not count.</summary>
    public DateTimeOffset? ValidAfter { get; init; }

    internal DateTimeOffset SettledUntil => ValidAfter > Last ? ValidAfter.Value : Last;
}

internal enum OccurrenceStatus
{
    Created,
    Skipped,
    Started,
    Completed,
    Failed,
    Interrupted,
}

[JsonSourceGenerationOptions(UseStringEnumConverter = true, RespectRequiredConstructorParameters = true)]
[JsonSerializable(typeof(ScheduleState))]
internal sealed partial class ScheduleJson : JsonSerializerContext;

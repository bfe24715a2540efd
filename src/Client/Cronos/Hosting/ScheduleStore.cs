using System.Text;
using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// Reads and writes the state of a schedule during one leadership. The state is in the schedule's node, or in a child
/// if a program has stored other data there.
/// </summary>
internal sealed partial class ScheduleStore(IGrainKeeperClient client, string path, Holding leadership, ILogger logger)
{
    /// <summary>Space for an interruption, and for a change of the schedule.</summary>
    private const int SpareBytes = 96;

    private int _size;
    private bool _usesChild;
    private bool _isRefused;

    /// <summary>The version of <see cref="Node"/>; null if it is missing.</summary>
    private int? _version;

    private string Child => $"{path}/schedule-state";

    private string Node => _usesChild ? Child : path;

    /// <summary>Returns the state; null for a new schedule, and if the state was deleted or overwritten.</summary>
    public async Task<ScheduleState?> ReadAsync(TimeProvider clock, CancellationToken end)
    {
        var own = await FindAsync(path, end).ConfigureAwait(false) ?? throw Changed();
        (_version, _size) = (own.Stat.Version, own.Data.Length);
        if (Parse(own) is { } state)
        {
            return state;
        }

        var child = await FindAsync(Child, end).ConfigureAwait(false);
        if (own.Data.IsEmpty && child is null)
        {
            return null;
        }

        (_usesChild, _version, _size) = (true, child?.Stat.Version, child?.Data.Length ?? 0);
        LogForeign(logger, path, Child);

        // Older versions use only the schedule's node, so a later write to it may have replaced a later state.
        var (found, now) = (child is null ? null : Parse(child), clock.GetUtcNow());
        return found?.SettledUntil < now && own.Stat.Mzxid > child!.Stat.Mzxid
            ? found with { ValidAfter = now }
            : found;
    }

    /// <summary>Replaces the state that was read or written last.</summary>
    /// <returns>False if a quota or the servers' memory is full.</returns>
    /// <exception cref="LockLostException">The leadership has ended, or the node was changed.</exception>
    public async Task<bool> TryWriteAsync(ScheduleState state, CancellationToken end)
    {
        end.ThrowIfCancellationRequested();

        // The start reserves the space of the result, so that a quota that fills during the run does not refuse it.
        // The node never shrinks, because other writers could take the space that a later state needs.
        var size = state.Status == OccurrenceStatus.Started ? Format(state.AsCompleted()).Length : 0;
        var json = Encoding.UTF8.GetBytes(Format(state).PadRight(size > _size ? size + SpareBytes : _size));
        TreeOperation write = _version is { } version
            ? new TreeOperation.SetData(Node, json, version)
            : new TreeOperation.Create(Node, json);
        var result = await client.TryMultiAsync([new TreeOperation.Check(leadership.Path, -1), write], end)
            .ConfigureAwait(false);
        if (result.Succeeded)
        {
            (_version, _size, _isRefused) = ((_version ?? -1) + 1, json.Length, false);
            return true;
        }

        var error = GrainKeeperException.Of(result.Results[result.FailedAt].Error, "write", Node);
        if (error.Code is not (ErrorCode.QuotaExceeded or ErrorCode.SystemError))
        {
            throw error.Code is ErrorCode.NoNode or ErrorCode.BadVersion or ErrorCode.NodeExists ? Changed() : error;
        }

        if (!_isRefused)
        {
            _isRefused = true;
            LogFull(logger, path, error.Message);
        }

        return false;
    }

    private static string Format(ScheduleState state) =>
        JsonSerializer.Serialize(state, ScheduleJson.Default.ScheduleState);

    private static ScheduleState? Parse(NodeData node)
    {
        try
        {
            var json = node.Data.Span;
            return json.IsEmpty ? null : JsonSerializer.Deserialize(json, ScheduleJson.Default.ScheduleState);
        }
        catch (JsonException)
        {
            return null;
        }
    }

    private async Task<NodeData?> FindAsync(string node, CancellationToken end)
    {
        var read = await client.ReadManyAsync([new TreeRead.Data(node)], ReadConsistency.Linearizable, end)
            .ConfigureAwait(false);
        return read[0].Error is ErrorCode.Ok or ErrorCode.NoNode
            ? read[0].Node
            : throw GrainKeeperException.Of(read[0].Error, "getData", node);
    }

    private LockLostException Changed() => new($"the schedule {path} has another leader, or was changed");

    [LoggerMessage(5, LogLevel.Warning, "{Path} contains other data, so the schedule keeps its state in {Child}")]
    private static partial void LogForeign(ILogger logger, string path, string child);

    [LoggerMessage(7, LogLevel.Warning, "{Path}: the schedule waits until it can store its state: {Reason}")]
    private static partial void LogFull(ILogger logger, string path, string reason);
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

    internal ScheduleState AsCompleted() =>
        this with { Status = OccurrenceStatus.Completed, LastCompleted = Last, ValidAfter = null };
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

using Cronos;
using GrainKeeper.Client.Recipes;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Hosting;

/// <summary>Registers services that run on a schedule, on only one instance of a program.</summary>
/// <remarks>
/// A stopping host starts no run. A run whose token was cancelled counts as interrupted even if it returns normally,
/// and so does a crash just before its start. Give a container at least ShutdownTimeout to stop. If the schedule's node
/// is deleted or overwritten, the schedule restarts at the present time of the leading instance, so a slow clock can
/// repeat an occurrence. After a change of the schedule, a daily job does not run on that day if its new time has
/// passed. The log names the first occurrence of the new schedule.
/// </remarks>
public static class ScheduledServiceHosting
{
    /// <summary>
    /// Runs a new <typeparamref name="TService"/> for each occurrence, in a new scope that provides the
    /// <see cref="ScheduledOccurrence"/> and the <see cref="ServiceLeadership"/>. An occurrence starts at most once in
    /// the cluster, so a failed or interrupted one is not repeated. Of several missed ones, only the latest runs.
    /// </summary>
    /// <typeparam name="TService">
    /// The service. Its token is cancelled when the leadership is lost, or when a stopping host has used half of its
    /// <c>HostOptions.ShutdownTimeout</c>.
    /// </typeparam>
    /// <param name="services">The host's services, with a GrainKeeper client.</param>
    /// <param name="name">Any text. All instances with this name share the node <c>/schedules/NAME</c>.</param>
    /// <param name="cron">
    /// A cron expression of five fields, or of six with the seconds first. Sunday is 0 or 7. A day must match both the
    /// day of the month and the weekday.
    /// </param>
    /// <param name="options">The time zone and the policy for missed occurrences; null for the defaults.</param>
    /// <exception cref="FormatException">The expression is invalid, too long, or never occurs.</exception>
    public static IServiceCollection AddScheduledService<TService>(
        this IServiceCollection services, string name, string cron, ScheduleOptions? options = null)
        where TService : BackgroundService
    {
        var schedule = new CronSchedule(cron, options ?? new());
        var path = $"/schedules/{RecipeName.Of(name)}";
        services.TryAddScoped<TService>();
        services.AddScopeValue<ScheduledOccurrence>();
        services.TryAddKeyedSingleton(path, (host, _) => new ScheduleRunner(host, typeof(TService), schedule, path));
        return services.AddLeaderWork(
            $"{path}/leader",
            (host, leadership, end) => host.GetRequiredKeyedService<ScheduleRunner>(path).RunAsync(leadership, end),
            (host, token) => host.GetRequiredKeyedService<ScheduleRunner>(path).DrainAsync(token));
    }
}

/// <summary>The options of a schedule.</summary>
public sealed record ScheduleOptions
{
    /// <summary>The time zone of the cron expression. Default UTC.</summary>
    public TimeZoneInfo TimeZone { get; init; } = TimeZoneInfo.Utc;

    /// <summary>How late an occurrence may start before it is skipped; at least 1 s. Default null: no limit.</summary>
    public TimeSpan? MaxDelay { get; init; }
}

/// <summary>The occurrence for which a scheduled service runs.</summary>
/// <param name="Time">Its scheduled time.</param>
/// <param name="LastCompleted">
/// The time of the last occurrence that is known to have completed; null if none has. A service can use it to do the
/// work of missed, failed and interrupted ones. Those may have done some or all of their work.
/// </param>
public sealed record ScheduledOccurrence(DateTimeOffset Time, DateTimeOffset? LastCompleted);

/// <summary>Computes the occurrences of a cron expression.</summary>
internal sealed class CronSchedule
{
    /// <summary>Cronos parses lists recursively. Listing all values takes under 600 characters.</summary>
    private const int MaxLength = 4_096;

    private readonly CronExpression _expression;

    public CronSchedule(string cron, ScheduleOptions options)
    {
        ArgumentNullException.ThrowIfNull(cron);
        if (cron.Length > MaxLength)
        {
            throw new FormatException(
                $"the cron expression has {cron.Length} characters, and the limit is {MaxLength}: use ranges or steps");
        }

        ArgumentOutOfRangeException.ThrowIfLessThan(
            options.MaxDelay ?? TimeSpan.MaxValue, TimeSpan.FromSeconds(1), nameof(options.MaxDelay));
        var fields = cron.Split(default(char[]), StringSplitOptions.RemoveEmptyEntries);
        _expression = CronExpression.Parse(cron, fields.Length == 6 ? CronFormat.IncludeSeconds : CronFormat.Standard);
        (Options, Definition) = (options, $"{string.Join(' ', fields)} {options.TimeZone.Id}");
        if (After(DateTimeOffset.UnixEpoch) == DateTimeOffset.MaxValue)
        {
            throw new FormatException($"the cron expression '{cron}' never occurs: correct its day and month");
        }
    }

    public ScheduleOptions Options { get; }

    /// <summary>The expression and the time zone.</summary>
    public string Definition { get; }

    /// <summary>Returns the first occurrence after a time; the maximum value if none follows.</summary>
    public DateTimeOffset After(DateTimeOffset time)
    {
        // In zones with a negative daylight saving time, Cronos returns an earlier time for the skipped hour.
        for (var from = time; ; from = from.AddTicks(-from.Ticks % TimeSpan.TicksPerMinute).AddMinutes(1))
        {
            var next = _expression.GetNextOccurrence(from, Options.TimeZone, inclusive: from > time)
                ?? DateTimeOffset.MaxValue;
            if (next > time || next == DateTimeOffset.MaxValue)
            {
                return next;
            }
        }
    }

    /// <summary>If a state is that of another schedule, returns up to when this one must not run; else null.</summary>
    public DateTimeOffset? StartAfterChange(ScheduleState state, DateTimeOffset now)
    {
        var (last, isNew) = (state.Last, state.Status == OccurrenceStatus.Created);
        var next = After(last);
        if (state is not { Schedule: { } definition, Next: { } planned })
        {
            // Version 0.5.0 stores no definition. The last run shows a change if it is not an occurrence.
            // The old period is unknown, so only a small shift counts as a moved run.
            return isNew || last <= DateTimeOffset.UnixEpoch || After(last.AddSeconds(-1)) == last ? null
                : next > now && next < DateTimeOffset.MaxValue && next - last < (After(next) - next) / 4 ? next
                : now;
        }

        if (definition == Definition)
        {
            return null;
        }

        // Past occurrences count only if the old schedule has missed one, and they are nearer to it than to the last.
        var middle = last + ((planned - last) / 2);
        var start = planned <= now ? middle : now;

        // A run was only moved if it and an occurrence of this schedule are nearer to each other than to any other.
        var isMoved = !isNew && next < middle && After(last - (next - last)) == next;
        return isMoved && next > start ? next : start;
    }

    /// <summary>Returns the last occurrence up to now, given an earlier one. Bisects, as millions may be due.</summary>
    public DateTimeOffset Latest(DateTimeOffset due, DateTimeOffset now)
    {
        for (var end = now; due < end && After(due) <= now;)
        {
            var middle = due + ((end - due) / 2);
            (due, end) = After(middle) is var next && next <= now ? (next, end) : (due, middle);
        }

        return due;
    }
}

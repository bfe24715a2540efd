using System.Collections.Concurrent;
using System.Diagnostics;
using System.Diagnostics.Metrics;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Telemetry;

/// <summary>
/// Metrics and traces of all clients of this process: meter and activity source <c>GrainKeeper.Client</c>. Each operation is one activity of kind client, which lasts from the call
/// to its answer, time in the queue included.
/// </summary>
public static class ClientTelemetry
{
    /// <summary>The name of the meter and of the activity source.</summary>
    public const string Name = "GrainKeeper.Client";

    private static readonly Meter Meter = new(Name);
    private static readonly Histogram<double> Durations = Meter.CreateHistogram(
        "grainkeeper.client.operation.duration",
        "s",
        "Time from the call to its answer; tags operation and outcome (ok or the error's name)",
        advice: new InstrumentAdvice<double>
        {
            HistogramBucketBoundaries =
                [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30],
        });

    private static readonly UpDownCounter<long> Active = Meter.CreateUpDownCounter<long>("grainkeeper.client.operation.active", "{operation}", "Operations that wait or are in flight");
    private static readonly Counter<long> Attachments = Meter.CreateCounter<long>("grainkeeper.client.attachments", "{attachment}", "Sessions attached to a server; tag server");
    private static readonly Counter<long> Losses = Meter.CreateCounter<long>("grainkeeper.client.losses", "{connection}", "Connections lost");
    private static readonly Counter<long> Expirations = Meter.CreateCounter<long>("grainkeeper.client.expirations", "{session}", "Sessions that the servers have ended");
    private static readonly Counter<long> Events = Meter.CreateCounter<long>("grainkeeper.client.events", "{event}", "Watch events received; tag type");

    // For each recovery worker, the unfinished transactions that it reported last.
    private static readonly ConcurrentDictionary<object, IReadOnlyCollection<UnfinishedTransactions>> Unfinished = new();

    static ClientTelemetry()
    {
        static Measurement<double>[] ByDatabase(Func<UnfinishedTransactions, double> value) => [.. Unfinished.Values.SelectMany(u => u).Select(u => new Measurement<double>(value(u), new KeyValuePair<string, object?>("database", u.Database)))];
        Meter.CreateObservableGauge(
            "grainkeeper.client.transactions.unfinished", () => ByDatabase(u => u.Count), "{transaction}", "Transactions over programs' own connections that have not finished in a database, and may hold locks there; tag database");
        Meter.CreateObservableGauge(
            "grainkeeper.client.transactions.age", () => ByDatabase(u => Math.Max(0, (DateTimeOffset.UtcNow - u.Since).TotalSeconds)), "s", "The age of the oldest unfinished transaction; tag database");
    }

    internal static ActivitySource Activities { get; } = new(Name);

    /// <summary>Whether any listener observes operations.</summary>
    internal static bool IsEnabled => Durations.Enabled || Active.Enabled || Activities.HasListeners();

    internal static bool CountsEvents => Events.Enabled;

    /// <summary>Reports a request of the program.</summary>
    internal static Task<T> Measure<T>(OpCode type, string? path, Task<T> result) =>
        IsEnabled ? MeasureAsync(type.ToString(), path, result) : result;

    /// <summary>Reports a call of a recipe as one operation. Some of its requests are expected to fail.</summary>
    internal static Task<T> Measure<T>(string name, string path, Task<T> result) =>
        IsEnabled ? MeasureAsync(name, path, result) : result;

    private static async Task<T> MeasureAsync<T>(string name, string? path, Task<T> result)
    {
        var operation = new KeyValuePair<string, object?>("operation", name);
        using var activity = UntracedFlow.IsCurrent ? null : Activities.StartActivity(name, ActivityKind.Client);
        activity?.SetTag("db.system", "grainkeeper").SetTag("db.operation.name", name).SetTag("grainkeeper.path", path);
        var began = Stopwatch.GetTimestamp();
        var outcome = "ok";
        Active.Add(1, operation);
        try
        {
            return await result.ConfigureAwait(false);
        }
        catch (Exception e)
        {
            outcome = e switch { GrainKeeperException g => g.Code.ToString(), OperationCanceledException => "cancelled", _ => e.GetType().Name };
            activity?.SetStatus(e is OperationCanceledException ? default : ActivityStatusCode.Error, outcome);
            throw;
        }
        finally
        {
            Active.Add(-1, operation);
            Durations.Record(Stopwatch.GetElapsedTime(began).TotalSeconds, operation, new KeyValuePair<string, object?>("outcome", outcome));
        }
    }

    internal static void RecordConnected(int server) => Attachments.Add(1, new KeyValuePair<string, object?>("server", server));

    internal static void RecordConnectionLost() => Losses.Add(1);

    internal static void RecordSessionExpired() => Expirations.Add(1);

    /// <summary>Reports the unfinished transactions over programs' own connections.</summary>
    /// <param name="worker">The worker that has read them. It replaces its previous report.</param>
    /// <param name="transactions">The transactions; null when the worker ends.</param>
    internal static void RecordUnfinished(object worker, IEnumerable<EnlistedTransaction>? transactions)
    {
        if (transactions is null)
        {
            Unfinished.TryRemove(worker, out _);
            return;
        }

        Unfinished[worker] = [.. transactions.SelectMany(t => t.Unfinished.Select(d => (d.Name, t.Since))).GroupBy(d => d.Name, StringComparer.Ordinal)
            .Select(g => new UnfinishedTransactions(g.Key, g.Count(), g.Min(d => d.Since)))];
    }

    internal static void RecordWatchEvent(WatchEvent change) =>
        Events.Add(1, new KeyValuePair<string, object?>("type", change.Type.ToString()));

    /// <summary>The unfinished transactions in a database.</summary>
    private sealed record UnfinishedTransactions(string Database, int Count, DateTimeOffset Since);
}

using System.Diagnostics;
using System.Diagnostics.Metrics;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The only listener to Npgsql's metrics and traces. It passes them to the rules of works,
/// <see cref="NpgsqlStatements"/>, and then to those of scopes, <see cref="ScopeGuard"/>. So a scope does not count a
/// statement that a work refuses. It lasts as long as the process. Thread-safe.
/// </summary>
internal static class NpgsqlListener
{
    public const string Executing = "db.client.operation.npgsql.executing";
    public const string Failed = "db.client.operation.failed";
    public const string Written = "db.client.operation.npgsql.bytes_written";
    public const string PoolWait = "db.client.connection.npgsql.pending_requests";
    private const string Read = "db.client.operation.npgsql.bytes_read";
    private const string Source = "Npgsql";

    private static readonly Lazy<MeterListener> _meters = new(Subscribe);
    private static readonly Lock _lock = new();

    // The instruments that only scopes need, until the first scope enables them.
    private static readonly List<Instrument> _deferred = [];
    private static volatile bool _hasScopes;
    private static volatile bool _seesCommands;
    private static volatile bool _seesErrors;
    private static volatile bool _seesRequests;

    /// <summary>False if the program has disabled metrics, or Npgsql has renamed <see cref="Executing"/>.</summary>
    public static bool SeesCommands => _seesCommands;

    /// <summary>The same for <see cref="Failed"/> and <see cref="Written"/>, after the first scope.</summary>
    public static bool SeesErrorsAndRequests => _seesErrors && _seesRequests;

    /// <summary>Applies the rules of works to all further statements.</summary>
    public static void Listen() => _ = _meters.Value;

    /// <summary>Also applies the rules of scopes.</summary>
    public static void ListenToScopes()
    {
        var meters = _meters.Value;
        lock (_lock)
        {
            _hasScopes = true;
            EnableDeferred(meters);
        }
    }

    private static MeterListener Subscribe()
    {
        var meters = new MeterListener { InstrumentPublished = Add };
        meters.SetMeasurementEventCallback<int>(Measure);
        meters.SetMeasurementEventCallback<long>((counter, size, tags, _) => ScopeGuard.OnBytes(counter, size, tags));
        meters.Start();
        ActivitySource.AddActivityListener(new()
        {
            ShouldListenTo = source => source.Name == Source,
            Sample = Sample,
            ActivityStarted = NpgsqlStatements.Start,
            ActivityStopped = End,
        });
        return meters;
    }

    private static void Add(Instrument instrument, MeterListener meters)
    {
        if (instrument is { Meter.Name: Source, Name: Executing })
        {
            meters.EnableMeasurementEvents(instrument);
            _seesCommands = true;
        }
        else if (instrument is { Meter.Name: Source, Name: Failed or Written or Read or PoolWait })
        {
            lock (_lock)
            {
                _deferred.Add(instrument);
                if (_hasScopes)
                {
                    EnableDeferred(meters);
                }
            }
        }
    }

    private static void EnableDeferred(MeterListener meters)
    {
        foreach (var instrument in _deferred)
        {
            meters.EnableMeasurementEvents(instrument);
            _seesErrors |= instrument is Counter<int> { Name: Failed };
            _seesRequests |= instrument is Counter<long> { Name: Written };
        }

        _deferred.Clear();
    }

    private static void Measure(
        Instrument instrument, int change, ReadOnlySpan<KeyValuePair<string, object?>> tags, object? state)
    {
        if (instrument.Name == Executing)
        {
            NpgsqlStatements.Measure(change);
        }

        if (_hasScopes)
        {
            ScopeGuard.OnMeasurement(instrument, change, tags);
        }
    }

    private static ActivitySamplingResult Sample(ref ActivityCreationOptions<ActivityContext> options)
    {
        var isStatement = IsStatement(options.Name);
        var isOfWork = NpgsqlStatements.BeforeTrace(options.Name, isStatement);
        var isOfScope = _hasScopes && ScopeGuard.BeforeTrace(options.Name, isStatement);
        return isOfWork || isOfScope ? ActivitySamplingResult.AllData : ActivitySamplingResult.None;
    }

    private static void End(Activity activity)
    {
        NpgsqlStatements.End(activity);
        if (_hasScopes && IsStatement(activity.OperationName))
        {
            ScopeGuard.AfterTrace(activity);
        }
    }

    private static bool IsStatement(string trace) => !trace.StartsWith("CONNECT ", StringComparison.Ordinal);
}

using System.Diagnostics;
using System.Diagnostics.Metrics;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Reports statements to the <see cref="WorkStatements"/> of their flow. Npgsql calls its listeners after it has
/// reserved a connection, and before it sends anything. It does not name that connection.
/// </summary>
internal static class NpgsqlStatements
{
    private const string Source = "Npgsql";
    private const string Executing = "db.client.operation.npgsql.executing";

    // A property of the traces of a work, and its values. Unlike a tag, it is not exported.
    private const string Kind = "GrainKeeper.Statement", Command = "command", Copy = "copy";
    private static volatile bool _hasMetrics;

    // Npgsql measures a command, samples its trace and starts that, one after the other on one thread.
    [ThreadStatic]
    private static WorkStatements? _measured;

    [ThreadStatic]
    private static string? _starting;

    /// <summary>Starts the listeners, which last as long as the process. Call it once.</summary>
    public static void Listen()
    {
        var meters = new MeterListener { InstrumentPublished = Enable };
        meters.SetMeasurementEventCallback<int>((_, change, _, _) => Measure(change));
        meters.Start();
        ActivitySource.AddActivityListener(new()
        {
            ShouldListenTo = source => source.Name == Source,
            Sample = Sample,
            ActivityStarted = Start,
            ActivityStopped = End,
        });
    }

    private static void Enable(Instrument instrument, MeterListener listener)
    {
        if (instrument is { Meter.Name: Source, Name: Executing })
        {
            listener.EnableMeasurementEvents(instrument);
            _hasMetrics = true;
        }
    }

    private static void Measure(int change)
    {
        var statements = AmbientWork.Current?.Statements;
        _measured = null;
        Count(statements, change);
        _measured = change > 0 ? statements : null;
    }

    private static ActivitySamplingResult Sample(ref ActivityCreationOptions<ActivityContext> options)
    {
        var measured = _measured;
        (_measured, _starting) = (null, null);
        if (AmbientWork.Current?.Statements is not { } statements
            || options.Name.StartsWith("CONNECT ", StringComparison.Ordinal))
        {
            return ActivitySamplingResult.None;
        }

        // A COPY has a trace, which the program may rename, but no measurement. A filtered command has only the latter.
        var isCopy = options.Name is "COPY" or "COPY FROM" or "COPY TO"
            || (_hasMetrics && !(measured == statements && statements.IsBusy));
        Count(isCopy ? statements : null, 1);
        _starting = isCopy ? Copy : statements.Traces is null ? null : Command;
        return _starting is null ? ActivitySamplingResult.None : ActivitySamplingResult.AllData;
    }

    private static void Start(Activity statement)
    {
        if (_starting is { } kind)
        {
            _starting = null;
            statement.SetCustomProperty(Kind, kind);
        }
    }

    private static void End(Activity statement)
    {
        var (kind, statements) = (statement.GetCustomProperty(Kind), AmbientWork.Current?.Statements);
        Count(kind is Copy ? statements : null, -1);
        if (kind is Command && statements is { Traces: { } traces })
        {
            var session = statement.GetTagItem("db.npgsql.connection_id");
            foreach (var resource in statements.FindSession<NpgsqlResource>(session))
            {
                traces.Add(statement, resource);
            }
        }
    }

    private static void Count(WorkStatements? statements, int change)
    {
        if (change > 0)
        {
            statements?.Begin<NpgsqlResource>(resource => resource.IsBusy);
        }
        else
        {
            statements?.End();
        }
    }
}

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

    /// <summary>Starts the listeners, which last as long as the process. Call it once.</summary>
    public static void Listen()
    {
        var meters = new MeterListener { InstrumentPublished = Enable };
        meters.SetMeasurementEventCallback<int>((_, change, _, _) => Count(AmbientWork.Current?.Statements, change));
        meters.Start();
        ActivitySource.AddActivityListener(new()
        {
            ShouldListenTo = source => source.Name == Source,
            Sample = Sample,
            ActivityStopped = End,
        });
    }

    private static void Enable(Instrument instrument, MeterListener listener)
    {
        if (instrument is { Meter.Name: Source, Name: Executing })
        {
            listener.EnableMeasurementEvents(instrument);
        }
    }

    // A COPY has a trace, but no measurement.
    private static bool IsCopy(string name) => name.StartsWith("COPY", StringComparison.Ordinal);

    private static ActivitySamplingResult Sample(ref ActivityCreationOptions<ActivityContext> options)
    {
        if (AmbientWork.Current?.Statements is not { } statements)
        {
            return ActivitySamplingResult.None;
        }

        Count(IsCopy(options.Name) ? statements : null, 1);
        return IsCopy(options.Name) || statements.Traces is not null
            ? ActivitySamplingResult.AllData
            : ActivitySamplingResult.None;
    }

    private static void End(Activity statement)
    {
        Count(IsCopy(statement.OperationName) ? AmbientWork.Current?.Statements : null, -1);
        StatementTraces.Current?.Add(statement, "db.npgsql.connection_id");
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

using System.Diagnostics.Metrics;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The metrics about transactions over programs' own connections.</summary>
public sealed class UnfinishedTransactionMetricsTests
{
    [Fact]
    public void Worker_exports_number_and_age_of_unfinished_transactions_by_database()
    {
        EnlistedDatabase orders = new("metrics/orders", "1"), stock = new("metrics/stock", "2");
        static EnlistedTransaction Begun(int seconds, params EnlistedDatabase[] databases) =>
            new("id", EnlistedTransactionState.Committed, new EnlistedTransactionRecord { Databases = databases }, DateTimeOffset.UtcNow.AddSeconds(-seconds), 0);
        var (worker, begun) = (new object(), DateTimeOffset.UtcNow);
        ClientTelemetry.RecordUnfinished(worker, [Begun(20, orders, stock), Begun(100, orders, stock with { IsFinished = true })]);
        var found = Collect();
        var passed = (int)(DateTimeOffset.UtcNow - begun).TotalSeconds;
        Assert.Equal(["age metrics/orders", "age metrics/stock"], found.Take(2).Select(f => f.Name));
        Assert.InRange(found[0].Value, 100, 100 + passed);
        Assert.InRange(found[1].Value, 20, 20 + passed);
        Assert.Equal([("unfinished metrics/orders", 2), ("unfinished metrics/stock", 1)], found.Skip(2));
        ClientTelemetry.RecordUnfinished(worker, null);
        Assert.Empty(Collect());
    }

    private static List<(string Name, int Value)> Collect()
    {
        const string Prefix = "grainkeeper.client.transactions.";
        var found = new List<(string Name, int Value)>();
        using var listener = new MeterListener
        {
            InstrumentPublished = (instrument, self) =>
            {
                if (instrument.Name.StartsWith(Prefix, StringComparison.Ordinal))
                {
                    self.EnableMeasurementEvents(instrument);
                }
            },
        };
        listener.SetMeasurementEventCallback<double>((instrument, value, tags, _) =>
        {
            // Tests that run at the same time use other databases.
            if (tags[0].Value is string database && database.StartsWith("metrics/", StringComparison.Ordinal))
            {
                found.Add(($"{instrument.Name[Prefix.Length..]} {database}", (int)value));
            }
        });
        listener.Start();
        listener.RecordObservableInstruments();
        return [.. found.OrderBy(f => f.Name, StringComparer.Ordinal)];
    }
}

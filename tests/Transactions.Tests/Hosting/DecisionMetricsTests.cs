using System.Diagnostics.Metrics;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests the metrics of decisions. They count for the whole process, so no other test may run in parallel.</summary>
[Collection(nameof(DecisionMetricsTests))]
[CollectionDefinition(nameof(DecisionMetricsTests), DisableParallelization = true)]
public sealed class DecisionMetricsTests
{
    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.ThreePhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    public async Task Decision_is_counted_once_despite_leader_changes(CommitProtocol protocol)
    {
        var before = Count(protocol);
        await using var rig = new TransactionHostHarness();
        var away = true;
        rig.DropsMessage = m => m.Envelope.Message is TransactionMessage.Decide && m.Envelope.To.Participant.Name == "account.b" && Volatile.Read(ref away);
        var id = await rig.AllotAsync();
        await rig.RunAsync(id, TransactionHostHarness.Request(protocol, ("a", -30), ("b", 30)));
        await Eventually.Is(() => Count(protocol) is var now && now.Coordinators > before.Coordinators && now.Participants > before.Participants, () => $"{Count(protocol)} were counted");

        // The new leaders find the decision in their logs, and send it again.
        rig.Replace("home");
        rig.Replace("a");
        Assert.Equal(TransactionStatus.Committed, (await rig.RunAsync(id, TransactionHostHarness.Request(protocol, ("a", -30), ("b", 30)))).Status);
        Volatile.Write(ref away, false);
        await rig.WaitUntilIdleAsync();
        rig.Replace("b");
        await rig.WaitUntilIdleAsync();
        Assert.Equal((before.Coordinators + 1, before.Participants + 2), Count(protocol));
        Assert.Equal([70, 130, 100], TransactionHostHarness.Accounts.Select(a => rig.Account(a).Balance));
    }

    private static (long Coordinators, long Participants) Count(CommitProtocol protocol)
    {
        var counts = new Dictionary<string, long>();
        using var listener = new MeterListener();
        listener.InstrumentPublished = (instrument, l) =>
        {
            if (instrument.Meter.Name == GrainKeeperMetrics.MeterName && instrument.Name == "grainkeeper.transactions.decisions")
            {
                l.EnableMeasurementEvents(instrument);
            }
        };
        listener.SetMeasurementEventCallback<long>((_, value, tags, _) =>
        {
            var all = tags.ToArray().ToDictionary(t => t.Key, t => t.Value as string);
            if (all["protocol"] == protocol.ToString())
            {
                counts[all["party"]!] = counts.GetValueOrDefault(all["party"]!) + value;
            }
        });
        listener.Start();
        listener.RecordObservableInstruments();
        return (counts.GetValueOrDefault(nameof(TransactionRoleKind.Coordinator)), counts.GetValueOrDefault(nameof(TransactionRoleKind.Participant)));
    }
}

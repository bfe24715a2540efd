using System.Collections.Concurrent;
using System.Diagnostics;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Transactions.Tests.Hosting;

[Trait("Tier", "Full")]
public sealed class TransactionSpanTests
{
    [Theory]
    [InlineData(CommitProtocol.TwoPhase, -30, "Prepare Decide Commit", "Committed")]
    [InlineData(CommitProtocol.ThreePhase, -30, "Prepare PreCommit Decide Commit", "Committed")]
    [InlineData(CommitProtocol.PaxosCommit, -30, "Prepare Commit", "Committed")]
    [InlineData(CommitProtocol.TwoPhase, -300, "Prepare Rollback", "Aborted")]
    public async Task Transaction_has_a_span_below_that_of_its_caller_with_a_child_for_each_phase(
        CommitProtocol protocol, int amount, string phases, string outcome)
    {
        await using var rig = new TransactionHostHarness();
        using var caller = new Activity("caller").Start();
        var spans = new ConcurrentQueue<Activity>();
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name == GrainKeeperMetrics.MeterName,
            Sample = (ref options) =>
                options.Parent.TraceId == caller.TraceId ? ActivitySamplingResult.AllData : ActivitySamplingResult.None,
            ActivityStopped = spans.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);
        var id = await rig.AllotAsync();

        await rig.RunAsync(id, TransactionHostHarness.Request(protocol, ("a", amount), ("b", 30)));

        await Eventually.Is(() => spans.Any(s => s.ParentSpanId == caller.SpanId), () => "the span does not end");
        var whole = Assert.Single(spans, s => s.ParentSpanId == caller.SpanId);
        var children = spans.Where(s => s.ParentSpanId == whole.SpanId).Select(s => s.OperationName);
        Assert.Equal(("Transaction", phases), (whole.OperationName, string.Join(' ', children)));
        Assert.Equal([id.ToString(), protocol.ToString(), 2, outcome], whole.TagObjects.Select(t => t.Value));
    }
}

using System.Collections.Concurrent;
using System.Diagnostics;
using System.Transactions;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests the tracing spans of transactions over a program's own connections.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class TransactionTraceTests(ShopDatabases shop) : RecipeTest
{
    [Theory]
    [InlineData(false, true, "Execute Prepare Decide Commit", "Committed")]
    [InlineData(false, false, "Execute Rollback", "Aborted")]
    [InlineData(true, true, "Execute Prepare Decide Commit", "Committed")]
    [InlineData(true, false, "Execute Rollback", "Aborted")]
    public async Task Transaction_has_a_span_below_that_of_its_caller_with_a_child_for_each_phase(
        bool isScope, bool commits, string phases, string outcome)
    {
        var client = await ConnectAsync();
        using var caller = new Activity("caller").Start();
        var spans = new ConcurrentQueue<Activity>();
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name == ClientTelemetry.Name,
            Sample = (ref options) =>
                options.Parent.TraceId == caller.TraceId ? ActivitySamplingResult.AllData : ActivitySamplingResult.None,
            ActivityStopped = spans.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);

        await (isScope ? RunScopeAsync(client, commits) : RunAsync(client, commits));

        Assert.Same(caller, Activity.Current);
        await Eventually.Is(() => spans.Any(s => s.OperationName == "Transaction"), () => "the span does not end");
        var whole = Assert.Single(spans, s => s.OperationName == "Transaction");
        var children = spans.Where(s => s.ParentSpanId == whole.SpanId).Select(s => s.OperationName);
        Assert.Equal((caller.SpanId, phases), (whole.ParentSpanId, string.Join(' ', children)));
        Assert.Equal([2, outcome], whole.TagObjects.Skip(1).Select(t => t.Value));
    }

    private async Task RunAsync(GrainKeeperClient client, bool commits)
    {
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await using var transaction = new TransactionBuilder(
            new TransactionClient(LoopbackReplica.Options(), new FakeRpcClientPool(), () => [], client),
            new TransactionSettings(),
            new TransactionTicket("root:7:1", [], 0, []));
        await transaction.EnlistAsync(orders);
        await transaction.EnlistAsync(stock);
        await (commits ? transaction.TryCommitAsync() : Task.CompletedTask);
    }

    private async Task RunScopeAsync(GrainKeeperClient client, bool commits)
    {
        using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
        await using var orders = shop.Orders.CreateConnection();
        await using var stock = shop.Stock.CreateConnection();
        await client.Transactions.EnlistScopeAsync([orders, stock]);
        await orders.OpenAsync();
        await stock.OpenAsync();
        if (commits)
        {
            scope.Complete();
        }
    }
}

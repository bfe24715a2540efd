using System.Transactions;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A promotion loses the deciding write of a scope, whose end then waits.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ScopeInDoubtTests(ShopDatabases shop) : RecipeTest
{
    private readonly int _order = shop.NextOrder();
    private string _id = "";
    private int _promotions;
    private int _missingRecords;

    [Fact]
    public async Task Scope_ends_when_an_operator_aborts_it()
    {
        var (scope, store, found) = await BeginAsync();

        await store.WriteAsync(_id, found.Record with { Decision = EnlistedTransactionRecord.Abort });

        await Assert.ThrowsAsync<TransactionAbortedException>(() => SoonAsync(scope));
        await Eventually.Is(async () => await shop.CountPreparedAsync(_id) == 0, "the rollback");
        Assert.Equal((false, false), await shop.FindAsync(_order));
    }

    [Fact]
    public async Task Scope_without_a_record_ends_only_when_nothing_is_prepared()
    {
        var (scope, store, _) = await BeginAsync();
        await store.RemoveAsync(_id);
        await Eventually.Is(() => Volatile.Read(ref _missingRecords) > 1 || scope.IsCompleted, "two attempts");
        Assert.False(scope.IsCompleted);

        await using var orders = new NpgsqlRecoverableDatabase(shop.Orders);
        await orders.CommitAsync(Assert.Single((await orders.ListAsync(_id, default)).Branches).Name, default);

        await Assert.ThrowsAsync<TransactionInDoubtException>(() => SoonAsync(scope));
        Assert.Equal((true, false), await shop.FindAsync(_order));
    }

    private async Task<(Task Scope, RecordStore Store, EnlistedTransaction Found)> BeginAsync()
    {
        var options = LoopbackReplica.Options() with { RenewSession = true };
        var client = await ConnectAsync(options);
        Replica.OnFrames = batch =>
        {
            Interlocked.Add(ref _missingRecords, batch.AsSpan().Count("/zookeeper/lost-"u8));
            var isDeciding = batch.AsSpan().IndexOf("\"decision\":\"commit\""u8) >= 0;
            if (isDeciding && Volatile.Read(ref _promotions) == 0)
            {
                Replica.BecomeFormerStandby(isPromoted: true);
                Interlocked.Increment(ref _promotions);
            }

            return !isDeciding;
        };
        var ending = Task.Run(async () =>
        {
            await using var orders = shop.Orders.CreateConnection();
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([orders]);
            _id = Transaction.Current!.TransactionInformation.DistributedIdentifier.ToString();
            await orders.OpenAsync();
            await ShopDatabases.RunAsync(orders, $"INSERT INTO orders VALUES ({_order})");
            scope.Complete();
        });
        await Eventually.Is(() => Volatile.Read(ref _promotions) > 0, "the promotion");
        var store = (await ConnectAsync(options)).EnlistedTransactions;
        await Eventually.Is(
            async () => (await store.ReadAsync(_id, default))!.State == EnlistedTransactionState.InDoubt, "the doubt");
        return (ending, store, (await store.ReadAsync(_id, default))!);
    }
}

using System.Text.Json;
using Dapper;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans;
using Npgsql;

namespace GrainKeeper.Shop;

/// <summary>Charges the queued orders. An exception that is not transient stops the host.</summary>
internal sealed class Payments(
    IGrainKeeperClient keeper,
    GrainTransactions grains,
    IGrainFactory factory,
    NpgsqlDataSource database,
    IConfiguration settings,
    ILogger<Payments> log) : BackgroundService
{
    public const string Queue = "/queues/payments";

    // The queue repeats a failed payment, and the checks read each reason in the log.
    private static readonly EnlistedWorkOptions Options =
        new() { MaxAttempts = 1, Settings = new() { LockWait = TimeSpan.FromSeconds(5) } };

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        var queue = new DistributedQueue(keeper, Queue) { ParallelConsumers = true };
        while (true)
        {
            try
            {
                await (settings.GetValue<int>("Paused") == 0
                    ? queue.ProcessAsync(ChargeAsync, stoppingToken)
                    : Task.Delay(TimeSpan.FromSeconds(1), stoppingToken));
            }
            catch (Exception e) when (e.IsTransient)
            {
                log.LogWarning("A payment will be repeated: {Type}: {Message}", e.GetType().Name, e.Message);
                await Task.Delay(TimeSpan.FromSeconds(1), stoppingToken);
            }
        }
    }

    // An item can arrive twice. Its row commits together with the grains, so it shows whether they were charged.
    private async Task ChargeAsync(ReadOnlyMemory<byte> item, CancellationToken lost)
    {
        var order = JsonSerializer.Deserialize<Order>(item.Span)!;
        await using var connection = database.CreateConnection();
        await keeper.Transactions.RunAsync(grains, connection, (_, _) => MoveAsync(connection, order), Options, lost);
    }

    private async Task MoveAsync(NpgsqlConnection db, Order order)
    {
        var inserted = await db.ExecuteScalarAsync<int?>(
            "insert into outbox select * from orders where id = @Id on conflict do nothing returning amount", order);
        if (inserted is not { } amount)
        {
            log.LogWarning("Order {Id} is already charged", order.Id);
            return;
        }

        var sale = new { Seller = order.Item % 4, Page = order.Id / 16 };
        await factory.GetGrain<IAccount>(order.Account).Add(order, -amount);
        await factory.GetGrain<IAccount>($"seller{sale.Seller}").Add(order, amount);

        // Only the seller's grain protects these rows.
        var sum = amount + await db.QuerySingleAsync<int>("select amount from revenues where seller = @Seller", sale);
        if (await db.ExecuteScalarAsync("select 1 from pages where seller = @Seller and page = @Page", sale) is null)
        {
            await db.ExecuteAsync("insert into pages values (@Seller, @Page)", sale);
        }

        await db.ExecuteAsync("update revenues set amount = @sum where seller = @Seller", new { sum, sale.Seller });
    }
}

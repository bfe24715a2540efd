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
        await using var transaction =
            await keeper.Transactions.BeginAsync(new() { LockWait = TimeSpan.FromSeconds(5) }, lost);
        await transaction.EnlistAsync(connection, cancellationToken: lost);
        var inserted = await connection.ExecuteScalarAsync<int?>(
            "insert into outbox select * from orders where id = @Id on conflict do nothing returning amount", order);
        if (inserted is { } amount)
        {
            await transaction.EnlistAsync(grains, MoveAsync, lost);
            await transaction.CommitOrThrowAsync(lost);
        }
        else
        {
            log.LogWarning("Order {Id} is already charged", order.Id);
        }

        async Task MoveAsync()
        {
            await factory.GetGrain<IAccount>(order.Account).Add(order, -amount);
            await factory.GetGrain<IAccount>($"seller{order.Item % 4}").Add(order, amount);
        }
    }
}

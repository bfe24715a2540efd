using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using Microsoft.EntityFrameworkCore;
using Npgsql;

namespace GrainKeeper.Samples.Orders;

/// <summary>Takes orders without a pause.</summary>
internal sealed class OrderService(IGrainKeeperClient client, Shop shop, ILogger<OrderService> logger) : BackgroundService
{
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(200);

    /// <summary>The number of orders that it has taken.</summary>
    public int Count { get; private set; }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        while (!stoppingToken.IsCancellationRequested)
        {
            try
            {
                var outcome = await OrderAsync(Random.Shared.Next(Shop.Items) + 1, stoppingToken);
                if (outcome is TransactionOutcome.Committed)
                {
                    Count++;
                }
                else
                {
                    logger.LogWarning("{Outcome}", outcome);
                }
            }
            catch (Exception e) when (!stoppingToken.IsCancellationRequested)
            {
                // Nothing was ordered. For example, a database is restarting, or the item was locked for too long. An exception that leaves this method would stop the whole program.
                logger.LogWarning("{Message}", e.Message);
                await Task.Delay(_pause, stoppingToken);
            }
        }
    }

    /// <summary>Records the payment in one database and takes a piece from the stock in the other. Either both happen or neither does.</summary>
    private async Task<TransactionOutcome> OrderAsync(int item, CancellationToken cancellationToken)
    {
        await using var orders = shop.OpenOrders();
        await using var stock = shop.OpenStock();
        await using var transaction = await client.Transactions.BeginAsync(cancellationToken: cancellationToken);
        await orders.Database.UseTransactionAsync(await transaction.EnlistAsync((NpgsqlConnection)orders.Database.GetDbConnection(), cancellationToken: cancellationToken), cancellationToken);
        await stock.Database.UseTransactionAsync(await transaction.EnlistAsync((NpgsqlConnection)stock.Database.GetDbConnection(), cancellationToken: cancellationToken), cancellationToken);

        var price = await stock.Items.Where(i => i.Id == item).Select(i => i.Price).SingleAsync(cancellationToken);
        await stock.Items.Where(i => i.Id == item).ExecuteUpdateAsync(i => i.SetProperty(p => p.Pieces, p => p.Pieces - 1), cancellationToken);
        orders.Add(new Order { Item = item, Paid = price });
        await orders.SaveChangesAsync(cancellationToken);
        return await transaction.TryCommitAsync(cancellationToken);
    }
}

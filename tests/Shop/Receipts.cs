using System.Data.Common;
using Dapper;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using Npgsql;

namespace GrainKeeper.Shop;

/// <summary>Writes a receipt for each row of the outbox. Only the guarded leadership prevents duplicates.</summary>
internal sealed class Receipts(ServiceLeadership leadership, NpgsqlDataSource database, ILogger<Receipts> log)
    : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        while (true)
        {
            await using var db = database.CreateConnection();
            await leadership.Holding.ClaimAsync(db, stoppingToken);
            try
            {
                await db.OpenAsync(stoppingToken);
                await using var transaction = await db.BeginTransactionAsync(stoppingToken);
                var ids = await db.QueryAsync<int>("select id from outbox except table receipts", null, transaction);
                await Task.Delay(TimeSpan.FromSeconds(2), stoppingToken);
                await db.ExecuteAsync("insert into receipts select unnest(@ids)", new { ids }, transaction);
                await leadership.Holding.CommitAsync(transaction, stoppingToken);
            }
            catch (DbException e) when (e.IsTransient)
            {
                log.LogWarning("Receipts will be repeated: {Message}", e.Message);
            }
        }
    }
}

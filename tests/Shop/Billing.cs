using Dapper;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using Npgsql;

namespace GrainKeeper.Shop;

/// <summary>Writes one invoice for all payments that have none yet.</summary>
internal sealed class Billing(ScheduledOccurrence occurrence, IGrainKeeperClient keeper, NpgsqlDataSource database)
    : BackgroundService
{
#if EDITION2
    public const string Schedule = "5,35 * * * * *";
#else
    public const string Schedule = "0,30 * * * * *";
#endif

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        var time = occurrence.Time.ToUnixTimeSeconds();
        await using var db = database.CreateConnection();
        await keeper.RunAsync(["/locks/invoices"], db, async (transaction, token) =>
        {
            var due = await db.ExecuteScalarAsync<int>(
                "select sum(amount) - (select coalesce(sum(amount), 0) from invoices) from outbox", null, transaction);
            await Task.Delay(TimeSpan.FromSeconds(3), token);
            await db.ExecuteAsync("insert into invoices values (@time, @due)", new { time, due }, transaction);
        }, stoppingToken);
    }
}

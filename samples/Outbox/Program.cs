using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans;
using GrainKeeper.Samples.Outbox;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using Npgsql;

if (args is not [var postgres, var port])
{
    Console.Error.WriteLine("usage: CONNECTION_STRING SILO_PORT, with the variable GrainKeeper__Servers");
    return 2;
}

// The constraint is checked at the commit, when the grains have already done their work.
await using var database = NpgsqlDataSource.Create(postgres);
await using var create = database.CreateCommand(
    "create table if not exists outbox (payment int unique deferrable initially deferred, amount int)");
await create.ExecuteNonQueryAsync();

var builder = Host.CreateApplicationBuilder();
builder.Logging.SetMinimumLevel(LogLevel.Error);
builder.AddGrainKeeperClient();
builder.UseOrleans(silo => silo
    .UseLocalhostClustering(int.Parse(port, CultureInfo.InvariantCulture), gatewayPort: 0, serviceId: "outbox")
    .AddGrainKeeperGrainDirectory()                            // transactions in this storage need it
    .AddGrainKeeperGrainStorageAsDefault()                     // or any other durable storage
    .UseGrainKeeperTransactions(o => o.Recover(database)));
using var host = builder.Build();
await host.StartAsync();

var keeper = host.Services.GetRequiredService<IGrainKeeperClient>();
var factory = host.Services.GetRequiredService<IGrainFactory>();
var (alice, bob) = (factory.GetGrain<IAccount>("alice"), factory.GetGrain<IAccount>("bob"));
foreach (var (payment, amount) in new[] { (1, 30), (2, 500), (1, 30) })
{
    Console.WriteLine($"payment {payment} of {amount}: {await PayAsync(payment, amount)}");
    await using var sum = database.CreateCommand("select sum(amount) from outbox");
    Console.WriteLine($"  alice {await alice.Read()}, bob {await bob.Read()}, outbox {await sum.ExecuteScalarAsync()}");
}

await host.StopAsync();
return 0;

async Task<string> PayAsync(int payment, int amount)
{
    await using var connection = database.CreateConnection();
    var grains = host.Services.GetRequiredService<GrainTransactions>();
    try
    {
        await keeper.Transactions.RunAsync(grains, connection, async (_, token) =>
        {
            await alice.Add(-amount);
            await bob.Add(amount);
            await using var insert = new NpgsqlCommand("insert into outbox values ($1, $2)", connection);
            insert.Parameters.AddWithValue(payment);
            insert.Parameters.AddWithValue(amount);
            await insert.ExecuteNonQueryAsync(token);
        });
        return "committed";
    }
    catch (InvalidOperationException e)
    {
        return $"a grain refuses: {e.Message}";
    }
    catch (CommitAbortedException e) when (e.InnerException is PostgresException cause)
    {
        return $"the database refuses: {cause.MessageText}";
    }
}

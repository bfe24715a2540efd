using System.Data.Common;
using System.Globalization;
using System.Net;
using Dapper;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Orleans;
using GrainKeeper.Samples.Crash;
using Microsoft.Data.Sqlite;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;

// Without arguments, this process runs a server, and starts the bank as a second process.
if (args is not [var servers, var file, var port, var start])
{
    return await Launcher.RunAsync();
}

await using DbDataSource database = SqliteFactory.Instance.CreateDataSource(
    new SqliteConnectionStringBuilder { DataSource = file }.ConnectionString);
await using (var connection = database.CreateConnection())
{
    await connection.ExecuteAsync("create table if not exists payments (amount int)");
}

var builder = Host.CreateApplicationBuilder();
builder.Logging.SetMinimumLevel(LogLevel.Error);
builder.Configuration["GrainKeeper:Servers"] = servers;
builder.AddGrainKeeperClient();
builder.UseOrleans(silo => silo
    .UseGrainKeeperClustering()
    .ConfigureEndpoints(IPAddress.Loopback, int.Parse(port, CultureInfo.InvariantCulture), gatewayPort: 0)
    .AddGrainKeeperGrainDirectory()                            // transactions in this storage need it
    .AddGrainKeeperGrainStorageAsDefault()                     // or any other durable storage
    .UseGrainKeeperTransactions(o => o.RecoverLast(database)));
builder.Services.AddSingleton(database).AddSingleton<Bank>();
using var host = builder.Build();
await host.StartAsync();

var bank = host.Services.GetRequiredService<Bank>();
if (start == "1")
{
    await bank.PayAsync(10);
    await bank.CompareAsync();
    await bank.PayAsync(20, Kill.BeforeCommit);
}

// The recovery worker finishes the payment of the killed process.
await bank.CompareAsync();
if (start == "2")
{
    await bank.PayAsync(30, Kill.AfterCommit);
}

await host.StopAsync();
return 0;

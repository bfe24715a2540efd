// A process of the bank that the scripts "try" and "last" run: a silo with the setting "port", the service with
// "role=stock", or else an Orleans client.
using System.Data.Common;
using System.Net;
using GrainKeeper.Benchmarks.Ratios;
using GrainKeeper.Client.Hosting;
using GrainKeeper.ClusterBank;
using GrainKeeper.Orleans;
using Microsoft.Data.Sqlite;
using Npgsql;
using Orleans.Configuration;
using Orleans.Runtime.Hosting;
using Orleans.Serialization;

var builder = WebApplication.CreateSlimBuilder(args);
var ledger = NpgsqlDataSource.Create(builder.Configuration["postgres"]!);
var states = NpgsqlDataSource.Create(builder.Configuration["postgres"]!);
DbDataSource? orders = builder.Configuration["orders"] switch
{
    null => null,
    var text when text.StartsWith("Host=", StringComparison.Ordinal) => NpgsqlDataSource.Create(text),
    var text => SqliteFactory.Instance.CreateDataSource(text),
};
builder.AddGrainKeeperClient();
if (builder.Configuration["role"] == "stock")
{
    builder.AddGrainKeeperTransactions(ledger);
    var service = builder.Build();
    service.MapGet("/", () => true);
    service.MapPost("/{id}", (HttpContext http, string id) => Stock.ReserveAsync(http, ledger, id));
    await service.RunAsync();
    return;
}

if (builder.Configuration.GetValue<int?>("port") is { } port)
{
    builder.UseOrleans(silo => silo
        .UseGrainKeeperClustering((GrainKeeperClusteringOptions _) => { })
        .ConfigureEndpoints(IPAddress.Loopback, port, builder.Configuration.GetValue<int>("gateway"))
        .AddGrainKeeperGrainDirectory()
        .AddGrainKeeperGrainStorage("nodes")
        .UseGrainKeeperTransactions(Recover)
        .Configure<SiloMessagingOptions>(o => o.ResponseTimeout = TimeSpan.FromSeconds(10))
        .Configure<TransactionalStateOptions>(o =>
            o.RemoteTransactionPingFrequency = o.ConfirmationRetryDelay = TimeSpan.FromSeconds(2))
        .Configure<ClusterMembershipOptions>(o =>
            (o.ProbeTimeout, o.NumVotesForDeathDeclaration, o.ExtendProbeTimeoutDuringDegradation) =
            (TimeSpan.FromSeconds(3), 1, false)));
    builder.Services.AddGrainStorage(
        "rows", (services, _) => new PostgresGrainStorage(states, services.GetRequiredService<Serializer>()));
}
else
{
    builder.UseOrleansClient(client => client
        .UseGrainKeeperClustering((GrainKeeperClusteringOptions _) => { })
        .Configure<ClientMessagingOptions>(o => o.ResponseTimeout = TimeSpan.FromSeconds(10))
        .UseGrainKeeperTransactions());
    builder.Services.AddGrainKeeperTransactions(Recover);
}

builder.Services.Configure<ClusterOptions>(o => o.ClusterId = o.ServiceId = "bank");
if (builder.Configuration["stock"] is { } stock)
{
    builder.Services.AddHttpClient("", http => http.BaseAddress = new(stock)).AddGrainKeeperTransactionHandler();
    builder.Services.AddSingleton(orders!).AddHostedService<Orders>();
}
else if (builder.Configuration["role"] is null)
{
    builder.Services.AddSingleton(ledger).AddHostedService<Teller>();
}

var app = builder.Build();
app.MapGet("/", () => true);
app.MapGet("/{key}", (IGrainFactory factory, string key) => Teller.Find(factory, key).Read());
await app.RunAsync();

void Recover(TransactionRecoveryOptions options) => _ = orders switch
{
    null => options.Recover(ledger),
    NpgsqlDataSource postgres => options.Recover(postgres),
    _ => options.RecoverLast(orders),
};

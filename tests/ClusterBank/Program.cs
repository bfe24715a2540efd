// A silo, or without the setting "port" an Orleans client, of the bank that the script "try" runs.
using System.Net;
using GrainKeeper.Benchmarks.Ratios;
using GrainKeeper.Client.Hosting;
using GrainKeeper.ClusterBank;
using GrainKeeper.Orleans;
using Npgsql;
using Orleans.Configuration;
using Orleans.Runtime.Hosting;
using Orleans.Serialization;

var builder = WebApplication.CreateSlimBuilder(args);
var ledger = NpgsqlDataSource.Create(builder.Configuration["postgres"]!);
var states = NpgsqlDataSource.Create(builder.Configuration["postgres"]!);
builder.AddGrainKeeperClient();
if (builder.Configuration.GetValue<int?>("port") is { } port)
{
    builder.UseOrleans(silo => silo
        .UseGrainKeeperClustering((GrainKeeperClusteringOptions _) => { })
        .ConfigureEndpoints(IPAddress.Loopback, port, builder.Configuration.GetValue<int>("gateway"))
        .AddGrainKeeperGrainDirectory()
        .AddGrainKeeperGrainStorage("nodes")
        .UseGrainKeeperTransactions(o => o.Recover(ledger))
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
    builder.AddGrainKeeperTransactions(ledger);
}

builder.Services.Configure<ClusterOptions>(o => o.ClusterId = o.ServiceId = "bank");
builder.Services.AddSingleton(ledger).AddHostedService<Teller>();
var app = builder.Build();
app.MapGet("/", () => true);
app.MapGet("/{key}", (IGrainFactory factory, string key) => Teller.Find(factory, key).Read());
await app.RunAsync();

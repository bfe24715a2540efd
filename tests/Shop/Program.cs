// An instance of the shop that the script "try" runs, or without the setting "silo" the proxy in front of them.
using System.Net;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans;
using GrainKeeper.Shop;
using Npgsql;
using Orleans.Configuration;
using Yarp.ReverseProxy.Configuration;

var builder = WebApplication.CreateSlimBuilder(args);
builder.Logging.AddSimpleConsole(o => o.TimestampFormat = "HH:mm:ss ");
builder.AddGrainKeeperClient();
var host = builder.Configuration.GetValue<int?>("silo") is { } silo ? await BuildInstanceAsync(silo) : BuildProxy();
host.MapGet("/memory", () => GC.GetTotalMemory(forceFullCollection: true));
await host.RunAsync();

async Task<WebApplication> BuildInstanceAsync(int port)
{
    var database = NpgsqlDataSource.Create(builder.Configuration["postgres"]!);
    if (builder.Configuration.GetValue<bool>("migrate"))
    {
        await using var connection = await database.OpenConnectionAsync();
        await connection.CreateLockTableAsync();
    }

    builder.AddGrainKeeperJsonConfiguration("/settings");
    builder.AddGrainKeeperConfiguration("/catalog");
    builder.UseOrleans(orleans => orleans
        .UseGrainKeeperClustering()
        .AddGrainKeeperGrainDirectory()
        .AddGrainKeeperGrainStorageAsDefault()
        .UseGrainKeeperTransactions(o => o.Recover(database))
        .ConfigureEndpoints(IPAddress.Loopback, port, gatewayPort: 0)
        .Configure<ClusterOptions>(o => o.ClusterId = o.ServiceId = "shop")

        // Orleans ends a silo that misses three probes. A suspended instance must lose only its session.
        .Configure<ClusterMembershipOptions>(o => o.ProbeTimeout = TimeSpan.FromSeconds(10)));
    builder.Services.AddHealthChecks().AddGrainKeeper();
    builder.Services.AddSingleton(database).AddSingleton<Checkout>().AddHostedService<Payments>()
        .AddLeaderService<Receipts>("receipts")
        .AddScheduledService<Billing>("billing", Billing.Schedule)
        .AddGrainKeeperServiceInstance("orders", o => o.HealthChecks = _ => true);

    var app = builder.Build();
    app.MapPost("/orders", (Checkout checkout, Order order) => checkout.TakeAsync(order));
    app.MapGet("/age", Aging.RunAsync);
    app.MapGet("/accounts/{key}", (IGrainFactory grains, string key) => grains.GetGrain<IAccount>(key).Read());
    app.MapGet("/catalog", (IConfiguration settings) => new
    {
        Price = settings.GetValue<int>("Price"),
        Banner = settings["Items:0"],
        Items = settings.GetSection("Items").GetChildren().Count(item => item["Name"] is not null),
    });
    return app;
}

WebApplication BuildProxy()
{
    var destinations = new Dictionary<string, DestinationConfig> { ["all"] = new() { Address = "http://orders" } };
    builder.Services.AddGrainKeeperServiceDiscovery().AddReverseProxy().AddServiceDiscoveryDestinationResolver()
        .LoadFromMemory(
            [new RouteConfig { RouteId = "all", ClusterId = "orders", Match = new() { Path = "{**rest}" } }],
            [new ClusterConfig { ClusterId = "orders", Destinations = destinations }]);
    var app = builder.Build();
    app.MapReverseProxy();
    return app;
}

using System.Globalization;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Samples.ElectedService;

var builder = WebApplication.CreateBuilder(
    new WebApplicationOptions { Args = args, ContentRootPath = AppContext.BaseDirectory });

builder.AddGrainKeeperClient();
builder.AddGrainKeeperJsonConfiguration("/settings", optional: true);
builder.Services.AddGrainKeeperLocks();
builder.Services.AddLeaderService<Greeter>("greeter");
builder.Services.AddScheduledService<StandingOrder>("standing-order", "*/2 * * * * *");
builder.Services.AddGrainKeeperServiceInstance("orders");
builder.Services.AddGrainKeeperServiceDiscovery();
builder.Services.ConfigureHttpClientDefaults(http => http.AddServiceDiscovery());
builder.Services.AddHealthChecks().AddGrainKeeper();
builder.Services.AddSingleton<Instance>().AddSingleton<OrderNumbers>();

var app = builder.Build();
app.MapHealthChecks("/health");
app.MapPost("/orders", (OrderNumbers numbers, CancellationToken stop) => numbers.NextAsync(stop));
app.MapGet("/", (Instance instance, IConfiguration settings) => new
{
    instance = instance.Name,
    leads = instance.Leadership is { Lost.IsCancellationRequested: false },
    token = instance.Leadership?.FencingToken.ToString("x", CultureInfo.InvariantCulture),
    greeting = settings["Greeting:Text"],
});
await app.RunAsync();

using System.Diagnostics;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans;
using Microsoft.EntityFrameworkCore;
using Npgsql;

namespace GrainKeeper.Samples.Checkout;

/// <summary>The three services. Each adds a row for an order to its own database.</summary>
internal static class Services
{
    /// <summary>Orders with these names meet a fault.</summary>
    public const string Refused = "refused", Lost = "lost", Killed = "killed";

    /// <summary>Runs a service until its input is closed. Its first line of output is its address.</summary>
    public static async Task RunAsync(string name, NpgsqlDataSource database, string[] called)
    {
        var builder = WebApplication.CreateSlimBuilder(["--urls", "http://127.0.0.1:0"]);
        builder.Logging.SetMinimumLevel(LogLevel.Error).AddConsole(o => o.LogToStandardErrorThreshold = LogLevel.Trace);
        builder.AddGrainKeeperTransactions(database);
        builder.Services.AddDbContext<Store>(o => o.UseNpgsql(database).UseGrainKeeperTransactions());
        await using var app = name switch
        {
            "stock" => BuildStock(builder),
            "payment" => BuildPayment(builder),
            _ => BuildOrders(builder, called),
        };
        await app.StartAsync();
        Console.WriteLine(app.Urls.Single());
        await Console.In.ReadToEndAsync();
        await app.StopAsync();
    }

    private static WebApplication BuildStock(WebApplicationBuilder builder)
    {
        builder.Services.AddControllers();
        var app = builder.Build();
        app.MapControllers();
        return app;
    }

    private static WebApplication BuildPayment(WebApplicationBuilder builder)
    {
        builder.UseOrleans(silo => silo
            .UseLocalhostClustering(builder.Configuration.GetValue("SiloPort", 11111), 0, serviceId: "payment")
            .AddGrainKeeperGrainDirectory()
            .AddGrainKeeperGrainStorageAsDefault()
            .UseGrainKeeperTransactions());
        var app = builder.Build();
        LoseOneResponse(app);
        app.MapPost("/{order}", async (string order, Store store, IGrainFactory grains, CancellationToken token) =>
        {
            // The grain joins the same transaction as the row.
            await grains.GetGrain<IAccount>("ann").Charge(order);
            await store.AddEntryAsync(order, token);
            return order == Refused ? Results.StatusCode(402) : Results.Ok();
        }).JoinTransaction<Store>();
        app.MapGet("/{order}", (string order, IGrainFactory grains) =>
            grains.GetGrain<IAccount>("ann").CountCharges(order));
        return app;
    }

    private static WebApplication BuildOrders(WebApplicationBuilder builder, string[] called)
    {
        builder.Services.AddHttpClient("called").AddGrainKeeperTransactionHandler()
            .AddStandardResilienceHandler(o => o.Retry.Delay = TimeSpan.FromMilliseconds(50));
        var app = builder.Build();
        var clients = app.Services.GetRequiredService<IHttpClientFactory>();
        app.MapPost("/{order}", async (string order, Store store, IGrainKeeperClient keeper, CancellationToken ended) =>
        {
            try
            {
                await keeper.Transactions.RunAsync(store, async (_, token) =>
                {
                    await store.AddEntryAsync(order, token);
                    foreach (var service in called)
                    {
                        await PostAsync($"{service}/{order}", token);
                    }

                    if (order == Killed)
                    {
                        // SIGKILL, while both services have prepared.
                        Process.GetCurrentProcess().Kill();
                    }
                }, ended);
                return "committed";
            }
            catch (HttpRequestException e)
            {
                return $"aborted ({e.StatusCode})";
            }
        });
        return app;

        async Task PostAsync(string url, CancellationToken token)
        {
            using var response = await clients.CreateClient("called").PostAsync(url, null, token);
            response.EnsureSuccessStatusCode();
        }
    }

    // The payment is prepared, but its response is lost. The caller's handler sends the request again.
    private static void LoseOneResponse(WebApplication app)
    {
        var requests = 0;
        app.UseWhen(
            http => http.Request.Path == $"/{Lost}" && Interlocked.Increment(ref requests) == 1,
            losing => losing.Use(async (http, next) =>
            {
                http.Response.Body = Stream.Null;
                await next(http);
                http.Abort();
            }));
    }
}

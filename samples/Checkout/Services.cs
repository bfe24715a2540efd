using System.Collections.Concurrent;
using System.Data.Common;
using System.Diagnostics;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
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
        builder.AddGrainKeeperClient();
        builder.Services.AddGrainKeeperTransactions(o => o.Recover(database));
        builder.Services.AddHttpClient("called").AddGrainKeeperTransactionHandler()
            .AddStandardResilienceHandler(o => o.Retry.Delay = TimeSpan.FromMilliseconds(50));
        await using var app = builder.Build();
        if (name == "orders")
        {
            MapCaller(app, database, called);
        }
        else
        {
            MapCalled(app, database, isPayment: name == "payment");
        }

        await app.StartAsync();
        Console.WriteLine(app.Urls.Single());
        await Console.In.ReadToEndAsync();
        await app.StopAsync();
    }

    private static void MapCaller(WebApplication app, NpgsqlDataSource database, string[] called) =>
        app.MapPost("/{order}", async (string order, IGrainKeeperClient keeper, IHttpClientFactory clients) =>
        {
            await using var connection = database.CreateConnection();
            try
            {
                await keeper.Transactions.RunAsync(connection, async (transaction, token) =>
                {
                    await InsertAsync(connection, order, token);
                    foreach (var service in called)
                    {
                        await transaction.CallAsync(() => PostAsync($"{service}/{order}", token), token);
                    }

                    if (order == Killed)
                    {
                        // SIGKILL, while both services have prepared.
                        Process.GetCurrentProcess().Kill();
                    }
                });
                return "committed";
            }
            catch (HttpRequestException e)
            {
                return $"aborted ({e.StatusCode})";
            }

            async Task PostAsync(string url, CancellationToken token)
            {
                using var response = await clients.CreateClient("called").PostAsync(url, null, token);
                response.EnsureSuccessStatusCode();
            }
        });

    private static void MapCalled(WebApplication app, NpgsqlDataSource database, bool isPayment)
    {
        var seen = new ConcurrentDictionary<string, bool>();
        app.MapPost("/{order}", async (string order, HttpContext http) =>
        {
            var result = await http.JoinTransactionAsync(database, async (_, connection, token) =>
            {
                await InsertAsync(connection, order, token);
                return isPayment && order == Refused ? Results.StatusCode(402) : Results.Ok();
            });
            if (isPayment && order == Lost && seen.TryAdd(order, true))
            {
                // The payment is prepared, but its response is lost. The caller's handler sends the request again.
                http.Abort();
            }

            return result;
        });
    }

    private static async Task InsertAsync(DbConnection connection, string order, CancellationToken token)
    {
        await using var command = connection.CreateCommand();
        command.CommandText = "insert into entries values ($1)";
        command.Parameters.Add(new NpgsqlParameter { Value = order });
        await command.ExecuteNonQueryAsync(token);
    }
}

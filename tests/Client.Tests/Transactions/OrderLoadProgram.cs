using System.Data.Common;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>
/// The program of <c>tests/Databases/try</c>: a host with a recovery worker. Its callers insert each order into two
/// databases until standard input ends, and print its result. It reads the password from a file once a second.
/// </summary>
internal static class OrderLoadProgram
{
    private static readonly TimeSpan Second = TimeSpan.FromSeconds(1);

    public static async Task RunAsync(string servers, int callers, string passwordFile, string[] texts)
    {
        var databases = Array.ConvertAll(texts, text => Connect(text, passwordFile));
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Logging.AddSimpleConsole(o => o.SingleLine = true).SetMinimumLevel(LogLevel.Warning);
        builder.Configuration.AddInMemoryCollection([new("GrainKeeper:Servers", servers)]);
        builder.AddGrainKeeperClient(configure: s => s.SessionTimeout = 4 * Second);
        builder.Services.AddGrainKeeperTransactions(
            o => o.Recover(databases.OfType<NpgsqlDataSource>()).Recover(databases.OfType<MySqlDataSource>()));
        using var host = builder.Build();
        await host.StartAsync();
        var client = host.Services.GetRequiredService<IGrainKeeperClient>();
        var input = Task.Factory.StartNew(
            System.Console.In.ReadToEnd, default, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        await Task.WhenAll(Enumerable.Range(0, callers).Select(async _ =>
        {
            while (!input.IsCompleted)
            {
                var order = Guid.NewGuid().ToString("N");
                System.Console.WriteLine($"order {order} {await OrderAsync(client, databases, order)}");
            }
        }).Append(input));
        await host.StopAsync();
    }

    private static DbDataSource Connect(string text, string file) => text.StartsWith("Host=", StringComparison.Ordinal)
        ? new NpgsqlDataSourceBuilder(text)
            .UsePeriodicPasswordProvider((_, end) => new(File.ReadAllTextAsync(file, end)), Second, Second).Build()
        : new MySqlDataSourceBuilder(text)
            .UsePeriodicPasswordProvider((_, end) => new(File.ReadAllTextAsync(file, end)), Second, Second).Build();

    private static async Task<string> OrderAsync(IGrainKeeperClient client, DbDataSource[] databases, string order)
    {
        try
        {
            await using DbConnection first = databases[0].CreateConnection(), second = databases[1].CreateConnection();
            await using var transaction = await client.Transactions.BeginAsync(new() { Timeout = 5 * Second });
            foreach (var connection in new[] { first, second })
            {
                await (connection is NpgsqlConnection postgres
                    ? transaction.EnlistAsync(postgres)
                    : transaction.EnlistAsync((MySqlConnection)connection));
                await using var insert = connection.CreateCommand();
                insert.CommandText = $"INSERT INTO orders VALUES ('{order}')";
                await insert.ExecuteNonQueryAsync();
            }

            // One order in sixteen aborts after its prepares.
            var isRefused = order[0] == '0';
            var outcome = await (isRefused ? transaction.Tree("root", new TreeOperation.Delete("/none")) : transaction)
                .TryCommitAsync();
            return outcome.GetType().Name;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            await Task.Delay(Second / 10);
            return e.IsTransient ? "transient" : $"permanent {e.GetType().Name}: {e.Message.ReplaceLineEndings(" ")}";
        }
    }
}

using System.Data.Common;
using System.Diagnostics;
using System.Globalization;
using System.Transactions;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Benchmarks.Listeners;

/// <summary>
/// A process that runs statements and requests outside of any work. For each name of a load in its input, it runs one
/// block of that, and prints the nanoseconds and the allocated bytes of an operation.
/// </summary>
internal static class UnrelatedProgram
{
    public const string Plain = "without a work", AfterWork = "after a work", AfterScope = "after a work and a scope";
    private const int Block = 50;

    public static IReadOnlyList<string> Loads { get; } = ["Npgsql", "MySqlConnector", "HttpClient"];

    public static async Task RunAsync(string state, string servers, string postgres, string mysql, Uri address)
    {
        if (state != Plain)
        {
            await StartListenersAsync(servers, state == AfterScope ? postgres : null);
        }

        await using DbConnection first = new NpgsqlConnection(postgres), second = new MySqlConnection(mysql);
        await Task.WhenAll(first.OpenAsync(), second.OpenAsync());
        using var http = new HttpClient(new SocketsHttpHandler { UseProxy = false });
        Func<Task>[] operations =
            [() => QueryAsync(first), () => QueryAsync(second), () => http.GetStringAsync(address)];
        var loads = Loads.Zip(operations).ToDictionary();
        var times = new double[Block];
        while (await Console.In.ReadLineAsync() is { } name)
        {
            var bytes = GC.GetTotalAllocatedBytes(precise: true);
            for (var i = 0; i < Block; i++)
            {
                var start = Stopwatch.GetTimestamp();
                await loads[name]();
                times[i] = Stopwatch.GetElapsedTime(start).TotalNanoseconds;
            }

            bytes = (GC.GetTotalAllocatedBytes(precise: true) - bytes) / Block;

            // Other processes delay many operations, so the first decile stands for all.
            var time = times.Order().ElementAt(Block / 10);
            Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"{time} {bytes}"));
        }
    }

    private static async Task StartListenersAsync(string servers, string? postgres)
    {
        var options = new GrainKeeperClientOptions { Servers = ConnectString.Parse(servers) };
        await using var client = await GrainKeeperClient.ConnectAsync(options);
        await using (var transaction = await client.Transactions.BeginAsync())
        {
            await transaction.CallAsync(() => Task.CompletedTask);
        }

        if (postgres is not null)
        {
            await using var connection = new NpgsqlConnection(postgres);
            using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            await client.Transactions.EnlistScopeAsync([connection]);
        }
    }

    private static async Task QueryAsync(DbConnection connection)
    {
        await using var command = connection.CreateCommand();
        command.CommandText = "SELECT 1";
        await command.ExecuteScalarAsync();
    }
}

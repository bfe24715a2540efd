using System.Diagnostics;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;
using Npgsql;

namespace GrainKeeper.Samples.Messages;

/// <summary>Sends orders, aborts every tenth, kills the service, and compares its rows and messages.</summary>
internal sealed class Caller(IServiceProvider services, NpgsqlDataSource database, ServiceProcess service)
{
    public const string Client = "service";

    /// <summary>Returns true if exactly the committed orders have messages.</summary>
    public async Task<bool> RunAsync(int orders)
    {
        service.Start();
        await Parallel.ForAsync(1, orders + 1, new ParallelOptions { MaxDegreeOfParallelism = 4 }, OrderAsync);

        // The library finds the messages of a killed service in its table.
        var waiting = Stopwatch.StartNew();
        while (!await IsSettledAsync() && waiting.Elapsed < TimeSpan.FromMinutes(5))
        {
            await Task.Delay(200);
        }

        var (committed, messages) = (await QueryAsync("select id from orders"), service.Messages.ToArray());
        var (missing, wrong) = (committed.Except(messages).Count(), messages.Except(committed).Count());
        Console.WriteLine($"{committed.Count} orders committed, {orders - committed.Count} aborted");
        Console.WriteLine($"{messages.Length} messages after {waiting.Elapsed.TotalSeconds:0} s, "
            + $"{messages.Length - messages.Distinct().Count()} of them repeated");
        Console.WriteLine($"{missing} committed orders have no message, {wrong} aborted orders have one");
        return committed.Count > 0 && missing + wrong == 0;
    }

    private async ValueTask OrderAsync(int order, CancellationToken token)
    {
        var address = await service.GetAddressAsync();
        var http = services.GetRequiredService<IHttpClientFactory>().CreateClient(Client);
        try
        {
            await using var transaction = await services.GetRequiredService<IGrainKeeperClient>().Transactions
                .BeginAsync(token);
            await transaction.CallAsync(async () =>
            {
                using var response = await http.PostAsync($"{address}/orders/{order}", null, token);
                response.EnsureSuccessStatusCode();
            }, token);

            // The service has prepared. Its action is lost with its process, and its recovery worker commits the rows.
            await (order % 300 == 299 ? service.KillAndStartAsync() : Task.CompletedTask);
            await (order % 10 == 0 ? Task.CompletedTask : transaction.CommitAsync(token));
        }
        catch (Exception e) when (e is HttpRequestException or GrainKeeperException)
        {
            Console.WriteLine($"Order {order}: {e.Message}");
        }
    }

    private async Task<bool> IsSettledAsync() =>
        await QueryAsync("select gid from pg_prepared_xacts where database = current_database()") is []
        && !(await QueryAsync("select id from orders")).Except(service.Messages).Any();

    private async Task<List<string>> QueryAsync(string statement)
    {
        await using var command = database.CreateCommand(statement);
        await using var rows = await command.ExecuteReaderAsync();
        List<string> values = [];
        while (await rows.ReadAsync())
        {
            values.Add(rows.GetString(0));
        }

        return values;
    }
}

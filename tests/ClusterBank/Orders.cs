using System.Data.Common;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using Microsoft.Data.Sqlite;
using SQLitePCL;
using static GrainKeeper.ClusterBank.Journal;

namespace GrainKeeper.ClusterBank;

/// <summary>
/// Takes orders while the file <c>go</c> exists. Each changes two grains, calls the service, and inserts a row into a
/// database that cannot prepare. Each attempt has its own id, so that the repetition of a commit is found too.
/// </summary>
internal sealed class Orders(
    IGrainFactory factory,
    IGrainKeeperClient keeper,
    IHttpClientFactory clients,
    DbDataSource orders,
    IConfiguration settings) : BackgroundService
{
    private const int Accounts = 20;
    private const int Customers = 3;

    protected override Task ExecuteAsync(CancellationToken stoppingToken) =>
        Task.WhenAll(Enumerable.Range(0, Customers).Select(_ => RepeatAsync(stoppingToken)));

    /// <summary>Stops a commit of SQLite where the script asks for that. See <c>Moments</c> in databases.py.</summary>
    private static void Observe(sqlite3? handle)
    {
        // Each of these callbacks replaces the other.
        if (File.Exists("before"))
        {
            raw.sqlite3_trace(handle, (object _, string sql) => PauseAt("before", sql), null);
        }
        else
        {
            raw.sqlite3_profile(handle, (object _, string sql, long _) => PauseAt("after", sql), null);
        }
    }

    private static void PauseAt(string side, string sql)
    {
        if (!sql.StartsWith("COMMIT", StringComparison.Ordinal) || !File.Exists(side))
        {
            return;
        }

        File.Move(side, "paused");
        while (File.Exists("paused"))
        {
            Thread.Sleep(10);
        }
    }

    private async Task RepeatAsync(CancellationToken stop)
    {
        var interval = TimeSpan.FromSeconds(Customers / settings.GetValue<double>("rate"));
        while (true)
        {
            await Task.Delay(interval * 2 * Random.Shared.NextDouble(), stop);
            var keys = Enumerable.Range(0, Accounts).Shuffle().Take(2).Order().Select(n => $"r{n}").ToArray();
            if (File.Exists("go"))
            {
                await OrderAsync(keys[0], keys[1], Random.Shared.Next(1, 1_000_000));
            }
        }
    }

    private async Task OrderAsync(string from, string to, int amount)
    {
        string? id = null;
        await using var connection = orders.CreateConnection();
        try
        {
            await keeper.Transactions.RunAsync(connection, async (_, token) =>
            {
                End("Aborted");
                id = $"{Random.Shared.NextInt64():x}";
                Log($"{id} begun enlisted {from} {to} {amount}");
                await Teller.Find(factory, from).Add(id, -amount);
                await Teller.Find(factory, to).Add(id, amount);
                using var response = await clients.CreateClient().PostAsync(id, null, token);
                response.EnsureSuccessStatusCode();
                await using var insert = connection.CreateCommand();
                insert.CommandText = $"insert into orders values ('{id}')";
                await insert.ExecuteNonQueryAsync(token);
                if (connection is SqliteConnection sqlite)
                {
                    Observe(sqlite.Handle);
                }
            });
            End("Committed");
        }
        catch (Exception e)
        {
            await Console.Error.WriteLineAsync($"{id}: {e.GetType().Name}: {e.Message}");
            End(e is CommitInDoubtException ? "InDoubt" : "Aborted");
        }

        void End(string outcome)
        {
            if (id is not null)
            {
                Log($"{id} {outcome}");
            }
        }
    }
}

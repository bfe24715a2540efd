using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using Npgsql;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>Transactions with one update in one database. Each client has its own row, and its own lock.</summary>
internal sealed class LocalCommits(ConnectString servers, string postgres) : IAsyncDisposable
{
    private readonly NpgsqlDataSource _source = NpgsqlDataSource.Create(postgres);
    private readonly GrainKeeperClient _client = GrainKeeperClient.Start(new() { Servers = servers });

    public async Task<Func<int, CancellationToken, Task>> CreateAsync(bool guards, int clients, CancellationToken token)
    {
        await using var setup = await _source.OpenConnectionAsync(token);
        await using var create = new NpgsqlCommand(
            "create table if not exists counters (id int primary key, n bigint); "
                + $"insert into counters select generate_series(0, {clients}), 0 on conflict do nothing",
            setup);
        await create.ExecuteNonQueryAsync(token);
        await setup.CreateLockTableAsync(token);
        var holdings = new Holding?[clients];
        for (var i = 0; guards && i < clients; i++)
        {
            holdings[i] = await _client.GetLock($"/guard-{clients}-{i}").AcquireAsync(setup, token);
        }

        return async (client, stop) =>
        {
            await using var connection = await _source.OpenConnectionAsync(stop);
            await using var transaction = await connection.BeginTransactionAsync(stop);
            await UpdateAsync(connection, client, stop);
            await (holdings[client]?.CommitAsync(transaction, stop) ?? transaction.CommitAsync(stop));
        };
    }

    /// <summary>Returns the same update as a work of <c>RunAsync</c>.</summary>
    public async Task<Func<int, CancellationToken, Task>> CreateWorkAsync(int clients, CancellationToken token)
    {
        await CreateAsync(guards: false, clients, token);
        return async (client, stop) =>
        {
            await using var connection = await _source.OpenConnectionAsync(stop);
            await _client.Transactions.RunAsync(connection, (_, end) => UpdateAsync(connection, client, end), stop);
        };
    }

    public async ValueTask DisposeAsync()
    {
        await _client.DisposeAsync();
        await _source.DisposeAsync();
    }

    private static async Task UpdateAsync(NpgsqlConnection connection, int row, CancellationToken token)
    {
        await using var update = new NpgsqlCommand("update counters set n = n + 1 where id = $1", connection);
        update.Parameters.AddWithValue(row);
        await update.ExecuteNonQueryAsync(token);
    }
}

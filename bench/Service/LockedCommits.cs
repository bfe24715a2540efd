using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using Npgsql;

namespace GrainKeeper.Benchmarks.Service;

/// <summary>Requests that acquire free locks, update a row, commit, and release the locks.</summary>
internal sealed class LockedCommits(string postgres)
{
    public async Task<Func<int, Task>> PrepareAsync(GrainKeeperClient client, int locks)
    {
        await using var setup = new NpgsqlConnection(postgres);
        await setup.CreateLockTableAsync();
        return async row =>
        {
            await using var connection = new NpgsqlConnection(postgres);
            var paths = Enumerable.Range(0, locks).Select(i => $"/rows/{row}-{i}");
            await client.RunAsync(paths, connection, (_, _) => UpdateAsync(connection, row));
        };
    }

    public async Task WithAdvisoryLockAsync(int row)
    {
        await using var connection = new NpgsqlConnection(postgres);
        await connection.OpenAsync();
        await using var transaction = await connection.BeginTransactionAsync();
        await using var acquire = new NpgsqlCommand($"select pg_advisory_xact_lock({row})", connection);
        await acquire.ExecuteNonQueryAsync();
        await UpdateAsync(connection, row);
        await transaction.CommitAsync();
    }

    private static async Task UpdateAsync(NpgsqlConnection connection, int row)
    {
        await using var update = new NpgsqlCommand($"update counts set n = n + 1 where id = {row}", connection);
        await update.ExecuteNonQueryAsync();
    }
}

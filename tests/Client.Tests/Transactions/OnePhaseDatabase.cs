using Dapper;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A PostgreSQL server without prepared transactions, which the tests of one class may crash.</summary>
public sealed class OnePhaseDatabase : IAsyncLifetime
{
    private ExternalStoreProcess _server = null!;
    private int _lastRow;

    internal int Port => _server.Port;

    public async Task InitializeAsync()
    {
        // Without the writer of the log, a crash loses all that a transaction has done before its commit.
        _server = await ExternalStoreProcess.StartPostgresAsync("shared_buffers=2MB", "wal_writer_delay=10s");
        await AskAsync("CREATE TABLE taken (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)");
    }

    public Task DisposeAsync()
    {
        _server.Dispose();
        return Task.CompletedTask;
    }

    internal static string TextOf(int port) =>
        $"Host=127.0.0.1:{port};Username=gk;Database=postgres;Gss Encryption Mode=Disable";

    internal int NextRow() => Interlocked.Increment(ref _lastRow);

    internal async Task<string?> AskAsync(string query)
    {
        await using var connection = new NpgsqlConnection(TextOf(Port) + ";Pooling=false");
        return await connection.ExecuteScalarAsync<string>(query);
    }

    /// <summary>Kills a session. Returns when the same postmaster has recovered.</summary>
    internal async Task CrashAsync(int session)
    {
        const string Reset = "SELECT pg_stat_get_bgwriter_stat_reset_time()::text";
        var before = await AskAsync(Reset);
        using var process = System.Diagnostics.Process.GetProcessById(session);
        process.Kill();
        await Eventually.Is(HasRecoveredAsync, "the recovery");

        async Task<bool> HasRecoveredAsync()
        {
            try
            {
                return await AskAsync(Reset) != before;
            }
            catch (NpgsqlException)
            {
                return false;
            }
        }
    }
}

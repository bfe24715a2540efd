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

    /// <summary>Ends all waits for the synchronous standby, and returns their number.</summary>
    internal Task<string?> InterruptAsync() =>
        AskAsync("SELECT count(pg_cancel_backend(pid))::text FROM pg_stat_activity WHERE wait_event = 'SyncRep'");

    /// <summary>Names the synchronous standby, or none. Returns when commits behave accordingly.</summary>
    internal async Task SetStandbyAsync(string name)
    {
        await AskAsync($"ALTER SYSTEM SET synchronous_standby_names = '{name}'");
        await AskAsync("SELECT pg_reload_conf()");
        await Eventually.Is(async () => await IsCommitWaitingAsync() == name.Length > 0, "the setting");

        async Task<bool> IsCommitWaitingAsync()
        {
            var (write, waits) = (AskAsync("INSERT INTO taken VALUES (NULL)"), false);
            await Eventually.Is(async () => (waits |= await InterruptAsync() != "0") || write.IsCompleted, "a commit");
            await write;
            return waits;
        }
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

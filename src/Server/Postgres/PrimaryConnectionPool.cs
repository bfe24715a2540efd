using System.Globalization;
using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>
/// Opens connections to the primary of a database: the host that accepts writes. It uses one host until that host fails, and then tries all hosts in
/// parallel. Npgsql's own host selection is too slow after a failover. It remembers for ten seconds that a host was offline or a standby, and it
/// tries one host after another, so a machine that has lost power delays every connection.
/// </summary>
/// <param name="hosts">A pool for each host.</param>
/// <param name="login">Opens the connections of these pools.</param>
internal sealed class PrimaryConnectionPool(IReadOnlyList<NpgsqlDataSource> hosts, PostgresLogin login)
    : IAsyncDisposable
{
    // The time limit for the last known primary to respond. A pooled connection to a machine that has lost power still looks open, and only a missing
    // response reveals the failure.
    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(3);

    private NpgsqlDataSource? _primary;

    /// <summary>Opens a connection to a server that has answered and accepts writes.</summary>
    /// <param name="lockTimeout">How long a statement waits for a lock, in milliseconds.</param>
    /// <param name="statementTimeout">How long a statement takes at most, in milliseconds; 0 for no limit.</param>
    /// <param name="token">Ends the wait.</param>
    /// <exception cref="DatabaseUnavailableException">The hosts that answer accept no writes.</exception>
    public async Task<NpgsqlConnection> OpenAsync(int lockTimeout, int statementTimeout, CancellationToken token)
    {
        string[] timeouts = [Math.Max(1, lockTimeout).ToString(CultureInfo.InvariantCulture), Math.Max(0, statementTimeout).ToString(CultureInfo.InvariantCulture)];
        if (Volatile.Read(ref _primary) is { } known)
        {
            try
            {
                return await OpenAnyAsync([known], timeouts, AnswerTimeout, token);
            }
            catch (Exception e) when (!token.IsCancellationRequested && (e is not PostgresException answer || PostgresErrors.IsConnectionLost(answer)))
            {
                // The server has restarted, or another host has replaced it.
                return await SearchAsync(timeouts, token);
            }
        }

        return await SearchAsync(timeouts, token);
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        foreach (var host in hosts)
        {
            await host.DisposeAsync();
        }
    }

    /// <returns>Null when the server accepts no writes.</returns>
    private async Task<NpgsqlConnection?> TryOpenAsync(
        NpgsqlDataSource host, string[] timeouts, CancellationToken token)
    {
        var connection = await login.OpenAsync(host, token);
        try
        {
            await using var command = PostgresCommands.Command(
                connection,
                "SELECT current_setting('transaction_read_only')::bool, set_config('lock_timeout', $1, false), set_config('statement_timeout', $2, false), " +
                $"set_config('idle_in_transaction_session_timeout', '0', false), {PostgresCommands.Durability}",
                timeouts);

            // A command timeout is needed too: on a pooled connection, the cancellation token has no effect until the server has responded to the
            // commands that Npgsql itself sends first.
            command.CommandTimeout = 3 * (int)AnswerTimeout.TotalSeconds;
            if (await command.ExecuteScalarAsync(token) is false)
            {
                return connection;
            }
        }
        catch
        {
            await connection.DisposeAsync();
            throw;
        }

        await connection.DisposeAsync();
        return null;
    }

    /// <summary>Ends attempts that are no longer needed. Npgsql may connect to a silent server once more to cancel a statement.</summary>
    private static async Task EndAsync(CancellationTokenSource end, IReadOnlyList<Task<NpgsqlConnection?>> attempts)
    {
        await end.CancelAsync();
        foreach (var attempt in attempts)
        {
            await ((Task)attempt).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (attempt.IsCompletedSuccessfully && await attempt is { } connection)
            {
                await connection.DisposeAsync();
            }
        }

        end.Dispose();
    }

    /// <summary>Asks all hosts on new connections, because any host may have restarted since its last use.</summary>
    private Task<NpgsqlConnection> SearchAsync(string[] timeouts, CancellationToken token)
    {
        foreach (var host in hosts)
        {
            host.Clear();
        }

        return OpenAnyAsync(hosts, timeouts, Timeout.InfiniteTimeSpan, token);
    }

    /// <summary>Opens a connection to the first of some hosts that answers and accepts writes.</summary>
    private async Task<NpgsqlConnection> OpenAnyAsync(IReadOnlyList<NpgsqlDataSource> candidates, string[] timeouts, TimeSpan timeout, CancellationToken token)
    {
        var end = CancellationTokenSource.CreateLinkedTokenSource(token);
        var attempts = candidates.ToDictionary(host => TryOpenAsync(host, timeouts, end.Token));
        var isReadOnly = false;
        Exception? problem = null;
        try
        {
            while (attempts.Count > 0)
            {
                var attempt = await Task.WhenAny(attempts.Keys).WaitAsync(timeout, token);
                attempts.Remove(attempt, out var host);
                try
                {
                    if (await attempt is { } connection)
                    {
                        Volatile.Write(ref _primary, host);
                        return connection;
                    }

                    isReadOnly = true;
                }
                catch (Exception e)
                {
                    problem ??= e;
                }
            }
        }
        finally
        {
            _ = EndAsync(end, [.. attempts.Keys]);
        }

        throw !isReadOnly ? problem! : new DatabaseUnavailableException(problem is null ? PostgresErrors.ReadOnly : $"{PostgresErrors.ReadOnly}. Another host: {PostgresErrors.Describe(problem)}");
    }
}

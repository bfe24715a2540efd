using System.Collections.Concurrent;
using System.Data;
using System.Threading.Channels;
using System.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Holds one server connection of a pooler, by an empty transaction, while this process runs scopes in a database.
/// Npgsql gives up a scope's own server connection when it prepares. Requests that wait for the scope's locks can then
/// take all the others, and leave none for the commit. Thread-safe.
/// </summary>
/// <remarks>
/// The reservation ends for 10 s if reservations are most of the busy sessions, and another connection gets no answer
/// within 250 ms.
/// </remarks>
internal sealed class PoolerReservation
{
    private const string Hold = "BEGIN READ ONLY /* reserved by GrainKeeper */";

    // Whether reservations, with this one, have more than half of the server connections that are in use.
    private const string AreMajority =
        $"SELECT 2 * count(*) FILTER (WHERE query = '{Hold}' OR pid = pg_backend_pid()) > count(*) "
        + "FROM pg_stat_activity WHERE datname = current_database() AND usename = session_user AND state <> 'idle'";

    private static readonly TimeSpan CheckInterval = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan PoolWait = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan Abstention = TimeSpan.FromSeconds(10);
    private static readonly Lock _lock = new();
    private static readonly ConcurrentDictionary<string, PoolerReservation> _bySettings = [];
    private static readonly ConcurrentDictionary<NpgsqlConnection, bool> _held = [];
    private readonly TaskCompletionSource _attempted = new(TaskCreationOptions.RunContinuationsAsynchronously);

    // Has an item while the connection is in use.
    private readonly Channel<bool> _turn = Channel.CreateBounded<bool>(1);
    private volatile NpgsqlConnection? _connection;
    private int _scopes;

    /// <summary>Reserves a connection until a scope ends. If that fails, the scope continues without one.</summary>
    public static Task KeepAsync(SeparateConnections observers, Transaction scope, CancellationToken token)
    {
        PoolerReservation? reservation;
        lock (_lock)
        {
            if (!_bySettings.TryGetValue(observers.Settings, out reservation))
            {
                _bySettings[observers.Settings] = reservation = new PoolerReservation();

                // It must not inherit the caller's transaction.
                ThreadPool.UnsafeQueueUserWorkItem(r => _ = r.RunAsync(observers), reservation, preferLocal: false);
            }

            Interlocked.Increment(ref reservation._scopes);
        }

        scope.TransactionCompleted += (_, _) => Interlocked.Decrement(ref reservation._scopes);
        return reservation._attempted.Task.WaitAsync(token);
    }

    /// <summary>Returns the statements of a request after which a reserved connection is still reserved.</summary>
    public static string[] Surround(NpgsqlConnection connection, string[] statements) =>
        _held.ContainsKey(connection) ? ["COMMIT", .. statements, Hold] : statements;

    /// <summary>Runs queries although the pooler may be full. They may run twice, also after this returns.</summary>
    public static async Task<T> UseAsync<T>(
        SeparateConnections observers, Func<NpgsqlConnection, Task<T>> use, CancellationToken token)
    {
        Task<T>? ordinary = null;
        if (_bySettings.GetValueOrDefault(observers.Settings) is { _connection: not null } reservation)
        {
            // One connection must not limit the rate of scopes while the pooler has others.
            using var outside = ScopeGuard.Suppress();
            ordinary = reservation._turn.Reader.Count > 0 ? observers.UseAsync(use, token) : null;
            if (ordinary is null || !await EndsWithinAsync(ordinary, PoolWait).ConfigureAwait(false))
            {
                if (await reservation.TryUseAsync(use, token).ConfigureAwait(false) is (true, var result))
                {
                    return result;
                }
            }
        }

        return await (ordinary ?? observers.UseAsync(use, token)).ConfigureAwait(false);
    }

    private static async Task<bool> EndsWithinAsync(Task task, TimeSpan limit)
    {
        await ObserveAsync().WaitAsync(limit).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return task.IsCompleted;

        async Task ObserveAsync() => await task.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static Task<List<List<object[]>>> QueryMajorityAsync(NpgsqlConnection connection) =>
        PreparedTransactionCommands.QueryAsync(connection, [AreMajority], CancellationToken.None);

    private async Task<(bool IsDone, T Result)> TryUseAsync<T>(
        Func<NpgsqlConnection, Task<T>> use, CancellationToken token)
    {
        await _turn.Writer.WriteAsync(true, token).ConfigureAwait(false);
        try
        {
            return _connection is { State: ConnectionState.Open } connection
                ? (true, await use(connection).ConfigureAwait(false))
                : default;
        }
        catch (NpgsqlException) when (_connection?.State != ConnectionState.Open)
        {
            return default;
        }
        finally
        {
            _turn.Reader.TryRead(out _);
        }
    }

    private async Task RunAsync(SeparateConnections observers)
    {
        var holding = HoldAsync(observers);
        await ((Task)holding).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _attempted.TrySetResult();
        if (holding is { IsCompletedSuccessfully: true, Result: true })
        {
            await Task.Delay(Abstention).ConfigureAwait(false);
        }

        _bySettings.TryRemove(new(observers.Settings, this));
    }

    /// <returns>Whether the reservation has ended because it keeps the program from getting connections.</returns>
    private async Task<bool> HoldAsync(SeparateConnections observers)
    {
        var connection = await observers.OpenAsync(CancellationToken.None).ConfigureAwait(false);
        await using var end = connection.ConfigureAwait(false);
        if (observers.UsesOriginal)
        {
            return true;
        }

        await PreparedTransactionCommands.RunAsync(connection, Hold, CancellationToken.None).ConfigureAwait(false);
        _held[connection] = true;
        _connection = connection;
        _attempted.SetResult();
        try
        {
            while (true)
            {
                await Task.Delay(CheckInterval).ConfigureAwait(false);
                if (EndIfUnused(observers.Settings)
                    || await TryUseAsync(QueryMajorityAsync, default).ConfigureAwait(false) is not (true, var rows))
                {
                    return false;
                }

                if (rows[0][0][0] is true && !await EndsWithinAsync(
                    observers.UseAsync(QueryMajorityAsync, default), CheckInterval).ConfigureAwait(false))
                {
                    return true;
                }
            }
        }
        finally
        {
            await _turn.Writer.WriteAsync(true).ConfigureAwait(false);
            _connection = null;
            _held.TryRemove(connection, out _);
            _turn.Reader.TryRead(out _);
        }
    }

    private bool EndIfUnused(string settings)
    {
        lock (_lock)
        {
            return _scopes == 0 && _bySettings.TryRemove(new(settings, this));
        }
    }
}

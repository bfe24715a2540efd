using System.Collections.Concurrent;
using System.Data;
using System.Security.Authentication;
using System.Transactions;
using GrainKeeper.Client.Errors;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Opens connections to the same database as a program's connection, with the same credentials but other settings, so that they do not come from the
/// program's pool. Npgsql keeps a pool forever for each connection string, including its password, and a password provider may return a different password
/// at each call. To limit the number of pools, this class reuses a password until the server refuses it, and requests a new one at most once a minute.
/// </summary>
/// <param name="original">A closed connection, which no other object uses.</param>
/// <param name="settings">The connection string, without the password.</param>
internal sealed class SeparateConnections(NpgsqlConnection original, string settings)
{
    private const string InvalidAuthorization = "28";

    // The connect timeout per host, in seconds, of a search for the primary.
    private const int SearchSeconds = 3;

    // The time in ms for which a password that was found unchanged is not requested again.
    private const int PasswordCheckInterval = 100;
    private static readonly TimeSpan RenewalInterval = TimeSpan.FromMinutes(1);
    private static readonly ConcurrentDictionary<string, Template> _templates = new(StringComparer.Ordinal);
    private static readonly TimeSpan RotationInterval = TimeSpan.FromMinutes(10);
    private static readonly ConcurrentDictionary<string, PasswordHistory> _passwords = new(StringComparer.Ordinal);

    /// <summary>Creates connections with settings that may contain a password.</summary>
    public SeparateConnections(NpgsqlConnection original, NpgsqlConnectionStringBuilder settings)
        : this(
            original, new NpgsqlConnectionStringBuilder(settings.ConnectionString) { Password = null }.ConnectionString)
    {
    }

    /// <summary>The connection string, without the password.</summary>
    public string Settings { get; } = settings;

    /// <summary>Whether connections come from the program's pool, because the server has refused others.</summary>
    public bool UsesOriginal => _templates.GetValueOrDefault(Settings)?.IsRefused == true;

    /// <summary>
    /// Returns whether the password has ever changed twice within ten minutes, as with a token for each login.
    /// </summary>
    public async Task<bool> HasNewPasswordsAsync(CancellationToken cancellationToken)
    {
        if (_passwords.GetValueOrDefault(Settings) is { } known
            && (known.IsFrequent || Environment.TickCount64 < known.NextCheck))
        {
            return known.IsFrequent;
        }

        // The connection string of a clone contains the current password.
        using var clone = await original.CloneWithAsync(Settings, cancellationToken).ConfigureAwait(false);
        var (text, now) = (clone.ConnectionString, Environment.TickCount64);
        return _passwords.AddOrUpdate(
            Settings,
            new PasswordHistory(text, null, IsFrequent: false),
            (_, last) => last.Text == text || last.IsFrequent
                ? last with { NextCheck = now + PasswordCheckInterval }
                : new PasswordHistory(text, now, now - last.ChangedAt < RotationInterval.TotalMilliseconds)).IsFrequent;
    }

    /// <summary>
    /// Runs queries on a pooled connection. If the connection was broken, clears the pool and repeats the queries once,
    /// because all pooled connections are broken after a restart or failover of the server.
    /// </summary>
    public async Task<T> UseAsync<T>(Func<NpgsqlConnection, Task<T>> use, CancellationToken cancellationToken)
    {
        using var outside = ScopeGuard.Suppress();
        for (var isRepeated = false; ; isRepeated = true)
        {
            var connection = await OpenAsync(cancellationToken).ConfigureAwait(false);
            await using var end = connection.ConfigureAwait(false);
            try
            {
                return await use(connection).ConfigureAwait(false);
            }
            catch (NpgsqlException) when (!isRepeated && connection.State != ConnectionState.Open)
            {
                // Npgsql finds the pool by the connection string, which a clone may lack.
                NpgsqlConnection.ClearPool(connection);
                NpgsqlConnection.ClearPool(_templates[Settings].Connection);
            }
        }
    }

    /// <summary>Opens a connection. It does not take part in a <see cref="TransactionScope"/>.</summary>
    public async Task<NpgsqlConnection> OpenAsync(CancellationToken cancellationToken) =>
        await TryOpenAsync(cancellationToken).ConfigureAwait(false)
        ?? await OpenOriginalAsync(cancellationToken).ConfigureAwait(false);

    /// <summary>Like <see cref="OpenAsync(CancellationToken)"/>, but returns null if the server refuses it.</summary>
    public async Task<NpgsqlConnection?> TryOpenAsync(CancellationToken cancellationToken)
    {
        _templates.TryGetValue(Settings, out var template);
        while (true)
        {
            if (template is null || (template.IsRefused && template.Age >= RenewalInterval))
            {
                var renewed = await original.CloneWithAsync(Settings, cancellationToken).ConfigureAwait(false);
                _templates[Settings] = template = new Template(renewed);
            }

            if (template.IsRefused)
            {
                return null;
            }

            try
            {
                return await OpenCloneAsync(template.Connection, cancellationToken).ConfigureAwait(false);
            }
            catch (Exception e) when (IsRefused(e))
            {
                template.IsRefused = true;
            }
        }
    }

    /// <summary>
    /// Opens a connection from the program's data source. Only such connections have everything that was configured on
    /// the data source's builder, such as root certificates or an initializer.
    /// </summary>
    public async Task<NpgsqlConnection> OpenOriginalAsync(CancellationToken cancellationToken)
    {
        using var outside = new TransactionScope(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
        return await OpenAsync((NpgsqlConnection)((ICloneable)original).Clone(), cancellationToken).ConfigureAwait(false);
    }

    /// <summary>
    /// Npgsql skips a host for <c>Host Recheck Seconds</c> after it was down or a standby. The program's pool may
    /// already use that host, so after an outage this asks all hosts again, without a pool.
    /// </summary>
    private async Task<NpgsqlConnection> OpenCloneAsync(NpgsqlConnection template, CancellationToken token)
    {
        try
        {
            // The template's connection string still contains the password, because the template is never opened.
            return await OpenAsync((NpgsqlConnection)((ICloneable)template).Clone(), token).ConfigureAwait(false);
        }
        catch (NpgsqlException e) when (DatabaseOutages.IsOutage(e)
            && new NpgsqlConnectionStringBuilder(Settings) is { HostRecheckSeconds: > 0 } search
            && search.Host!.Contains(',', StringComparison.Ordinal))
        {
            (search.HostRecheckSeconds, search.Pooling, search.Timeout) = (0, false, SearchSeconds);
            var fresh = await template.CloneWithAsync(search.ConnectionString, token).ConfigureAwait(false);
            return await OpenAsync(fresh, token).ConfigureAwait(false);
        }
    }

    private static async Task<NpgsqlConnection> OpenAsync(NpgsqlConnection connection, CancellationToken cancellationToken)
    {
        try
        {
            await connection.OpenAsync(cancellationToken).ConfigureAwait(false);
            return connection;
        }
        catch
        {
            await connection.DisposeAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Returns whether a connection failed because the server, or this client, has refused the other's identity.</summary>
    private static bool IsRefused(Exception? error) => error switch
    {
        null => false,
        AuthenticationException => true,

        // PgBouncer uses this code for a wrong password, and for its outages.
        PostgresException { SqlState: PostgresErrorCodes.ProtocolViolation } => !DatabaseOutages.IsOutage(error),
        PostgresException e => e.SqlState.StartsWith(InvalidAuthorization, StringComparison.Ordinal),
        AggregateException e => e.InnerExceptions.Any(IsRefused),
        _ => IsRefused(error.InnerException),
    };

    /// <summary>The last connection string with a password, and the tick count of its last change.</summary>
    private sealed record PasswordHistory(string Text, long? ChangedAt, bool IsFrequent, long NextCheck = 0);

    /// <summary>A connection that is never opened and is only cloned. Its connection string contains the password.</summary>
    private sealed class Template(NpgsqlConnection connection)
    {
        private readonly long _since = Environment.TickCount64;

        public NpgsqlConnection Connection => connection;

        public TimeSpan Age => TimeSpan.FromMilliseconds(Environment.TickCount64 - _since);

        public bool IsRefused { get; set; }
    }
}

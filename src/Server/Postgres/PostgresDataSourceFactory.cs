using System.Data.Common;
using GrainKeeper.Grains.Transactions.Postgres;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>Parses connection strings, and creates the connection pools.</summary>
internal static class PostgresDataSourceFactory
{
    /// <summary>The maximum number of transactions that are finished concurrently. Others wait.</summary>
    public const int Finishing = 16;

    /// <summary>The maximum number of sessions in which commits wait for an unavailable standby.</summary>
    public const int Waiting = 16;

    private const int Spare = 4;
    private const string TargetSession = "Target Session Attributes";

    /// <summary>Returns the error in a connection string, without the string itself; null when it is valid.</summary>
    public static string? Check(string text)
    {
        try
        {
            if (string.IsNullOrWhiteSpace(new NpgsqlConnectionStringBuilder(text).Host))
            {
                return "names no Host";
            }

            // Some invalid combinations of settings are detected only here.
            using var source = NpgsqlDataSource.Create(Normalize(text));
            return null;
        }
        catch (Exception e) when (e is ArgumentException or FormatException or OverflowException or KeyNotFoundException)
        {
            // The parser's message may contain the whole connection string, including the password.
            return "cannot be parsed";
        }
        catch (Exception e) when (e is NotSupportedException or InvalidOperationException)
        {
            return "contains settings that cannot be combined";
        }
    }

    /// <summary>
    /// Returns the connection string with adjusted defaults. With several hosts, it selects the primary, because by default Npgsql uses any host,
    /// including standbys. With a single host it removes this setting, which Npgsql would reject. It also disables Kerberos (GSS) encryption unless
    /// that is configured: by default Npgsql tries it, which needs a library that many machines do not have.
    /// </summary>
    /// <exception cref="ArgumentException">The connection string cannot be parsed.</exception>
    public static string Normalize(string text)
    {
        var normal = new NpgsqlConnectionStringBuilder(text);
        if (normal.Host?.Contains(',', StringComparison.Ordinal) is not true)
        {
            normal.Remove(TargetSession);
        }
        else if (normal.TargetSessionAttributes != "read-write")
        {
            normal.TargetSessionAttributes = "primary";
        }

        var given = new DbConnectionStringBuilder { ConnectionString = text };
        if (!given.Keys.Cast<string>().Any(k => k.Replace(" ", string.Empty, StringComparison.Ordinal).Equals(nameof(normal.GssEncryptionMode), StringComparison.OrdinalIgnoreCase)))
        {
            normal.GssEncryptionMode = GssEncryptionMode.Disable;
        }

        return normal.ConnectionString;
    }

    /// <summary>
    /// Creates the connection pool without opening connections. Settings that correctness depends on override those of the connection
    /// string.
    /// </summary>
    /// <param name="options">The database.</param>
    /// <param name="logger">Receives the results of reading the password again.</param>
    public static PrimaryConnectionPool Open(PostgresOptions options, ILogger logger)
    {
        var text = new NpgsqlConnectionStringBuilder(Normalize(options.ConnectionString))
        {
            // No command timeout, because commands are cancelled by tokens. No enlisting, because ambient transactions
            // of Orleans or of a caller must not be joined.
            CommandTimeout = 0,
            CancellationTimeout = 1_000,
            Enlist = false,
            NoResetOnClose = false,
            IncludeFailedBatchedCommand = true,
            Pooling = true,
            MaxPoolSize = options.MaxPreparing + Finishing + Waiting + Spare,
            MinPoolSize = 0,

            // A session that waits for a commit receives no data, and without keep-alives it would never detect that the server's machine
            // has failed.
            TcpKeepAlive = true,
            TcpKeepAliveTime = 10,
            TcpKeepAliveInterval = 5,
        };

        // No multiplexing, because locks belong to sessions. Npgsql 11 has no such setting.
        if (text.ContainsKey("Multiplexing"))
        {
            text["Multiplexing"] = false;
        }

        text.ApplicationName ??= $"GrainKeeper {options}";
        text.Remove(TargetSession);
        var names = text.Host!.Split(',', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);
        NpgsqlDataSource[] hosts = [.. names.Select(host =>
            NpgsqlDataSource.Create(new NpgsqlConnectionStringBuilder(text.ConnectionString) { Host = host }))];
        return new PrimaryConnectionPool(hosts, new PostgresLogin(options, hosts, logger));
    }
}

using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Hosting;
using MySqlConnector;

namespace GrainKeeper.Client.Hosting;

/// <summary>Adds MySQL and MariaDB databases to the worker that finishes transactions.</summary>
public static class MySqlRecoveryExtensions
{
    /// <summary>
    /// Sets a host up for transactions: registers a recovery worker for the databases, and a client. The client reads
    /// the section <c>GrainKeeper</c>. For other settings, call <c>AddGrainKeeperClient</c> first.
    /// </summary>
    /// <param name="builder">The host's builder.</param>
    /// <param name="databases">The databases, as for <see cref="Recover"/>.</param>
    public static IHostApplicationBuilder AddGrainKeeperTransactions(
        this IHostApplicationBuilder builder, params IEnumerable<MySqlDataSource> databases)
    {
        ArgumentNullException.ThrowIfNull(databases);
        return builder.AddGrainKeeperTransactions((_, options) => options.Recover(databases));
    }

    /// <summary>Adds MySQL or MariaDB databases. The worker keeps one connection to each.</summary>
    /// <param name="options">The worker's options.</param>
    /// <param name="databases">
    /// The databases. Their user must be the one that runs the transactions, or be allowed to end its sessions. MySQL
    /// also requires the privilege <c>XA_RECOVER_ADMIN</c>.
    /// </param>
    public static TransactionRecoveryOptions Recover(
        this TransactionRecoveryOptions options, params IEnumerable<MySqlDataSource> databases)
    {
        ArgumentNullException.ThrowIfNull(options);
        return options.Recover(databases.Select(d => new MySqlRecoverableDatabase(ConnectionOf(d))));
    }

    // A connection keeps the password callback that its data source had. It has one once Password was set.
    private static MySqlConnection ConnectionOf(MySqlDataSource source)
    {
        var connection = source.CreateConnection();
        connection.ProvidePasswordCallback ??= login =>
        {
            using var present = source.CreateConnection();
            return present.ProvidePasswordCallback?.Invoke(login) ?? string.Empty;
        };
        return connection;
    }
}

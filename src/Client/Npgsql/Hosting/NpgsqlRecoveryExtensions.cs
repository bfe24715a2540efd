using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Hosting;
using Npgsql;

namespace GrainKeeper.Client.Hosting;

/// <summary>Adds PostgreSQL databases to the worker that finishes transactions.</summary>
public static class NpgsqlRecoveryExtensions
{
    /// <summary>
    /// Sets a host up for transactions: registers a recovery worker for the databases, and a client. The client reads
    /// the section <c>GrainKeeper</c>. For other settings, call <c>AddGrainKeeperClient</c> first.
    /// </summary>
    /// <param name="builder">The host's builder.</param>
    /// <param name="databases">The databases, as for <see cref="Recover"/>.</param>
    public static IHostApplicationBuilder AddGrainKeeperTransactions(
        this IHostApplicationBuilder builder, params IEnumerable<NpgsqlDataSource> databases)
    {
        ArgumentNullException.ThrowIfNull(databases);
        return builder.AddGrainKeeperTransactions((_, options) => options.Recover(databases));
    }

    /// <summary>Adds PostgreSQL databases. The worker keeps one connection to each, and uses the primary if there are several hosts.</summary>
    /// <param name="options">The worker's options.</param>
    /// <param name="databases">The databases. Their role must be the one that runs the transactions, or a superuser.</param>
    public static TransactionRecoveryOptions Recover(this TransactionRecoveryOptions options, params IEnumerable<NpgsqlDataSource> databases)
    {
        ArgumentNullException.ThrowIfNull(options);
        return options.Recover(databases.Select(d => new NpgsqlRecoverableDatabase(d)));
    }
}

namespace GrainKeeper.Client.Transactions;

/// <summary>A database in which a worker finishes the prepared transactions of programs that have died (<c>AddGrainKeeperTransactions</c>). Its methods are called one after the other. The worker disposes of it.</summary>
public interface IRecoverableDatabase : IAsyncDisposable
{
    /// <summary>The database's name in messages to users: host, port and database, without secrets.</summary>
    string Name { get; }

    /// <summary>Lists the prepared transactions in the primary.</summary>
    /// <param name="prefix">Lists only names that begin with this text.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="Exception">The database is not available.</exception>
    Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken);

    /// <summary>Commits a prepared transaction. Succeeds if it is no longer prepared. It need not be durable in other servers yet, because <see cref="VerifyAsync"/> checks that.</summary>
    /// <param name="branch">Its name.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    Task CommitAsync(string branch, CancellationToken cancellationToken);

    /// <summary>Rolls back a prepared transaction. Succeeds if it is no longer prepared.</summary>
    /// <param name="branch">Its name.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    Task RollbackAsync(string branch, CancellationToken cancellationToken);

    /// <summary>Checks that committed transactions that are no longer prepared were committed durably.</summary>
    /// <param name="xids">The database's transaction ids, as returned by <see cref="ITransactionResource.PrepareAsync"/>.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <returns>A description of what happened to a transaction that was not committed; null if all are committed.</returns>
    /// <exception cref="Exception">The outcome of a transaction is uncertain, or a failover could undo its commit.</exception>
    Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken);

    /// <summary>
    /// Returns whether a restore or a failover may have brought back a prepared transaction that had already finished.
    /// A worker asks this if it finds one that the tree does not expect. With true, it stays in doubt. With false, the
    /// default, the worker rolls it back unless its record states a commit.
    /// </summary>
    /// <param name="branch">Its name, which <see cref="ListAsync"/> has just returned.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    Task<bool> MayHaveReappearedAsync(string branch, CancellationToken cancellationToken) => Task.FromResult(false);
}

/// <summary>The prepared transactions of a database.</summary>
/// <param name="DatabaseId">Identifies the database; see <see cref="ITransactionResource.DatabaseId"/>.</param>
/// <param name="Branches">The names of the transactions, and how long each has been prepared.</param>
public sealed record PreparedTransactions(string DatabaseId, IReadOnlyList<(string Name, TimeSpan Age)> Branches)
{
    /// <summary>Identifies the server; see <see cref="ITransactionResource.Server"/>.</summary>
    public string? Server { get; init; }
}

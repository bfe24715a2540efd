namespace GrainKeeper.Client.Transactions;

/// <summary>
/// One of the program's own database connections in a transaction (<see cref="TransactionBuilder.Enlist"/>). The package <c>GrainKeeper.Client.Npgsql</c> implements it for PostgreSQL. For another database, implement
/// <see cref="IRecoverableDatabase"/> too: it finishes the transactions of programs that have died.
/// </summary>
public interface ITransactionResource
{
    /// <summary>
    /// The database's name in messages to users: the host, port and database to which the program has connected, without secrets. At most 255 characters.
    /// </summary>
    string Name { get; }

    /// <summary>Identifies the database, independently of the names of its hosts; at most 255 characters. <see cref="IRecoverableDatabase.ListAsync"/> returns the same text.</summary>
    string DatabaseId { get; }

    /// <summary>Identifies the server that the connection has reached, to detect that two independent databases have the same <see cref="DatabaseId"/>; null if it is unknown.</summary>
    string? Server => null;

    /// <summary>Prepares the connection's transaction: afterwards it survives all failures, and another connection can commit it or roll it back.</summary>
    /// <param name="branch">The name under which it is prepared, of up to 40 letters, digits, hyphens and slashes.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <returns>The id that the database has assigned to the transaction; null if it has none.</returns>
    /// <exception cref="Exception">
    /// The transaction was not prepared, or the result is uncertain. The exception's message becomes the reason of the abort.
    /// </exception>
    Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken);

    /// <summary>Commits the prepared transaction. Succeeds also if it was committed before.</summary>
    /// <param name="branch">Its name.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="Exception">It is uncertain whether the commit is durable. A worker repeats it.</exception>
    Task CommitAsync(string branch, CancellationToken cancellationToken);

    /// <summary>Rolls back the connection's transaction, whether or not it was prepared.</summary>
    /// <param name="branch">The name under which it may be prepared; null if nothing was prepared.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="Exception">It is uncertain whether something is still prepared. A worker repeats the rollback.</exception>
    Task RollbackAsync(string? branch, CancellationToken cancellationToken);
}

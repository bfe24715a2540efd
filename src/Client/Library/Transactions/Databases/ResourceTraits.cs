using System.Data.Common;

namespace GrainKeeper.Client.Transactions;

/// <summary>A resource whose next transaction must see all changes of this one, so that it commits last.</summary>
internal interface IOrderingResource : ITransactionResource
{
    /// <summary>Commits the prepared transaction.</summary>
    /// <param name="branch">Its name.</param>
    /// <param name="isApplied">Whether the other participants show the commit. If not, the record reports when.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    Task CommitAsync(string branch, bool isApplied, CancellationToken cancellationToken);
}

/// <summary>
/// A resource whose prepared states no worker can list, so that the record names them before their prepare. Its
/// rollback succeeds only when each of them has stored the abort.
/// </summary>
internal interface INamingResource : ITransactionResource
{
    /// <summary>Ends its calls before the prepare. Returns the changed states as an xid; null without any.</summary>
    Task<string?> NameStatesAsync(CancellationToken cancellationToken);
}

/// <summary>A connection whose transaction the program can end by mistake.</summary>
internal interface IEndableResource : ITransactionResource
{
    /// <summary>After an abort: whether statements may have committed, because a transaction had ended early.</summary>
    bool MayHaveCommitted { get; }

    /// <summary>Whether the driver has lost the connection, and the program has not closed it.</summary>
    bool IsBroken => false;
}

/// <summary>A resource that is one connection of Npgsql or MySqlConnector.</summary>
internal interface IConnectionResource : IEndableResource
{
    DbConnection Connection { get; }

    /// <summary>The id of its session, as the driver's traces state it.</summary>
    string Session { get; }

    /// <summary>Whether a branch has created the connection, so that it outlives the request.</summary>
    bool IsBranch { get; }

    /// <summary>
    /// The statements that reset the settings of the session as its pool would. Null if that does not, or if the
    /// database cannot do so in a transaction.
    /// </summary>
    string? Reset { get; }

    /// <summary>The statement that runs the pending deferred triggers. Null if the database has none.</summary>
    string? Triggers => null;

    /// <summary>Where only its pool could reset it: the number of statements that works have run on it.</summary>
    int Statements => 0;

    /// <summary>Whether statements wait in the driver for the next command.</summary>
    bool HasUnsent => false;

    /// <summary>
    /// Lets the driver send statements before its next command. They must return no rows, and fail only together with
    /// the connection, because an error breaks it.
    /// </summary>
    /// <param name="statements">The statements, with a semicolon between them, and none elsewhere.</param>
    /// <returns>False if the caller must run them, for example because the transaction has failed or ended.</returns>
    bool TryPrepend(string statements) => false;

    /// <summary>Follows a cancelled enlistment of a connection that no program will use. The rest may commit.</summary>
    void NoteUnused()
    {
    }
}

/// <summary>A resource that stands for all connections of a scope to its database.</summary>
internal interface IObservingResource : ITransactionResource
{
    /// <summary>After the prepare: the ids that the database has assigned to their transactions.</summary>
    IReadOnlyList<string> Xids { get; }
}

/// <summary>A resource whose conflicts have no SQLSTATE.</summary>
internal interface IConflictingResource : ITransactionResource
{
    /// <summary>Whether another transaction has caused a failure to prepare.</summary>
    bool IsConflict(Exception failure);
}

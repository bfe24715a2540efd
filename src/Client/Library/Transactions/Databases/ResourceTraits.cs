using System.Data.Common;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Transactions;

/// <summary>A resource whose next transaction must see all changes of this one, so that it commits last.</summary>
internal interface IOrderingResource : ITransactionResource
{
    /// <summary>Commits the prepared transaction.</summary>
    /// <param name="branch">Its name.</param>
    /// <param name="isApplied">Whether the other participants show the commit. If not, the record reports when.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    Task CommitAsync(string branch, bool isApplied, CancellationToken cancellationToken);

    /// <summary>Whether another transaction has caused a failure to prepare that has no SQLSTATE.</summary>
    bool IsConflict(Exception failure) => false;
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

/// <summary>A resource of our drivers' packages: one connection, or all of a scope to one database.</summary>
internal interface IDatabaseResource : ITransactionResource
{
    /// <summary>After an abort: whether statements may have committed, because a transaction had ended early.</summary>
    bool MayHaveCommitted { get; }

    /// <summary>Whether the driver has lost the connection, and the program has not closed it.</summary>
    bool IsBroken => false;

    /// <summary>After the prepare of a scope: the ids that the database has assigned to its transactions.</summary>
    IReadOnlyList<string>? Xids => null;

    /// <summary>
    /// Whether the prepared connection holds its place in a pooler, such as PgBouncer, so that the program cannot use
    /// it. Otherwise requests that wait for its locks could take all places, and leave none for the commit.
    /// </summary>
    bool HoldsPlace => false;

    /// <summary>Frees that place, because the program stops waiting before the outcome. Never throws.</summary>
    Task YieldAsync() => Task.CompletedTask;

    /// <summary>Whether a lock has a row. False without a readable table, or if the preparation will fail.</summary>
    Task<bool> HasClaimAsync(string lockId, CancellationToken token);
}

/// <summary>A resource that is one connection of Npgsql or MySqlConnector.</summary>
internal interface IConnectionResource : IDatabaseResource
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

    /// <summary>Whether each opening would have a new session, which no <see cref="Reset"/> can imitate.</summary>
    bool NeedsNewSession => false;

    SqlDialect Dialect { get; }

    /// <summary>
    /// Where only the time shows it: whether the running statement may have reached the limit of a lock wait. Null
    /// without such a statement.
    /// </summary>
    bool? MayHaveTimedOut => null;

    /// <summary>The statement that runs the pending deferred triggers. Null if the database has none.</summary>
    string? Triggers => null;

    /// <summary>Where only its pool could reset it: the number of statements that works have run on it.</summary>
    int Statements => 0;

    /// <summary>After the prepare of a branch: whether a later transaction there would miss nothing of it.</summary>
    bool HasOnlyRead => false;

    /// <summary>Whether statements wait in the driver for the next command.</summary>
    bool HasUnsent => false;

    /// <summary>Whether <see cref="TryDetachAsync"/> sends a statement, so that the connection must be idle.</summary>
    bool UsesSessionToDetach => false;

    /// <summary>Returns how to open sessions that can finish its transaction, or null. Precedes the work.</summary>
    IFinishingSource? FindSource() => null;

    /// <summary>Follows the prepare. From then on the resource no longer uses its connection.</summary>
    /// <returns>False if the session must stay.</returns>
    Task<bool> TryDetachAsync(FinishingPool pool) => Task.FromResult(false);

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

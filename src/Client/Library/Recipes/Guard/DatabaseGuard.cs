using System.Data;
using System.Data.Common;
using System.Runtime.CompilerServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Lets locks and leaderships guard SQL databases: a holder's transaction commits before the next holder reads, or
/// not at all. The database needs one table, and no special settings. <see cref="GuardedWork"/> does all steps in one
/// call. See docs/use/guard.md.
/// </summary>
/// <example>
/// <code>
/// await using var held = await new DistributedLock(client, "/locks/stock").AcquireAsync(connection);
/// await using var transaction = await connection.BeginTransactionAsync();
/// await SellAsync(connection, transaction);
/// await held.CommitAsync(transaction);
/// </code>
/// </example>
/// <remarks>
/// <para>
/// The claim of a holding takes three round trips to PostgreSQL, or four to MySQL. So does each transaction with one
/// statement, under up to 500 holdings. MySQL runs two statements for each lock that a commit checks. A claim throws
/// LockLostException during an outage.
/// </para>
/// <para>
/// The name of a schema has up to 63 letters, digits, underscores and hyphens. Without a name, the guard refuses to
/// create a table in PostgreSQL if a role that can update the same data has one in another schema. If it finds such a
/// table later, it only logs a warning. Clients delete old rows only of sessions that used the same servers and tree,
/// and never the row of a holder whose session is alive.
/// </para>
/// </remarks>
public static class DatabaseGuard
{
    /// <summary>Creates the table <c>grainkeeper_locks</c> unless it exists. Call it outside of transactions.</summary>
    /// <exception cref="InvalidOperationException">The database refuses; the message has the statement.</exception>
    public static Task CreateLockTableAsync(
        this DbConnection connection, CancellationToken cancellationToken = default) =>
        connection.CreateLockTableAsync(schema: null, cancellationToken);

    /// <summary>Creates the table in an existing schema, unless it is there. Null is the default schema.</summary>
    [OverloadResolutionPriority(-1)]
    public static Task CreateLockTableAsync(
        this DbConnection connection, string? schema, CancellationToken cancellationToken = default)
    {
        var (calls, table) = (new DatabaseCalls(cancellationToken), LockTable.Of(connection, schema));
        return calls.WhileOpenAsync(connection, async () =>
        {
            try
            {
                // A second table in the user's own schema would hide the one that other programs use.
                if (!await ExistsAsync().OnPool())
                {
                    await calls.RunAsync(connection, null, table.Create).OnPool();
                }
            }
            catch (DbException e) when (e.SqlState == LockTable.SecondTableState)
            {
                throw new InvalidOperationException(e.Message, e);
            }
            catch (DbException e) when (!e.IsTemporary())
            {
                // A concurrent call may have created it.
                if (!await ExistsAsync().OnPool())
                {
                    throw new InvalidOperationException(
                        $"the table {table.FullName} cannot be created ({e.Message}): let an administrator run "
                            + $"\"{table.CreateUnchecked}\", and GRANT SELECT, INSERT, UPDATE, DELETE on it",
                        e);
                }
            }
        });

        async Task<bool> ExistsAsync()
        {
            try
            {
                return await calls.RunAsync(connection, null, table.Exists, true).OnPool() == 1;
            }
            catch (DbException e) when (!e.IsTemporary())
            {
                return false;
            }
        }
    }

    /// <summary>Waits for the lock, and claims a database. If the claim fails, the lock is released.</summary>
    /// <inheritdoc cref="ClaimAsync(Holding, DbConnection, CancellationToken)" path="/exception"/>
    public static Task<Holding> AcquireAsync(
        this DistributedLock mutex, DbConnection connection, CancellationToken cancellationToken = default) =>
        mutex.AcquireAsync(cancellationToken).ThenAsync(held => held.ClaimAsync(connection, cancellationToken));

    /// <summary>Waits for the lock for a limited time, and claims a database. Returns null if it is busy.</summary>
    /// <inheritdoc cref="ClaimAsync(Holding, DbConnection, CancellationToken)" path="/exception"/>
    public static Task<Holding?> TryAcquireAsync(
        this DistributedLock mutex,
        DbConnection connection,
        TimeSpan timeout,
        CancellationToken cancellationToken = default) => mutex.TryAcquireAsync(timeout, cancellationToken)
        .ThenAsync(held => held!.ClaimAsync(connection, cancellationToken));

    /// <summary>Waits for the write lock, and claims a database.</summary>
    /// <inheritdoc cref="ClaimAsync(Holding, DbConnection, CancellationToken)" path="/exception"/>
    public static Task<Holding> AcquireWriteAsync(
        this DistributedReadWriteLock mutex, DbConnection connection, CancellationToken cancellationToken = default) =>
        mutex.AcquireWriteAsync(cancellationToken).ThenAsync(held => held.ClaimAsync(connection, cancellationToken));

    /// <summary>Waits until the candidate is elected, and claims a database.</summary>
    /// <inheritdoc cref="ClaimAsync(Holding, DbConnection, CancellationToken)" path="/exception"/>
    public static Task<Holding> CampaignAsync(
        this LeaderElection election,
        string name,
        DbConnection connection,
        CancellationToken cancellationToken = default) => election.CampaignAsync(name, cancellationToken)
        .ThenAsync(held => held.ClaimAsync(connection, cancellationToken));

    /// <summary>
    /// Claims a database for a holding that you already have, such as that of a leader service. Call it before the
    /// first read. It waits for a commit of an earlier holder, and prevents its further ones. Call it for each database
    /// and schema; only the first call for each one writes. A closed connection is opened, and closed again.
    /// </summary>
    /// <exception cref="LockLostException">The holding was lost, or ends because the claim has failed.</exception>
    /// <exception cref="InvalidOperationException">
    /// The table or a permission is missing, a transaction is open, or the holding is not exclusive.
    /// </exception>
    public static Task ClaimAsync(
        this Holding held, DbConnection connection, CancellationToken cancellationToken = default) =>
        held.ClaimAsync(connection, schema: null, cancellationToken);

    /// <summary>Claims a database through the lock table of a schema. Null is the default schema.</summary>
    /// <inheritdoc cref="ClaimAsync(Holding, DbConnection, CancellationToken)" path="/exception"/>
    [OverloadResolutionPriority(-1)]
    public static async Task ClaimAsync(
        this Holding held, DbConnection connection, string? schema, CancellationToken cancellationToken = default) =>
        await new ClaimWriter([held], new(connection, schema), cancellationToken).RunAsync().OnPool();

    /// <summary>
    /// Commits a transaction of a claimed database, on any connection, if the lock is still held, and so is every
    /// unreleased lock that was claimed through that connection. Otherwise it rolls the transaction back, so only
    /// dispose of it. A cancellation takes effect only before the commit is sent.
    /// </summary>
    /// <exception cref="LockLostException">The lock was lost or released. Nothing has changed.</exception>
    /// <exception cref="CommitUnknownException">The transaction may have committed. The holding is lost.</exception>
    /// <exception cref="DbException">Nothing has changed, and you can repeat the work in this holding.</exception>
    /// <exception cref="InvalidOperationException">The holding has not claimed a database.</exception>
    public static Task CommitAsync(
        this Holding held, DbTransaction transaction, CancellationToken cancellationToken = default) =>
        new GuardedTransaction(transaction, [held], new(cancellationToken)).CommitAsync();

    /// <summary>Commits under several holdings, which may have claimed through other connections.</summary>
    /// <inheritdoc cref="CommitAsync" path="/exception"/>
    public static Task CommitUnderAsync(
        this DbTransaction transaction, IEnumerable<Holding> holdings, CancellationToken cancellationToken = default) =>
        holdings.ToArray() is [_, ..] all
            ? new GuardedTransaction(transaction, all, new(cancellationToken)).CommitAsync()
            : throw new ArgumentException("a guarded commit needs at least one holding", nameof(holdings));

    /// <inheritdoc cref="CommitAsync"/>
    public static void Commit(this Holding held, DbTransaction transaction) =>
        new GuardedTransaction(transaction, [held], default).CommitAsync().GetAwaiter().GetResult();

    /// <summary>
    /// Makes PostgreSQL close the connection of a transaction that is idle for 1 ms to 1 day, so that a suspended
    /// holder does not block the next one. It applies to <c>held.BeginTransactionAsync</c> and to guarded contexts.
    /// </summary>
    /// <exception cref="NotSupportedException">No claimed database is PostgreSQL.</exception>
    public static void SetIdleTransactionTimeout(this Holding held, TimeSpan timeout)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(timeout, TimeSpan.FromMilliseconds(1));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(timeout, TimeSpan.FromDays(1));
        var claim = held.Claim ?? throw held.Guard.Unclaimed();
        claim.IdleTimeout = claim.TablesAt(null, SqlDialect.Postgres) is [_, ..] ? timeout
            : throw new NotSupportedException(
                "only PostgreSQL has an idle timeout for a single transaction: configure one on the database server");
    }

    /// <summary>
    /// Begins a transaction with the idle timeout, for whose end the next holder waits. Commit it with
    /// <see cref="CommitAsync"/>, which also notices a loss of the lock, and handles an unknown outcome.
    /// </summary>
    /// <exception cref="LockLostException">The lock was lost or released.</exception>
    public static Task<DbTransaction> BeginTransactionAsync(
        this Holding held, DbConnection connection, CancellationToken cancellationToken = default) =>
        held.BeginTransactionAsync(connection, IsolationLevel.Unspecified, cancellationToken);

    /// <inheritdoc cref="BeginTransactionAsync(Holding, DbConnection, CancellationToken)"/>
    public static async Task<DbTransaction> BeginTransactionAsync(
        this Holding held,
        DbConnection connection,
        IsolationLevel isolationLevel,
        CancellationToken cancellationToken = default)
    {
        held.Guard.ThrowIfLost();
        return await connection.BeginTransactionAsync(isolationLevel, cancellationToken).AsTask()
            .ThenAsync(begun => new GuardedTransaction(begun, [held], new(cancellationToken)).ConfigureAsync())
            .ThenAsync(begun => new GuardedTransaction(begun, [held], new(cancellationToken)).CheckAsync()).OnPool();
    }

    /// <summary>Runs a step on a new resource unless it is null, and disposes of it if the step fails.</summary>
    internal static async Task<T> ThenAsync<T>(this Task<T> acquisition, Func<T, Task> step)
        where T : IAsyncDisposable?
    {
        var resource = await acquisition.OnPool();
        try
        {
            await (resource is null ? Task.CompletedTask : step(resource)).OnPool();
            return resource;
        }
        catch
        {
            await resource!.DisposeAsync().OnPool();
            throw;
        }
    }
}

/// <summary>The database has not confirmed a guarded commit, so it may or may not take effect.</summary>
/// <param name="path">The lock, which is now lost. Its next holder reads the outcome.</param>
/// <param name="inner">The exception of the database.</param>
public sealed class CommitUnknownException(string path, Exception inner) : GrainKeeperException(
    ErrorCode.ConnectionLoss,
    $"a commit under the lock {path} may or may not have taken effect ({inner.Message}): "
        + "acquire the lock again, and read the data before you repeat the work",
    path,
    inner);

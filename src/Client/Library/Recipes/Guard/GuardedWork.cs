using System.Data.Common;
using System.Runtime.CompilerServices;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Recipes;

/// <summary>The <see cref="DatabaseGuard"/> in one call. See docs/use/guard.md.</summary>
/// <remarks>
/// <para>
/// A call requests all its locks at once. If one is busy, it releases those that follow it in the order of their paths,
/// and waits for the busy one. So another program can briefly find one of the following locks busy. With a LockTimeout
/// below one second, and under overload, it acquires the locks one by one.
/// </para>
/// <para>
/// A call costs two write transactions of the database: the claim and the work. IdleTransactionTimeout adds a round
/// trip, and so do a context's own transaction interceptors. After a client has used 64 different locks, its next claim
/// needs two more round trips to delete their rows.
/// </para>
/// </remarks>
public static class GuardedWork
{
    /// <summary>
    /// Acquires locks in a fixed order, claims the database, runs work in a transaction, commits it, and releases the
    /// locks. After a lost lock, a conflict or an outage, it repeats work that has certainly not committed.
    /// </summary>
    /// <param name="client">The client.</param>
    /// <param name="locks">The paths of 1 to 64 locks, in any order.</param>
    /// <param name="connection">If it is closed, each attempt opens it after it has the locks, and closes it.</param>
    /// <param name="work">Must not end the transaction. Its token is also cancelled if a lock is lost.</param>
    /// <param name="cancellationToken">Takes effect only before the commit is sent.</param>
    /// <exception cref="CommitUnknownException">The work may have committed. Other exceptions roll back.</exception>
    /// <exception cref="LockLostException">The last attempt has lost a lock, or has met an outage.</exception>
    /// <exception cref="Errors.GrainKeeperException">A lock stays busy, or a temporary failure persists.</exception>
    public static Task RunAsync(
        this IGrainKeeperClient client,
        IEnumerable<string> locks,
        DbConnection connection,
        Func<DbTransaction, CancellationToken, Task> work,
        CancellationToken cancellationToken = default) =>
        client.RunAsync(locks, connection, work, new GuardOptions(), cancellationToken);

    /// <summary>Runs work in a transaction under locks, and returns the result of the committed attempt.</summary>
    public static Task<T> RunAsync<T>(
        this IGrainKeeperClient client,
        IEnumerable<string> locks,
        DbConnection connection,
        Func<DbTransaction, CancellationToken, Task<T>> work,
        CancellationToken cancellationToken = default) =>
        client.RunAsync(locks, connection, work, new GuardOptions(), cancellationToken);

    /// <summary>Runs work in a transaction under locks, with options.</summary>
    [OverloadResolutionPriority(-1)]
    public static Task RunAsync(
        this IGrainKeeperClient client,
        IEnumerable<string> locks,
        DbConnection connection,
        Func<DbTransaction, CancellationToken, Task> work,
        GuardOptions options,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(work);
        ArgumentNullException.ThrowIfNull(options);
        if (options.ReloadEntities)
        {
            throw new ArgumentException(
                "ReloadEntities needs a context of EF Core: pass that instead of its connection", nameof(options));
        }

        return new GuardedRun(new(connection, options.Schema), options)
            .RunAsync(client, locks, work, cancellationToken);
    }

    /// <summary>Runs work in a transaction under locks, with options, and returns its result.</summary>
    [OverloadResolutionPriority(-1)]
    public static async Task<T> RunAsync<T>(
        this IGrainKeeperClient client,
        IEnumerable<string> locks,
        DbConnection connection,
        Func<DbTransaction, CancellationToken, Task<T>> work,
        GuardOptions options,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(work);
        Task<T> last = null!;
        await client.RunAsync(locks, connection, Task (t, end) => last = work(t, end), options, cancellationToken)
            .OnPool();
        return await last.OnPool();
    }
}

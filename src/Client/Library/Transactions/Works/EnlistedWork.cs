using System.Data;
using System.Data.Common;
using System.Runtime.CompilerServices;

namespace GrainKeeper.Client.Transactions;

/// <summary>Commits the SQL of a piece of work together with its calls to grains and services, in one call.</summary>
public static class EnlistedWork
{
    /// <summary>
    /// Enlists a connection of PostgreSQL, MySQL or SQLite, runs work with its grain calls on the caller's scheduler,
    /// and commits. It repeats work that has certainly not committed. The work may add participants to the transaction.
    /// A closed connection is opened for each attempt. The token does not cancel a commit that has begun.
    /// </summary>
    /// <exception cref="CommitInDoubtException">The work may have committed.</exception>
    /// <exception cref="CommitAbortedException">A participant refuses the commit.</exception>
    /// <exception cref="Errors.GrainKeeperException">A temporary failure persists.</exception>
    public static Task RunAsync(
        this ITransactions transactions,
        IEnlistableGrains grains,
        DbConnection connection,
        Func<TransactionBuilder, CancellationToken, Task> work,
        CancellationToken cancellationToken = default) =>
        transactions.RunAsync(grains, connection, work, new EnlistedWorkOptions(), cancellationToken);

    /// <summary>Commits work with grains and rows, and returns the result of the committed attempt.</summary>
    public static Task<T> RunAsync<T>(
        this ITransactions transactions,
        IEnlistableGrains grains,
        DbConnection connection,
        Func<TransactionBuilder, CancellationToken, Task<T>> work,
        CancellationToken cancellationToken = default) =>
        transactions.RunAsync(grains, connection, work, new EnlistedWorkOptions(), cancellationToken);

    /// <summary>Commits work with grains and rows, with options.</summary>
    [OverloadResolutionPriority(-1)]
    public static Task RunAsync(
        this ITransactions transactions,
        IEnlistableGrains grains,
        DbConnection connection,
        Func<TransactionBuilder, CancellationToken, Task> work,
        EnlistedWorkOptions options,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(connection);
        ArgumentNullException.ThrowIfNull(options);
        ArgumentNullException.ThrowIfNull(work);
        return !LocalWork.IsChosen(transactions)
            ? new EnlistedRun(connection, options).RunAsync(transactions, grains, work, cancellationToken)
            : LocalWork.FindRunning(connection) is { } outer ? work(outer, cancellationToken)
            : LocalWork.RunAsync(transactions, connection, options, own =>
                LocalWork.CommitAsync(connection, () => work(own, cancellationToken), cancellationToken));
    }

    /// <summary>Commits work with grains and rows, with options, and returns its result.</summary>
    [OverloadResolutionPriority(-1)]
    public static async Task<T> RunAsync<T>(
        this ITransactions transactions,
        IEnlistableGrains grains,
        DbConnection connection,
        Func<TransactionBuilder, CancellationToken, Task<T>> work,
        EnlistedWorkOptions options,
        CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(work);
        Task<T> last = null!;
        await transactions
            .RunAsync(grains, connection, Task (own, end) => last = work(own, end), options, cancellationToken)
            .ConfigureAwait(false);
        return await last.ConfigureAwait(false);
    }

    /// <summary>
    /// Commits work, and repeats it like the overload with grains. In a host with <c>UseGrainKeeperTransactions</c>,
    /// its calls of grains with <c>Join</c>, <c>CreateOrJoin</c> or <c>Supported</c> join the transaction.
    /// </summary>
    public static Task RunAsync(
        this ITransactions transactions,
        DbConnection connection,
        Func<TransactionBuilder, CancellationToken, Task> work,
        CancellationToken cancellationToken = default) =>
        transactions.RunAsync(NoGrains.Instance, connection, work, cancellationToken);

    /// <summary>Commits work, and returns the result of the committed attempt.</summary>
    public static Task<T> RunAsync<T>(
        this ITransactions transactions,
        DbConnection connection,
        Func<TransactionBuilder, CancellationToken, Task<T>> work,
        CancellationToken cancellationToken = default) =>
        transactions.RunAsync(NoGrains.Instance, connection, work, cancellationToken);

    /// <summary>Commits work, with options.</summary>
    [OverloadResolutionPriority(-1)]
    public static Task RunAsync(
        this ITransactions transactions,
        DbConnection connection,
        Func<TransactionBuilder, CancellationToken, Task> work,
        EnlistedWorkOptions options,
        CancellationToken cancellationToken = default) =>
        transactions.RunAsync(NoGrains.Instance, connection, work, options, cancellationToken);

    /// <summary>Commits work, with options, and returns its result.</summary>
    [OverloadResolutionPriority(-1)]
    public static Task<T> RunAsync<T>(
        this ITransactions transactions,
        DbConnection connection,
        Func<TransactionBuilder, CancellationToken, Task<T>> work,
        EnlistedWorkOptions options,
        CancellationToken cancellationToken = default) =>
        transactions.RunAsync(NoGrains.Instance, connection, work, options, cancellationToken);
}

/// <summary>The options of <see cref="EnlistedWork"/>.</summary>
public sealed record EnlistedWorkOptions
{
    /// <summary>How often the work runs at most, 1 to 100. Default 10. The pauses grow from 0.1 s to 3 s.</summary>
    public int MaxAttempts { get; init; } = 10;

    /// <summary>
    /// By default READ COMMITTED in PostgreSQL, and SERIALIZABLE in MySQL and MariaDB. With both, rows are as new as
    /// the grains that the work has used.
    /// </summary>
    public IsolationLevel IsolationLevel { get; init; } = IsolationLevel.Unspecified;

    /// <summary>The settings of each attempt's transaction; null for the defaults.</summary>
    public TransactionSettings? Settings { get; init; }
}

/// <summary>The service <c>GrainTransactions</c> of the package <c>GrainKeeper.Orleans.Transactions</c>.</summary>
public interface IEnlistableGrains
{
    /// <summary>Runs grain calls as a part of a transaction.</summary>
    Task EnlistAsync(TransactionBuilder transaction, Func<Task> calls, CancellationToken cancellationToken);
}

/// <summary>Runs work without enlisting grains. They join at their first call.</summary>
internal sealed class NoGrains : IEnlistableGrains
{
    public static NoGrains Instance { get; } = new();

    public Task EnlistAsync(TransactionBuilder transaction, Func<Task> calls, CancellationToken cancellationToken) =>
        calls();
}

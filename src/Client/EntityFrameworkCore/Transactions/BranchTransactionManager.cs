using System.Data.Common;
using System.Transactions;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Storage;
using IsolationLevel = System.Data.IsolationLevel;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Serves the transaction methods of <see cref="DbContext.Database"/>. In a branch it shows the program only its own
/// transactions; EF Core's commands still find that of the branch in the connection. Otherwise it passes all calls on.
/// </summary>
internal sealed class BranchTransactionManager(IRelationalConnection connection)
    : IRelationalTransactionManager, ITransactionEnlistmentManager
{
    /// <summary>Null unless the context is in a branch.</summary>
    public SavepointScope? Scope { get; set; }

    /// <summary>Takes the branch's connection from the context. Null unless it has borrowed one.</summary>
    public Action? ReturnConnection { get; set; }

    public IDbContextTransaction? CurrentTransaction => Scope is null ? connection.CurrentTransaction : Scope.Current;

    public Transaction? EnlistedTransaction => Enlistments.EnlistedTransaction;

    public Transaction? CurrentAmbientTransaction => Enlistments.CurrentAmbientTransaction;

    private ITransactionEnlistmentManager Enlistments => (ITransactionEnlistmentManager)connection;

    private IDbContextTransaction Own => CurrentTransaction
        ?? throw new InvalidOperationException("the context has no transaction: call BeginTransaction first");

    private IRelationalConnection Unjoined => Scope is null
        ? connection
        : throw new NotSupportedException(
            "the context has joined the transaction of a request, so it cannot use another: call BeginTransaction");

    /// <summary>Returns null if the options lack <c>UseGrainKeeperTransactions</c>.</summary>
    public static BranchTransactionManager? Of(DbContext context) =>
        context.GetService<IDbContextTransactionManager>() as BranchTransactionManager;

    public IDbContextTransaction BeginTransaction() =>
        Scope?.Begin(IsolationLevel.Unspecified) ?? connection.BeginTransaction();

    public IDbContextTransaction BeginTransaction(IsolationLevel isolationLevel) =>
        Scope?.Begin(isolationLevel) ?? connection.BeginTransaction(isolationLevel);

    public Task<IDbContextTransaction> BeginTransactionAsync(CancellationToken cancellationToken = default) =>
        Scope?.BeginAsync(IsolationLevel.Unspecified, cancellationToken)
        ?? connection.BeginTransactionAsync(cancellationToken);

    public Task<IDbContextTransaction> BeginTransactionAsync(
        IsolationLevel isolationLevel, CancellationToken cancellationToken = default) =>
        Scope?.BeginAsync(isolationLevel, cancellationToken)
        ?? connection.BeginTransactionAsync(isolationLevel, cancellationToken);

    public void CommitTransaction() => (Scope is null ? (Action)connection.CommitTransaction : Own.Commit)();

    public Task CommitTransactionAsync(CancellationToken cancellationToken = default) =>
        Scope is null ? connection.CommitTransactionAsync(cancellationToken) : Own.CommitAsync(cancellationToken);

    public void RollbackTransaction() => (Scope is null ? (Action)connection.RollbackTransaction : Own.Rollback)();

    public Task RollbackTransactionAsync(CancellationToken cancellationToken = default) =>
        Scope is null ? connection.RollbackTransactionAsync(cancellationToken) : Own.RollbackAsync(cancellationToken);

    public IDbContextTransaction? UseTransaction(DbTransaction? transaction) => Unjoined.UseTransaction(transaction);

    public IDbContextTransaction? UseTransaction(DbTransaction? transaction, Guid transactionId) =>
        Unjoined.UseTransaction(transaction, transactionId);

    public Task<IDbContextTransaction?> UseTransactionAsync(
        DbTransaction? transaction, CancellationToken cancellationToken = default) =>
        Unjoined.UseTransactionAsync(transaction, cancellationToken);

    public Task<IDbContextTransaction?> UseTransactionAsync(
        DbTransaction? transaction, Guid transactionId, CancellationToken cancellationToken = default) =>
        Unjoined.UseTransactionAsync(transaction, transactionId, cancellationToken);

    public void EnlistTransaction(Transaction? transaction) =>
        ((ITransactionEnlistmentManager)Unjoined).EnlistTransaction(transaction);

    // An endpoint may dispose of its context, which a pool then passes to another request.
    public void ResetState()
    {
        ReturnConnection?.Invoke();
        connection.ResetState();
    }

    public Task ResetStateAsync(CancellationToken cancellationToken = default)
    {
        ReturnConnection?.Invoke();
        return connection.ResetStateAsync(cancellationToken);
    }
}

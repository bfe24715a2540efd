using System.Data;
using System.Data.Common;
using System.Runtime.ExceptionServices;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <summary>The time in which a context works in a branch. Its own transactions are savepoints.</summary>
/// <param name="branch">The transaction of the branch.</param>
/// <param name="isolation">Its isolation level.</param>
internal sealed class SavepointScope(IDbContextTransaction branch, IsolationLevel isolation)
{
    private const string Name = "grainkeeper_own";
    private Exception? _failedRollback;

    /// <summary>The program's own transaction; null without one.</summary>
    public IDbContextTransaction? Current { get; private set; }

    /// <inheritdoc cref="IInjectedContext.TemporaryFailure"/>
    public Exception? TemporaryFailure { get; private set; }

    /// <summary>The level that a transaction without one needs, because its driver would begin it so.</summary>
    public IsolationLevel DefaultLevel { get; init; }

    private IDbContextTransaction Branch => branch;

    /// <summary>Notes the failure of a statement.</summary>
    public void Note(Exception failure) => TemporaryFailure ??= EnlistedRun.CanPass(failure) ? failure : null;

    public IDbContextTransaction Begin(IsolationLevel level)
    {
        RequireBeginnable(level);
        branch.CreateSavepoint(Name);
        return Current = new Savepoint(this);
    }

    public async Task<IDbContextTransaction> BeginAsync(IsolationLevel level, CancellationToken token)
    {
        RequireBeginnable(level);
        await branch.CreateSavepointAsync(Name, token).ConfigureAwait(false);
        return Current = new Savepoint(this);
    }

    /// <summary>Rolls back an open transaction, like the end of a request. Throws after a failed rollback.</summary>
    public async Task EndAsync()
    {
        await (Current?.RollbackAsync() ?? Task.CompletedTask).ConfigureAwait(false);
        if (_failedRollback is not null)
        {
            ExceptionDispatchInfo.Throw(_failedRollback);
        }
    }

    // Both drivers treat Snapshot as REPEATABLE READ.
    private static IsolationLevel Rank(IsolationLevel level) => level switch
    {
        IsolationLevel.Unspecified => IsolationLevel.ReadCommitted,
        IsolationLevel.Snapshot => IsolationLevel.RepeatableRead,
        _ => level,
    };

    private void RequireBeginnable(IsolationLevel level)
    {
        if (Current is not null)
        {
            throw new InvalidOperationException("the context already has a transaction: end it first");
        }

        level = level == IsolationLevel.Unspecified ? DefaultLevel : level;
        if (level != IsolationLevel.Unspecified && Rank(level) > Rank(isolation))
        {
            throw new NotSupportedException(
                $"the endpoint begins a transaction with the isolation level {level} in a branch with "
                + $"{Rank(isolation)}: set IsolationLevel in JoinTransaction");
        }
    }

    /// <summary>
    /// A failed rollback fails the branch instead of throwing, because it would hide the exception that the program is
    /// handling. MySQL has no savepoints left after a deadlock.
    /// </summary>
    private sealed class Savepoint(SavepointScope scope) : IDbContextTransaction, IInfrastructure<DbTransaction>
    {
        public Guid TransactionId { get; } = Guid.NewGuid();

        public DbTransaction Instance => scope.Branch.GetDbTransaction();

        public bool SupportsSavepoints => true;

        private IDbContextTransaction Open => scope.Current == this
            ? scope.Branch
            : throw new InvalidOperationException("the transaction has ended: begin another one");

        public void Commit()
        {
            Open.ReleaseSavepoint(Name);
            scope.Current = null;
        }

        public async Task CommitAsync(CancellationToken cancellationToken = default)
        {
            await Open.ReleaseSavepointAsync(Name, cancellationToken).ConfigureAwait(false);
            scope.Current = null;
        }

        public void Rollback()
        {
            var branch = Open;
            scope.Current = null;
            try
            {
                branch.RollbackToSavepoint(Name);
                branch.ReleaseSavepoint(Name);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                scope._failedRollback ??= e;
            }
        }

        public async Task RollbackAsync(CancellationToken cancellationToken = default)
        {
            var branch = Open;
            scope.Current = null;
            try
            {
                await branch.RollbackToSavepointAsync(Name, CancellationToken.None).ConfigureAwait(false);
                await branch.ReleaseSavepointAsync(Name, CancellationToken.None).ConfigureAwait(false);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                scope._failedRollback ??= e;
            }
        }

        public void CreateSavepoint(string name) => Open.CreateSavepoint(name);

        public Task CreateSavepointAsync(string name, CancellationToken cancellationToken = default) =>
            Open.CreateSavepointAsync(name, cancellationToken);

        public void RollbackToSavepoint(string name) => Open.RollbackToSavepoint(name);

        public Task RollbackToSavepointAsync(string name, CancellationToken cancellationToken = default) =>
            Open.RollbackToSavepointAsync(name, cancellationToken);

        public void ReleaseSavepoint(string name) => Open.ReleaseSavepoint(name);

        public Task ReleaseSavepointAsync(string name, CancellationToken cancellationToken = default) =>
            Open.ReleaseSavepointAsync(name, cancellationToken);

        public void Dispose()
        {
            if (scope.Current == this)
            {
                Rollback();
            }
        }

        public ValueTask DisposeAsync() => scope.Current == this ? new(RollbackAsync()) : default;
    }
}

using System.Data.Common;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A transaction of a named context. A failed rollback fails the work instead of throwing, because it would hide the
/// exception that the program is handling. MySQL has no savepoints left after a deadlock.
/// </summary>
internal sealed class Savepoint(
    NamedContext named,
    JoiningContext joining,
    IRelationalConnection connection,
    DbTransaction local,
    Guid id,
    IDiagnosticsLogger<DbLoggerCategory.Database.Transaction> logger,
    ISqlGenerationHelper sql) : RelationalTransaction(connection, local, id, logger, transactionOwned: false, sql)
{
    // The marks of the actions at its savepoints, by their names. A name may occur again.
    private readonly List<(string Name, long Mark)> _marks = [(NameOf(id), CommitActions.Mark)];
    private bool _hasEnded;

    private DbTransaction Instance => this.GetDbTransaction();

    private string OpenName => _hasEnded
        ? throw new InvalidOperationException("the transaction has ended: begin another one")
        : NameOf(TransactionId);

    /// <summary>Contexts may share a connection, and MySQL forgets an earlier savepoint of the same name.</summary>
    public static string NameOf(Guid transaction) => $"grainkeeper_{transaction:N}";

    public override void Commit()
    {
        if (!joining.TryReleaseLater(OpenName))
        {
            ReleaseSavepoint(OpenName);
        }

        _hasEnded = true;
        Report((since, _) =>
        {
            Logger.TransactionCommitted(Connection, Instance, TransactionId, since, DateTimeOffset.UtcNow - since);
            return Task.CompletedTask;
        });
        base.Dispose();
    }

    public override async Task CommitAsync(CancellationToken cancellationToken = default)
    {
        // After a cancelled release, the savepoint may exist or not.
        cancellationToken.ThrowIfCancellationRequested();
        if (!joining.TryReleaseLater(OpenName))
        {
            await ReleaseSavepointAsync(OpenName, CancellationToken.None).ConfigureAwait(false);
        }

        _hasEnded = true;
        Report((since, token) => Logger.TransactionCommittedAsync(
            Connection, Instance, TransactionId, since, DateTimeOffset.UtcNow - since, token));
        await base.DisposeAsync().ConfigureAwait(false);
    }

    public override void Rollback()
    {
        (var name, _hasEnded) = (OpenName, true);
        try
        {
            RollbackToSavepoint(name);
            ReleaseSavepoint(name);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            named.Work.Fail(e);
        }

        base.Dispose();
    }

    public override async Task RollbackAsync(CancellationToken cancellationToken = default)
    {
        (var name, _hasEnded) = (OpenName, true);
        try
        {
            await RollbackToSavepointAsync(name, CancellationToken.None).ConfigureAwait(false);
            await ReleaseSavepointAsync(name, CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            named.Work.Fail(e);
        }

        await base.DisposeAsync().ConfigureAwait(false);
    }

    public override void CreateSavepoint(string name)
    {
        base.CreateSavepoint(name);
        _marks.Add((name, CommitActions.Mark));
    }

    public override async Task CreateSavepointAsync(string name, CancellationToken cancellationToken = default)
    {
        await base.CreateSavepointAsync(name, cancellationToken).ConfigureAwait(false);
        _marks.Add((name, CommitActions.Mark));
    }

    public override void ReleaseSavepoint(string name)
    {
        base.ReleaseSavepoint(name);
        Forget(name, isReleased: true);
    }

    public override async Task ReleaseSavepointAsync(string name, CancellationToken cancellationToken = default)
    {
        await base.ReleaseSavepointAsync(name, cancellationToken).ConfigureAwait(false);
        Forget(name, isReleased: true);
    }

    public override void RollbackToSavepoint(string name)
    {
        base.RollbackToSavepoint(name);
        Forget(name, isReleased: false);
    }

    // A cancelled save passes its own token, and only logs that its rollback has failed.
    public override async Task RollbackToSavepointAsync(string name, CancellationToken cancellationToken = default)
    {
        await base.RollbackToSavepointAsync(name, CancellationToken.None).ConfigureAwait(false);
        Forget(name, isReleased: false);
    }

    public override void Dispose()
    {
        if (!_hasEnded)
        {
            Rollback();
        }

        base.Dispose();
    }

    public override async ValueTask DisposeAsync()
    {
        await (_hasEnded ? Task.CompletedTask : RollbackAsync()).ConfigureAwait(false);
        await base.DisposeAsync().ConfigureAwait(false);
    }

    private void Report(Func<DateTimeOffset, CancellationToken, Task> intercept)
    {
        if (joining.Interceptors.FollowCommits)
        {
            var since = DateTimeOffset.UtcNow;
            named.ReportAfterCommit(token => intercept(since, token));
        }
    }

    /// <summary>Follows the end of a savepoint, which also ends the later ones. A rollback drops its actions.</summary>
    private void Forget(string name, bool isReleased)
    {
        if (_marks.FindLastIndex(each => each.Name == name) is not (>= 0 and var index))
        {
            return;
        }

        foreach (var transaction in isReleased ? [] : (AmbientWork.Current ?? named.Work).Transactions)
        {
            transaction.Actions?.DropAfter(_marks[index].Mark, isSavepoint: true);
        }

        var kept = isReleased ? index : index + 1;
        _marks.RemoveRange(kept, _marks.Count - kept);
    }

    internal sealed class Factory(RelationalTransactionFactoryDependencies dependencies)
        : RelationalTransactionFactory(dependencies)
    {
        public override RelationalTransaction Create(
            IRelationalConnection connection,
            DbTransaction transaction,
            Guid transactionId,
            IDiagnosticsLogger<DbLoggerCategory.Database.Transaction> logger,
            bool transactionOwned) =>
            transactionOwned && JoiningContext.Of(connection.Context) is { Named: { } named } joining
            && joining.Savepoint == transactionId
                ? new Savepoint(
                    named,
                    joining,
                    connection,
                    transaction,
                    transactionId,
                    logger,
                    Dependencies.SqlGenerationHelper)
                : base.Create(connection, transaction, transactionId, logger, transactionOwned);
    }
}

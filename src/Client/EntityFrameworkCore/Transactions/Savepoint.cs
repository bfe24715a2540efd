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
    ISqlGenerationHelper sql) : MarkingTransaction(connection, local, id, logger, sql)
{
    private bool _hasEnded;

    protected override AmbientWork Work => AmbientWork.Current ?? named.Work;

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

    // A cancelled save passes its own token, and only logs that its rollback has failed.
    public override Task RollbackToSavepointAsync(string name, CancellationToken cancellationToken = default) =>
        base.RollbackToSavepointAsync(name, CancellationToken.None);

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

    internal sealed class Factory(RelationalTransactionFactoryDependencies dependencies)
        : RelationalTransactionFactory(dependencies)
    {
        public override RelationalTransaction Create(
            IRelationalConnection connection,
            DbTransaction transaction,
            Guid transactionId,
            IDiagnosticsLogger<DbLoggerCategory.Database.Transaction> logger,
            bool transactionOwned)
        {
            var sql = Dependencies.SqlGenerationHelper;
            if (!transactionOwned)
            {
                return new MarkingTransaction(connection, transaction, transactionId, logger, sql);
            }

            if (JoiningContext.Of(connection.Context) is not { Named: { } named } joining
                || joining.Savepoint != transactionId)
            {
                return base.Create(connection, transaction, transactionId, logger, transactionOwned);
            }

            var savepoint = new Savepoint(named, joining, connection, transaction, transactionId, logger, sql);
            savepoint.Mark(NameOf(transactionId));
            return savepoint;
        }
    }
}

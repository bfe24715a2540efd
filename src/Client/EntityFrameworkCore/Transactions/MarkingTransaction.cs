using System.Data.Common;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A transaction that a context does not own. The rollback of a savepoint drops the <see cref="CommitActions"/> that
/// the work has added since.
/// </summary>
internal class MarkingTransaction(
    IRelationalConnection connection,
    DbTransaction local,
    Guid id,
    IDiagnosticsLogger<DbLoggerCategory.Database.Transaction> logger,
    ISqlGenerationHelper sql) : RelationalTransaction(connection, local, id, logger, transactionOwned: false, sql)
{
    // A name may occur again.
    private readonly List<(string Name, long Mark)> _marks = [];

    /// <summary>The work whose actions are dropped; null outside of one.</summary>
    protected virtual AmbientWork? Work => AmbientWork.Current;

    public override void CreateSavepoint(string name)
    {
        base.CreateSavepoint(name);
        Mark(name);
    }

    public override async Task CreateSavepointAsync(string name, CancellationToken cancellationToken = default)
    {
        await base.CreateSavepointAsync(name, cancellationToken).ConfigureAwait(false);
        Mark(name);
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

    public override async Task RollbackToSavepointAsync(string name, CancellationToken cancellationToken = default)
    {
        await base.RollbackToSavepointAsync(name, cancellationToken).ConfigureAwait(false);
        Forget(name, isReleased: false);
    }

    /// <summary>Follows the creation of a savepoint.</summary>
    public void Mark(string name) => _marks.Add((name, CommitActions.Mark));

    /// <summary>Follows the release or rollback of a savepoint, which also ends the later ones.</summary>
    private void Forget(string name, bool isReleased)
    {
        if (_marks.FindLastIndex(each => each.Name == name) is not (>= 0 and var index))
        {
            return;
        }

        foreach (var transaction in (isReleased ? null : Work)?.Transactions ?? [])
        {
            transaction.Actions?.DropAfter(_marks[index].Mark, isSavepoint: true);
        }

        var kept = isReleased ? index : index + 1;
        _marks.RemoveRange(kept, _marks.Count - kept);
    }
}

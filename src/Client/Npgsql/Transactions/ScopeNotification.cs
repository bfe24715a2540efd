using System.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>An enlistment that only observes a transaction.</summary>
/// <param name="preparing">Called when it is the enlistment's turn to prepare.</param>
/// <param name="committing">Called after the decision to commit.</param>
/// <param name="aborting">Called after the decision to abort.</param>
internal sealed class ScopeNotification(Action preparing, Action? committing = null, Action? aborting = null)
    : IEnlistmentNotification
{
    public void Prepare(PreparingEnlistment preparingEnlistment)
    {
        preparing();
        preparingEnlistment.Prepared();
    }

    public void Commit(Enlistment enlistment)
    {
        committing?.Invoke();
        enlistment.Done();
    }

    public void Rollback(Enlistment enlistment)
    {
        aborting?.Invoke();
        enlistment.Done();
    }

    public void InDoubt(Enlistment enlistment) => enlistment.Done();
}

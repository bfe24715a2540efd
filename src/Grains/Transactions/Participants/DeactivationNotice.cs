namespace GrainKeeper.Grains.Transactions.Participants;

/// <summary>
/// A component of an activation that learns when its deactivation begins. Orleans then delivers no further calls, but
/// calls <c>OnDeactivateAsync</c> only after the running ones have ended.
/// </summary>
/// <param name="Notify">Runs on the activation's scheduler.</param>
internal sealed record DeactivationNotice(Action Notify)
{
    /// <summary>Observes all activations of a silo.</summary>
    internal sealed class Observer : IActivationWorkingSetObserver
    {
        public void OnDeactivating(IActivationWorkingSetMember member)
        {
            if (member is IGrainContext grain && grain.GetComponent<DeactivationNotice>() is { } notice)
            {
                grain.Scheduler.QueueAction(notice.Notify);
            }
        }
    }
}

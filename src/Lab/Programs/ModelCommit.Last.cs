using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Lab.Programs;

/// <content>The requests that concern a last database, as the client's <c>LastCommit</c> makes them.</content>
internal sealed partial class ModelCommit
{
    private bool _hasEndedLast;

    private ModelLastDatabase? Last => _plan.Databases.OfType<ModelLastDatabase>().FirstOrDefault();

    private ModelPart LastPart => Parts.Find(p => p.Database == Last)!;

    /// <summary>Returns the request by which a part votes.</summary>
    private Request<bool> Vote(ModelPart part, string id) => part.Database is ModelLastDatabase last
        ? last.Mark(part, new(id, _created!.Value.Epoch.Value))
        : part.Database.Prepare(part, id);

    private async Pending<CommitInput> CommitLastAsync() =>
        (await UseAsync(LastPart, Last!.CommitLocally(LastPart))).Value
            ? new CommitInput.Decided()
            : new CommitInput.Unanswered(MayBeLocked: false);

    // If the rollback fails, the connection is closed.
    private async Pending<CommitInput> EndLastAsync()
    {
        _hasEndedLast = true;
        _ = _broken.Contains(LastPart) || (await UseAsync(LastPart, Last!.RollBack(LastPart))).IsAnswered;
        return new CommitInput.LastEnded();
    }

    private async Pending<CommitInput> PublishAsync(CommitEffect.Publish publish) =>
        (await Store.CallAsync(Tree.Settle(publish.Writes))).Value
            ? new CommitInput.Decided()
            : new CommitInput.Unanswered(MayBeLocked: false);

    private async Pending<bool> PublishLaterAsync(CommitEffect.Publish publish) =>
        await PublishAsync(publish) is CommitInput.Decided
        || await new ModelMarkers(_program, Last!).SettleAsync(Store, publish.Delegation, hasCommitted: true)
            == SettlementStep.Done;

    private async Pending<CommitInput> SettleAsync(CommitEffect.Settle request)
    {
        var markers = new ModelMarkers(_program, Last!);
        for (var deadline = World.Loop.Now + Timeout; World.Loop.Now < deadline; await _program.SleepAsync(RetryPause))
        {
            var store = _session.IsOpen ? Store : new ModelStore(_program, null);
            if (await markers.SettleAsync(store, request.Delegation, request.HasCommitted) == SettlementStep.Done)
            {
                return new CommitInput.Settled();
            }
        }

        return new CommitInput.TimedOut();
    }
}

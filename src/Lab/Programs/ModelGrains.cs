using GrainKeeper.Common.AtomicCommit.Grains;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Programs;

/// <summary>
/// The enlisted grains of a cluster: an ordering participant. Workers cannot list what is prepared in it, so it reads
/// the records itself, as <c>OutcomeInquiry</c> does.
/// </summary>
internal sealed class ModelGrains(ProgramWorld world, string name) : ModelDatabase(world, name)
{
    private const long Interval = EventLoop.Second;

    // After a crash, nothing activates a prepared grain before workers could have deleted its record.
    private static readonly long Inactivity = 2 * (long)RecordLifetime.OfOutcome.TotalMicroseconds;

    /// <summary>A worker delivers the commit in this way.</summary>
    public override Request<PartState> Verify(string xid) => new(
        this,
        $"confirm {xid}",
        () => Finish(PartOf(xid), commits: true, null) ? PartState.Committed : PartState.RolledBack,
        state => $"{state}");

    /// <summary>A worker delivers the abort in this way.</summary>
    public Request<bool> Abort(string xid) => RollBack(PartOf(xid));

    protected override void OnStarted()
    {
        base.OnStarted();
        _ = RunAsync();
    }

    private async Pending<bool> RunAsync()
    {
        if (Parts.Exists(p => p is { State: PartState.Prepared, IsRestored: false }))
        {
            await SleepAsync(Inactivity);
        }

        while (true)
        {
            await SleepAsync(Interval);
            var (change, isSettled) = (World.NextChange, true);
            foreach (var part in Parts.FindAll(p => p.State == PartState.Prepared))
            {
                isSettled &= await InquireAsync(part);
            }

            _ = isSettled && await WaitAsync(change);
        }
    }

    /// <summary>Returns false after a failure.</summary>
    private async Pending<bool> InquireAsync(ModelPart part)
    {
        var (store, id, check) = (new ModelStore(this, null), part.Transaction.Id, World.Checker.BeginInquiry());
        if (await store.ReadAsync([id]) is not { } records)
        {
            return false;
        }

        var found = records.FirstOrDefault();
        var outcome = found is null
            ? await JudgeMissingAsync(store, part)
            : EnlistedState.JudgeRecord(found.Record, found.State, Name, part.IsRecovered);
        if (outcome is RecordedOutcome.Commit or RecordedOutcome.Abort)
        {
            Finish(part, outcome == RecordedOutcome.Commit, () => check(part));
        }

        return outcome == RecordedOutcome.InDoubt && part.State == PartState.Prepared
            ? await store.MarkInDoubtAsync(id, found, Name)
            : outcome is not null;
    }

    private static async Pending<RecordedOutcome?> JudgeMissingAsync(ModelStore store, ModelPart part) =>
        await store.CallAsync(store.Tree.AskIfRolledBack(part.Transaction.Created)) is (true, var isRolledBack)
        && await store.CallAsync(store.Tree.ReadLineage()) is (true, var lineage)
            ? EnlistedState.JudgeMissingRecord(
                true, lineage.MayHaveLost(part.Transaction.Created.Epoch.Value), isRolledBack, part.IsRecovered)
            : null;
}

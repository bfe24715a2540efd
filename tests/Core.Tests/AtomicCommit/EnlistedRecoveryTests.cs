using GrainKeeper.Common.AtomicCommit.Grains;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests what an enlisted state concludes from records and from its storage.</summary>
public sealed class EnlistedRecoveryTests
{
    private static readonly Guid First = Guid.AllBitsSet;
    private static readonly Guid Second = Guid.Empty;
    private readonly EnlistedState _state = new();

    [Theory]
    [InlineData(true, false, false, false, true)]
    [InlineData(false, false, false, false, false)]
    [InlineData(true, true, false, false, false)]
    [InlineData(true, false, true, false, false)]
    [InlineData(true, false, false, true, false)]
    public void Missing_record_proves_an_abort_only_if_it_cannot_be_lost(
        bool isOwn, bool isBeforeLoss, bool isRolledBack, bool mayBeRestored, bool aborts)
    {
        Assert.Equal(
            aborts ? RecordedOutcome.Abort : RecordedOutcome.InDoubt,
            EnlistedState.JudgeMissingRecord(isOwn, isBeforeLoss, isRolledBack, mayBeRestored));
    }

    [Theory]
    [InlineData("commit", true, true, true, RecordedOutcome.InDoubt)]
    [InlineData("abort", true, true, true, RecordedOutcome.InDoubt)]
    [InlineData(null, true, true, true, RecordedOutcome.Abort)]
    [InlineData("commit", false, true, true, RecordedOutcome.Commit)]
    [InlineData("commit", true, false, true, RecordedOutcome.Commit)]
    [InlineData("abort", true, false, true, RecordedOutcome.Abort)]
    [InlineData("commit", true, true, false, RecordedOutcome.Commit)]
    [InlineData("unknown", false, false, false, RecordedOutcome.InDoubt)]
    [InlineData("later", true, true, true, RecordedOutcome.Open)]
    internal void Loaded_version_is_in_doubt_if_its_decision_was_already_delivered(
        string? decision, bool isFinished, bool hasStates, bool mayBeRestored, RecordedOutcome outcome)
    {
        EnlistedDatabase own = new("g", "g") { IsFinished = isFinished, Xids = hasStates ? ["x"] : [] };
        EnlistedDatabase rows = new("rows", "rows") { IsFinished = true, Xids = ["7"] };
        var record = new EnlistedTransactionRecord { Decision = decision, Databases = [rows, own] };
        var state = EnlistedTransactionRecord.StateOf(record, hasOwner: false, mayLackDecision: false);

        Assert.Equal(outcome, EnlistedState.JudgeRecord(record, state, "g", mayBeRestored));
    }

    [Theory]
    [InlineData(true, true, true)]
    [InlineData(true, false, false)]
    [InlineData(false, true, false)]
    public void Only_a_loaded_version_of_a_named_state_may_be_restored(bool isLoaded, bool isNamed, bool mayBe)
    {
        PendingVersion[] stored = [new(1, default, First, isNamed ? EnlistedState.MarkAsNamed("r@10") : "r@10")];
        _state.Loaded(isLoaded ? stored : [], 0);
        _state.Stored(isLoaded ? [] : stored, null, null, 0);

        Assert.Equal((mayBe, false), (_state.MayBeRestored(First), _state.MayBeRestored(Second)));
    }

    [Fact]
    public void Version_may_exist_from_the_start_of_its_write_until_a_load_lacks_it()
    {
        _state.Storing = [new(1, default, First, "r")];
        Assert.Equal((true, false), (_state.MayHaveVersion(First), _state.MayHaveVersion(Second)));

        _state.Loaded([new(1, default, Second, "s")], 0);

        Assert.Equal((false, true), (_state.MayHaveVersion(First), _state.MayHaveVersion(Second)));
    }

    [Theory]
    [InlineData(nameof(GrainBranchStage.Locked), ",Abort,Abort,Abort")]
    [InlineData(nameof(GrainBranchStage.Preparing), ",Abort,Abort,Abort")]
    [InlineData(nameof(GrainBranchStage.Prepared), ",Commit,Abort,")]
    [InlineData(nameof(GrainBranchStage.Committing), "Commit,Commit,Commit,Commit")]
    [InlineData(nameof(GrainBranchStage.Ended), ",,,")]
    public void Branch_follows_an_open_committed_aborted_or_doubtful_record(string stage, string decisions)
    {
        var branch = new GrainBranch(First, "r") { Stage = Enum.Parse<GrainBranchStage>(stage) };

        Assert.Equal(decisions, string.Join(',', Enum.GetValues<RecordedOutcome>().Select(branch.Follow)));
    }

    [Fact]
    public void Branch_commits_only_after_one_vote_on_its_own_stored_version()
    {
        Assert.Null(_state.Commit(First));
        Assert.Null(_state.Release(First));
        var branch = _state.Prepare(First, "r", default, 0)!;
        _state.Stored([new(1, default, Second, null)], null, null, 0);
        Assert.Null(_state.Vote(branch));
        Assert.Null(_state.Commit(First));

        _state.Stored([new(2, default, First, "r")], commitUpTo: 1, null, 0);

        Assert.Equal(2, _state.Vote(branch));
        Assert.Null(_state.Vote(branch));
        Assert.Equal(branch, _state.Commit(First));
        Assert.Equal(branch, _state.Commit(First));
    }

    [Theory]
    [InlineData(0, null)]
    [InlineData(1, 1L)]
    public void Aborted_version_gets_no_Yes(long abortAfter, long? vote)
    {
        var branch = _state.Prepare(First, "r", default, 0)!;
        _state.Stored([new(1, default, First, "r")], null, null, 0);
        _state.Stored([], null, abortAfter, 0);

        Assert.Equal(vote, _state.Vote(branch));
    }

    [Theory]
    [InlineData(false, "r")]
    [InlineData(true, null)]
    public void Next_holder_waits_until_the_rows_of_its_predecessor_are_visible(bool isApplied, string? awaited)
    {
        _state.Loaded([new(1, default, First, "r@tree")], 0);
        _state.Lock(Second, "s", 0);
        Assert.Equal("r", _state.FindPredecessor(isExclusive: false));
        Assert.Empty(_state.UnappliedAfter(0));

        _state.Commit(First, isApplied);
        _state.Stored([], commitUpTo: 1, null, 0);

        Assert.Equal(awaited, _state.FindPredecessor(isExclusive: false));
        _state.Unapplied.Remove("r");
        Assert.Null(_state.FindPredecessor(isExclusive: false));
    }

    [Fact]
    public void Reload_ends_all_branches_and_restores_the_unapplied_commits()
    {
        _state.Loaded([new(1, default, First, "r")], 0);
        var branch = Assert.Single(_state.TakeDue(0));
        Assert.Empty(_state.TakeDue(5_000));
        Assert.False(_state.IsIdle);

        _state.Loaded([], 0, new UnappliedTransaction("q"));

        Assert.Equal(GrainBranchStage.Ended, branch.Stage);
        Assert.Equal([new("q")], _state.Unapplied.All);
        Assert.Null(_state.FindOmittedAbort([new(2, default, Second, "s")], null, null));
    }

    [Theory]
    [InlineData(null, 1L, true)]
    [InlineData(null, 0L, false)]
    [InlineData(1L, null, false)]
    public void Cancelled_version_stays_unless_the_write_removes_it(long? commitUpTo, long? abortAfter, bool stays)
    {
        _state.Loaded([new(1, default, First, "r")], 0);
        _state.Release(First);

        Assert.Equal(stays, _state.KeepsCancelledVersion([new(2, default, Second, "s")], commitUpTo, abortAfter));
    }

    [Fact]
    public void Version_that_is_older_than_any_predecessor_is_an_orphan()
    {
        long[] times = [5, 3, 4, 5, 6];
        var stored = new StoredVersions(
            0, default, [.. times.Select((time, i) => new PendingVersion(i + 1, new(time), First, null)).Reverse()]);

        Assert.Equal([2L, 3L], stored.FindOrphans().Order());
        Assert.Equal((true, false), (stored.IsPending(First), stored.IsPending(Second)));
    }

    [Theory]
    [InlineData(5, 5, true)]
    [InlineData(6, 5, false)]
    [InlineData(5, 6, false)]
    public void Storage_proves_a_commit_only_with_its_number_and_its_time(long sequence, long time, bool proves)
    {
        Assert.Equal(proves, new StoredVersions(5, new(5), []).HasReached(sequence, new(time)));
    }
}

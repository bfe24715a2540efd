using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using static GrainKeeper.Common.AtomicCommit.Programs.WorkerState;
using State = GrainKeeper.Common.AtomicCommit.Programs.EnlistedTransactionState;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

public sealed class WorkerDecisionTests
{
    private const string Name = "t/1";
    private static readonly Lineage Promoted = default(Lineage).WithLossBefore(new Epoch(5));
    private static readonly WorkerInput.Listed StillPrepared = new(IsPrepared: true);
    private static readonly WorkerInput.DatabaseAnswered NeverRestored = new(MayHaveReappeared: false);
    private readonly ListedLineage _listed = new();

    [Theory]
    [InlineData(State.Open, Wait)]
    [InlineData(State.Unknown, Wait)]
    [InlineData(State.Committed, Commit)]
    [InlineData(State.Aborted, RollBack)]
    [InlineData(State.InDoubt, Report)]
    internal void Worker_follows_the_record_only_after_its_owner_is_deleted(State state, WorkerState verdict) =>
        Assert.Equal([verdict], Run(Found(state)));

    [Theory]
    [InlineData(-1, Commit)]
    [InlineData(0, Wait)]
    [InlineData(999, Wait)]
    [InlineData(1_000, Commit)]
    internal void Young_transaction_is_left_to_its_program_unless_the_clock_has_gone_back(int age, WorkerState next) =>
        Assert.Equal([next], Run(Found(State.Committed) with { Age = TimeSpan.FromMilliseconds(age) }));

    [Theory]
    [InlineData(null, false)]
    [InlineData(null, true)]
    [InlineData(State.Committed, false)]
    [InlineData(State.Committed, true)]
    internal void Unexpected_transaction_needs_nothing_if_it_has_finished_since_the_list(State? state, bool answer) =>
        Assert.Equal(
            [AskingDatabase, ListingAgain, Gone],
            Run(Found(state, true), new WorkerInput.DatabaseAnswered(answer), new WorkerInput.Listed(false)));

    [Theory]
    [InlineData(null)]
    [InlineData(State.Committed)]
    [InlineData(State.Aborted)]
    internal void Transaction_that_a_restore_of_its_database_may_have_brought_back_is_reported(State? state) =>
        Assert.Equal(
            [AskingDatabase, ListingAgain, Report],
            Run(Found(state, isFinished: true), new WorkerInput.DatabaseAnswered(true), StillPrepared));

    [Theory]
    [InlineData(State.Committed, Commit)]
    [InlineData(State.Aborted, RollBack)]
    internal void Finished_record_applies_to_a_database_that_was_never_restored(State state, WorkerState verdict) =>
        Assert.Equal(
            [AskingDatabase, ListingAgain, verdict], Run(Found(state, isFinished: true), NeverRestored, StillPrepared));

    [Theory]
    [InlineData(false, RollBack)]
    [InlineData(true, Report)]
    internal void Missing_record_proves_an_abort_unless_a_loss_has_followed_the_list(bool isLost, WorkerState verdict)
    {
        _listed.Note(default, [Name]);

        Assert.Equal(
            [AskingDatabase, ListingAgain, ReadingLineage, verdict],
            Run(Found(null), NeverRestored, StillPrepared, new WorkerInput.LineageRead(isLost ? Promoted : default)));
    }

    [Fact]
    public void Missing_record_of_a_transaction_in_the_first_list_after_a_loss_is_reported()
    {
        _listed.Note(Promoted, [Name]);
        _listed.Note(Promoted, []);

        Assert.Equal([AskingDatabase, ListingAgain, Report], Run(Found(null), NeverRestored, StillPrepared));
    }

    [Fact]
    public void Missing_record_of_a_transaction_that_was_prepared_after_that_list_proves_an_abort()
    {
        _listed.Note(Promoted, ["other/1"]);
        _listed.Note(Promoted, ["other/1", Name]);

        Assert.Equal(
            [AskingDatabase, ListingAgain, ReadingLineage, RollBack],
            Run(Found(null), NeverRestored, StillPrepared, new WorkerInput.LineageRead(Promoted)));
    }

    [Fact]
    public void Each_loss_has_its_own_first_list_and_a_new_pair_has_none()
    {
        _listed.Note(new Lineage { Id = 7 }, [Name]);
        Assert.False(_listed.MayPrecedeLoss(Name));

        _listed.Note(Promoted, ["other/1"]);
        _listed.Note(Promoted.WithLossBefore(new Epoch(9)), [Name]);

        Assert.Equal((true, false), (_listed.MayPrecedeLoss(Name), _listed.MayPrecedeLoss("other/1")));
    }

    [Theory]
    [InlineData(false, ReadingLineage)]
    [InlineData(true, Report)]
    internal void Missing_record_is_reported_if_the_history_lacks_the_zxid_of_its_id(bool isLost, WorkerState next) =>
        Assert.Equal(
            [AskingDatabase, ListingAgain, AskingHistory, next],
            Run(Begun(5), NeverRestored, StillPrepared, new WorkerInput.HistoryAnswered(isLost)));

    [Theory]
    [InlineData(4, ReadingLineage)]
    [InlineData(5, AskingHistory)]
    internal void History_is_not_asked_about_an_epoch_before_a_known_loss(int epoch, WorkerState next)
    {
        _listed.Note(Promoted, []);

        Assert.Equal([AskingDatabase, ListingAgain, next], Run(Begun(epoch), NeverRestored, StillPrepared));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void Each_question_accepts_only_its_answer_and_a_verdict_is_final(int steps)
    {
        WorkerInput[] answers =
        [
            NeverRestored, StillPrepared, new WorkerInput.HistoryAnswered(false), new WorkerInput.LineageRead(default),
        ];

        Assert.All(answers.Where((_, i) => i != steps), wrong =>
            Assert.Throws<InvariantViolationException>(() => Run(Begun(5), [.. answers[..steps], wrong])));
    }

    private static FoundTransaction Found(State? state, bool isFinished = false)
    {
        var record = new EnlistedTransactionRecord
        {
            Program = "shop",
            Decision = state switch { State.Committed => "commit", State.Aborted => "abort", _ => null },
            Databases = [new("db/orders", "orders") { IsFinished = isFinished }],
        };
        return new(Name, "orders", TimeSpan.FromMinutes(1), state, state is null ? null : record, null);
    }

    private static FoundTransaction Begun(int epoch) =>
        Found(null) with { Earliest = new Zxid(((long)epoch << 32) + 1) };

    /// <summary>Returns the first state, and the one after each answer.</summary>
    private WorkerState[] Run(FoundTransaction found, params WorkerInput[] answers)
    {
        var decision = new WorkerDecision(found, _listed);
        WorkerState[] states = [decision.State, .. answers.Select(decision.Step)];
        Assert.Equal(states[^1], decision.State);
        return states;
    }
}

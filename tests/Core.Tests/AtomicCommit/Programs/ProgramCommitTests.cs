using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Common.AtomicCommit.Programs.ProgramCommitState;
using static GrainKeeper.Core.Tests.AtomicCommit.Programs.ProgramCommitProbe;
using Input = GrainKeeper.Common.AtomicCommit.Programs.CommitInput;
using Output = GrainKeeper.Common.AtomicCommit.Programs.CommitEffect;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>Tests how a program's commit reaches its outcome, and how it rolls back.</summary>
public sealed class ProgramCommitTests
{
    private static readonly Output.Aborted Aborted = new(MayBePrepared: true);
    private readonly ProgramCommitProbe _commit = new();

    [Fact]
    public void Nothing_is_prepared_before_the_record_is_stored()
    {
        _commit.Expect(new Input.Commit(Decider.Program, [Orders], []), Recording, new Output.Record());

        _commit.Expect(new Input.Recorded("r", RecordOf(Stock, Orders), default), Preparing, new Output.Prepare("r"));

        Assert.Equal((null, false), (_commit.Core.Outcome, _commit.Core.HaveAllCommitted));
    }

    [Fact]
    public void Nothing_is_prepared_if_the_record_lacks_a_database()
    {
        _commit.Reach(Recording, Decider.Program, Orders, Stock);

        Assert.Throws<InvariantViolationException>(
            () => _commit.Step(new Input.Recorded(Id, RecordOf(Orders), default)));
    }

    [Fact]
    public void Nothing_is_prepared_before_the_record_names_the_changed_states()
    {
        NamedStates[] states = [new("grains", "x")];
        var request = new Input.Commit(Decider.Program, [Orders, Grains with { NamesStates = true }], []);
        var record = RecordOf(Orders, Grains);
        _commit.Expect(request, Recording, new Output.NameStates())
            .Expect(new Input.Named(states), Recording, new Output.Record { States = states });

        Assert.Throws<InvariantViolationException>(() => _commit.Step(new Input.Recorded(Id, record, default)));
        record = NamedStates.Add(record, states[0]);
        _commit.Expect(new Input.Recorded(Id, record, default), Preparing, new Output.Prepare(Id));

        Assert.Equal(["", "x"], record.Databases.Select(d => string.Concat(d.Xids)));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Deciding_write_has_the_xids_of_each_database_and_the_votes_of_branches(bool hasUnlisted)
    {
        CommittedRecord[] branches = [new("b1", [1]), new("b2", [2])];
        _commit.Step(new Input.Commit(Decider.Program, [Orders, Stock, Orders], branches));
        _commit.Step(new Input.Recorded(Id, RecordOf(Orders, Stock, Grains), default));

        var effects = _commit.Step(new Input.Prepared([["7", "8"], ["1"], ["8", "9"]], hasUnlisted, default));

        var decide = Assert.IsType<Output.Decide>(Assert.Single(effects));
        var expected = new EnlistedTransactionRecord
        {
            Program = "shop",
            Decision = "commit",
            HasUnlistedDatabases = hasUnlisted,
            Databases =
            [
                new("db/orders", "orders") { Xids = ["7", "8", "9"] },
                new("db/stock", "stock") { Xids = ["1"] },
                new("db/grains", "grains"),
            ],
        }.Encode();
        Assert.Equal((Id, false), (decide.Write.Id, decide.IsRepeated));
        Assert.Equal(expected, decide.Write.Record.Encode());
        Assert.Equal([Id, "b1", "b2"], decide.Write.Parts.Select(p => p.Id));
        Assert.Equal([expected, [1], [2]], decide.Write.Parts.Select(p => p.Data));
        Assert.Equal((Deciding, null), (_commit.Core.State, _commit.Core.Outcome));
    }

    [Fact]
    public void Record_has_at_most_64_xids_of_a_database()
    {
        string[] xids = [.. Enumerable.Range(0, 65).Select(i => $"{i}")];
        _commit.Reach(Preparing, Decider.Program, Orders);

        var decide = (Output.Decide)_commit.Step(new Input.Prepared([xids], false, default)).Single();

        Assert.Equal(xids[..64], decide.Write.Record.Databases.Single().Xids);
    }

    [Theory]
    [InlineData(Decider.Program)]
    [InlineData(Decider.Servers)]
    [InlineData(Decider.Caller)]
    internal void Participant_that_is_not_prepared_prevents_the_decision_and_the_vote(Decider decider)
    {
        _commit.Reach(Preparing, decider).Expect(new Input.Refused(), RollingBack, Aborted);

        Assert.Equal(Decision.Abort, _commit.Core.Outcome);
    }

    [Theory]
    [InlineData(Recording, false, false)]
    [InlineData(Recording, true, true)]
    [InlineData(Preparing, false, true)]
    [InlineData(Deciding, false, true)]
    internal void Refusal_rolls_back_and_removes_the_record_last(
        ProgramCommitState state, bool isPreparedByDriver, bool mayBePrepared)
    {
        var commit = new ProgramCommitProbe(isPreparedByDriver).Reach(state);

        commit.Expect(new Input.Refused(), RollingBack, new Output.Aborted(mayBePrepared))
            .Expect(new Input.Finish(), RollingBack, new Output.RollBack(mayBePrepared))
            .Expect(new Input.RolledBack(), Finished, new Output.RemoveRecord());

        Assert.Equal((Decision.Abort, false), (commit.Core.Outcome, commit.Core.HaveAllCommitted));
    }

    [Fact]
    public void Delayed_rollback_deletes_the_owner_once_and_keeps_the_record() => _commit.Reach(Preparing)
        .Expect(new Input.Refused(), RollingBack, Aborted)
        .Expect(new Input.Delayed(), RollingBack, new Output.DeleteOwner(MayBeLocked: false))
        .Expect(new Input.Finish(), RollingBack, new Output.RollBack(MayBePrepared: true))
        .Expect(new Input.Delayed(), RollingBack)
        .Expect(new Input.Abandon(), RollingBack);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Abandoned_work_rolls_back_at_once(bool isPreparedByDriver) => new ProgramCommitProbe(isPreparedByDriver)
        .Expect(new Input.Abandon(), RollingBack, new Output.Aborted(MayBePrepared: isPreparedByDriver));

    [Fact]
    public void Commit_that_is_abandoned_while_it_records_does_not_decide() => _commit.Reach(Recording)
        .Expect(new Input.Abandon(), Recording)
        .Expect(_commit.Recorded, Preparing, new Output.Prepare(Id))
        .Expect(_commit.Prepared, RollingBack, Aborted);

    [Fact]
    public void Commit_that_is_abandoned_while_it_prepares_waits_for_the_votes_and_rolls_back() => _commit
        .Reach(Preparing)
        .Expect(new Input.Abandon(), Preparing)
        .Expect(_commit.Prepared, RollingBack, Aborted);

    [Fact]
    public void Commit_that_is_abandoned_after_its_write_was_sent_follows_that_write() => _commit.Reach(Deciding)
        .Expect(new Input.Abandon(), Deciding)
        .Expect(new Input.Decided(), Committing, new Output.Committed(_commit.Write))
        .Expect(new Input.Abandon(), Committing);

    [Theory]
    [InlineData(Deciding)]
    [InlineData(Resolving)]
    internal void Abandoned_commit_is_left_to_workers_when_it_becomes_doubtful(ProgramCommitState state) => _commit
        .Reach(state)
        .Expect(new Input.Abandon(), state)
        .Expect(new Input.TimedOut(), InDoubt, new Output.DeleteOwner(MayBeLocked: true), new Output.InDoubt());

    [Fact]
    public void Doubtful_commit_is_left_to_workers_when_it_is_abandoned() =>
        _commit.Reach(InDoubt).Expect(new Input.Abandon(), InDoubt, new Output.DeleteOwner(MayBeLocked: true));

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Unanswered_write_neither_commits_nor_rolls_back(bool mayBeLocked)
    {
        _commit.Reach(Deciding)
            .Expect(new Input.Unanswered(mayBeLocked), Resolving, new Output.Resolve(mayBeLocked))
            .Expect(new Input.TimedOut(), InDoubt, new Output.InDoubt());

        Assert.Equal((null, false), (_commit.Core.Outcome, _commit.Core.IsForgotten));
    }

    [Theory]
    [InlineData(Decider.Program)]
    [InlineData(Decider.Caller)]
    internal void Retry_reads_the_outcome_and_does_not_send_the_write_again(Decider decider) =>
        _commit.Reach(InDoubt, decider).Expect(new Input.Retry(), Resolving, new Output.Resolve(MayBeLocked: false));

    [Fact]
    public void Retry_submits_the_same_write_to_the_servers_again() => _commit.Reach(InDoubt, Decider.Servers)
        .Expect(new Input.Retry(), Deciding, new Output.Decide(_commit.Write, IsRepeated: true));

    [Theory]
    [InlineData(Decider.Program)]
    [InlineData(Decider.Servers)]
    internal void Retry_of_a_known_commit_only_carries_it_out(Decider decider) =>
        _commit.Reach(Committing, decider).Expect(new Input.Retry(), Committing, new Output.Committed(_commit.Write));

    [Theory]
    [InlineData(EnlistedTransactionState.Committed, false, Decision.Commit)]
    [InlineData(EnlistedTransactionState.Committed, true, Decision.Commit)]
    [InlineData(EnlistedTransactionState.Aborted, false, Decision.Abort)]
    [InlineData(EnlistedTransactionState.Aborted, true, null)]
    [InlineData(EnlistedTransactionState.InDoubt, false, null)]
    [InlineData(EnlistedTransactionState.Unknown, false, null)]
    [InlineData(EnlistedTransactionState.Open, false, null)]
    [InlineData(null, false, Decision.Abort)]
    [InlineData(null, true, null)]
    internal void Record_without_an_owner_proves_an_abort_only_if_no_loss_has_followed_the_write(
        EnlistedTransactionState? state, bool isAfterLoss, Decision? outcome)
    {
        _commit.Reach(Resolving);

        ExpectOutcome(new(state, LossBefore(isAfterLoss ? PreparedIn + 1 : PreparedIn), false), outcome);
    }

    [Theory]
    [InlineData(Decider.Program, CreatedIn + 1, Decision.Abort)]
    [InlineData(Decider.Servers, CreatedIn + 1, Decision.Abort)]
    [InlineData(Decider.Caller, CreatedIn, Decision.Abort)]
    [InlineData(Decider.Caller, CreatedIn + 1, null)]
    internal void Only_a_branch_doubts_after_a_loss_between_its_record_and_its_vote(
        Decider decider, int completeFrom, Decision? outcome)
    {
        _commit.Reach(Resolving, decider);

        ExpectOutcome(new(EnlistedTransactionState.Aborted, LossBefore(completeFrom), false), outcome);
    }

    [Fact]
    public void Abort_by_an_operator_applies_after_a_loss()
    {
        _commit.Reach(Resolving);

        ExpectOutcome(
            new(EnlistedTransactionState.Aborted, LossBefore(PreparedIn + 1), false) { IsAbortedByOperator = true },
            Decision.Abort);
    }

    [Theory]
    [InlineData(null, true)]
    [InlineData(EnlistedTransactionState.Aborted, true)]
    [InlineData(EnlistedTransactionState.InDoubt, false)]
    [InlineData(EnlistedTransactionState.Unknown, false)]
    internal void Doubt_may_stay_if_no_record_waits_for_an_operator(EnlistedTransactionState? state, bool mayStay)
    {
        _commit.Reach(Resolving);

        ExpectOutcome(new(state, LossBefore(PreparedIn + 1), false), null);

        Assert.Equal(mayStay, _commit.Core.MayStayInDoubt);
    }

    [Fact]
    public void Record_that_is_missing_after_a_rollback_of_the_servers_is_in_doubt()
    {
        _commit.Reach(Resolving);

        ExpectOutcome(new(null, default, IsRolledBack: true), null);
    }

    [Theory]
    [InlineData(null, 299_999, false, Decision.Abort, false)]
    [InlineData(null, 300_000, false, null, true)]
    [InlineData(null, 300_000, true, null, false)]
    [InlineData(EnlistedTransactionState.Aborted, 300_000, false, Decision.Abort, false)]
    internal void Missing_record_proves_nothing_after_half_of_its_lifetime(
        EnlistedTransactionState? state, int age, bool isRolledBack, Decision? outcome, bool isForgotten)
    {
        _commit.Reach(Resolving).Now += age;

        ExpectOutcome(new(state, default, isRolledBack), outcome, isForgotten);
    }

    [Fact]
    public void Repeated_write_does_not_make_a_missing_record_younger()
    {
        _commit.Reach(InDoubt, Decider.Servers).Now += 300_000;
        _commit.Step(new Input.Retry());
        _commit.Step(new Input.Unanswered(MayBeLocked: true));

        ExpectOutcome(new(null, default, false), null, isForgotten: true);
    }

    [Theory]
    [InlineData(Working, "Commit")]
    [InlineData(Recording, "Recorded Refused")]
    [InlineData(Preparing, "Prepared Refused")]
    [InlineData(Deciding, "Refused Decided Unanswered TimedOut")]
    [InlineData(Resolving, "TimedOut Resolved")]
    [InlineData(InDoubt, "Retry")]
    [InlineData(Committing, "Retry Finish ServersAnswered")]
    [InlineData(RollingBack, "Finish RolledBack Delayed")]
    internal void Each_state_accepts_only_the_answers_to_its_request(ProgramCommitState state, string accepted)
    {
        Input[] inputs =
        [
            new Input.Commit(Decider.Program, [], []), _commit.Reach(Working).Recorded, _commit.Prepared,
            new Input.Retry(), new Input.Refused(), new Input.Decided(), new Input.Unanswered(false),
            new Input.TimedOut(), new Input.Resolved(null, default, false), new Input.Finish(), new Input.Applied([]),
            new Input.ServersAnswered(true), new Input.RolledBack(), new Input.Delayed(),
        ];

        Assert.Equal(accepted.Split(' '), inputs.Where(IsAccepted).Select(input => input.GetType().Name));

        bool IsAccepted(Input input)
        {
            var commit = state == RollingBack
                ? new ProgramCommitProbe().Reach(Preparing).Expect(new Input.Refused(), state, Aborted)
                : new ProgramCommitProbe().Reach(state);
            var failure = Record.Exception(() => commit.Step(input));
            Assert.True(failure is null or InvariantViolationException, $"{input}: {failure}");
            return failure is null;
        }
    }

    private static Lineage LossBefore(int epoch) => default(Lineage).WithLossBefore(new Epoch(epoch));

    private void ExpectOutcome(Input.Resolved resolved, Decision? outcome, bool isForgotten = false)
    {
        var (state, effect) = outcome switch
        {
            Decision.Commit => (Committing, new Output.Committed(_commit.Write)),
            Decision.Abort => (RollingBack, Aborted),
            _ => (InDoubt, (Output)new Output.InDoubt()),
        };
        _commit.Expect(resolved, state, effect);
        Assert.Equal((outcome, isForgotten), (_commit.Core.Outcome, _commit.Core.IsForgotten));
    }
}

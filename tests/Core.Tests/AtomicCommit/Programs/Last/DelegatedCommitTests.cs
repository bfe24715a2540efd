using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Common.AtomicCommit.Programs.ProgramCommitState;
using static GrainKeeper.Core.Tests.AtomicCommit.Programs.LastRecords;
using static GrainKeeper.Core.Tests.AtomicCommit.Programs.ProgramCommitProbe;
using Input = GrainKeeper.Common.AtomicCommit.Programs.CommitInput;
using Output = GrainKeeper.Common.AtomicCommit.Programs.CommitEffect;
using State = GrainKeeper.Common.AtomicCommit.Programs.EnlistedTransactionState;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>Tests a program's commit that its last database decides.</summary>
public sealed class DelegatedCommitTests
{
    private static readonly CommitParticipant Last = new("shop", IsOrdering: false) { IsLast = true };
    private static readonly Input.Unanswered Unanswered = new(MayBeLocked: false);
    private static readonly Output.Resolve Resolve = new(MayBeLocked: false);
    private static readonly Output.Aborted Aborted = new(MayBePrepared: true);
    private readonly ProgramCommitProbe _commit = new();

    [Theory]
    [InlineData(Decider.Program, 2, false)]
    [InlineData(Decider.Program, 1, true)]
    [InlineData(Decider.Servers, 1, false)]
    [InlineData(Decider.Caller, 1, false)]
    internal void Last_database_decides_only_alone_without_nodes_and_for_the_outermost_caller(
        Decider decider, int count, bool usesNodes)
    {
        CommitParticipant[] all = [Stock, .. Enumerable.Repeat(Last, count)];
        var request = new Input.Commit(decider, all, []) { UsesNodes = usesNodes };

        _commit.Expect(request, RollingBack, new Output.Aborted(MayBePrepared: false));

        Assert.False((request with { Participants = [Stock] }).MisusesLast);
    }

    [Fact]
    public void Delegation_names_the_database_in_the_records_of_the_caller_and_of_all_branches()
    {
        var write = Delegate();

        Assert.Equal((true, null), (write.Delegates, _commit.Core.Outcome));
        Assert.Equal([("t", "last", Shop), ("t.1", "last", Shop), ("t.2", "last", Shop)], Decisions(write));
        Assert.Equal(["grains"], write.Record.Databases.Select(d => d.Id));
    }

    [Fact]
    public void Nothing_is_delegated_without_the_marker()
    {
        Prepare();

        Assert.Throws<InvariantViolationException>(() => _commit.Step(Votes(null)));
    }

    [Fact]
    public void Refused_delegation_aborts_without_a_local_commit()
    {
        Delegate();

        _commit.Expect(new Input.Refused(), RollingBack, Aborted);
    }

    [Fact]
    public void Delegation_without_an_answer_ends_the_local_transaction_before_it_resolves()
    {
        Delegate();

        _commit.Expect(Unanswered, EndingLast, new Output.EndLast())
            .Expect(new Input.LastEnded(), Resolving, Resolve)
            .Expect(Resolved(State.Aborted), RollingBack, Aborted);
    }

    [Fact]
    public void Participants_need_not_wait_for_the_records_after_a_fast_local_commit()
    {
        var effects = CommitLocally(after: 999);

        Assert.Equal((2, Committing, Decision.Commit), (effects.Count, _commit.Core.State, _commit.Core.Outcome));
        AssertPublishes(effects[0], isRequest: false);
        AssertCommits(effects[1]);
    }

    [Fact]
    public void Participants_wait_for_the_records_after_a_slow_local_commit()
    {
        AssertPublishes(Assert.Single(CommitLocally(after: 1_000)), isRequest: true);
        Assert.Equal((Publishing, null), (_commit.Core.State, _commit.Core.Outcome));

        AssertCommits(Assert.Single(_commit.Step(new Input.Decided())));
    }

    [Fact]
    public void Failed_publication_is_repeated_without_a_probe()
    {
        CommitLocally(after: 1_000);
        _commit.Expect(Unanswered, Resolving, Resolve);

        AssertSettles(hasCommitted: true);

        AssertCommits(Assert.Single(_commit.Step(Resolved(State.Committed))));
    }

    [Theory]
    [InlineData(State.Committed, Decision.Commit)]
    [InlineData(State.Aborted, Decision.Abort)]
    [InlineData(State.InDoubt, null)]
    internal void Failed_local_commit_proves_nothing_so_a_probe_decides(State settled, Decision? outcome)
    {
        FailLocally();

        AssertSettles(hasCommitted: false);
        _commit.Step(Resolved(settled));

        Assert.Equal((outcome, false), (_commit.Core.Outcome, _commit.Core.IsContradicted));
    }

    [Fact]
    public void Probe_that_stays_blocked_leaves_a_doubt_until_the_next_attempt()
    {
        FailLocally();
        _commit.Step(Resolved(State.Deciding));

        _commit.Expect(new Input.TimedOut(), InDoubt, new Output.InDoubt())
            .Expect(new Input.Retry(), Resolving, Resolve);

        AssertSettles(hasCommitted: false);
    }

    [Theory]
    [InlineData(State.Aborted)]
    [InlineData(null)]
    internal void Abort_after_a_successful_local_commit_is_a_doubt_so_that_the_work_is_not_repeated(State? state)
    {
        CommitLocally(after: 1_000);

        _commit.Expect(Unanswered, Resolving, Resolve).Expect(Resolved(state), InDoubt, new Output.InDoubt());

        Assert.Equal((null, true), (_commit.Core.Outcome, _commit.Core.IsContradicted));
    }

    [Fact]
    public void Disposal_does_not_separate_the_local_commit_from_its_delegation()
    {
        Delegate();

        _commit.Expect(new Input.Abandon(), Deciding)
            .Expect(new Input.Decided(), CommittingLast, new Output.CommitLast());
    }

    [Fact]
    public void Branch_that_reads_a_delegation_stays_prepared()
    {
        _commit.Reach(Resolving, Decider.Caller).Expect(Resolved(State.Deciding), InDoubt, new Output.InDoubt());

        Assert.Equal((null, false), (_commit.Core.Outcome, _commit.Core.MayStayInDoubt));
    }

    private static Input.Resolved Resolved(State? state) => new(state, default, IsRolledBack: false);

    private static CommittedRecord VoteOf(string id) =>
        new(id, (RecordOf(Stock) with { Caller = Id, Decision = "commit" }).Encode());

    private static Input.Prepared Votes(DecidingDatabase? markedIn) =>
        new([[], []], false, new(PreparedIn)) { Votes = [VoteOf("t.2")], MarkedIn = markedIn };

    private static IEnumerable<(string, string?, DecidingDatabase?)> Decisions(DecidingWrite write) =>
        from part in write.Parts
        let record = EnlistedTransactionRecord.Decode(part.Data)!
        select (part.Id, record.Decision, record.DecidedBy);

    private static void AssertCommits(Output effect) => Assert.Equal(
        [("t", "commit", Shop), ("t.1", "commit", Shop), ("t.2", "commit", Shop)],
        Decisions(Assert.IsType<Output.Committed>(effect).Write));

    private static void AssertPublishes(Output effect, bool isRequest)
    {
        var publish = Assert.IsType<Output.Publish>(effect);
        Assert.Equal("t commit 2, t.1 commit 1, t.2 commit 3", Describe(publish.Writes));
        Assert.Equal(isRequest, publish.IsRequest);
    }

    private void AssertSettles(bool hasCommitted)
    {
        var settle = Assert.IsType<Output.Settle>(Assert.Single(_commit.Step(Resolved(State.Deciding))));
        var (database, marker, records) = settle.Delegation;
        Assert.Equal((Shop, new Marker(Id, CreatedIn), hasCommitted), (database, marker, settle.HasCommitted));
        Assert.Equal(["t", "t.1", "t.2"], records);
        _commit.Expect(new Input.Settled(), Resolving, Resolve);
    }

    private void Prepare() => _commit
        .Expect(new Input.Commit(Decider.Program, [Last, Grains], [VoteOf("t.1")]), Recording, new Output.Record())
        .Expect(new Input.Recorded(Id, RecordOf(Grains), new(CreatedIn)), Preparing, new Output.Prepare(Id));

    private DecidingWrite Delegate()
    {
        Prepare();
        return Assert.IsType<Output.Decide>(Assert.Single(_commit.Step(Votes(Shop)))).Write;
    }

    private List<Output> CommitLocally(long after)
    {
        Delegate();
        _commit.Expect(new Input.Decided { Versions = [2, 1, 3] }, CommittingLast, new Output.CommitLast());
        _commit.Now += after;
        return _commit.Step(new Input.Decided());
    }

    private void FailLocally()
    {
        Delegate();
        _commit.Expect(new Input.Decided(), CommittingLast, new Output.CommitLast())
            .Expect(Unanswered, EndingLast, new Output.EndLast())
            .Expect(new Input.LastEnded(), Resolving, Resolve);
    }
}

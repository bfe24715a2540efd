using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using GrainKeeper.Simulation.AtomicCommit;
using static GrainKeeper.Core.AtomicCommit.TransactionMessage;
using static GrainKeeper.Core.AtomicCommit.TransactionRole;

namespace GrainKeeper.Simulation.Tests.Checking;

/// <summary>One instance with three acceptors, whose participant has proposed Prepared.</summary>
public sealed class PaxosCheckerTests
{
    private static readonly TransactionDescriptor _terms = new(CommitProtocol.PaxosCommit, [new("p1")], 3);
    private static readonly AcceptedVote _yes = new(0, Ballot.Zero, Prepared: true);
    private static readonly AcceptedVote _laterYes = new(0, new Ballot(1, 0, 1), Prepared: true);
    private static readonly AcceptedVote _laterNo = _laterYes with { Prepared = false };
    private readonly PaxosChecker _checker = new(TransactionId.Parse("root:1:1"), participants: 1, acceptors: 3);

    public PaxosCheckerTests() => Propose(_yes);

    [Fact]
    public void Decision_needs_a_majority_that_has_stored_and_reported_one_ballot()
    {
        Store(1, _yes);
        Promise(1, _yes);
        Promise(2);
        Propose(_laterYes);
        Store(2, _laterYes);
        Violates("a decision has a durable majority of one ballot", () => CommitAfterReportOf(2));
        Store(3, _laterYes);
        Violates("a leader counts the acceptances of one ballot", () => CommitAfterReportOf(2));
        CommitAfterReportOf(3);
    }

    [Fact]
    public void Checker_detects_abort_without_a_chosen_value_or_a_No() => Violates(
        "a decision has a durable majority of one ballot", () => _checker.Decided(Coordinator, Decision.Abort, null));

    [Fact]
    public void Checker_detects_proposal_after_one_repeated_promise()
    {
        Promise(1);
        Promise(1);
        Violates("a proposal has the promises of a majority", () => Propose(_laterNo));
    }

    [Fact]
    public void Checker_detects_proposal_that_ignores_a_reported_value()
    {
        Promise(1, _yes);
        Promise(2);
        Violates("a proposal has the value of the highest ballot", () => Propose(_laterNo));
    }

    [Fact]
    public void Checker_detects_promise_that_omits_a_value()
    {
        Store(1, _yes);
        var promise = new Phase1B(_laterNo.Ballot, []);
        Violates("a promise reports the latest acceptances", () => _checker.Sent(Acceptor(1), promise));
    }

    [Fact]
    public void Checker_detects_acceptance_below_a_promise()
    {
        _checker.Stored(Acceptor(1), new TransactionRecord.Promised(_laterNo.Ballot, _terms));
        Violates("an acceptor keeps its promise", () => Store(1, _yes));
    }

    [Fact]
    public void Checker_detects_invented_value() =>
        Violates("only proposed values are accepted", () => Store(1, _laterYes));

    [Fact]
    public void Checker_detects_second_chosen_value()
    {
        Store(1, _yes);
        Store(2, _yes);
        Promise(2);
        Promise(3);
        Propose(_laterNo);
        Store(2, _laterNo);
        Violates("an instance chooses one value", () => Store(3, _laterNo));
    }

    private static void Violates(string property, Action action) =>
        Assert.Equal(property, Assert.Throws<PropertyViolatedException>(action).Property);

    private void Propose(AcceptedVote vote) => _checker.Sent(Coordinator, new Phase2A(_terms, vote.Ballot, [vote]));

    private void Promise(int acceptor, params AcceptedVote[] reported) =>
        _checker.Received(Acceptor(acceptor), new Phase1B(_laterYes.Ballot, reported));

    private void Store(int acceptor, AcceptedVote vote) =>
        _checker.Stored(Acceptor(acceptor), new TransactionRecord.Accepted(_terms, [vote]));

    private void CommitAfterReportOf(int acceptor)
    {
        var report = new Phase2B(_laterYes.Ballot, [_laterYes], _terms);
        _checker.Received(Acceptor(acceptor), report);
        _checker.Decided(Coordinator, Decision.Commit, report);
    }
}

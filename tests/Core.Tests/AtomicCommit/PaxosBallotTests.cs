using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using static GrainKeeper.Core.AtomicCommit.TransactionMessage;
using static GrainKeeper.Core.Tests.AtomicCommit.CommitRoles;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests which answers a leader of Paxos Commit counts, and what an acceptor accepts.</summary>
public sealed class PaxosBallotTests
{
    private const string Acceptors = "acceptor 1,acceptor 2,acceptor 3";
    private const string Majority = "acceptor1,acceptor2";
    private const string Strangers = "acceptor0,acceptor4,leader3";
    private static readonly TransactionDescriptor All = CreateDescriptor(CommitProtocol.PaxosCommit);
    private static readonly Ballot First = new(1, 2, 1);
    private static readonly Ballot Second = new(2, 2, 1);
    private static readonly string[] Committed = ["decided Commit", "reply committed", .. To("a,b,c", "Commit")];

    [Fact]
    public void Acceptances_of_two_ballots_are_no_majority()
    {
        var leader = Recovering();
        leader.From(Majority, new Phase1B(First, Votes(Ballot.Zero)));
        Assert.Empty(leader.From("acceptor1", Acceptance(First)));
        leader.Wait();
        leader.From(Majority, new Phase1B(Second, Votes(First)));

        Assert.Empty(leader.From("acceptor2,acceptor2", Acceptance(Second)));
        Assert.Empty(leader.From("acceptor3", Acceptance(First)));
        Assert.Empty(leader.From(Strangers, Acceptance(Second)));
        Assert.Equal(Committed, leader.From("acceptor3", Acceptance(Second)));
        Assert.Empty(leader.From("acceptor1", Acceptance(Second)));
    }

    [Fact]
    public void Promises_of_two_ballots_are_no_majority_and_a_ballot_has_one_proposal()
    {
        var leader = Recovering();
        leader.From("acceptor1", new Phase1B(First, []));
        leader.Wait();

        Assert.Empty(leader.From($"acceptor2,acceptor2,{Strangers}", new Phase1B(Second, [])));
        Assert.Empty(leader.From(Majority, Acceptance(Second)));
        Assert.Equal(
            To(Acceptors, "Phase2a 2.2.1 [0:aborted@2.2.1 1:aborted@2.2.1 2:aborted@2.2.1]"),
            leader.From("acceptor3", new Phase1B(Second, [new(-1, First, true), new(3, First, true)])));
        Assert.Empty(leader.From("acceptor1", new Phase1B(Second, Votes(Ballot.Zero))));
    }

    [Theory]
    [InlineData(-1, true)]
    [InlineData(0, false)]
    public void Promises_count_only_until_acceptors_may_have_removed_their_records(int offset, bool count)
    {
        var leader = Recovering();
        leader.From("acceptor1", new Phase1B(First, []));
        leader.Stall((Limits.Retention / 2) + offset);

        var sent = leader.From("acceptor2", new Phase1B(First, []));

        Assert.Equal(count ? 3 : 0, sent.Count(line => line.Contains("Phase2a", StringComparison.Ordinal)));
    }

    [Fact]
    public void Only_acceptors_and_only_their_votes_of_ballot_0_commit_without_a_recovery()
    {
        var leader = Begin(CommitProtocol.PaxosCommit);

        Assert.Empty(leader.From($"acceptor1,acceptor1,{Strangers}", Acceptance(Ballot.Zero)));
        Assert.Empty(leader.From("acceptor2", new Phase2B(Ballot.Zero, Votes(First), All)));
        Assert.Equal(Committed, leader.From("acceptor2", Acceptance(Ballot.Zero)));
        Assert.Empty(leader.From("acceptor3", Acceptance(Ballot.Zero)));
        Assert.Empty(Recovering().From(Majority, Acceptance(Ballot.Zero)));
    }

    [Fact]
    public void Leader_without_the_participants_decides_nothing_and_is_forgotten()
    {
        var leader = Start("coordinator", CommitProtocol.PaxosCommit);

        Assert.Empty(leader.From(Majority, Acceptance(Ballot.Zero)));
        Assert.Empty(leader.From("acceptor1", Commit));
        Assert.Empty(leader.From("a", No));
        Assert.Equal(["a ← Undecided"], leader.From("a", new Inquiry(CreateDescriptor(CommitProtocol.TwoPhase))));
        Assert.Equal(["forget"], leader.Wait(Limits.Retention));
    }

    [Fact]
    public void Abstentions_count_once_and_within_one_ballot()
    {
        var leader = Recovering();
        leader.From("acceptor1", new Undecided());
        leader.Wait();

        Assert.Empty(leader.From($"acceptor2,acceptor2,{Strangers}", new Undecided()));
        Assert.Equal([InDoubt], leader.From("acceptor3,acceptor3", new Undecided()));
        Assert.DoesNotContain(InDoubt, leader.Wait(Limits.VoteTimeout));
    }

    [Fact]
    public void Leader_with_a_decision_answers_participants_and_reports_contradictions()
    {
        var leader = Recovering();
        leader.From("acceptor1", Commit);

        Assert.Equal(["a ← Commit"], leader.From("a,acceptor1", new Inquiry(All)));
        Assert.Equal(["contradiction: acceptor 2 has Abort, not Commit"], leader.From("acceptor2", Rollback));
        Assert.Equal(
            ["contradiction: acceptor 2 has Abort, not Commit"],
            leader.From("acceptor2", new Done(Decision.Abort, All)));
    }

    [Fact]
    public void Done_ends_a_recovery_but_not_the_collection_of_votes()
    {
        var done = new Done(Decision.Commit, All);

        Assert.Equal(
            ["decided Commit", "reply committed", .. To(Acceptors, "Done (Commit)")],
            Recovering().From("acceptor2", done));
        Assert.Empty(Begin(CommitProtocol.PaxosCommit).From("acceptor2", done));
    }

    [Fact]
    public void Acceptors_may_forget_only_when_each_has_stored_the_decision()
    {
        var leader = Recovering();
        leader.From("acceptor1", Commit);
        Assert.Empty(leader.From(Acceptors, new Ack()));
        Assert.Equal(To(Acceptors, "Done (Commit)"), leader.From("a,b,c", new Ack()));

        Assert.Empty(leader.From($"{Majority},{Strangers}", new Ack()));
        Assert.Equal(To("acceptor 3,acceptor 3", "Done (Commit)"), leader.Wait(3_000));
        Assert.Equal(To(Acceptors, "Forget"), leader.From("acceptor3,acceptor3", new Ack()));
        leader.Wait(1_000);
        ((PaxosLeader)leader.Machine).LeaveToAcceptors();
        Assert.Equal(["forget"], leader.Wait(Limits.Retention - 1_000));
    }

    [Theory]
    [InlineData("a,b,acceptor1", false)]
    [InlineData("a,b,c", false)]
    [InlineData("a,b,c,acceptor1", true)]
    public void Leader_leaves_only_a_finished_decision_to_an_acceptor_that_has_it(string senders, bool leaves)
    {
        var leader = Recovering();
        leader.From("acceptor1", Commit);
        leader.From(senders, new Ack());

        ((PaxosLeader)leader.Machine).LeaveToAcceptors();

        Assert.Equal(leaves, leader.Machine.IsFinished);
    }

    [Fact]
    public void Acceptance_is_also_a_promise()
    {
        var acceptor = Acceptor();
        acceptor.From("leader2", new Phase2A(All, Second, Votes(Second)));
        acceptor.CompleteForcedWrite();

        Assert.Equal(["leader 2 ← Nack (promised 2.2.1)"], acceptor.From("leader2", new Phase1A(First, All)));
        Assert.Equal(
            ["leader 2 ← Nack (promised 2.2.1)"],
            acceptor.From("leader2", new Phase2A(All, First, Votes(First))));
        Assert.Empty(acceptor.From("a", Vote(0)));
    }

    [Fact]
    public void Later_ballot_replaces_logged_and_waiting_votes_and_is_reported_alone()
    {
        var acceptor = Acceptor();
        acceptor.From("a", Vote(0));
        acceptor.Wait();
        acceptor.CompleteForcedWrite();
        acceptor.From("b", Vote(1));

        Assert.Equal(
            ["force accepted [1:aborted@1.2.1]"],
            acceptor.From("leader2", new Phase2A(All, First, [new(1, First, false)])));
        Assert.Equal(["leader 2 ← Phase2b 1.2.1 [1:aborted@1.2.1]"], acceptor.CompleteForcedWrite());
        Assert.Equal(["leader 3 ← Inquiry"], acceptor.Wait());
    }

    [Fact]
    public void Further_votes_neither_delay_a_bundle_nor_are_logged_twice()
    {
        var acceptor = Acceptor();
        acceptor.From("a", Vote(0));
        acceptor.Wait(9);
        acceptor.From("b", Vote(1));

        Assert.Equal(["force accepted [0:prepared@0 1:prepared@0]"], acceptor.Wait(1));
        acceptor.CompleteForcedWrite();
        Assert.Equal(
            ["force accepted [2:prepared@0]"],
            acceptor.From("c", new Phase2A(All, Ballot.Zero, Votes(Ballot.Zero))));
    }

    [Fact]
    public void Acceptor_ignores_invalid_ballots_and_other_transactions()
    {
        var invalid = new Ballot(0, 2, 1);
        TransactionMessage[] messages =
        [
            new Phase1A(First, All with { Acceptors = 1 }),
            new Phase1A(First, All with { Protocol = CommitProtocol.TwoPhase }),
            new Phase1A(invalid, All), new Phase2A(All, invalid, Votes(invalid)), new Phase2A(All, First, []),
            new Phase2A(All, First, [new(-1, First, true)]),
            new Phase2A(All with { Acceptors = 5 }, First, Votes(First)),
            new Phase1A(First, All with { Participants = [A] }),
            new Phase1A(First, All with { Protocol = CommitProtocol.TwoPhase }),
        ];
        var acceptor = Acceptor();

        Assert.All(messages, message => Assert.Empty(acceptor.From("leader2", message)));
    }

    [Fact]
    public void Acceptor_without_the_decision_keeps_its_promise_after_Forget()
    {
        var acceptor = Acceptor(new TransactionRecord.Promised(First, All));

        Assert.Empty(acceptor.From("leader2", new Forget()));
        Assert.False(acceptor.Machine.IsFinished);
        Assert.Equal(["leader 3 ← Inquiry"], acceptor.Wait());
    }

    [Fact]
    public void Packed_acceptor_keeps_its_decision_until_Forget_and_acknowledges_no_other()
    {
        var acceptor = Acceptor(Decided(Decision.Commit, CommitProtocol.PaxosCommit)).Repack();

        Assert.Equal(
            ["contradiction: leader 2 has Abort, not Commit"],
            acceptor.From("leader2", new Done(Decision.Abort, All)));
        Assert.Equal(["leader 3 ← Done (Commit)"], acceptor.Wait());
        Assert.Equal(All, TransactionRoleInfo.GetDescriptor(acceptor.Machine));
        acceptor.From("leader2", new Forget());
        Assert.Equal(["forget"], acceptor.Repack().Wait());
    }

    [Fact]
    public void Restarted_acceptor_logs_Forget_once_and_does_not_ask_again_after_the_next_restart()
    {
        var decided = Decided(Decision.Commit, CommitProtocol.PaxosCommit);
        var acceptor = Acceptor(decided).Repack();

        Assert.Equal(["append commit"], acceptor.From("leader2,leader2", new Forget()));
        Assert.Equal(["forget"], Acceptor(decided, decided).Wait());
    }

    [Fact]
    public void Acceptor_without_memory_acknowledges_only_Done()
    {
        var (leader, acceptor) = (ParseRole("leader1"), ParseRole("acceptor2"));
        var done = new TransactionEnvelope(FailureFreeTransaction.Id, leader, acceptor, new Done(Decision.Abort, All));

        Assert.Equal(new(done.Id, acceptor, leader, new Ack()), PaxosAcceptor.AnswerWithoutMemory(done));
        Assert.Null(PaxosAcceptor.AnswerWithoutMemory(done with { Message = new Phase1A(First, All) }));
        Assert.Null(PaxosAcceptor.AnswerWithoutMemory(done with { To = leader }));
    }

    [Fact]
    public void Participant_asks_another_leader_only_after_the_vote_timeout()
    {
        var participant = VotedYes("b", CommitProtocol.PaxosCommit);
        string[] inquiry = [.. To(Acceptors, "Phase2a 0 [1:prepared@0]"), "coordinator ← Inquiry"];
        participant.Wait(Limits.VoteTimeout - 1);

        Assert.Equal(inquiry, participant.ReportLeaderAvailable());
        participant.Wait(1);
        Assert.Equal([.. inquiry, "leader 2 ← Inquiry"], participant.ReportLeaderAvailable());
    }

    private static AcceptedVote[] Votes(Ballot of) => [new(0, of, true), new(1, of, true), new(2, of, true)];

    private static Phase2A Vote(int participant) => new(All, Ballot.Zero, [new(participant, Ballot.Zero, true)]);

    private static Phase2B Acceptance(Ballot ballot) => new(ballot, Votes(ballot), All);

    private static TransactionStateMachineProbe Acceptor(params TransactionRecord[] records) =>
        Start("acceptor3", CommitProtocol.PaxosCommit, records);

    private static TransactionStateMachineProbe Recovering()
    {
        var leader = Start("leader2", CommitProtocol.PaxosCommit);
        Assert.Equal(To(Acceptors, "Phase1a 1.2.1"), leader.From("b", new Inquiry(All)));
        return leader;
    }
}

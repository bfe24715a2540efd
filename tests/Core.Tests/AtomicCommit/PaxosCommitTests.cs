using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests the participant, acceptor and leader of Paxos Commit, with participants a, b, c and three acceptors.</summary>
public sealed class PaxosCommitTests
{
    private static readonly TransactionDescriptor All = CreateDescriptor(CommitProtocol.PaxosCommit);
    private static readonly Ballot One = new(1, 2, 5);
    private static readonly Ballot Two = new(2, 1, 1);
    private static readonly TransactionMessage Inquiry = new TransactionMessage.Inquiry(All);
    private static readonly TransactionRecord PreparedRecord = new TransactionRecord.Prepared(All, new byte[] { 1, 2 }, new byte[] { 3 });

    [Fact]
    public void Participant_proposes_a_durable_Yes_in_ballot_0_to_F_plus_1_acceptors()
    {
        var p = Participant();
        p.RequestVote(CommitProtocol.PaxosCommit);
        Assert.Equal(["force prepared (redo 2 bytes, undo 1 bytes)"], p.ReceiveResourceVote(TransactionVote.Yes));
        Assert.Equal(["acceptor 1 ← Phase2a 0 [1:prepared@0]", "acceptor 2 ← Phase2a 0 [1:prepared@0]"], p.CompleteForcedWrite());
    }

    [Fact]
    public void Participant_sends_a_durable_No_to_the_coordinator()
    {
        var p = Participant();
        p.RequestVote(CommitProtocol.PaxosCommit);
        Assert.Equal(["force abort (no)"], p.ReceiveResourceVote(TransactionVote.No("no")));
        Assert.Equal(["decided Abort", "coordinator ← Vote No (no)"], p.CompleteForcedWrite());
    }

    /// <summary>Found by seed 2609: a participant lost its abort after all acceptors had removed their records, and proposed Prepared again. The test fails if ForcesAbort is false.</summary>
    [Fact]
    public void Participant_logs_an_abort_durably_before_it_acknowledges()
    {
        var p = Participant(PreparedRecord);
        Assert.Equal(["force abort"], p.Receive("coordinator", new TransactionMessage.Decide(Decision.Abort)));
        Assert.Equal(["decided Abort", "undo 1 bytes"], p.CompleteForcedWrite());
        Assert.Equal(["coordinator ← Ack"], p.FinishResource());
    }

    [Fact]
    public void Participant_in_doubt_resends_its_vote_and_queries_coordinator_then_leaders()
    {
        var p = Participant(PreparedRecord);
        string[] reported = ["acceptor 1 ← Phase2a 0 [1:prepared@0]", "acceptor 2 ← Phase2a 0 [1:prepared@0]", "acceptor 3 ← Phase2a 0 [1:prepared@0]", "coordinator ← Inquiry"];
        Assert.Equal(reported, p.StartEffects);
        Assert.Equal(reported, p.Wait());
        Assert.Equal(reported, p.Wait());
        Assert.Equal([.. reported, "leader 2 ← Inquiry"], p.Wait());
        Assert.Equal([.. reported, "leader 3 ← Inquiry"], p.Wait());
        Assert.Equal([.. reported, "leader 1 ← Inquiry"], p.Wait());
        Assert.Equal(["force commit"], p.Receive("leader3", new TransactionMessage.Decide(Decision.Commit)));
    }

    [Fact]
    public void Acceptor_logs_and_answers_the_votes_of_all_participants_together()
    {
        var a = Acceptor();
        Assert.Empty(a.Receive("a", CreatePhase2A(0)));
        Assert.Empty(a.Receive("b", CreatePhase2A(1)));
        Assert.Empty(a.Receive("b", CreatePhase2A(1)));
        Assert.Equal(["force accepted [0:prepared@0 1:prepared@0 2:prepared@0]"], a.Receive("c", CreatePhase2A(2)));
        Assert.Equal(["coordinator ← Phase2b 0 [0:prepared@0 1:prepared@0 2:prepared@0]"], a.CompleteForcedWrite());
        Assert.Equal(["coordinator ← Phase2b 0 [0:prepared@0 1:prepared@0 2:prepared@0]"], a.Receive("a", CreatePhase2A(0)));
    }

    [Fact]
    public void Acceptor_logs_received_votes_after_10_ms_when_others_are_missing()
    {
        var a = Acceptor();
        a.Receive("c", CreatePhase2A(2));
        Assert.Equal(10, a.TimeUntilDeadline);
        Assert.Equal(["force accepted [2:prepared@0]"], a.Wait());
        Assert.Equal(["coordinator ← Phase2b 0 [2:prepared@0]"], a.CompleteForcedWrite());
        a.Receive("a", CreatePhase2A(0));
        Assert.Equal(["force accepted [0:prepared@0 1:prepared@0]"], a.Receive("b", CreatePhase2A(1)));
        Assert.Equal(["coordinator ← Phase2b 0 [0:prepared@0 1:prepared@0 2:prepared@0]"], a.CompleteForcedWrite());
    }

    [Fact]
    public void Acceptor_logs_a_promise_before_sending_it_and_then_rejects_lower_ballots()
    {
        var a = Acceptor();
        a.Receive("c", CreatePhase2A(2));
        a.Wait();
        a.CompleteForcedWrite();
        Assert.Equal(["force promised 1.2.5"], a.Receive("leader2", new TransactionMessage.Phase1A(One, All)));
        Assert.Equal(["leader 2 ← Phase1b 1.2.5 [2:prepared@0]"], a.CompleteForcedWrite());
        Assert.Equal(["leader 2 ← Phase1b 1.2.5 [2:prepared@0]"], a.Receive("leader2", new TransactionMessage.Phase1A(One, All)));
        Assert.Empty(a.Receive("a", CreatePhase2A(0)));
        Assert.Equal(["leader 1 ← Nack (promised 1.2.5)"], a.Receive("leader1", new TransactionMessage.Phase1A(new Ballot(1, 1, 9), All)));
        Assert.Equal(["force promised 2.1.1"], a.Receive("leader1", new TransactionMessage.Phase1A(Two, All)));
        a.CompleteForcedWrite();
        Assert.Equal(["leader 2 ← Nack (promised 2.1.1)"], a.Receive("leader2", new TransactionMessage.Phase2A(All, One, Votes(One, true, true, true))));
    }

    [Fact]
    public void Acceptor_discards_unlogged_votes_when_it_promises_a_higher_ballot()
    {
        var a = Acceptor();
        a.Receive("c", CreatePhase2A(2));
        a.Receive("leader2", new TransactionMessage.Phase1A(One, All));
        Assert.Equal(["leader 2 ← Phase1b 1.2.5 []"], a.CompleteForcedWrite());
    }

    [Fact]
    public void Acceptor_logs_an_accepted_value_before_it_sends_Phase2b()
    {
        var a = Acceptor();
        var proposal = new TransactionMessage.Phase2A(All, One, Votes(One, true, false, true));
        Assert.Equal(["force accepted [0:prepared@1.2.5 1:aborted@1.2.5 2:prepared@1.2.5]"], a.Receive("leader2", proposal));
        Assert.Equal(["leader 2 ← Phase2b 1.2.5 [0:prepared@1.2.5 1:aborted@1.2.5 2:prepared@1.2.5]"], a.CompleteForcedWrite());
        Assert.Equal(["leader 2 ← Phase2b 1.2.5 [0:prepared@1.2.5 1:aborted@1.2.5 2:prepared@1.2.5]"], a.Receive("leader2", proposal));
    }

    [Fact]
    public void Restarted_acceptor_keeps_its_promise_and_accepted_votes()
    {
        var a = Acceptor(new TransactionRecord.Accepted(All, [new AcceptedVote(2, Ballot.Zero, true)]), new TransactionRecord.Promised(One, All));
        Assert.Empty(a.StartEffects);
        Assert.Equal(["leader 1 ← Nack (promised 1.2.5)"], a.Receive("leader1", new TransactionMessage.Phase1A(new Ballot(1, 1, 1), All)));
        Assert.Equal(["leader 2 ← Phase1b 1.2.5 [2:prepared@0]"], a.Receive("leader2", new TransactionMessage.Phase1A(One, All)));
    }

    [Fact]
    public void Acceptor_with_an_unfinished_transaction_keeps_sending_inquiries_to_a_leader()
    {
        var a = Acceptor(new TransactionRecord.Promised(One, All));
        Assert.Equal(60_000, a.TimeUntilDeadline);
        Assert.Equal(["leader 3 ← Inquiry"], a.Wait());
        Assert.Equal(["leader 3 ← Inquiry"], a.Wait());
    }

    [Fact]
    public void Acceptor_keeps_the_decision_until_it_receives_Forget()
    {
        var a = Acceptor(new TransactionRecord.Accepted(All, Votes(Ballot.Zero, true, true, true)));
        Assert.Equal(["force commit"], a.Receive("coordinator", new TransactionMessage.Done(Decision.Commit, All)));
        Assert.Equal(["decided Commit", "coordinator ← Ack"], a.CompleteForcedWrite());
        Assert.Equal(["coordinator ← Ack"], a.Receive("coordinator", new TransactionMessage.Done(Decision.Commit, All)));
        Assert.Equal(["leader 2 ← Commit"], a.Receive("leader2", new TransactionMessage.Phase1A(One, All)));
        Assert.Equal(["leader 3 ← Done (Commit)"], a.Wait());
        a.Receive("coordinator", new TransactionMessage.Forget());
        Assert.Equal(["forget"], a.Wait());
    }

    [Fact]
    public void Acceptor_ignores_messages_that_do_not_match_the_transaction()
    {
        var a = Acceptor();
        a.Receive("c", CreatePhase2A(2));
        Assert.Empty(a.Receive("a", new TransactionMessage.Phase2A(CreateDescriptor(CommitProtocol.PaxosCommit, A), Ballot.Zero, Votes(Ballot.Zero, true))));
        Assert.Empty(a.Receive("a", new TransactionMessage.Phase2A(All, Ballot.Zero, [new AcceptedVote(3, Ballot.Zero, true)])));
        Assert.Empty(a.Receive("a", new TransactionMessage.Phase2A(All, One, [new AcceptedVote(0, Two, true)])));
        Assert.Empty(a.Receive("a", new TransactionMessage.Phase1A(Ballot.Zero, All)));
        Assert.Empty(a.Receive("a", new TransactionMessage.Forget()));
    }

    [Fact]
    public void Leader_commits_when_a_majority_has_accepted_each_Yes_vote_in_ballot_0()
    {
        var l = Leader();
        Assert.Equal(["a ← Try", "b ← Try", "c ← Last"], l.Submit(CommitProtocol.PaxosCommit));
        Assert.Empty(l.Receive("acceptor1", CreatePhase2B(Ballot.Zero, true, true, true)));
        Assert.Empty(l.Receive("acceptor1", CreatePhase2B(Ballot.Zero, true, true, true)));
        Assert.Empty(l.Receive("acceptor2", new TransactionMessage.Phase2B(Ballot.Zero, Votes(Ballot.Zero, true, true), All)));
        Assert.Equal(["decided Commit", "reply committed", "a ← Commit", "b ← Commit", "c ← Commit"], l.Receive("acceptor3", CreatePhase2B(Ballot.Zero, true, true, true)));
        l.Receive("a", new TransactionMessage.Ack());
        l.Receive("b", new TransactionMessage.Ack());
        Assert.Equal(["acceptor 1 ← Done (Commit)", "acceptor 2 ← Done (Commit)", "acceptor 3 ← Done (Commit)"], l.Receive("c", new TransactionMessage.Ack()));
        l.Receive("acceptor1", new TransactionMessage.Ack());
        l.Receive("acceptor1", new TransactionMessage.Ack());
        l.Receive("acceptor3", new TransactionMessage.Ack());
        Assert.Equal(["acceptor 2 ← Done (Commit)"], l.Wait());
        Assert.Equal(["acceptor 1 ← Forget", "acceptor 2 ← Forget", "acceptor 3 ← Forget"], l.Receive("acceptor2", new TransactionMessage.Ack()));
        Assert.Equal(["reply committed"], l.Submit(CommitProtocol.PaxosCommit));
        Assert.Equal(["forget"], l.Wait());
    }

    [Fact]
    public void Leader_repeats_Forget_only_when_all_acceptors_have_the_decision()
    {
        var l = new TransactionStateMachineProbe(
            new PaxosLeader(FailureFreeTransaction.Id, 3, 4, FailureFreeTransaction.Options, mayBegin: false));
        var done = new TransactionMessage.Done(Decision.Abort, All);
        l.Receive("acceptor3", done);
        l.Receive("acceptor2", new TransactionMessage.Ack());
        l.Receive("acceptor3", new TransactionMessage.Ack());
        Assert.Empty(l.Receive("acceptor3", done));

        l.Receive("acceptor1", new TransactionMessage.Ack());

        Assert.Equal(["acceptor 3 ← Forget"], l.Receive("acceptor3", done));
    }

    [Fact]
    public void Leader_aborts_immediately_after_a_No_vote()
    {
        var l = Leader();
        l.Submit(CommitProtocol.PaxosCommit);
        Assert.Equal(
            ["decided Abort", "reply aborted [b: no] b voted No: no", "a ← Rollback", "c ← Rollback"], l.Receive("b", new TransactionMessage.Voted(TransactionVote.No("no"))));
    }

    [Fact]
    public void Leader_sends_Done_after_all_existing_participants_have_acknowledged()
    {
        var l = Leader();
        l.Submit(CommitProtocol.PaxosCommit);
        l.Receive("b", new TransactionMessage.Voted(TransactionVote.No("no")));
        Assert.Equal(Enumerable.Repeat(new[] { "a ← Rollback", "c ← Rollback" }, 3).SelectMany(e => e), l.Wait(3_500));
        Assert.Equal(["a ← Rollback", "c ← Rollback", "check a c"], l.Wait());
        Assert.Empty(l.RemoveParticipant("c"));
        Assert.Equal(["acceptor 1 ← Done (Abort)", "acceptor 2 ← Done (Abort)", "acceptor 3 ← Done (Abort)"], l.Receive("a", new TransactionMessage.Ack()));
        Assert.Equal(["acceptor 1 ← Done (Abort)", "acceptor 2 ← Done (Abort)", "acceptor 3 ← Done (Abort)"], l.Wait());
    }

    /// <summary>The leader cannot simply abort: a new tree with the same name may have received the request in the meantime, and may have voted Yes.</summary>
    [Fact]
    public void Leader_starts_a_ballot_immediately_when_a_participant_was_removed()
    {
        var l = Leader();
        l.Submit(CommitProtocol.PaxosCommit);
        Assert.Equal(["acceptor 1 ← Phase1a 1.0.4", "acceptor 2 ← Phase1a 1.0.4", "acceptor 3 ← Phase1a 1.0.4"], l.RemoveParticipant("c"));
        Assert.Empty(l.RemoveParticipant("b"));
    }

    [Fact]
    public void Leader_aborts_after_the_vote_timeout_only_through_a_new_ballot()
    {
        var l = Leader();
        l.Submit(CommitProtocol.PaxosCommit);
        Assert.Equal(
            ["acceptor 1 ← Phase1a 1.0.4", "acceptor 2 ← Phase1a 1.0.4", "acceptor 3 ← Phase1a 1.0.4"],
            l.Wait(10_000).Where(e => e.Contains("Phase", StringComparison.Ordinal)));
        var ballot = new Ballot(1, 0, 4);
        Assert.Empty(l.Receive("acceptor1", new TransactionMessage.Phase1B(ballot, [])));
        Assert.Empty(l.Receive("acceptor1", new TransactionMessage.Phase1B(ballot, [])));
        Assert.Empty(l.Receive("acceptor2", new TransactionMessage.Phase1B(One, [])));
        Assert.Equal(
            Enumerable.Range(1, 3).Select(i => $"acceptor {i} ← Phase2a 1.0.4 [0:prepared@1.0.4 1:aborted@1.0.4 2:aborted@1.0.4]"),
            l.Receive("acceptor2", new TransactionMessage.Phase1B(ballot, [new AcceptedVote(0, Ballot.Zero, true)])));
        Assert.Empty(l.Receive("acceptor1", CreatePhase2B(ballot, true, false, false)));
        Assert.Empty(l.Receive("acceptor1", CreatePhase2B(ballot, true, false, false)));
        Assert.Equal(
            ["decided Abort", "reply aborted [] ballot 1.0.4 found no vote of b, c", "a ← Rollback", "b ← Rollback", "c ← Rollback"],
            l.Receive("acceptor3", CreatePhase2B(ballot, true, false, false)));
    }

    [Fact]
    public void Leader_proposes_the_votes_accepted_in_the_highest_earlier_ballot()
    {
        var l = Recovering();
        var ballot = new Ballot(1, 2, 4);
        l.Receive("acceptor1", new TransactionMessage.Phase1B(ballot, [new(0, Two, false), new(1, Ballot.Zero, true), new(2, One, true)]));
        Assert.Contains(
            "acceptor 1 ← Phase2a 1.2.4 [0:aborted@1.2.4 1:prepared@1.2.4 2:prepared@1.2.4]",
            l.Receive("acceptor3", new TransactionMessage.Phase1B(ballot, [new(0, One, true), new(2, Ballot.Zero, false)])));
    }

    [Fact]
    public void Substitute_leader_retries_with_higher_ballots_at_increasing_intervals()
    {
        var l = Recovering();
        l.Receive("acceptor2", new TransactionMessage.Nack(new Ballot(7, 3, 1)));
        var first = l.TimeUntilDeadline!.Value;
        Assert.Contains("acceptor 1 ← Phase1a 8.2.4", l.Wait());
        Assert.True(l.TimeUntilDeadline > first, "pauses grow");
        Assert.Empty(l.Receive("acceptor1", new TransactionMessage.Phase1B(new Ballot(1, 2, 4), [])));
        Assert.Equal(["b ← Undecided"], l.Receive("b", Inquiry));
        Assert.Contains("acceptor 1 ← Phase1a 9.2.4", l.Wait());
    }

    /// <summary>
    /// Found by seed 2447: a leader was cut off until the acceptors had removed the records of a committed transaction, and took their empty promises
    /// for an abort. The test fails if IsTooLate is always false.
    /// </summary>
    [Fact]
    public void Leader_without_answers_stops_starting_ballots_until_the_next_inquiry()
    {
        var l = Recovering();
        var tries = l.Wait((FailureFreeTransaction.Options.Retention / 2) - 1).Count(e => e.StartsWith("acceptor 1 ← Phase1a", StringComparison.Ordinal));
        l.Wait(60_000);
        Assert.Null(l.TimeUntilDeadline);
        var last = new Ballot(tries + 1, 2, 4);
        Assert.Empty(l.Receive("acceptor1", new TransactionMessage.Phase1B(last, [])));
        Assert.Empty(l.Receive("acceptor3", new TransactionMessage.Phase1B(last, [])));
        Assert.Contains($"acceptor 1 ← Phase1a {last.Round + 1}.2.4", l.Receive("b", Inquiry));
    }

    [Fact]
    public void Leader_adopts_an_existing_decision()
    {
        Assert.Equal(
            ["decided Commit", "reply committed", "a ← Commit", "b ← Commit", "c ← Commit"], Recovering().Receive("acceptor1", new TransactionMessage.Decide(Decision.Commit)));
        var idle = new TransactionStateMachineProbe(new PaxosLeader(FailureFreeTransaction.Id, 2, 4, FailureFreeTransaction.Options, mayBegin: false));
        Assert.Equal(
            ["decided Commit", "reply committed", "acceptor 1 ← Done (Commit)", "acceptor 2 ← Done (Commit)", "acceptor 3 ← Done (Commit)"],
            idle.Receive("acceptor2", new TransactionMessage.Done(Decision.Commit, All)));
    }

    [Fact]
    public void Restarted_coordinator_starts_a_ballot_instead_of_requesting_votes()
    {
        var l = new TransactionStateMachineProbe(new PaxosLeader(FailureFreeTransaction.Id, 0, 4, FailureFreeTransaction.Options, mayBegin: false));
        Assert.Equal(
            ["acceptor 1 ← Phase1a 1.0.4", "acceptor 2 ← Phase1a 1.0.4", "acceptor 3 ← Phase1a 1.0.4"], l.Submit(CommitProtocol.PaxosCommit));
        Assert.Contains($"reply in doubt {FailureFreeTransaction.Id}", l.Wait(10_000));
    }

    [Fact]
    public void Acceptor_with_a_new_log_abstains_from_older_transactions()
    {
        var a = new TransactionStateMachineProbe(new PaxosAcceptor(FailureFreeTransaction.Id, 3, WithNewLog, []));
        var ballot = new Ballot(1, 2, 4);
        Assert.All([0, 1, 2], participant => Assert.Empty(a.Receive("b", CreatePhase2A(participant))));
        Assert.Equal(["leader 2 ← Undecided"], a.Receive("leader2", new TransactionMessage.Phase1A(ballot, All)));
        Assert.Empty(a.Receive("leader2", new TransactionMessage.Phase2A(All, ballot, Votes(ballot, true))));
    }

    [Fact]
    public void Leader_reports_an_unknown_outcome_if_a_majority_of_the_acceptors_abstains()
    {
        var l = Recovering();
        Assert.Empty(l.Receive("acceptor1", new TransactionMessage.Phase1B(new Ballot(1, 2, 4), [])));
        Assert.Empty(l.Receive("acceptor2", new TransactionMessage.Undecided()));
        Assert.Empty(l.Receive("acceptor2", new TransactionMessage.Undecided()));

        var report = Assert.Single(l.Receive("acceptor3", new TransactionMessage.Undecided()));

        Assert.Contains("doubt", report, StringComparison.OrdinalIgnoreCase);
    }

    [Fact]
    public void Leader_ignores_an_accepted_vote_of_an_unknown_participant()
    {
        var l = Leader();
        l.Submit(CommitProtocol.PaxosCommit);

        Assert.Empty(l.Receive("acceptor1", CreatePhase2B(Ballot.Zero, true, true, false, true)));
        Assert.Empty(l.Receive("acceptor2", CreatePhase2B(Ballot.Zero, true, true, false, true)));
    }

    private static CommitOptions WithNewLog => FailureFreeTransaction.Options with { MayHaveLostVotes = _ => true };

    private static TransactionStateMachineProbe Participant(params TransactionRecord[] records) => new(new PaxosParticipant(FailureFreeTransaction.Id, B, FailureFreeTransaction.Options, records));

    private static TransactionStateMachineProbe Acceptor(params TransactionRecord[] records) => new(new PaxosAcceptor(FailureFreeTransaction.Id, 3, FailureFreeTransaction.Options, records));

    private static TransactionStateMachineProbe Leader() => new(new PaxosLeader(FailureFreeTransaction.Id, 0, 4, FailureFreeTransaction.Options, mayBegin: true));

    private static TransactionStateMachineProbe Recovering()
    {
        var l = new TransactionStateMachineProbe(new PaxosLeader(FailureFreeTransaction.Id, 2, 4, FailureFreeTransaction.Options, mayBegin: true));
        Assert.Equal(["acceptor 1 ← Phase1a 1.2.4", "acceptor 2 ← Phase1a 1.2.4", "acceptor 3 ← Phase1a 1.2.4"], l.Receive("b", Inquiry));
        return l;
    }

    private static TransactionMessage.Phase2A CreatePhase2A(int participant) => new(All, Ballot.Zero, [new AcceptedVote(participant, Ballot.Zero, true)]);

    private static TransactionMessage.Phase2B CreatePhase2B(Ballot ballot, params bool[] values) => new(ballot, Votes(ballot, values), All);

    private static AcceptedVote[] Votes(Ballot ballot, params bool[] values) => [.. values.Select((v, i) => new AcceptedVote(i, ballot, v))];
}

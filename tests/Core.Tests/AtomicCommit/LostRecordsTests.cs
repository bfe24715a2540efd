using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests roles whose last records a restore may have lost. The tested participant is b.</summary>
public sealed class LostRecordsTests
{
    private static readonly TransactionDescriptor _threePhase = CreateDescriptor(CommitProtocol.ThreePhase);
    private static readonly TransactionMessage _inquiry = new TransactionMessage.Inquiry(_threePhase);
    private static readonly TransactionMessage _commit = new TransactionMessage.Decide(Decision.Commit);
    private static readonly TransactionRecord _prepared =
        new TransactionRecord.Prepared(_threePhase, new byte[] { 1, 2 }, new byte[] { 3 });

    [Theory]
    [InlineData(CommitProtocol.TwoPhase, "coordinator ← Inquiry")]
    [InlineData(CommitProtocol.ThreePhase, "a ← Inquiry", "c ← Inquiry", "coordinator ← Inquiry")]
    [InlineData(CommitProtocol.PaxosCommit, "coordinator ← Inquiry")]
    public void Database_whose_vote_may_be_lost_neither_aborts_nor_votes(
        CommitProtocol protocol, params string[] inquiries)
    {
        var p = Restore("b", protocol, new TransactionRecord.Announced(CreateDescriptor(protocol), new byte[4]));

        Assert.Equal(inquiries, p.StartEffects);
        Assert.Empty(p.RequestVote(protocol));
        Assert.Equal(["force commit"], p.Receive("coordinator", _commit));
        Assert.Equal(["decided Commit", "apply 4 bytes"], p.CompleteForcedWrite());
    }

    [Theory]
    [InlineData(CommitProtocol.TwoPhase)]
    [InlineData(CommitProtocol.PaxosCommit)]
    public void Participant_stops_asking_for_a_lost_decision_only_after_a_decision_by_hand(CommitProtocol protocol)
    {
        var descriptor = CreateDescriptor(protocol);
        var prepared = new TransactionRecord.Prepared(descriptor, new byte[1], new byte[1]);
        var byHand = new TransactionRecord.Decided(Decision.Commit, descriptor, string.Empty) { ByHand = true };
        var done = byHand with { Descriptor = null };
        var undecided = new TransactionMessage.Undecided();
        var p = Restore("b", protocol, prepared, byHand, done);

        Assert.Empty(Restore("b", protocol, prepared).Receive("coordinator", undecided));
        Assert.Contains("coordinator ← Inquiry", p.StartEffects);
        Assert.Equal(["append end"], p.Receive("coordinator", undecided));
        Assert.DoesNotContain(
            "coordinator ← Inquiry",
            Restore("b", protocol, prepared, byHand, done, new TransactionRecord.End()).StartEffects);
    }

    [Fact]
    public void Three_phase_participant_without_a_decision_reports_no_state()
    {
        Assert.Equal(["a ← Undecided"], Restore("b", CommitProtocol.ThreePhase).Receive("a", _inquiry));
        Assert.Equal(["a ← Undecided"], Restore("b", CommitProtocol.ThreePhase, _prepared).Receive("a", _inquiry));
    }

    [Fact]
    public void Three_phase_participant_reports_a_decision_that_was_restored()
    {
        var decided = new TransactionRecord.Decided(Decision.Commit, _threePhase, string.Empty);

        var p = Restore("b", CommitProtocol.ThreePhase, _prepared, decided);

        Assert.Equal(["a ← Commit"], p.Receive("a", _inquiry));
    }

    [Fact]
    public void Three_phase_participant_stays_in_doubt_although_all_have_restarted()
    {
        var p = Restore("b", CommitProtocol.ThreePhase, _prepared);
        var restarted = new TransactionMessage.StateReport(PreCommitted: false, Recovered: true);

        Assert.Empty(p.Receive("a", restarted));
        Assert.Empty(p.Receive("c", restarted));
        Assert.Empty(p.Receive("coordinator", restarted));
        Assert.Equal(["force commit"], p.Receive("a", _commit));
    }

    [Fact]
    public void Three_phase_coordinator_reports_the_loss_instead_of_a_state()
    {
        var c = Restore("coordinator", CommitProtocol.ThreePhase);
        var doubt = $"reply in doubt {FailureFreeTransaction.Id}";

        Assert.Equal([doubt, "a ← Undecided"], c.Receive("a", _inquiry));
        Assert.Equal([doubt], c.Submit(CommitProtocol.ThreePhase));
    }

    private static TransactionStateMachineProbe Restore(
        string role, CommitProtocol protocol, params TransactionRecord[] records) =>
        new(TransactionStateMachineFactory.Create(
            new TransactionRoleKey(FailureFreeTransaction.Id, ParseRole(role)),
            protocol,
            FailureFreeTransaction.Options,
            records,
            mayBegin: false,
            static () => 1,
            mayHaveLost: true));
}

using GrainKeeper.Common;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;
using GrainKeeper.Core.AtomicCommit.ThreePhase;
using GrainKeeper.Core.AtomicCommit.TwoPhase;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests a participant with a resource that stores its prepared transactions itself. The log contains a mark before the resource receives the request, and every abort is sent to the resource.</summary>
public sealed class AnnouncedParticipantTests
{
    private static readonly byte[] Mark = [7, 8, 9, 10];

    public static TheoryData<CommitProtocol> Protocols => [.. Enum.GetValues<CommitProtocol>()];

    [Theory]
    [MemberData(nameof(Protocols))]
    public void Announcement_is_durable_before_the_resource_prepares(CommitProtocol protocol)
    {
        var p = Make(protocol);
        Assert.Equal(["force announced (mark 4 bytes)"], p.RequestVote(protocol));
        Assert.Null(p.TimeUntilDeadline);
        Assert.Equal(["prepare 1 bytes, locks 5000 ms"], p.CompleteForcedWrite());
        Assert.Equal(["force prepared (redo 2 bytes, undo 1 bytes)"], p.ReceiveResourceVote(TransactionVote.Yes));
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    public void Participant_undoes_the_changes_even_after_the_resource_voted_No(CommitProtocol protocol)
    {
        var p = Preparing(protocol);
        Assert.Equal(["force abort (the connection broke)"], p.ReceiveResourceVote(TransactionVote.No("the connection broke")));
        Assert.Equal(["decided Abort", "coordinator ← Vote No (the connection broke)", "undo 4 bytes"], p.CompleteForcedWrite());
        Assert.Empty(p.Receive("coordinator", new TransactionMessage.Decide(Decision.Abort)));
        Assert.Equal(["coordinator ← Ack"], p.FinishResource());
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    public void Participant_restarted_while_preparing_votes_No_and_undoes_the_changes(CommitProtocol protocol)
    {
        var p = Make(protocol, Announced(protocol));
        Assert.Equal(["force abort (the participant's server restarted while it was preparing)"], p.StartEffects);
        Assert.Equal(["decided Abort", "coordinator ← Vote No (the participant's server restarted while it was preparing)", "undo 4 bytes"], p.CompleteForcedWrite());
        Assert.Equal(["coordinator ← Vote No (the participant's server restarted while it was preparing)"], p.RequestVote(protocol));
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    public void Participant_restarted_after_an_abort_undoes_the_changes_again(CommitProtocol protocol)
    {
        var p = Make(protocol, Announced(protocol), new TransactionRecord.Decided(Decision.Abort, null, "why"));
        Assert.Equal(["decided Abort", "undo 4 bytes"], p.StartEffects);
        Assert.Null(p.TimeUntilDeadline);
        p.FinishResource();
        Assert.NotNull(p.TimeUntilDeadline);
    }

    [Theory]
    [MemberData(nameof(Protocols))]
    public void Rollback_during_the_announcement_write_is_executed_after_prepare(CommitProtocol protocol)
    {
        var p = Make(protocol);
        p.RequestVote(protocol);
        Assert.Empty(p.Receive("coordinator", new TransactionMessage.Decide(Decision.Abort)));
        var effects = p.CompleteForcedWrite();
        Assert.Equal("prepare 1 bytes, locks 5000 ms", effects[0]);
        Assert.Contains("undo 4 bytes", effects[^1].StartsWith("force", StringComparison.Ordinal) ? p.CompleteForcedWrite() : effects);
    }

    [Fact]
    public void Read_only_vote_counts_as_Yes_and_unknown_log_outcome_stops_the_participant()
    {
        var p = Preparing(CommitProtocol.TwoPhase);
        Assert.Equal(["force prepared (redo 2 bytes, undo 1 bytes)"], p.ReceiveResourceVote(TransactionVote.ReadOnly));
        p = Make(CommitProtocol.TwoPhase);
        p.RequestVote(CommitProtocol.TwoPhase);
        Assert.Equal(["restart"], p.FailForcedWrite());
    }

    [Fact]
    public void Commit_record_without_a_prepared_record_violates_an_invariant() => Assert.Throws<InvariantViolationException>(
        () => Make(CommitProtocol.TwoPhase, Announced(CommitProtocol.TwoPhase), new TransactionRecord.Decided(Decision.Commit, null, "")));

    [Theory]
    [MemberData(nameof(Protocols))]
    public void Completed_commit_is_logged_only_after_the_maximum_resend_interval(CommitProtocol protocol)
    {
        var p = Make(protocol, Announced(protocol), new TransactionRecord.Prepared(CreateDescriptor(protocol), Mark, Mark), new TransactionRecord.Decided(Decision.Commit, CreateDescriptor(protocol), ""));
        Assert.Equal(["decided Commit", "apply 4 bytes"], p.StartEffects);
        Assert.DoesNotContain("append commit", p.FinishResource());
        Assert.DoesNotContain("append commit", p.Wait(FailureFreeTransaction.Options.MaxResendInterval - 1));
        Assert.Contains("append commit", p.Wait(1));
    }

    /// <summary>
    /// After a failover a database may have a committed transaction in the prepared state again. It then receives the commit again, and identifies
    /// the transaction by its redo data. Other resources need no redo data after the commit. It is discarded, because it may be large.
    /// </summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Redo_and_undo_are_kept_after_commit_only_for_announced_participants(bool isAnnounced)
    {
        var terms = CreateDescriptor(CommitProtocol.TwoPhase);
        TransactionRecord[] records = [new TransactionRecord.Prepared(terms, new byte[] { 1, 2 }, new byte[] { 3 }), new TransactionRecord.Decided(Decision.Commit, terms, "")];
        var machine = new TwoPhaseParticipant(FailureFreeTransaction.Id, A, FailureFreeTransaction.Options, isAnnounced ? [Announced(CommitProtocol.TwoPhase), .. records] : records);
        var p = new TransactionStateMachineProbe(machine);
        Assert.Equal((2, 1), (machine.Redo.Length, machine.Undo.Length));
        p.FinishResource();
        Assert.Equal(ParticipantState.Committed, machine.State);
        Assert.Equal(isAnnounced ? (2, 1) : (0, 0), (machine.Redo.Length, machine.Undo.Length));
    }

    private static TransactionRecord.Announced Announced(CommitProtocol protocol) => new(CreateDescriptor(protocol), Mark);

    private static TransactionStateMachineProbe Make(CommitProtocol protocol, params TransactionRecord[] records) => new(protocol switch
    {
        CommitProtocol.TwoPhase => new TwoPhaseParticipant(FailureFreeTransaction.Id, A, FailureFreeTransaction.Options, records) { Mark = Mark, LogsCompletion = true },
        CommitProtocol.ThreePhase => new ThreePhaseParticipant(FailureFreeTransaction.Id, A, FailureFreeTransaction.Options, records) { Mark = Mark, LogsCompletion = true },
        _ => new PaxosParticipant(FailureFreeTransaction.Id, A, FailureFreeTransaction.Options, records) { Mark = Mark, LogsCompletion = true },
    });

    private static TransactionStateMachineProbe Preparing(CommitProtocol protocol)
    {
        var p = Make(protocol);
        p.RequestVote(protocol);
        p.CompleteForcedWrite();
        return p;
    }
}

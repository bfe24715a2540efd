using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Core.AtomicCommit.CommitProtocol;
using static GrainKeeper.Core.AtomicCommit.TransactionMessage;
using static GrainKeeper.Core.Tests.AtomicCommit.CommitRoles;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests when a participant holds its locks, votes, and withdraws its vote.</summary>
public sealed class ParticipantTurnTests
{
    private const string Preparing = "prepare 1 bytes, locks 5000 ms";
    private const string Forcing = "force prepared (redo 2 bytes, undo 1 bytes)";
    private static readonly TransactionVote Conflict = TransactionVote.Conflict("taken");

    [Fact]
    public void Busy_participant_repeats_its_report_and_keeps_the_rest_of_its_lock_wait()
    {
        var p = Asked(LockTurn.Try);
        Assert.Equal((true, false), (p.Participant.Contends, p.Participant.MayHoldLocks));
        p.Wait(1_000);

        Assert.Equal(["coordinator ← Busy"], p.ReceiveResourceVote(Conflict));
        Assert.False(p.Participant.Contends);
        Assert.Equal(["coordinator ← Busy"], Ask(p, LockTurn.Try));
        Assert.Equal(["coordinator ← Busy"], Ask(p, LockTurn.Last));
        Assert.Equal(["prepare 1 bytes, locks 4000 ms"], Ask(p, LockTurn.InOrder));
        Assert.True(p.Participant.Contends);
        Assert.Equal(["force abort (taken)"], p.ReceiveResourceVote(Conflict));
    }

    [Fact]
    public void Turn_that_overtakes_a_conflict_prepares_again_without_a_report()
    {
        var p = Asked(LockTurn.Try);

        Assert.Empty(Ask(p, LockTurn.InOrder));
        Assert.Equal([Preparing], p.ReceiveResourceVote(Conflict));
    }

    [Fact]
    public void Conflict_after_the_whole_lock_wait_is_a_No_whose_cause_only_a_request_with_a_turn_gets()
    {
        var p = Asked(LockTurn.Try);
        p.Wait(Limits.LockWait);
        Assert.Equal(["force abort (taken)"], p.ReceiveResourceVote(Conflict));
        p.CompleteForcedWrite();
        p = p.Repack();

        Ask(p, LockTurn.Try);
        Assert.Equal(new Voted(Conflict), p.Effects.OfType<TransactionEffect.Send>().Single().Envelope.Message);
        Ask(p, LockTurn.Unordered);
        Assert.Equal(
            new Voted(TransactionVote.No("taken")),
            p.Effects.OfType<TransactionEffect.Send>().Single().Envelope.Message);
    }

    [Fact]
    public void Repeated_request_does_not_release_a_withheld_vote()
    {
        var p = Asked(LockTurn.Withhold, PaxosCommit);

        Assert.Equal(["coordinator ← Locked"], p.ReceiveResourceVote(TransactionVote.Yes));
        Assert.Equal(["coordinator ← Locked"], Ask(p, LockTurn.Withhold, PaxosCommit));
        Assert.Equal([Forcing], Ask(p, LockTurn.InOrder, PaxosCommit));
        p.CompleteForcedWrite();
        p.Wait(2 * Limits.VoteTimeout);
        Assert.True(p.Participant.IsInDoubt);
    }

    [Theory]
    [InlineData(true, VoteKind.Yes, true, "force deferred")]
    [InlineData(true, VoteKind.Yes, false, Forcing)]
    [InlineData(true, VoteKind.ReadOnly, true, Forcing)]
    [InlineData(false, VoteKind.Yes, true, Forcing)]
    public void Early_Withdraw_applies_only_to_a_vote_that_can_be_repeated(
        bool isTry, VoteKind kind, bool hasClaim, string effect)
    {
        var p = Asked(isTry ? LockTurn.Try : LockTurn.Unordered, PaxosCommit);
        var answer = new TransactionInput.ResourcePrepared(new(kind, ""), new byte[2], new byte[1]);

        Assert.Empty(p.From("coordinator", new Withdraw()));
        Assert.Equal([effect], p.Step(answer with { Claim = hasClaim ? Guid.AllBitsSet : Guid.Empty }));
    }

    [Theory]
    [InlineData(TwoPhase)]
    [InlineData(ThreePhase)]
    [InlineData(PaxosCommit)]
    public void Withdrawn_vote_is_never_sent_again_and_leaves_nothing_to_undo(CommitProtocol protocol)
    {
        var p = Asked(LockTurn.Try, protocol);
        p.ReceiveResourceVote(TransactionVote.Yes);
        p.CompleteForcedWrite();
        p.Wait(5_000);
        p.From("coordinator", new Withdraw());

        Assert.Equal(["undo and erase"], p.CompleteForcedWrite());
        Assert.Equal((true, true), (p.Participant.IsWithdrawing, p.Participant.MayHoldLocks));
        Assert.Empty(p.CompleteForcedWrite());
        Assert.Equal((false, false), (p.Participant.IsWithdrawing, p.Participant.MayHoldLocks));
        Assert.Equal(["force abort (its turn did not come within 10000 ms)"], p.Wait(Limits.VoteTimeout));
        p.CompleteForcedWrite();
        Assert.Equal((ParticipantState.Aborted, false), (p.Participant.State, p.Participant.AwaitsTurn));
    }

    [Fact]
    public void Withheld_locks_are_released_if_the_turn_never_comes()
    {
        var p = Asked(LockTurn.Withhold, PaxosCommit);
        p.ReceiveResourceVote(TransactionVote.Yes);
        p.Wait();

        Assert.Equal("undo 1 bytes", p.CompleteForcedWrite()[^1]);
    }

    [Theory]
    [InlineData(true, Preparing)]
    [InlineData(false, "undo 4 bytes")]
    public void Mark_of_a_busy_database_serves_its_next_turn_or_its_abort(bool getsTurn, string effect)
    {
        var p = Start("b", PaxosCommit, isDatabase: true);
        Ask(p, LockTurn.Try, PaxosCommit);
        p.CompleteForcedWrite();
        Assert.Equal(["coordinator ← Busy"], p.ReceiveResourceVote(Conflict));

        var effects = getsTurn ? Ask(p, LockTurn.Withhold, PaxosCommit) : [.. p.Wait(), .. p.CompleteForcedWrite()];

        Assert.Equal(effect, effects[^1]);
    }

    [Fact]
    public void Early_vote_follows_its_record_and_is_sent_once()
    {
        var p = Asked(LockTurn.Unordered);
        p.Participant.VotesEarly = true;

        Assert.Equal([Forcing, "coordinator ← Vote Yes"], p.ReceiveResourceVote(TransactionVote.Yes));
        Assert.Empty(p.CompleteForcedWrite());
    }

    [Fact]
    public void Commit_ends_the_contention_at_once_and_the_locks_only_when_it_is_applied()
    {
        var p = VotedYes("b", TwoPhase);
        Assert.Empty(p.FinishResource());
        Assert.True(p.Participant.Contends);

        p.From("coordinator", Commit);
        Assert.Equal((false, true), (p.Participant.Contends, p.Participant.MayHoldLocks));
        Assert.Null(p.TimeUntilDeadline);
        p.Stall(Limits.InquiryInterval);
        Assert.Empty(p.From("coordinator", Commit));
        Assert.Equal(["decided Commit", "apply 2 bytes"], p.CompleteForcedWrite());
        Assert.Equal(["contradiction: a has Abort, not Commit"], p.From("a", Rollback));
        Assert.Equal(["coordinator ← Ack"], p.FinishResource());
        Assert.False(p.Participant.MayHoldLocks);
    }

    [Fact]
    public void Rollback_while_preparing_ends_the_wait_for_the_resource()
    {
        var p = Asked(LockTurn.Unordered);
        p.From("coordinator", Rollback);
        p.FinishResource();

        Assert.Equal((false, false), (p.Participant.HasReceivedCommit, p.Participant.Contends));
        Assert.Equal(["forget"], p.Wait());
    }

    [Theory]
    [InlineData(0, ParticipantState.Prepared)]
    [InlineData(1, ParticipantState.Finishing)]
    internal void Undo_beyond_the_limit_is_undone(int excess, ParticipantState state)
    {
        var p = Asked(LockTurn.Unordered);
        var data = new byte[TransactionRequest.MaxPayload + excess];

        p.Step(new TransactionInput.ResourcePrepared(TransactionVote.Yes, data.AsMemory(excess), data));
        p.CompleteForcedWrite();

        Assert.Equal(state, p.Participant.State);
    }

    [Fact]
    public void No_without_a_reason_is_repeated_after_a_restart()
    {
        var p = Asked(LockTurn.Unordered);
        p.ReceiveResourceVote(TransactionVote.No(""));

        p = Start("b", TwoPhase, [p.LastForcedRecord!]);

        Assert.Equal(["coordinator ← Vote No (no reason given)"], p.RequestVote(TwoPhase));
        Assert.Equal(CreateDescriptor(TwoPhase), p.Participant.Descriptor);
    }

    [Fact]
    public void Restored_database_repeats_its_Yes_unless_it_was_withdrawn()
    {
        var deferral = Decided(Decision.Abort, TwoPhase) with { IsDeferred = true };
        TransactionRecord[] voted =
            [new TransactionRecord.Announced(CreateDescriptor(TwoPhase), new byte[4]), Prepared(TwoPhase)];

        Assert.Equal(["coordinator ← Vote Yes"], Start("b", TwoPhase, voted, mayHaveLost: true).RequestVote(TwoPhase));
        Assert.Empty(Start("b", TwoPhase, [.. voted, deferral], mayHaveLost: true).RequestVote(TwoPhase));
        Assert.Equal(["decided Abort", "undo 1 bytes"], Start("b", TwoPhase, [.. voted, deferral]).StartEffects);
        Assert.Equal(["decided Abort"], Start("b", TwoPhase, [deferral], mayHaveLost: true).StartEffects);
    }

    [Fact]
    public void Decision_by_hand_is_kept_until_it_is_both_confirmed_and_applied()
    {
        var p = VotedYes("b", TwoPhase);
        p.Resolve(Decision.Commit);
        p.CompleteForcedWrite();

        Assert.Empty(p.From("coordinator", new Undecided()));
        Assert.Equal(["append end"], p.From("coordinator", Commit));
        Assert.Null(p.TimeUntilDeadline);
        Assert.Equal(["coordinator ← Ack"], p.FinishResource());
        Assert.True(p.Repack().Participant.IsByHand);
    }

    [Fact]
    public void Timeline_hides_only_the_reason_of_a_No_from_other_users()
    {
        var p = Asked(LockTurn.Unordered);
        List<Effect> effects = [.. p.Effects];
        p.ReceiveResourceVote(TransactionVote.No("secret"));
        effects.AddRange(p.Effects);
        p.CompleteForcedWrite();

        Assert.Equal(
            ["-", "-", "resource votes No", "abort", "abort", "-", "Vote No"],
            effects.Concat(p.Effects).OfType<TransactionEffect.Trace>().Select(t => t.Entry.DetailForOthers ?? "-"));
    }

    [Fact]
    public void Role_is_not_packed_before_its_completion_is_logged()
    {
        TransactionRecord announced = new TransactionRecord.Announced(CreateDescriptor(TwoPhase), new byte[4]);
        var p = Start("b", TwoPhase, [announced, Decided(Decision.Abort, TwoPhase)], isDatabase: true);
        p.FinishResource();

        Assert.False(p.Machine.IsFinished);
        Assert.Equal(["append abort"], p.Wait());
        Assert.True(p.Machine.IsFinished);
    }

    private static string[] Ask(TransactionStateMachineProbe p, LockTurn turn, CommitProtocol protocol = TwoPhase) =>
        p.From("coordinator", new Prepare(CreateDescriptor(protocol), new byte[1]) { Turn = turn });

    private static TransactionStateMachineProbe Asked(LockTurn turn, CommitProtocol protocol = TwoPhase)
    {
        var p = Start("b", protocol);
        Assert.Equal([Preparing], Ask(p, turn, protocol));
        return p;
    }
}

using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests the rule against deadlocks, with late and repeated messages.</summary>
public sealed class LockOrderTests
{
    private const CommitProtocol TwoPhase = CommitProtocol.TwoPhase;
    private const CommitProtocol Paxos = CommitProtocol.PaxosCommit;
    private const string Prepare = "prepare 1 bytes, locks 5000 ms";
    private const string Interrupted = "the participant was interrupted before its turn: try again";
    private const string ForceVote = "force prepared (redo 2 bytes, undo 1 bytes)";

    private static readonly TransactionMessage Yes = new TransactionMessage.Voted(TransactionVote.Yes);
    private static readonly TransactionMessage Busy = new TransactionMessage.LockReport(LockStatus.Busy);
    private static readonly TransactionMessage Locked = new TransactionMessage.LockReport(LockStatus.Locked);
    private static readonly TransactionMessage Final = new TransactionMessage.LockReport(LockStatus.Final);
    private static readonly TransactionMessage Withdraw = new TransactionMessage.Withdraw();
    private static readonly TransactionRecord Deferral =
        new TransactionRecord.Decided(Decision.Abort, CreateDescriptor(TwoPhase), Interrupted) { IsDeferred = true };

    [Fact]
    public void Transaction_without_a_conflict_has_one_round_of_votes()
    {
        var coordinator = Create("coordinator", TwoPhase);
        Assert.Equal(["a ← Try", "b ← Try", "c ← Last"], coordinator.Submit(TwoPhase));
        Assert.Empty(coordinator.Receive("c", Yes).Concat(coordinator.Receive("a", Yes)));
        Assert.Equal(["force commit"], coordinator.Receive("b", Yes));
    }

    [Fact]
    public void Vote_that_may_be_withdrawn_counts_only_when_it_is_final()
    {
        var coordinator = Create("coordinator", TwoPhase);
        coordinator.Submit(TwoPhase);
        coordinator.Receive("c", Yes);
        Assert.Equal(["a ← InOrder", "b ← Withdraw", "c ← Withdraw"], coordinator.Receive("a", Busy));
        Assert.Empty(coordinator.Receive("b", Busy));
        Assert.Equal(["b ← InOrder"], coordinator.Receive("a", Yes));
        Assert.Equal(["c ← InOrder"], coordinator.Receive("b", Locked));
        Assert.Empty(coordinator.Receive("b", Final).Concat(coordinator.Receive("c", Yes)));
        Assert.Equal(["force commit"], coordinator.Receive("c", Final));
    }

    [Fact]
    public void Busy_participant_of_Paxos_Commit_gets_no_Withdraw_and_votes_last()
    {
        var leader = Create("coordinator", Paxos);
        leader.Submit(Paxos);
        Assert.Equal(["a ← InOrder", "c ← Withdraw"], leader.Receive("b", Busy));
        Assert.Equal(["b ← Withhold"], leader.Receive("a", Final));
        Assert.Equal(["c ← InOrder"], leader.Receive("b", Locked));
        Assert.Empty(leader.Receive("c", Locked));
        Assert.Equal(["b ← InOrder"], leader.Receive("c", Final));
    }

    [Fact]
    public void Busy_participant_of_Paxos_Commit_keeps_an_abort_record_until_it_may_vote()
    {
        var b = Create("b", Paxos);
        Ask(b, LockTurn.Try, Paxos);
        Assert.Equal(["force deferred"], b.ReceiveResourceVote(TransactionVote.Conflict("locked")));
        Assert.Equal(["coordinator ← Busy"], b.CompleteForcedWrite());
        Assert.Equal([Prepare], Ask(b, LockTurn.Withhold, Paxos));
        Assert.Equal(["coordinator ← Locked"], b.ReceiveResourceVote(TransactionVote.Yes));
        Assert.Equal(["erase"], Ask(b, LockTurn.InOrder, Paxos));
        Assert.Equal([ForceVote], b.CompleteForcedWrite());
    }

    [Fact]
    public void Participant_withdraws_once_and_votes_again_after_its_records_are_removed()
    {
        var b = CreatePrepared();
        Assert.Equal(["force deferred"], b.Receive("coordinator", Withdraw));
        Assert.Equal(["undo and erase"], b.CompleteForcedWrite());
        Assert.Empty(Ask(b, LockTurn.Try).Concat(Ask(b, LockTurn.InOrder)));
        Assert.Equal([Prepare], b.CompleteForcedWrite());
        Assert.Equal(["coordinator ← Locked", ForceVote], b.ReceiveResourceVote(TransactionVote.Yes));
        Assert.Equal(["coordinator ← Vote Yes", "coordinator ← Final"], b.CompleteForcedWrite());
        Assert.Empty(b.Receive("coordinator", Withdraw));
    }

    [Fact]
    public void Late_Withdraw_changes_neither_a_final_vote_nor_a_restored_one()
    {
        var b = CreatePrepared();
        Assert.Equal(["coordinator ← Vote Yes", "coordinator ← Final"], Ask(b, LockTurn.InOrder));
        Assert.Empty(b.Receive("coordinator", Withdraw));
        Assert.Empty(Create("b", TwoPhase, [b.LastForcedRecord!]).Receive("coordinator", Withdraw));
    }

    [Fact]
    public void Failed_withdrawal_ends_as_an_abort()
    {
        var b = CreatePrepared();
        var vote = b.LastForcedRecord!;
        b.Receive("coordinator", Withdraw);
        b.CompleteForcedWrite();
        Assert.Equal(["restart"], b.FailForcedWrite());

        b = Create("b", TwoPhase, [vote, b.LastForcedRecord!]);
        Assert.Equal(["decided Abort", "undo 1 bytes"], b.StartEffects);
        Assert.Equal([$"coordinator ← Vote No ({Interrupted})"], Ask(b, LockTurn.InOrder));
    }

    [Theory]
    [InlineData(4_000, true)]
    [InlineData(1_000, false)]
    [InlineData(10, false, 10_000)]
    public void Vote_timeout_is_a_conflict_if_earlier_turns_have_left_less_than_a_lock_wait(
        int wait, bool isConflict, int lockWait = 5_000)
    {
        var options = new CommitOptions { LockWait = lockWait };
        var machine = TransactionStateMachineFactory.Create(
            new(new("root", 1, 1), TransactionRole.Coordinator), TwoPhase, options, [], mayBegin: true, () => 1);
        var coordinator = new TransactionStateMachineProbe(machine) { Plan = LockPlan.Optimistic };
        coordinator.Submit(TwoPhase);
        coordinator.Receive("a", Busy);
        coordinator.Wait(wait);
        coordinator.Receive("a", Final);
        coordinator.Wait(wait);
        coordinator.Receive("b", Final);
        List<Effect> effects = [];

        // The clock of the probe begins at 10 s.
        machine.Step(new TransactionInput.Tick(), new Common.Now(20_000, 20_000), effects);

        var outcome = Assert.Single(effects.OfType<TransactionEffect.Completed>()).Outcome;
        Assert.Equal(
            isConflict ? ["c Conflict"] : [],
            Assert.IsType<SubmissionOutcome.Aborted>(outcome).Votes.Select(v => $"{v.Participant} {v.Cause}"));
    }

    [Fact]
    public void Participant_aborts_if_its_turn_never_comes()
    {
        var b = Create("b", TwoPhase);
        Ask(b, LockTurn.Try);
        Assert.Equal(["coordinator ← Busy"], b.ReceiveResourceVote(TransactionVote.Conflict("locked")));
        Assert.Equal(["force abort (its turn did not come within 10000 ms)"], b.Wait());
    }

    [Fact]
    public void Deferral_proves_no_abort_after_a_loss_of_records()
    {
        var grain = Create("b", CommitProtocol.ThreePhase, [Deferral], mayHaveLost: true);
        Assert.Equal(["a ← Undecided"], grain.Receive("a", new TransactionMessage.StateRequest()));
    }

    [Theory]
    [InlineData(false, "coordinator ← Inquiry")]
    [InlineData(true, "decided Abort")]
    public void Database_with_a_deferral_is_listed_and_in_doubt_until_it_has_completed_the_abort(bool done, string step)
    {
        var announced = new TransactionRecord.Announced(CreateDescriptor(TwoPhase), new byte[1]);
        var completion = new TransactionRecord.Decided(Decision.Abort, null, Interrupted) { IsDeferred = true };
        TransactionRecord[] records = done ? [announced, Deferral, completion] : [announced, Deferral];
        var last = new ArrayBufferWriter<byte>();
        TransactionRecordCodec.Encode(last, new(new("root", 1, 1), ParseRole("postgres.b"), records[^1]));

        Assert.Equal(!done, TransactionRecordCodec.LeavesUnfinished(last.WrittenMemory));
        Assert.Equal([step], Create("postgres.b", TwoPhase, records, mayHaveLost: true).StartEffects);
    }

    private static string[] Ask(TransactionStateMachineProbe role, LockTurn turn, CommitProtocol protocol = TwoPhase)
    {
        var request = new TransactionMessage.Prepare(CreateDescriptor(protocol), new byte[1]) { Turn = turn };
        return role.Receive("coordinator", request);
    }

    private static TransactionStateMachineProbe CreatePrepared()
    {
        var b = Create("b", TwoPhase);
        Ask(b, LockTurn.Try);
        Assert.Equal([ForceVote], b.ReceiveResourceVote(TransactionVote.Yes));
        Assert.Equal(["coordinator ← Vote Yes"], b.CompleteForcedWrite());
        return b;
    }

    private static TransactionStateMachineProbe Create(
        string role, CommitProtocol protocol, TransactionRecord[]? records = null, bool mayHaveLost = false)
    {
        var machine = TransactionStateMachineFactory.Create(
            new(new("root", 1, 1), ParseRole(role)), protocol, new(), records ?? [], mayBegin: true, () => 1,
            mayHaveLost: mayHaveLost);
        return new(machine) { Plan = LockPlan.Optimistic };
    }
}

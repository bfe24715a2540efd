using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.TwoPhase;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests that a caller can shorten the timeouts of the servers, but not extend them.</summary>
public sealed class TransactionTimeoutTests
{
    [Theory]
    [InlineData(0, 10_000)]
    [InlineData(700, 700)]
    [InlineData(60_000, 10_000)]
    public void Coordinator_uses_the_requested_vote_timeout_up_to_its_own_limit(int wanted, int waits)
    {
        var coordinator = new TwoPhaseCoordinator(FailureFreeTransaction.Id, FailureFreeTransaction.Options, [], mayBegin: true);
        var effects = new List<Effect>();
        coordinator.Step(new TransactionInput.Start(), new Common.Now(0, 0), effects);
        coordinator.Step(new TransactionInput.Submit(Request(0, wanted)), new Common.Now(0, 0), effects);
        coordinator.Step(new TransactionInput.Tick(), new Common.Now(waits - 1, 0), effects);
        Assert.Null(coordinator.Decision);
        coordinator.Step(new TransactionInput.Tick(), new Common.Now(waits, 0), effects);
        Assert.Equal(Decision.Abort, coordinator.Decision);
        Assert.Contains(effects, e => e is TransactionEffect.Completed { Outcome: SubmissionOutcome.Aborted a } && a.Reason.StartsWith($"no vote within {waits} ms", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData(0, 5_000)]
    [InlineData(300, 300)]
    [InlineData(60_000, 5_000)]
    public void Resource_uses_the_requested_lock_timeout_up_to_the_participants_limit(int wanted, int waits)
    {
        var coordinator = new TwoPhaseCoordinator(FailureFreeTransaction.Id, FailureFreeTransaction.Options, [], mayBegin: true);
        var effects = new List<Effect>();
        coordinator.Step(new TransactionInput.Start(), new Common.Now(0, 0), effects);
        coordinator.Step(new TransactionInput.Submit(Request(wanted, 0)), new Common.Now(0, 0), effects);
        var question = effects.OfType<TransactionEffect.Send>().First().Envelope;
        var p = new TransactionStateMachineProbe(new TwoPhaseParticipant(FailureFreeTransaction.Id, A, FailureFreeTransaction.Options, []));
        Assert.Equal([$"prepare 1 bytes, locks {waits} ms"], p.Receive("coordinator", question.Message));
        Assert.Equal(waits + FailureFreeTransaction.Options.ResourcePatience, p.TimeUntilDeadline);
    }

    [Theory]
    [InlineData(-1, 0)]
    [InlineData(0, -1)]
    [InlineData(TransactionRequest.MaxTimeout + 1, 0)]
    [InlineData(0, TransactionRequest.MaxTimeout + 1)]
    public void Requested_timeouts_out_of_range_are_rejected(int lockWait, int voteTimeout) => Assert.Throws<FormatException>(() => Request(lockWait, voteTimeout));

    private static TransactionRequest Request(int lockWait, int voteTimeout) =>
        new(CommitProtocol.TwoPhase, new[] { A, B }.ToDictionary(p => p, _ => (ReadOnlyMemory<byte>)new byte[] { 1 })) { LockWait = lockWait, VoteTimeout = voteTimeout };
}

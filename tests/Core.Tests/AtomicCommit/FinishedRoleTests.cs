using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.PaxosCommit;

namespace GrainKeeper.Core.Tests.AtomicCommit;

public sealed class FinishedRoleTests
{
    public static TheoryData<CommitProtocol, VoteKind> Runs()
    {
        var runs = new TheoryData<CommitProtocol, VoteKind>();
        foreach (var protocol in Enum.GetValues<CommitProtocol>().Where(p => p != 0))
        {
            runs.Add(protocol, VoteKind.Yes);
            runs.Add(protocol, VoteKind.No);
            runs.Add(protocol, VoteKind.ReadOnly);
        }

        return runs;
    }

    [Theory]
    [MemberData(nameof(Runs))]
    public void Restored_role_answers_late_messages_like_its_state_machine(CommitProtocol protocol, VoteKind kind)
    {
        var vote = new TransactionVote(kind, kind == VoteKind.No ? "too low" : string.Empty);
        var acceptors = protocol == CommitProtocol.PaxosCommit ? 3 : 0;
        var run = new FailureFreeTransaction(protocol, 2, acceptors, new() { [2] = vote });
        run.Run();
        var operations = run.Participants.ToDictionary(p => p, _ => ReadOnlyMemory<byte>.Empty);
        var request = new TransactionRequest(protocol, operations, acceptors);
        TransactionMessage[] others =
        [
            new TransactionMessage.Inquiry(request.Descriptor), new TransactionMessage.StateRequest(),
            new TransactionMessage.Elect(), new TransactionMessage.Phase1A(new Ballot(1, 1, 1), request.Descriptor),
            new TransactionMessage.Decide(Decision.Commit), new TransactionMessage.Decide(Decision.Abort),
        ];

        Assert.Equal(3 + acceptors, run.Machines.Count());
        foreach (var machine in run.Machines)
        {
            var bytes = new ArrayBufferWriter<byte>();
            machine.Summarize().Encode(bytes);
            var key = new TransactionRoleKey(machine.Id, machine.Self);
            var state = FinishedRole.Decode(bytes.WrittenMemory);
            var restored = TransactionStateMachineFactory.Restore(key, state, FailureFreeTransaction.Options);
            var messages = run.Messages.Where(m => m.To == machine.Self).Select(m => (m.From, m.Message))
                .Concat(others.Select(m => (TransactionRole.Of(run.Participants[0]), m)));

            Assert.Equal((machine.NextDeadline, machine.Decision), (restored.NextDeadline, restored.Decision));
            var submit = new TransactionInput.Submit(request);
            Assert.Equal(Step(machine, submit), Step(restored, submit));
            foreach (var (from, message) in messages.Where(m => m.Item1.Kind != TransactionRoleKind.Acceptor))
            {
                var input = new TransactionInput.MessageReceived(from, message);
                Assert.Equal(Step(machine, input), Step(restored, input));
            }
        }
    }

    private static string[] Step(TransactionStateMachine machine, TransactionInput input)
    {
        var effects = new List<Effect>();
        machine.Step(input, new Now(1_000, 1_000), effects);
        return [.. effects.Select(effect => effect switch
        {
            TransactionEffect.Trace trace => trace.Entry.What,
            TransactionEffect.Completed { Outcome: SubmissionOutcome.Aborted a } => a.Reason + string.Concat(a.Votes),
            _ => effect.GetType().Name,
        })];
    }
}

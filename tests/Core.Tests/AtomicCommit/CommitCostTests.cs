using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using Xunit.Abstractions;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>
/// Counts the messages and forced writes of a commit without failures, and compares them with Gray and Lamport (Consensus on Transaction Commit,
/// 2006). The paper counts all messages up to and including Commit, but no acknowledgements. Two differences add messages here. In the paper a
/// participant starts the transaction; here a caller starts it, so all N participants receive a request. In the paper the leader runs beside an
/// acceptor; here it runs separately.
/// </summary>
public sealed class CommitCostTests(ITestOutputHelper output)
{
    [Fact]
    public void Two_phase_commit_message_and_write_counts_match_the_formulas_of_Gray_and_Lamport()
    {
        foreach (var n in new[] { 1, 2, 5, 10 })
        {
            var circle = Committed(CommitProtocol.TwoPhase, n, 0);
            var (messages, forced) = CountUntilCommit(circle, n, 0, paperMessages: (3 * n) - 1, paperForced: n + 1);

            // In the paper, the first participant's BeginCommit replaces its Prepare and its vote, which saves one message.
            Assert.Equal((3 * n) - 1 + 1, messages);
            Assert.Equal(n + 1, forced);

            // Not in the paper: each participant forces the commit before it acknowledges.
            Assert.Equal(4 * n, circle.Messages.Count);
            Assert.Equal((2 * n) + 1, circle.Forced.Count);
        }
    }

    [Fact]
    public void Paxos_Commit_message_and_write_counts_match_the_formulas_of_Gray_and_Lamport()
    {
        foreach (var (n, f) in new[] { (1, 0), (2, 1), (5, 0), (5, 1), (5, 2), (10, 1) })
        {
            var circle = Committed(CommitProtocol.PaxosCommit, n, (2 * f) + 1);
            var (messages, forced) = CountUntilCommit(circle, n, f, paperMessages: ((n + 1) * (f + 3)) - 4, paperForced: n + f + 1);

            // The paper has two messages fewer: BeginCommit is sent with the first participant's vote to the leader's acceptor, and that acceptor's
            // answer needs no message.
            Assert.Equal(((n + 1) * (f + 3)) - 4 + 2, messages);
            Assert.Equal(n + f + 1, forced);

            // Not in the paper: participants force and acknowledge the commit. Then all acceptors store the decision, acknowledge it, and receive Forget.
            var acceptors = (2 * f) + 1;
            Assert.Equal(messages + n + (3 * acceptors), circle.Messages.Count);
            Assert.Equal(forced + n + acceptors, circle.Forced.Count);
        }
    }

    /// <summary>
    /// The example of the paper: five participants, one fault, the leader beside the first participant and the acceptors beside the first ones.
    /// Messages within a process are not counted.
    /// </summary>
    [Fact]
    public void Message_counts_with_colocated_roles_match_Gray_and_Lamport()
    {
        Assert.Equal(12, BesideEachOther(Committed(CommitProtocol.TwoPhase, 5, 0)));
        Assert.Equal(17, BesideEachOther(Committed(CommitProtocol.PaxosCommit, 5, 3)));
        Assert.Equal(12, BesideEachOther(Committed(CommitProtocol.PaxosCommit, 5, 1)));
        Assert.Equal(20, BesideEachOther(Committed(CommitProtocol.ThreePhase, 5, 0)));

        static int BesideEachOther(FailureFreeTransaction circle) => circle.Messages.Count(m =>
            m.Message is not (TransactionMessage.Ack or TransactionMessage.Done or TransactionMessage.Forget) && Place(circle, m.From) != Place(circle, m.To));

        static int Place(FailureFreeTransaction circle, TransactionRole transactionRole) => transactionRole.Kind switch
        {
            TransactionRoleKind.Participant => circle.Participants.ToList().IndexOf(transactionRole.Participant),
            TransactionRoleKind.Acceptor => transactionRole.Number - 1,
            _ => 0,
        };
    }

    [Fact]
    public void Three_phase_commit_needs_one_more_round_and_one_more_write_per_participant()
    {
        foreach (var n in new[] { 1, 2, 5, 10 })
        {
            var circle = Committed(CommitProtocol.ThreePhase, n, 0);
            var (messages, forced) = CountUntilCommit(circle, n, 0, paperMessages: null, paperForced: null);
            Assert.Equal(5 * n, messages);
            Assert.Equal((2 * n) + 1, forced);
            Assert.Equal(7 * n, circle.Messages.Count);
            Assert.Equal((3 * n) + 1, circle.Forced.Count);
        }
    }

    [Fact]
    public void Read_only_participant_needs_two_messages_and_no_forced_write_in_2PC()
    {
        var circle = new FailureFreeTransaction(CommitProtocol.TwoPhase, 5, votes: new() { [1] = TransactionVote.ReadOnly, [4] = TransactionVote.ReadOnly });
        circle.Run();
        Assert.IsType<SubmissionOutcome.Committed>(circle.Outcome);
        Assert.Equal((5 * 2) + (3 * 2), circle.Messages.Count);
        Assert.Equal((3 * 2) + 1, circle.Forced.Count);
    }

    [Fact]
    public void Read_only_transaction_forces_one_log_record()
    {
        var circle = new FailureFreeTransaction(CommitProtocol.TwoPhase, 2, votes: new() { [1] = TransactionVote.ReadOnly, [2] = TransactionVote.ReadOnly });
        circle.Run();
        Assert.IsType<SubmissionOutcome.Committed>(circle.Outcome);
        Assert.Equal(4, circle.Messages.Count);
        Assert.Single(circle.Forced);
    }

    [Fact]
    public void Coordinator_never_forces_a_log_write_for_an_abort()
    {
        foreach (var protocol in Enum.GetValues<CommitProtocol>())
        {
            var circle = new FailureFreeTransaction(protocol, 3, protocol == CommitProtocol.PaxosCommit ? 3 : 0, new() { [2] = TransactionVote.No("too poor") });
            circle.Run();
            var aborted = Assert.IsType<SubmissionOutcome.Aborted>(circle.Outcome);
            Assert.Equal([new AbortVote(new ParticipantId("p02"), "too poor")], aborted.Votes);
            Assert.DoesNotContain(circle.Forced, e => e.Role == TransactionRole.Coordinator);
            Assert.All(circle.ParticipantMachines, p => Assert.Equal(ParticipantState.Aborted, p.State));
        }
    }

    private static FailureFreeTransaction Committed(CommitProtocol protocol, int participants, int acceptors)
    {
        var circle = new FailureFreeTransaction(protocol, participants, acceptors);
        circle.Run();
        Assert.IsType<SubmissionOutcome.Committed>(circle.Outcome);
        Assert.All(circle.ParticipantMachines, p => Assert.Equal(ParticipantState.Committed, p.State));
        return circle;
    }

    private (int Messages, int Forced) CountUntilCommit(FailureFreeTransaction circle, int n, int f, int? paperMessages, int? paperForced)
    {
        var messages = circle.CountsAtOutcome.Messages + circle.Messages.Count(m => m.Message is TransactionMessage.Decide);
        output.WriteLine(
            $"N={n,2} F={f}: to the Commit messages {messages,3} messages (paper {paperMessages?.ToString() ?? "-",3}), {circle.CountsAtOutcome.Forced,2} forced writes (paper {paperForced?.ToString() ?? "-",2}); "
            + $"until all is forgotten {circle.Messages.Count,3} and {circle.Forced.Count,2}");
        return (messages, circle.CountsAtOutcome.Forced);
    }
}

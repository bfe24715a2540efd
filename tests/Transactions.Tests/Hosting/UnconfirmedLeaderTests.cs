using System.Collections.Concurrent;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Transactions.Tests.Hosting;

public sealed class UnconfirmedLeaderTests
{
    [Fact]
    public async Task Coordinator_without_records_presumes_an_abort_only_after_a_quorum_has_confirmed_its_leader()
    {
        await using var harness = new TransactionHostHarness();
        var id = await harness.AllotAsync();
        harness.Replace("home");
        var (reads, sent) = (0, new ConcurrentQueue<TransactionMessage>());
        harness.LogOf("home").FailsRead = () => Interlocked.Increment(ref reads) > 0;
        harness.DropsMessage = IsAnswer;
        var account = new ParticipantId("account.a");
        var inquiry = new TransactionMessage.Inquiry(new TransactionDescriptor(CommitProtocol.TwoPhase, [account], 0));

        harness.Send(
            new(CommitProtocol.TwoPhase, new(id, TransactionRole.Of(account), TransactionRole.Coordinator, inquiry)),
            null);
        await Eventually.Is(() => Volatile.Read(ref reads) > 1 || !sent.IsEmpty, "a repeated read");
        Assert.Empty(sent);

        harness.LogOf("home").FailsRead = null;
        await Eventually.Is(() => !sent.IsEmpty, "the answer");
        Assert.Equal([new TransactionMessage.Decide(Decision.Abort)], sent);

        bool IsAnswer(TransactionDelivery delivery)
        {
            if (delivery.Envelope.From != TransactionRole.Coordinator)
            {
                return false;
            }

            sent.Enqueue(delivery.Envelope.Message);
            return true;
        }
    }
}

using System.Collections.Concurrent;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Replica.Transactions.Hosting;

namespace GrainKeeper.Transactions.Tests.Hosting;

/// <summary>Tests the choices of a host that affect only the speed of transactions.</summary>
public sealed class CommitPaceTests
{
    private readonly ConcurrentQueue<TransactionDelivery> _sent = new();

    [Fact]
    public async Task Only_an_awaited_participant_hurries_its_commit_record_and_its_acknowledgement()
    {
        await using var harness = new TransactionHostHarness { DropsMessage = delivery => !Note(delivery) };
        var payloads = new Dictionary<ParticipantId, ReadOnlyMemory<byte>>
        {
            [new("account.a")] = "-1"u8.ToArray(),
            [new("account.b")] = "1"u8.ToArray(),
        };
        var request = new TransactionRequest(CommitProtocol.TwoPhase, payloads) { Awaited = ["account.a"] };
        var records = new ConcurrentQueue<string>();
        harness.LogOf("a").FaultOf = harness.LogOf("b").FaultOf = entry =>
        {
            if (entry.IsAwaited)
            {
                records.Enqueue($"{entry.Role} {entry.Record.GetType().Name}");
            }

            return LogFault.None;
        };

        Assert.Equal(TransactionStatus.Committed, (await harness.RunAsync(await harness.AllotAsync(), request)).Status);
        await harness.WaitUntilIdleAsync();

        Assert.Equal(["account.a Decided"], records);
        var acknowledgements = _sent.Where(delivery => delivery.Envelope.Message is TransactionMessage.Ack)
            .Select(delivery => ($"{delivery.Envelope.From}", delivery.MayWait));
        Assert.Equal([("account.a", false), ("account.b", true)], acknowledgements.Distinct().Order());
    }

    [Fact]
    public async Task Coordinator_asks_trees_in_order_while_most_transactions_find_them_busy()
    {
        await using var harness = new TransactionHostHarness { DropsMessage = Note };
        for (var i = 0; i < TreeContention.Threshold; i++)
        {
            Assert.Equal(LockTurn.Try, await BeginAsync(harness, isBusy: true));
        }

        for (var i = 1; i < TreeContention.SampleInterval; i++)
        {
            Assert.Equal(LockTurn.InOrder, await BeginAsync(harness, isBusy: false));
        }

        Assert.Equal(LockTurn.Try, await BeginAsync(harness, isBusy: false));
        Assert.Equal(LockTurn.Try, await BeginAsync(harness, isBusy: false));
    }

    [Fact]
    public async Task Coordinator_asks_trees_at_once_while_only_half_of_the_transactions_find_them_busy()
    {
        await using var harness = new TransactionHostHarness { DropsMessage = Note };
        for (var i = 0; i < 4 * TreeContention.Threshold; i++)
        {
            Assert.Equal(LockTurn.Try, await BeginAsync(harness, isBusy: i % 2 == 0));
        }
    }

    /// <summary>Runs a transaction that the first of two trees refuses. Returns how that tree was asked.</summary>
    private async Task<LockTurn> BeginAsync(TransactionHostHarness harness, bool isBusy)
    {
        var (id, first) = (await harness.AllotAsync(), TransactionRole.Of(new ParticipantId("tree.a")));
        var payloads = new Dictionary<ParticipantId, ReadOnlyMemory<byte>>
        {
            [first.Participant] = new byte[1],
            [new("tree.b")] = new byte[1],
        };
        var request = new TransactionRequest(CommitProtocol.TwoPhase, payloads);
        await harness.Home.Submissions.SubmitAsync(id, request, 0);
        if (isBusy)
        {
            Answer(new TransactionMessage.LockReport(LockStatus.Busy));
        }

        Answer(new TransactionMessage.Voted(TransactionVote.No("refused")));
        Assert.Equal(TransactionStatus.Aborted, (await harness.RunAsync(id, request)).Status);
        return ((TransactionMessage.Prepare)_sent.First(delivery => delivery.Envelope.Id == id).Envelope.Message).Turn;

        void Answer(TransactionMessage message) => harness.Home.TryDeliver(
            [new(CommitProtocol.TwoPhase, new(id, first, TransactionRole.Coordinator, message))], 1);
    }

    private bool Note(TransactionDelivery delivery)
    {
        _sent.Enqueue(delivery);
        return true;
    }
}

using GrainKeeper.Contracts.Peers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Grains.Transactions;

namespace GrainKeeper.Transactions.Tests.Hosting;

public sealed class CommitBatchOrderTests
{
    private const int Long = 600_000;
    private readonly List<(int Sender, long Number)> _received = [];

    [Theory]
    [InlineData(3, 5, 8)]
    [InlineData(8, 5, 3)]
    [InlineData(5, 3, 8)]
    [InlineData(3, 8, 5)]
    public async Task Batches_are_handled_in_the_order_in_which_they_were_sent(int first, int second, int third)
    {
        var before = new Dictionary<int, long> { [3] = 0, [5] = 3, [8] = 5 };
        await ReceiveAsync(Long, [.. new[] { first, second, third }.Select(number => Batch(number, before[number]))]);
        Assert.Equal([(1, 3), (1, 5), (1, 8)], _received);
    }

    [Fact]
    public async Task Batch_whose_predecessor_is_lost_is_handled_after_the_limit()
    {
        await ReceiveAsync(1, Batch(2, after: 1), Batch(3, after: 2));
        Assert.Equal([(1, 2), (1, 3)], _received.Order());
    }

    [Fact]
    public async Task Senders_do_not_wait_for_each_other_and_an_earlier_version_waits_for_nothing()
    {
        var (other, earlier) = (Batch(7, after: 0) with { Sender = 2 }, Batch(0, after: 0) with { Sender = 3 });
        await ReceiveAsync(Long, Batch(2, after: 1), other, earlier, Batch(1, after: 0));
        Assert.Equal([(2, 7), (3, 0), (1, 1), (1, 2)], _received);
    }

    [Fact]
    public async Task Numbers_begin_again_after_a_restart_of_the_sender()
    {
        await ReceiveAsync(Long, Batch(90, after: 0) with { SenderIncarnation = 4 }, Batch(2, after: 1), Batch(1, 0));
        Assert.Equal([(1, 90), (1, 1), (1, 2)], _received);
    }

    private static CommitBatch Batch(long number, long after) =>
        new(1, 1, 0, [], []) { Number = number, After = after };

    /// <summary>Passes the batches in one turn of a scheduler that runs one task at a time, like a grain's.</summary>
    private async Task ReceiveAsync(int maxWait, params CommitBatch[] batches)
    {
        var order = new CommitBatchOrder(Receive, maxWait);
        var outcomes = await Task.Factory.StartNew(
            () => Task.WhenAll(Array.ConvertAll(batches, order.ReceiveAsync)),
            CancellationToken.None,
            TaskCreationOptions.None,
            new ConcurrentExclusiveSchedulerPair().ExclusiveScheduler).Unwrap();
        Assert.All(outcomes, outcome => Assert.Equal(PeerBatchOutcome.Accepted, outcome));

        PeerBatchOutcome Receive(CommitBatch batch)
        {
            _received.Add((batch.Sender, batch.Number));
            return PeerBatchOutcome.Accepted;
        }
    }
}

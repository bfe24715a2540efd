using GrainKeeper.Contracts.Peers;
using GrainKeeper.Grains.Peers;

namespace GrainKeeper.Cluster.Tests.Peers;

public sealed class PeerLinkTests
{
    private static readonly Task<PeerBatchAck> Silence = new TaskCompletionSource<PeerBatchAck>().Task;

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [Trait("Tier", "Full")]
    public async Task Messages_arrive_once_and_in_order_despite_lost_and_duplicated_calls(int seed)
    {
        const int Messages = 20_000;
        await using var rig = new PeerLinkHarness();
        var random = new Random(seed);
        PeerBatch? before = null;
        rig.Wire = async batch =>
        {
            await Task.Yield();
            if (before is not null && random.Next(10) == 0)
            {
                // Delivers a copy of an earlier call that was delayed for a long time.
                await rig.Deliver(before);
            }

            before = batch;
            switch (random.Next(10))
            {
                case 0:
                    throw new TimeoutException("the call was lost");
                case 1:
                    await rig.Deliver(batch);
                    throw new InvalidOperationException("the answer was lost");
                case 2:
                    await rig.Deliver(batch);
                    return await Silence;
                case 3:
                    return new PeerBatchAck(PeerBatchOutcome.NotReady, 70, "busy");
                case 4:
                    await rig.Deliver(batch);
                    return await rig.Deliver(batch);
                default:
                    return await rig.Deliver(batch);
            }
        };
        for (var i = 0; i < Messages; i += 500)
        {
            rig.Send(i, 500);
            await Task.Yield();
        }

        await rig.ReceiveAsync(Messages);
        Assert.Equal(Enumerable.Range(0, Messages), rig.Received);
        Assert.Equal((0, 0), (rig.Lost.Count, rig.NewLinks));
    }

    [Fact]
    public async Task Link_breaks_when_the_peer_goes_down_and_drops_pending_messages()
    {
        await using var rig = new PeerLinkHarness(new PeerLinkOptions { CallTimeout = 60_000, BatchTimeout = 60_000 });
        rig.Send(0, 10);
        await rig.ReceiveAsync(10);
        rig.Wire = _ => Silence;
        rig.Send(10, 10);
        rig.Down();
        await rig.BreakAsync();
        Assert.Contains("its connection dropped", Assert.Single(rig.Lost), StringComparison.Ordinal);

        rig.Wire = rig.Deliver;
        rig.Up();
        rig.Send(20, 10);
        await rig.ReceiveAsync(20);
        Assert.Equal([.. Enumerable.Range(0, 10), .. Enumerable.Range(20, 10)], rig.Received);
        Assert.Equal((1, 1L), (rig.NewLinks, rig.Breaks));
    }

    [Fact]
    public async Task Restart_of_the_receiver_breaks_the_link()
    {
        await using var rig = new PeerLinkHarness();
        rig.Send(0, 10);
        await rig.ReceiveAsync(10);
        rig.RestartReceiver();

        // Sends only one message: it may break the link, and a new link would deliver any further messages.
        rig.Send(10, 1);
        await rig.BreakAsync();
        Assert.Contains("it has lost earlier batches", Assert.Single(rig.Lost), StringComparison.Ordinal);
        rig.Send(20, 10);
        await rig.ReceiveAsync(20);
        Assert.Equal([.. Enumerable.Range(0, 10), .. Enumerable.Range(20, 10)], rig.Received);
    }

    [Fact]
    public async Task Unreadable_batch_breaks_the_link_and_is_discarded()
    {
        await using var rig = new PeerLinkHarness();
        rig.Send(0, 10);
        await rig.ReceiveAsync(10);
        rig.Send(-1, 1);
        await rig.BreakAsync();
        Assert.Contains("it refuses: a message cannot be read: no number", Assert.Single(rig.Lost), StringComparison.Ordinal);
        rig.Send(20, 10);
        await rig.ReceiveAsync(20);
        Assert.Equal([.. Enumerable.Range(0, 10), .. Enumerable.Range(20, 10)], rig.Received);
    }

    [Fact]
    public async Task Link_breaks_when_more_than_MaxQueuedBytes_are_queued()
    {
        await using var rig = new PeerLinkHarness(new PeerLinkOptions { CallTimeout = 60_000, BatchTimeout = 60_000, MaxBatchBytes = 1024, MaxQueuedBytes = 10_000 });
        rig.Wire = _ => Silence;
        rig.Send(0, 2_000);
        await rig.BreakAsync();
        Assert.Contains("more than 10000 bytes wait", rig.Lost.First(), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Link_breaks_when_the_peer_stays_down_longer_than_ConnectTimeout()
    {
        await using var rig = new PeerLinkHarness();
        rig.Down();
        rig.Send(0, 1);
        await rig.BreakAsync();
        Assert.Contains("it has been down for at least", Assert.Single(rig.Lost), StringComparison.Ordinal);
        rig.Up();
        rig.Send(1, 1);
        await rig.ReceiveAsync(1);
        Assert.Equal([1], rig.Received);
    }

    [Fact]
    public async Task Receiver_accepts_each_batch_of_the_newest_link_once_and_in_order()
    {
        await using var rig = new PeerLinkHarness();
        async Task<PeerBatchOutcome> Give(long incarnation, long link, long number, byte value) =>
            (await rig.Deliver(new PeerBatch(1, incarnation, link, number, 1, [0, 0, 0, 4, 0, 0, 0, value], 0, PeerLinkHarness.ProofOf(incarnation)))).Outcome;

        Assert.Equal(PeerBatchOutcome.Reset, await Give(5, 2, 2, 1));
        Assert.Equal(PeerBatchOutcome.Accepted, await Give(5, 2, 1, 2));
        Assert.Equal(PeerBatchOutcome.Accepted, await Give(5, 2, 1, 3));
        Assert.Equal(PeerBatchOutcome.Reset, await Give(5, 2, 3, 4));
        Assert.Equal(PeerBatchOutcome.Accepted, await Give(5, 2, 2, 5));
        Assert.Equal(PeerBatchOutcome.Reset, await Give(5, 1, 3, 6));
        Assert.Equal(PeerBatchOutcome.Reset, await Give(4, 9, 1, 7));
        Assert.Equal(PeerBatchOutcome.Accepted, await Give(6, 1, 1, 8));
        Assert.Equal(PeerBatchOutcome.Reset, await Give(5, 2, 3, 9));
        Assert.Equal([2, 5, 8], rig.Received);
    }

    [Fact]
    public async Task Receiver_accepts_a_restarted_sender_with_a_lower_incarnation_after_a_pause()
    {
        await using var rig = new PeerLinkHarness();
        async Task<PeerBatchOutcome> Give(long incarnation, long number, byte value) =>
            (await rig.Deliver(new PeerBatch(1, incarnation, 1, number, 1, [0, 0, 0, 4, 0, 0, 0, value], 0, PeerLinkHarness.ProofOf(incarnation)))).Outcome;

        Assert.Equal(PeerBatchOutcome.Accepted, await Give(3_600_000, 1, 1));

        // While the known incarnation is active, the batch may be a delayed message of an earlier incarnation.
        Assert.Equal(PeerBatchOutcome.Reset, await Give(40_000, 1, 2));
        rig.Pass(1_000);
        Assert.Equal(PeerBatchOutcome.Accepted, await Give(40_000, 1, 3));
        rig.Pass(1_000);
        Assert.Equal(PeerBatchOutcome.Reset, await Give(3_600_000, 2, 4));
        Assert.Equal(PeerBatchOutcome.Reset, await Give(3_600_000, 1, 5));
        Assert.Equal(PeerBatchOutcome.Accepted, await Give(40_000, 2, 6));
        Assert.Equal([1, 3, 6], rig.Received);
    }

    [Theory]
    [InlineData(40_000)]
    [InlineData(3_600_000)]
    [InlineData(10L * 365 * 24 * 3_600_000)]
    public async Task Sender_raises_its_incarnation_until_the_receiver_accepts_it(long known)
    {
        await using var rig = new PeerLinkHarness();

        // The receiver rejects incarnations below the known one, like a server that orders the incarnations of its peers by clock time.
        rig.Wire = batch => batch.SenderIncarnation < known ? Task.FromResult(new PeerBatchAck(PeerBatchOutcome.Reset, 70, "a newer link is known")) : rig.Deliver(batch);
        rig.Send(0, 10);
        await rig.ReceiveAsync(10);
        rig.Send(10, 10);
        await rig.ReceiveAsync(20);
        Assert.Equal(Enumerable.Range(0, 20), rig.Received);
        Assert.Empty(rig.Lost);
    }

    [Theory]
    [InlineData(1, 5, 5, PeerBatchOutcome.Accepted)]
    [InlineData(1, 5, 6, PeerBatchOutcome.Refused)]
    [InlineData(1, 6, 5, PeerBatchOutcome.Refused)]
    [InlineData(2, 5, 5, PeerBatchOutcome.Refused)]
    [InlineData(3, 5, 5, PeerBatchOutcome.NotReady)]
    internal async Task Batch_needs_the_proof_of_another_listed_server(
        int sender, long incarnation, long proven, PeerBatchOutcome outcome)
    {
        await using var rig = new PeerLinkHarness();
        await rig.Deliver(new PeerBatch(1, 5, 1, 0, 0, [], 0, PeerLinkHarness.ProofOf(5)));
        var proof = PeerLinkHarness.ProofOf(proven, sender);

        var answer = await rig.Deliver(new PeerBatch(sender, incarnation, 1, 1, 1, [0, 0, 0, 4, 0, 0, 0, 7], 0, proof));

        Assert.Equal((outcome, outcome == PeerBatchOutcome.Accepted ? 1 : 0), (answer.Outcome, rig.Received.Count));
    }
}

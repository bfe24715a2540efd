using System.Buffers;
using System.IO.Pipelines;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Streams;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Replica;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.Peers;

/// <summary>Tests the messages between replicas over the connections of two servers.</summary>
public sealed class PeerTransportTests
{
    [Fact]
    public async Task Streams_move_to_the_other_connection_when_theirs_breaks()
    {
        await using var rig = new PeerTransportHarness();
        rig.Connect(dialler: 1);
        var (one, receivedByOne) = rig.Open(1, "root");
        var (two, receivedByTwo) = rig.Open(2, "root");
        Send(one, 2, 1);
        Send(two, 1, 1);
        await receivedByTwo.ExpectReceivedAsync(1);
        await receivedByOne.ExpectReceivedAsync(1);

        rig.Connect(dialler: 2);
        Send(one, 2, 2);
        await receivedByTwo.ExpectReceivedAsync(1, 2);
        await rig.BreakAsync();
        await receivedByOne.ExpectReceivedAsync(1, -1);
        await receivedByTwo.ExpectReceivedAsync(1, 2, -1);
        Send(one, 2, 3);
        Send(two, 1, 3);
        await receivedByTwo.ExpectReceivedAsync(1, 2, -1, 3);
        await receivedByOne.ExpectReceivedAsync(1, -1, 3);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Reading_pauses_once_for_a_replica_with_a_backlog_that_does_not_shrink()
    {
        await using var rig = new PeerTransportHarness();
        rig.Connect(dialler: 1);
        var (one, _) = rig.Open(1, "root");
        var (_, receivedByTwo) = rig.Open(2, "root");
        var (checks, receivedAt) = (0, new long[4]);
        receivedByTwo.OnReceived = sequence => receivedAt[sequence] = Environment.TickCount64;
        receivedByTwo.Backlog = () => Interlocked.Increment(ref checks) > 0;

        Send(one, 2, 1);
        await receivedByTwo.ExpectReceivedAsync(1);
        Send(one, 2, 2);
        await receivedByTwo.ExpectReceivedAsync(1, 2);
        var checksBefore = Volatile.Read(ref checks);
        Send(one, 2, 3);
        await receivedByTwo.ExpectReceivedAsync(1, 2, 3);

        // Reading has paused before message 2. It must not pause again before message 3, which would show as many further checks of the backlog.
        Assert.InRange(receivedAt[2] - receivedAt[1], 450, long.MaxValue);
        Assert.InRange(Volatile.Read(ref checks) - checksBefore, 0, 2);
    }

    [Fact]
    public async Task Restarted_or_overloaded_replica_loses_only_its_own_stream()
    {
        await using var rig = new PeerTransportHarness();
        rig.Connect(dialler: 2);
        var (one, receivedByOne) = rig.Open(1, "root");
        var (other, receivedByOther) = rig.Open(1, "other");
        var (old, _) = rig.Open(2, "root");
        var (two, receivedByTwo) = rig.Open(2, "other");
        Send(other, 2, 1);
        Send(one, 2, 1);
        await receivedByTwo.ExpectReceivedAsync(1);
        await old.DisposeAsync();
        await receivedByOne.ExpectReceivedAsync(-1);
        var (reopened, receivedByReopened) = rig.Open(2, "root");
        Send(one, 2, 2);
        Send(reopened, 1, 2);
        await receivedByReopened.ExpectReceivedAsync(2);
        await receivedByOne.ExpectReceivedAsync(-1, 2);

        receivedByReopened.HasCapacity = false;
        Send(one, 2, 3);
        await receivedByReopened.ExpectReceivedAsync(2, -1);
        await receivedByOne.ExpectReceivedAsync(-1, 2, -1);
        receivedByReopened.HasCapacity = true;
        Send(one, 2, 4);
        await receivedByReopened.ExpectReceivedAsync(2, -1, 4);
        Send(two, 1, 2);
        await receivedByOther.ExpectReceivedAsync(2);
        await receivedByTwo.ExpectReceivedAsync(1);
    }

    /// <summary>This test runs without a host. A host's pings would also send any messages that were left behind, and so hide the error.</summary>
    [Fact]
    [Trait("Tier", "Full")]
    public async Task Replicas_that_answer_at_once_neither_block_each_other_nor_leave_messages_behind()
    {
        const int Trees = 4;
        const int Rounds = 2_000;
        var options = new PeerLinkOptions { ConnectTimeout = 60_000, BatchTimeout = 60_000 };
        using var one = new PeerTransport(new ServerId(1), options, NullLogger<PeerTransport>.Instance);
        using var two = new PeerTransport(new ServerId(2), options, NullLogger<PeerTransport>.Instance);
        var (there, back) = (new Pipe(), new Pipe());
        var reading = new[] { ReadAsync(one.PeerOf(new ServerId(2)), there.Writer, back.Reader), ReadAsync(two.PeerOf(new ServerId(1)), back.Writer, there.Reader) };
        await Task.WhenAll(Enumerable.Range(0, Trees).Select(tree => Task.Run(async () =>
        {
            using var answered = new SemaphoreSlim(0);
            var asking = new PeerTransportHarness.RecordingStreamHandler { OnReceived = _ => answered.Release() };
            var answering = new PeerTransportHarness.RecordingStreamHandler();
            await using var from = new ReplicaPeers(one, $"tree{tree}", Zxid.Zero, asking);
            await using var to = new ReplicaPeers(two, $"tree{tree}", Zxid.Zero, answering);
            answering.OnReceived = sequence => Send(to, 1, sequence);
            for (var round = 1; round <= Rounds; round++)
            {
                Send(from, 2, round);
                Assert.True(await answered.WaitAsync(TimeSpan.FromSeconds(60)), $"message {round} of tree {tree} has no answer");
            }

            await answering.ExpectReceivedAsync([.. Enumerable.Range(1, Rounds).Select(r => (long)r)]);
        })));
        await there.Writer.CompleteAsync();
        await back.Writer.CompleteAsync();
        Assert.All(await Task.WhenAll(reading), Assert.Null);

        static Task<string?> ReadAsync(PeerConnection peer, PipeWriter output, PipeReader input)
        {
            var socket = peer.AddSocket(1, output, () => { });
            peer.SetActive(socket, isPeer: true);
            peer.SetActive(socket, isPeer: false);
            return peer.ReceiveAsync(socket, input, StreamMultiplexer.MaxFrame, TimeSpan.FromSeconds(60), (_, _) => default, CancellationToken.None);
        }
    }

    [Fact]
    public async Task Streams_do_not_start_on_a_connection_that_has_ended()
    {
        using var transport = new PeerTransport(new ServerId(2), new PeerLinkOptions(), NullLogger<PeerTransport>.Instance);
        var (ended, live) = (new Pipe(), new Pipe());
        var peer = transport.PeerOf(new ServerId(1));
        var socket = peer.AddSocket(1, ended.Writer, () => { });
        peer.SetActive(socket, isPeer: true);
        await peer.RemoveSocketAsync(socket, "broken");
        peer.SetActive(socket, isPeer: false);

        socket = peer.AddSocket(1, live.Writer, () => { });
        peer.SetActive(socket, isPeer: true);
        peer.SetActive(socket, isPeer: true);
        Assert.False(live.Reader.TryRead(out _));
        peer.SetActive(socket, isPeer: false);
        Assert.True(live.Reader.TryRead(out var first), "the streams begin on the connection that both servers have announced");
        Assert.Equal((byte)StreamFrameType.Begin, first.Buffer.ToArray()[2]);
        Assert.False(ended.Reader.TryRead(out _));
    }

    [Fact]
    public async Task Restarted_peer_with_a_lower_generation_can_start_new_streams()
    {
        using var transport = new PeerTransport(new ServerId(1), new PeerLinkOptions(), NullLogger<PeerTransport>.Instance);
        foreach (var generation in new[] { 100, 50 })
        {
            var (output, input) = (new Pipe(), new Pipe());
            PeerConnection.WriteFrame(input.Writer, (byte)StreamFrameType.Begin, [0, 0, 0, 0, 0, 0, 0, 1]);
            await input.Writer.CompleteAsync();
            var peer = transport.PeerOf(new ServerId(2));
            await peer.ReceiveAsync(peer.AddSocket(generation, output.Writer, () => { }), input.Reader, 100, TimeSpan.FromSeconds(60), (_, _) => default, CancellationToken.None);
            Assert.True(output.Reader.TryRead(out _), $"the streams are answered where generation {generation} has begun them");
        }
    }

    [Fact]
    public async Task Restarted_peer_with_the_same_generation_can_start_new_streams()
    {
        using var transport = new PeerTransport(new ServerId(1), new PeerLinkOptions(), NullLogger<PeerTransport>.Instance);
        var peer = transport.PeerOf(new ServerId(2));
        for (var start = 1; start <= 2; start++)
        {
            using var process = new PeerTransport(new ServerId(2), new PeerLinkOptions(), NullLogger<PeerTransport>.Instance);
            var (output, input) = (new Pipe(), new Pipe());
            var chooser = process.PeerOf(new ServerId(1));
            var chosen = chooser.AddSocket(1, input.Writer, () => { });
            chooser.SetActive(chosen, isPeer: true);
            chooser.SetActive(chosen, isPeer: false);
            await input.Writer.CompleteAsync();

            var socket = peer.AddSocket(100, output.Writer, () => { });
            await peer.ReceiveAsync(socket, input.Reader, 100, TimeSpan.FromSeconds(60), (_, _) => default, CancellationToken.None);
            Assert.True(output.Reader.TryRead(out _), $"the streams are answered after start {start}");
            await peer.RemoveSocketAsync(socket, "broken");
        }
    }

    [Fact]
    public async Task Messages_to_an_absent_peer_are_dropped_after_a_timeout()
    {
        await using var rig = new PeerTransportHarness(new PeerLinkOptions { ConnectTimeout = 100, CallTimeout = 100, BatchTimeout = 100 });
        var (one, receivedByOne) = rig.Open(1, "root");
        Send(one, 2, 1);
        await receivedByOne.ExpectReceivedAsync(-1);
        rig.Connect(dialler: 1);
        Send(one, 2, 2);
        await receivedByOne.ExpectReceivedAsync(-1, -1);
        var (_, receivedByTwo) = rig.Open(2, "root");

        // If the process pauses for a moment, this message is lost too, and is sent again.
        await Eventually.Is(
            () =>
            {
                Send(one, 2, 3);
                return !receivedByTwo.Received.IsEmpty;
            },
            "a received message");
        Assert.All(receivedByTwo.Received, received => Assert.Equal(3, received));
    }

    [Fact]
    public async Task Large_message_does_not_delay_small_messages_of_other_trees()
    {
        await using var rig = new PeerTransportHarness();
        rig.Connect(dialler: 1, capacity: 4_096);
        var (large, _) = rig.Open(1, "large");
        var (small, _) = rig.Open(1, "small");
        var (first, _) = rig.Open(1, "first");
        using var isHeldUp = new ManualResetEventSlim();
        using var goesOn = new ManualResetEventSlim();
        rig.Open(2, "first").Replica.OnReceived = _ =>
        {
            isHeldUp.Set();
            goesOn.Wait(TimeSpan.FromSeconds(60));
        };
        var order = new System.Collections.Concurrent.ConcurrentQueue<string>();
        var (_, receivedLarge) = rig.Open(2, "large");
        var (_, receivedSmall) = rig.Open(2, "small");
        receivedLarge.OnReceived = _ => order.Enqueue("large");
        receivedSmall.OnReceived = _ => order.Enqueue("small");

        // The receiver is blocked until both messages are in transit. Otherwise the large one could arrive before the small one is sent.
        Send(first, 2, 1);
        await Eventually.Is(() => isHeldUp.IsSet, "the receiver is held up");
        large.Send(new ServerId(2), new ZabEnvelope(1, 1, new ZabMessage.SnapshotChunk(0, true, new byte[20_000_000])));
        large.Flush();
        Send(small, 2, 1);
        goesOn.Set();
        await Eventually.Is(() => order.Count == 2, () => string.Join(' ', order));
        Assert.Equal(["small", "large"], order);

        // The replica was notified of the parts that had arrived.
        Assert.True(receivedLarge.Parts > 0, "no part was reported");
        Assert.Equal(0, receivedSmall.Parts);
    }

    private static void Send(ReplicaPeers peers, int to, long sequence)
    {
        peers.Send(new ServerId(to), new ZabEnvelope(1, sequence, new ZabMessage.Ack(Zxid.Zero)));
        peers.Flush();
    }
}

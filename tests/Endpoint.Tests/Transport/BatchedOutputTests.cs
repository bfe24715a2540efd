using System.Buffers;
using System.IO.Pipelines;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests outputs of several connections that are sent in one batch.</summary>
public sealed class BatchedOutputTests : IAsyncLifetime
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(30);

    private readonly List<ConnectionWithPeer> _pairs = [];

    public Task InitializeAsync() => Task.CompletedTask;

    public async Task DisposeAsync()
    {
        foreach (var pair in _pairs)
        {
            await pair.DisposeAsync();
        }
    }

    [Fact]
    public async Task First_flush_sends_all_batched_messages_to_their_own_connections()
    {
        await OpenAsync(SendBatch.MaxBatchSize + 6);
        for (var round = 0; round < 3; round++)
        {
            var messages = _pairs.Select((_, i) => Message(i + round, 100 + (i * 7))).ToArray();
            GatherAll(messages);
            Assert.True(Flush(_pairs[0]).IsCompletedSuccessfully);
            Assert.True(SpinWait.SpinUntil(() => _pairs.Take(SendBatch.MaxBatchSize).Select(p => p.Peer.Available).SequenceEqual(messages.Take(SendBatch.MaxBatchSize).Select(m => m.Length)), Limit));

            // The batch was full.
            Assert.Equal(0, _pairs[SendBatch.MaxBatchSize].Peer.Available);
            _pairs.ForEach(p => _ = Flush(p));
            for (var i = 0; i < _pairs.Count; i++)
            {
                Assert.Equal(messages[i], await _pairs[i].ReceiveAsync(messages[i].Length));
            }

            Assert.All(_pairs, p => Assert.Equal(0, p.Peer.Available));
        }
    }

    [Fact]
    public async Task Bytes_that_a_slow_peer_cannot_accept_are_sent_later_in_order()
    {
        await OpenAsync(2);
        var sent = new List<byte>();
        Task<FlushResult> flushing;
        do
        {
            var messages = new[] { Message(sent.Count, 15_000), Message(1, 10) };
            GatherAll(messages);
            sent.AddRange(messages[0]);
            flushing = Flush(_pairs[0]);
            Assert.True(Flush(_pairs[1]).IsCompletedSuccessfully);
            Assert.Equal(messages[1], await _pairs[1].ReceiveAsync(10));
        }
        while (flushing.IsCompletedSuccessfully);

        var received = await _pairs[0].ReceiveAsync(sent.Count);
        Assert.False((await flushing).IsCompleted);
        Assert.True(received.AsSpan().SequenceEqual(sent.ToArray()));
    }

    [Fact]
    public async Task Closed_connections_and_large_outputs_do_not_affect_rest_of_batch()
    {
        await OpenAsync(4);
        _pairs[0].Reset();
        _pairs[1].Connection.Abort();
        var messages = new[] { Message(0, 10), Message(1, 10), Message(2, 100_000), Message(3, 10) };
        GatherAll(messages);
        _pairs.ForEach(p => _ = Flush(p));
        Assert.Equal(messages[2], await _pairs[2].ReceiveAsync(100_000));
        Assert.Equal(messages[3], await _pairs[3].ReceiveAsync(10));
        foreach (var gone in _pairs.Take(2))
        {
            // As with any pipe, one of the next flushes reports that the connection has ended.
            var output = gone.Connection.Transport.Output;
            while (!(await output.WriteAsync(messages[0], gone.Timeout)).IsCompleted)
            {
            }
        }
    }

    private static Task<FlushResult> Flush(ConnectionWithPeer pair) => pair.Connection.Transport.Output.FlushAsync().AsTask();

    private static byte[] Message(int seed, int length)
    {
        var bytes = new byte[length];
        new Random(seed).NextBytes(bytes);
        return bytes;
    }

    private async Task OpenAsync(int count)
    {
        for (var i = 0; i < count; i++)
        {
            _pairs.Add(await ConnectionWithPeer.OpenAsync(ReceiveMode.Polled));
        }
    }

    private void GatherAll(byte[][] messages)
    {
        for (var i = 0; i < _pairs.Count; i++)
        {
            var output = Assert.IsType<SocketOutput>(_pairs[i].Connection.Transport.Output);
            output.Write(messages[i]);
            output.AddToBatch();
        }
    }
}

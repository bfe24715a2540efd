using System.Buffers;
using System.IO.Pipelines;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests the output of a connection, independently of how its socket receives.</summary>
public abstract class OutputTests(ReceiveMode receiveMode) : IAsyncLifetime
{
    private ConnectionWithPeer _pair = null!;

    private PipeWriter Output => _pair.Connection.Transport.Output;

    public async Task InitializeAsync() => _pair = await ConnectionWithPeer.OpenAsync(receiveMode);

    public async Task DisposeAsync() => await _pair.DisposeAsync();

    [Fact]
    public async Task Written_bytes_are_not_sent_before_flush()
    {
        Output.Write<byte>([1, 2]);
        Assert.Equal(2, Output.UnflushedBytes);
        Assert.Equal(0, _pair.Peer.Available);
        Output.Write<byte>([3]);
        var flushed = Output.FlushAsync(_pair.Timeout);
        Assert.True(flushed.IsCompletedSuccessfully);
        Assert.False((await flushed).IsCompleted);
        Assert.Equal([1, 2, 3], await _pair.ReceiveAsync(3));
        Assert.Equal(0, Output.UnflushedBytes);
    }

    [Theory]
    [InlineData(1, 10_000)]
    [InlineData(999, 10_000)]
    [InlineData(5_000, 1_000)]
    [InlineData(300_000, 10)]
    [Trait("Tier", "Full")]
    public async Task Output_arrives_in_order_for_every_write_size(int piece, int pieces)
    {
        var sent = new byte[piece * pieces];
        new Random(piece).NextBytes(sent);
        var receiving = _pair.ReceiveAsync(sent.Length);
        for (var i = 0; i < pieces; i++)
        {
            Output.Write(sent.AsSpan(i * piece, piece));
            if (i % 7 == 6)
            {
                Assert.False((await Output.FlushAsync(_pair.Timeout)).IsCompleted);
            }
        }

        await Output.FlushAsync(_pair.Timeout);
        Assert.Equal(sent, await receiving);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Separately_flushed_writes_of_mixed_sizes_arrive_in_order()
    {
        var random = new Random(3);
        var sent = new byte[3_000_000];
        random.NextBytes(sent);
        var receiving = _pair.ReceiveAsync(sent.Length);
        for (var at = 0; at < sent.Length;)
        {
            var length = Math.Min(random.Next(4) == 0 ? random.Next(100_000) : random.Next(300), sent.Length - at);
            Output.Write(sent.AsSpan(at, length));
            at += length;
            Assert.False((await Output.FlushAsync(_pair.Timeout)).IsCompleted);
        }

        Assert.Equal(sent, await receiving);
    }

    [Fact]
    public async Task Output_buffer_size_adapts_to_recent_flush_sizes()
    {
        Assert.InRange(Output.GetMemory().Length, 1, 1_024);
        Output.Write(new byte[20_000]);
        await Output.FlushAsync(_pair.Timeout);
        Assert.InRange(Output.GetMemory().Length, 20_000, 65_536);
        for (var i = 0; i < 10; i++)
        {
            Output.Write<byte>([1]);
            await Output.FlushAsync(_pair.Timeout);
        }

        Assert.InRange(Output.GetMemory().Length, 1, 1_024);
        Assert.InRange(Output.GetMemory(300_000).Length, 300_000, 524_288);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Completing_writer_during_pending_flush_sends_nothing_twice()
    {
        var sent = new byte[20_000_000];
        new Random(5).NextBytes(sent);
        Output.Write(sent);
        var flushing = Output.FlushAsync(_pair.Timeout).AsTask();
        Assert.False(flushing.IsCompleted);
        var completing = Output.CompleteAsync().AsTask();
        Assert.Equal(sent, await _pair.ReceiveAsync(sent.Length));
        await flushing;
        await completing;
        await _pair.Connection.DisposeAsync();
        Assert.Equal(0, await _pair.Peer.ReceiveAsync(new byte[1], _pair.Timeout));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Flush_waits_for_slow_peer_until_it_is_cancelled()
    {
        var flushing = Fill();
        Assert.False(flushing.IsCompleted);
        Output.CancelPendingFlush();
        Assert.True((await flushing.WaitAsync(_pair.Timeout)).IsCompleted);
        Output.Write<byte>([1]);
        Assert.True((await Output.FlushAsync(_pair.Timeout)).IsCompleted);
        Assert.Equal(0, Output.UnflushedBytes);
    }

    [Fact]
    public async Task Pending_flush_throws_when_caller_token_is_cancelled()
    {
        using var timeout = new CancellationTokenSource();
        var flushing = Fill(timeout.Token);
        Assert.False(flushing.IsCompleted);
        await timeout.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => flushing.WaitAsync(_pair.Timeout));
    }

    [Fact]
    public async Task Abort_ends_pending_flush()
    {
        var flushing = Fill();
        Assert.False(flushing.IsCompleted);
        _pair.Connection.Abort();
        Assert.True((await flushing.WaitAsync(_pair.Timeout)).IsCompleted);
    }

    [Fact]
    public async Task Flush_to_disconnected_peer_completes_without_exception()
    {
        _pair.Reset();
        FlushResult result;
        do
        {
            Output.Write(new byte[1_000]);
            result = await Output.FlushAsync(_pair.Timeout);
        }
        while (!result.IsCompleted);
        Assert.Equal(0, Output.UnflushedBytes);
    }

    [Fact]
    public async Task Dispose_sends_unflushed_bytes_before_closing_socket()
    {
        Output.Write<byte>([1, 2, 3]);
        await _pair.Connection.DisposeAsync();
        Assert.Equal([1, 2, 3], await _pair.ReceiveAsync(3));
        Assert.Equal(0, await _pair.Peer.ReceiveAsync(new byte[1], _pair.Timeout));
    }

    private Task<FlushResult> Fill(CancellationToken cancellationToken = default)
    {
        Output.Write(new byte[64 * 1024 * 1024]);
        return Output.FlushAsync(cancellationToken).AsTask();
    }
}

using System.Buffers;
using System.IO.Pipelines;
using System.Net.Sockets;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests the input of a connection, independently of how its socket receives.</summary>
public abstract class InputTests(ReceiveMode receiveMode) : IAsyncLifetime
{
    private ConnectionWithPeer _pair = null!;

    private PipeReader Input => _pair.Connection.Transport.Input;

    public async Task InitializeAsync() => _pair = await ConnectionWithPeer.OpenAsync(receiveMode);

    public async Task DisposeAsync() => await _pair.DisposeAsync();

    [Fact]
    public async Task Read_returns_received_bytes_and_retains_unconsumed_bytes()
    {
        await _pair.Peer.SendAsync(new byte[] { 1, 2, 3 }, _pair.Timeout);
        var first = await Input.ReadAtLeastAsync(3, _pair.Timeout);
        Assert.Equal([1, 2, 3], first.Buffer.ToArray());
        Input.AdvanceTo(first.Buffer.GetPosition(1), first.Buffer.End);

        var waiting = Input.ReadAsync(_pair.Timeout);
        Assert.False(waiting.IsCompleted);
        await _pair.Peer.SendAsync(new byte[] { 4 }, _pair.Timeout);
        var second = await waiting;
        Assert.Equal([2, 3, 4], second.Buffer.ToArray());
        Assert.False(second.IsCompleted);
        Input.AdvanceTo(second.Buffer.End);
    }

    [Fact]
    public async Task Unexamined_bytes_are_returned_again_immediately()
    {
        await _pair.Peer.SendAsync(new byte[] { 1, 2, 3 }, _pair.Timeout);
        var first = await Input.ReadAtLeastAsync(3, _pair.Timeout);
        Input.AdvanceTo(first.Buffer.Start, first.Buffer.GetPosition(2));

        Assert.True(Input.TryRead(out var again));
        Assert.Equal([1, 2, 3], again.Buffer.ToArray());
        Input.AdvanceTo(again.Buffer.End);
        Assert.False(Input.TryRead(out _));
    }

    [Theory]
    [InlineData(600)]
    [InlineData(70_000)]
    [InlineData(3_000_000)]
    public async Task Long_message_is_received_complete_and_unchanged(int length)
    {
        var message = new byte[length];
        new Random(length).NextBytes(message);
        for (var round = 0; round < 3; round++)
        {
            var sending = _pair.Peer.SendAsync(message, _pair.Timeout).AsTask();
            var result = await Input.ReadAtLeastAsync(length, _pair.Timeout);
            await sending;
            Assert.Equal(message, result.Buffer.ToArray());
            Input.AdvanceTo(result.Buffer.End);
        }
    }

    [Fact]
    public async Task Expected_long_message_is_detached_and_following_bytes_are_read_normally()
    {
        var input = Assert.IsType<SocketInput>(Input);
        for (var round = 1; round < 4; round++)
        {
            var message = new byte[300_000];
            message.AsSpan().Fill((byte)round);
            var sending = _pair.Peer.SendAsync((byte[])[.. message, 77], _pair.Timeout).AsTask();
            ReadOnlyMemory<byte>? whole = null;
            while (whole is null)
            {
                var read = await input.ReadAsync(_pair.Timeout);
                whole = input.TryTakeMessage();
                if (whole is null)
                {
                    input.AdvanceTo(read.Buffer.Start, read.Buffer.End);
                    input.Expect(message.Length);
                }
            }

            await sending;
            var next = await input.ReadAsync(_pair.Timeout);
            Assert.Equal([77], next.Buffer.ToArray());
            Assert.Null(input.TryTakeMessage());
            input.AdvanceTo(next.Buffer.End);
            Assert.Equal(message, whole.Value.ToArray());
        }
    }

    [Fact]
    public async Task Messages_of_all_lengths_arrive_in_order()
    {
        var random = new Random(7);
        var sent = new byte[2_000_000];
        random.NextBytes(sent);
        var sending = Task.Run(async () =>
        {
            for (var at = 0; at < sent.Length;)
            {
                var count = Math.Min(random.Next(1, 5_000), sent.Length - at);
                at += await _pair.Peer.SendAsync(sent.AsMemory(at, count), _pair.Timeout);
            }
        });

        var got = new MemoryStream();
        var consume = new Random(8);
        while (got.Length < sent.Length)
        {
            var result = await Input.ReadAsync(_pair.Timeout);
            var part = result.Buffer.Slice(0, consume.Next(1, (int)result.Buffer.Length + 1));
            got.Write(part.ToArray());
            Input.AdvanceTo(part.End);
        }

        await sending;
        Assert.Equal(sent, got.ToArray());
    }

    [Fact]
    public async Task Read_buffer_grows_for_batches_that_end_within_a_message()
    {
        const int Length = 153;
        const int Count = 200;
        await _pair.Peer.SendAsync(new byte[Length * Count], _pair.Timeout);
        var reads = 0;
        for (var left = Length * Count; left > 0; reads++)
        {
            var buffer = (await Input.ReadAsync(_pair.Timeout)).Buffer;
            var whole = (int)buffer.Length / Length * Length;
            Input.AdvanceTo(buffer.GetPosition(whole), buffer.End);
            left -= whole;
        }

        Assert.InRange(reads, 1, 12);
    }

    [Fact]
    public async Task Read_after_shutdown_returns_remaining_bytes_and_completion()
    {
        await _pair.Peer.SendAsync(new byte[] { 1 }, _pair.Timeout);
        _pair.Peer.Shutdown(SocketShutdown.Send);
        var first = await Input.ReadAtLeastAsync(1, _pair.Timeout);
        Input.AdvanceTo(first.Buffer.Start, first.Buffer.End);
        var last = await Input.ReadAsync(_pair.Timeout);
        Assert.True(last.IsCompleted);
        Assert.Equal([1], last.Buffer.ToArray());
        Input.AdvanceTo(last.Buffer.End);
        Assert.True((await Input.ReadAsync(_pair.Timeout)).IsCompleted);
    }

    [Fact]
    public async Task Read_after_CancelPendingRead_returns_new_bytes()
    {
        var waiting = Input.ReadAsync(_pair.Timeout).AsTask();
        Input.CancelPendingRead();
        var cancelled = await waiting;
        Assert.True(cancelled.IsCanceled);
        Input.AdvanceTo(cancelled.Buffer.End);

        Input.CancelPendingRead();
        var cancelledBefore = await Input.ReadAsync(_pair.Timeout);
        Assert.True(cancelledBefore.IsCanceled);
        Input.AdvanceTo(cancelledBefore.Buffer.End);

        await _pair.Peer.SendAsync(new byte[] { 9 }, _pair.Timeout);
        var result = await Input.ReadAsync(_pair.Timeout);
        Assert.False(result.IsCanceled);
        Assert.Equal([9], result.Buffer.ToArray());
    }

    [Fact]
    public async Task Cancelled_token_ends_read_and_next_read_returns_new_bytes()
    {
        using var timeout = new CancellationTokenSource();
        var waiting = Input.ReadAsync(timeout.Token).AsTask();
        await timeout.CancelAsync();
        var error = await Assert.ThrowsAnyAsync<OperationCanceledException>(() => waiting);
        Assert.Equal(timeout.Token, error.CancellationToken);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => Input.ReadAsync(timeout.Token).AsTask());

        await _pair.Peer.SendAsync(new byte[] { 9 }, _pair.Timeout);
        var result = await Input.ReadAsync(_pair.Timeout);
        Assert.Equal([9], result.Buffer.ToArray());
    }

    [Fact]
    public async Task Late_token_cancellation_does_not_affect_next_read()
    {
        for (var i = 0; i < 500; i++)
        {
            using var timeout = new CancellationTokenSource();
            var first = Input.ReadAsync(timeout.Token).AsTask();
            var cancelling = Task.Run(timeout.Cancel);
            await _pair.Peer.SendAsync(new[] { (byte)i }, _pair.Timeout);
            try
            {
                var read = await first;
                Assert.Equal([(byte)i], read.Buffer.ToArray());
                Input.AdvanceTo(read.Buffer.End);
                await _pair.Peer.SendAsync(new[] { (byte)i }, _pair.Timeout);
            }
            catch (OperationCanceledException)
            {
                // In this case the second read returns the data.
            }

            var second = await Input.ReadAsync(_pair.Timeout);
            await cancelling;
            Assert.False(second.IsCanceled);
            Assert.Equal([(byte)i], second.Buffer.ToArray());
            Input.AdvanceTo(second.Buffer.End);
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task CancelPendingRead_always_ends_a_concurrent_read()
    {
        for (var i = 0; i < 2_000; i++)
        {
            using var both = new Barrier(2);
            var cancelling = Task.Run(() =>
            {
                both.SignalAndWait(_pair.Timeout);
                Input.CancelPendingRead();
            });
            both.SignalAndWait(_pair.Timeout);
            var read = await Input.ReadAsync(_pair.Timeout);
            Assert.True(read.IsCanceled);
            Input.AdvanceTo(read.Buffer.End);
            await cancelling;
        }
    }

    [Fact]
    public async Task Connection_reset_throws_ConnectionResetException()
    {
        var waiting = Input.ReadAsync(_pair.Timeout).AsTask();
        _pair.Reset();
        await Assert.ThrowsAsync<ConnectionResetException>(() => waiting);
    }

    [Fact]
    public async Task Abort_ends_pending_read_and_signals_ConnectionClosed()
    {
        var closed = new TaskCompletionSource();
        using var listening = _pair.Connection.ConnectionClosed.Register(closed.SetResult);
        var waiting = Input.ReadAsync(_pair.Timeout).AsTask();
        _pair.Connection.Abort();
        _pair.Connection.Abort();
        await Assert.ThrowsAsync<ConnectionAbortedException>(() => waiting);
        await closed.Task.WaitAsync(_pair.Timeout);
        await Assert.ThrowsAsync<ConnectionAbortedException>(() => Input.ReadAsync(_pair.Timeout).AsTask());
        Assert.Equal(0, await _pair.Peer.ReceiveAsync(new byte[1], _pair.Timeout));
    }

    [Fact]
    public async Task ConnectionClosed_is_signaled_before_aborted_read_throws()
    {
        for (var i = 0; i < 300; i++)
        {
            await using var pair = await ConnectionWithPeer.OpenAsync(receiveMode);
            var reading = ReadAsync(pair.Connection);
            pair.Connection.Abort();
            Assert.Equal((typeof(ConnectionAbortedException), true), await reading);
        }

        static async Task<(Type? Error, bool Closed)> ReadAsync(ConnectionContext connection)
        {
            try
            {
                await connection.Transport.Input.ReadAsync();
                return (null, connection.ConnectionClosed.IsCancellationRequested);
            }
            catch (Exception e)
            {
                return (e.GetType(), connection.ConnectionClosed.IsCancellationRequested);
            }
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Pending_read_ends_when_connection_is_disposed_while_data_arrives()
    {
        for (var i = 0; i < 1_000; i++)
        {
            await using var pair = await ConnectionWithPeer.OpenAsync(receiveMode);
            var reading = pair.Connection.Transport.Input.ReadAsync(pair.Timeout).AsTask();
            using var both = new Barrier(2);
            var sending = Task.Run(() =>
            {
                both.SignalAndWait(pair.Timeout);
                pair.Peer.Send([1], SocketFlags.None, out _);
            });
            both.SignalAndWait(pair.Timeout);
            Thread.SpinWait(i % 100 * 10);
            pair.Connection.Abort();
            await pair.Connection.DisposeAsync();
            await sending.WaitAsync(pair.Timeout);
            try
            {
                // Data that was received is lost here, because its buffer is released with the connection.
                await reading.WaitAsync(pair.Timeout);
            }
            catch (ConnectionAbortedException)
            {
            }
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Reads_and_responses_stay_within_allocation_budget()
    {
        const int Rounds = 2_000;
        var answering = Task.Run(AnswerAsync);
        await Task.Run(() => AskAsync(Rounds));

        // The measurement includes all allocations of the process, so the minimum of several attempts is used.
        var each = long.MaxValue;
        for (var attempt = 0; attempt < 5; attempt++)
        {
            var before = GC.GetTotalAllocatedBytes(precise: true);
            await Task.Run(() => AskAsync(Rounds));
            each = Math.Min(each, (GC.GetTotalAllocatedBytes(precise: true) - before) / Rounds);
        }

        _pair.Peer.Shutdown(SocketShutdown.Send);
        await answering;

        // The budget covers the registration of the caller's token. A state machine or a buffer per read would exceed it.
        Assert.InRange(each, 0, 150);
    }

    private async Task AskAsync(int count)
    {
        var message = new byte[1];
        for (var i = 0; i < count; i++)
        {
            await _pair.Peer.SendAsync(message, _pair.Timeout);
            await _pair.Peer.ReceiveAsync(message, _pair.Timeout);
        }
    }

    private async Task AnswerAsync()
    {
        while (true)
        {
            var read = await Input.ReadAsync(_pair.Timeout);
            if (read.IsCompleted)
            {
                return;
            }

            Input.AdvanceTo(read.Buffer.End);
            _pair.Connection.Transport.Output.Write<byte>([1]);
            await _pair.Connection.Transport.Output.FlushAsync(_pair.Timeout);
        }
    }
}

using System.Buffers;
using System.Net.Sockets;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests the thread that receives from many sockets.</summary>
[Trait("Needs", "Linux")]
public sealed class PollerTests
{
    private static readonly byte[] Message = [1, 2, 3];

    [Theory]
    [InlineData(ReceiveMode.ByFramework, true)]
    [InlineData(ReceiveMode.Polled, true)]
    [InlineData(ReceiveMode.Inline, false)]
    public async Task Only_inline_receivers_read_on_poller_thread(ReceiveMode receiveMode, bool onPool)
    {
        await using var pair = await ConnectionWithPeer.OpenAsync(receiveMode);
        var reading = OnPoolAsync();
        await pair.Peer.SendAsync(Message, pair.Timeout);
        Assert.Equal(onPool, await reading);

        async Task<bool> OnPoolAsync()
        {
            await pair.Connection.Transport.Input.ReadAsync(pair.Timeout).ConfigureAwait(false);
            return Thread.CurrentThread.IsThreadPoolThread;
        }
    }

    [Fact]
    public async Task Poller_ignores_socket_without_pending_read_and_data_is_kept()
    {
        using var sockets = await ConnectedSockets.OpenAsync();
        var input = new SocketInput(sockets.Own, polled: true);
        var waiting = ReadAsync(input, Message.Length);
        await sockets.Peer.SendAsync(Message);
        Assert.Equal(Message, await waiting);

        // No read is waiting for this data: the poller reports it once, and then stops watching the socket.
        await sockets.Peer.SendAsync(Message);
        await UntouchedAsync(input);
        Assert.Equal(Message, await ReadAsync(input, Message.Length));
        Assert.True(input.IsWatched);
        sockets.Peer.Shutdown(SocketShutdown.Send);
        await UntouchedAsync(input);
        var end = await input.ReadAsync();
        Assert.True(end.IsCompleted);
        Assert.True(end.Buffer.IsEmpty);
        input.Close();
        Assert.False(input.IsWatched);
    }

    [Fact]
    public async Task Repeated_CancelPendingRead_ends_only_the_pending_read()
    {
        using var sockets = await ConnectedSockets.OpenAsync();
        var input = new SocketInput(sockets.Own, polled: true);
        var first = input.ReadAsync();
        Assert.False(first.IsCompleted);
        input.CancelPendingRead();
        input.CancelPendingRead();
        var cancelled = await first;
        Assert.True(cancelled.IsCanceled);
        input.AdvanceTo(cancelled.Buffer.End);

        var second = ReadAsync(input, Message.Length);
        await sockets.Peer.SendAsync(Message);
        Assert.Equal(Message, await second);
        input.Close();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Close_ends_pending_and_later_reads(bool polled)
    {
        using var sockets = await ConnectedSockets.OpenAsync();
        var input = new SocketInput(sockets.Own, polled);
        var waiting = input.ReadAsync().AsTask();
        input.Close();
        input.Close();
        await Assert.ThrowsAsync<ConnectionAbortedException>(() => waiting);
        await Assert.ThrowsAsync<ConnectionAbortedException>(() => input.ReadAsync().AsTask());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Reused_socket_descriptors_never_receive_data_of_old_connections()
    {
        // Descriptors are reused immediately. Pending events of an old connection must not reach a new one.
        await Task.WhenAll(Enumerable.Range(0, 8).Select(n => Task.Run(() => ComeAndGoAsync((byte)n))));
    }

    [Fact]
    public async Task Poller_delivers_data_of_many_sockets_after_being_blocked()
    {
        var sockets = new List<ConnectedSockets>();
        for (var i = 0; i < 74; i++)
        {
            sockets.Add(await ConnectedSockets.OpenAsync());
        }

        // One input first receives so much data that its buffer grows.
        var inputs = sockets.Select(s => new SocketInput(s.Own, polled: true)).ToArray();
        var growing = ReadAsync(inputs[5], 30_000);
        await sockets[5].Peer.SendAsync(new byte[30_000]);
        await growing;

        using var isBusy = new ManualResetEventSlim();
        using var mayContinue = new ManualResetEventSlim();
        inputs[^1].RunContinuationsInline();
        var holding = HoldAsync();
        await sockets[^1].Peer.SendAsync(Message);
        Assert.True(isBusy.Wait(TimeSpan.FromSeconds(30)));

        // Messages that fit into the buffer of an idle connection, longer ones, a closed connection, and a reset one.
        var messages = inputs.SkipLast(1).Select((_, i) => Enumerable.Range(i, i % 7 == 0 ? 500 : 3).Select(n => (byte)n).ToArray()).ToArray();
        var reading = messages.Select((message, i) => ReadAsync(inputs[i], i == 0 ? 1 : message.Length)).ToArray();
        for (var i = 2; i < messages.Length; i++)
        {
            await sockets[i].Peer.SendAsync(messages[i]);
        }

        sockets[0].Peer.Shutdown(SocketShutdown.Send);
        sockets[1].Peer.LingerState = new LingerOption(true, 0);
        sockets[1].Peer.Dispose();
        mayContinue.Set();
        await holding;

        Assert.Empty(await reading[0]);
        await Assert.ThrowsAsync<ConnectionResetException>(() => reading[1]);
        for (var i = 2; i < messages.Length; i++)
        {
            Assert.Equal(messages[i], await reading[i]);
        }

        Assert.All(inputs, input => input.Close());
        sockets.ForEach(s => s.Dispose());

        async Task HoldAsync()
        {
            await inputs[^1].ReadAsync().ConfigureAwait(false);
            isBusy.Set();
            mayContinue.Wait();
        }
    }

    private static Task UntouchedAsync(SocketInput input) => Eventually.Is(() => !input.IsWatched, () => "the poller still comes");

    private static async Task<byte[]> ReadAsync(SocketInput input, int count)
    {
        var result = await input.ReadAtLeastAsync(count);
        var bytes = result.Buffer.ToArray();
        input.AdvanceTo(result.Buffer.End);
        return bytes;
    }

    private static async Task ComeAndGoAsync(byte own)
    {
        for (var i = 0; i < 150; i++)
        {
            await using var pair = await ConnectionWithPeer.OpenAsync(i % 2 == 0 ? ReceiveMode.Polled : ReceiveMode.Inline);
            var reading = pair.Connection.Transport.Input.ReadAtLeastAsync(2, pair.Timeout).AsTask();
            await pair.Peer.SendAsync(new[] { own, (byte)i }, pair.Timeout);
            Assert.Equal([own, (byte)i], (await reading).Buffer.ToArray());
            if (i % 3 == 0)
            {
                // A connection that is reset with unread data.
                await pair.Peer.SendAsync(Message, pair.Timeout);
                pair.Reset();
            }
        }
    }
}

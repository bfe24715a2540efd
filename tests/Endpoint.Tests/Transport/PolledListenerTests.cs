using System.Net;
using System.Net.Sockets;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests a listener that serves its clients itself.</summary>
[Trait("Needs", "Linux")]
public sealed class PolledListenerTests : IDisposable
{
    private readonly CancellationTokenSource _timeout = new(TimeSpan.FromSeconds(60));
    private int _served;

    public void Dispose() => _timeout.Dispose();

    [Fact]
    public async Task Listener_serves_clients_without_returning_accepted_connections()
    {
        await using var listener = await BindAsync(EchoAsync);
        var accepting = listener.AcceptAsync(_timeout.Token).AsTask();
        var clients = Enumerable.Range(0, 100).Select(async i =>
        {
            using var client = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            await client.ConnectAsync(listener.EndPoint, _timeout.Token);
            var bytes = new byte[] { (byte)i };
            await client.SendAsync(bytes, _timeout.Token);
            bytes[0]++;
            return await client.ReceiveAsync(bytes, _timeout.Token) == 1 && bytes[0] == i && await client.ReceiveAsync(bytes, _timeout.Token) == 0;
        });
        Assert.All(await Task.WhenAll(clients), Assert.True);
        Assert.False(accepting.IsCompleted);

        await listener.UnbindAsync(_timeout.Token);
        Assert.Null(await accepting.WaitAsync(_timeout.Token));
        Assert.Equal(100, _served);
    }

    [Fact]
    public async Task Exception_in_one_client_handler_does_not_affect_other_clients()
    {
        await using var listener = await BindAsync(connection => _served == 1 ? throw new InvalidOperationException("the first") : EchoAsync(connection));
        _ = listener.AcceptAsync(_timeout.Token).AsTask();
        Assert.Equal(0, await AskAsync(listener.EndPoint, bytes: 0));
        Assert.Equal(1, await AskAsync(listener.EndPoint));
    }

    [Fact]
    public async Task Listener_serves_next_client_after_resets_before_accept()
    {
        await using var listener = await BindAsync(EchoAsync);
        for (var i = 0; i < 20; i++)
        {
            using var hasty = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { LingerState = new LingerOption(true, 0) };
            await hasty.ConnectAsync(listener.EndPoint, _timeout.Token);
        }

        _ = listener.AcceptAsync(_timeout.Token).AsTask();
        Assert.Equal(1, await AskAsync(listener.EndPoint));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Unbind_waits_for_active_clients_and_aborts_those_that_remain()
    {
        var end = new TaskCompletionSource();
        var waits = new SemaphoreSlim(0);
        ConnectionContext? served = null;
        await using var listener = await BindAsync(async connection =>
        {
            served = connection;
            waits.Release();
            await end.Task;
            await connection.Transport.Input.ReadAsync(CancellationToken.None);
        });
        _ = listener.AcceptAsync(_timeout.Token).AsTask();
        using var client = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await client.ConnectAsync(listener.EndPoint, _timeout.Token);
        await waits.WaitAsync(_timeout.Token);
        var ending = listener.UnbindAsync(_timeout.Token).AsTask();
        await Assert.ThrowsAsync<SocketException>(() => AskAsync(listener.EndPoint));

        // The listener waits for two seconds, which may already have passed on a busy machine.
        Assert.True(!ending.IsCompleted || served!.ConnectionClosed.IsCancellationRequested);
        end.SetResult();
        Assert.Equal(0, await client.ReceiveAsync(new byte[1], _timeout.Token));
        await ending.WaitAsync(_timeout.Token);
    }

    private static async Task EchoAsync(ConnectionContext connection)
    {
        var read = await connection.Transport.Input.ReadAsync(CancellationToken.None);
        if (!read.Buffer.IsEmpty)
        {
            await connection.Transport.Output.WriteAsync(read.Buffer.First);
        }
    }

    private async ValueTask<IConnectionListener> BindAsync(ConnectionDelegate serve)
    {
        var factory = new DirectListenerFactory(keepAlive: false, polled: true, NullLogger<DirectListenerFactory>.Instance, serves: _ => connection =>
        {
            Interlocked.Increment(ref _served);
            return serve(connection);
        });
        return await factory.BindAsync(new IPEndPoint(IPAddress.Loopback, LoopbackPorts.Take()), _timeout.Token);
    }

    /// <summary>Sends data and returns the number of received bytes.</summary>
    private async Task<int> AskAsync(EndPoint endPoint, int bytes = 1)
    {
        using var client = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await client.ConnectAsync(endPoint, _timeout.Token);
        await client.SendAsync(new byte[bytes], _timeout.Token);
        return await client.ReceiveAsync(new byte[1], _timeout.Token);
    }
}

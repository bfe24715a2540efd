using System.Net;
using System.Net.Sockets;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests listeners and outgoing connections.</summary>
public sealed class DirectListenerTests : IDisposable
{
    private readonly DirectListenerFactory _factory = new(keepAlive: true, polled: false, NullLogger<DirectListenerFactory>.Instance);
    private readonly CancellationTokenSource _timeout = new(TimeSpan.FromSeconds(60));

    public void Dispose() => _timeout.Dispose();

    [Fact]
    public async Task Dialed_and_accepted_connections_exchange_data_and_report_endpoints()
    {
        await using var listener = await _factory.BindAsync(new IPEndPoint(IPAddress.Loopback, 0), _timeout.Token);
        await using var dialled = await _factory.ConnectAsync(listener.EndPoint, _timeout.Token);
        await using var accepted = (await listener.AcceptAsync(_timeout.Token))!;
        Assert.Equal(dialled.LocalEndPoint, accepted.RemoteEndPoint);
        Assert.Equal(dialled.RemoteEndPoint, accepted.LocalEndPoint);
        Assert.NotEqual(dialled.ConnectionId, accepted.ConnectionId);

        await dialled.Transport.Output.WriteAsync(new byte[] { 5 }, _timeout.Token);
        var read = await accepted.Transport.Input.ReadAsync(_timeout.Token);
        Assert.Equal(5, read.Buffer.FirstSpan[0]);
        accepted.Transport.Input.AdvanceTo(read.Buffer.End);
    }

    [Fact]
    [Trait("Needs", "Linux")]
    public async Task Accepted_client_socket_has_NoDelay_keep_alive_and_limited_unsent_bytes()
    {
        using var listening = new ListeningSocket(new IPEndPoint(IPAddress.Loopback, 0), keepAlive: true, polled: true, isForClients: true, NullLogger.Instance);
        using var client = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await client.ConnectAsync(listening.EndPoint, _timeout.Token);
        using var accepted = await listening.Socket.AcceptAsync(_timeout.Token);
        await using var connection = listening.Open(accepted, out var isFull);

        Assert.False(isFull);
        Assert.NotNull(connection);
        Assert.True(accepted.NoDelay);
        Assert.Equal(1, accepted.GetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive));
        Assert.Equal(DirectListenerFactory.KeepAliveTime, accepted.GetSocketOption(SocketOptionLevel.Tcp, SocketOptionName.TcpKeepAliveTime));
        var maxUnsent = new byte[sizeof(int)];
        accepted.GetRawSocketOption(DirectListenerFactory.Tcp, DirectListenerFactory.NotSentLowWater, maxUnsent);
        Assert.Equal(DirectListenerFactory.MaxUnsentBytes, BitConverter.ToInt32(maxUnsent));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public async Task Connection_to_unreachable_peer_fails_after_TCP_user_timeout(bool isDialled)
    {
        using var other = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await using var connection = isDialled ? await DialAsync(other) : await AcceptAsync(other);
        using var far = isDialled ? await other.AcceptAsync(_timeout.Token) : other;
        PacketDropFilter.DropIncoming(far);

        var began = Environment.TickCount64;
        using var running = new StallMeter();
        await connection.Transport.Output.WriteAsync(new byte[] { 5 }, _timeout.Token);
        var error = await Record.ExceptionAsync(() => connection.Transport.Input.ReadAsync(_timeout.Token).AsTask());
        Assert.IsNotType<OperationCanceledException>(error);
        Assert.True(Environment.TickCount64 - began >= DirectListenerFactory.AcknowledgementTimeout - 1_000);
        Assert.InRange(running.Elapsed.TotalMilliseconds, 0, 5 * DirectListenerFactory.AcknowledgementTimeout);
    }

    [Fact]
    public async Task Bind_error_names_port_in_use()
    {
        await using var listener = await _factory.BindAsync(new IPEndPoint(IPAddress.Loopback, 0), _timeout.Token);
        var error = await Assert.ThrowsAsync<AddressInUseException>(() => _factory.BindAsync(listener.EndPoint, _timeout.Token).AsTask());
        Assert.Contains(listener.EndPoint.ToString()!, error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Unbinding_ends_pending_accept_and_releases_port()
    {
        await using var listener = await _factory.BindAsync(new IPEndPoint(IPAddress.Loopback, LoopbackPorts.Take()), _timeout.Token);
        var accepting = listener.AcceptAsync(_timeout.Token).AsTask();
        await listener.UnbindAsync(_timeout.Token);
        Assert.Null(await accepting.WaitAsync(_timeout.Token));
        Assert.Null(await listener.AcceptAsync(_timeout.Token));
        await using var next = await _factory.BindAsync(listener.EndPoint, _timeout.Token);
        Assert.Equal(listener.EndPoint, next.EndPoint);
    }

    [Fact]
    public async Task Listener_survives_clients_that_reset_before_accept()
    {
        await using var listener = await _factory.BindAsync(new IPEndPoint(IPAddress.Loopback, 0), _timeout.Token);
        for (var i = 0; i < 20; i++)
        {
            using var hasty = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { LingerState = new LingerOption(true, 0) };
            await hasty.ConnectAsync(listener.EndPoint, _timeout.Token);
        }

        await using var last = await _factory.ConnectAsync(listener.EndPoint, _timeout.Token);
        while (true)
        {
            await using var accepted = (await listener.AcceptAsync(_timeout.Token))!;
            if (Equals(accepted.RemoteEndPoint, last.LocalEndPoint))
            {
                return;
            }
        }
    }

    [Fact]
    public async Task Connect_fails_for_closed_port_and_for_cancelled_token()
    {
        await using var listener = await _factory.BindAsync(new IPEndPoint(IPAddress.Loopback, LoopbackPorts.Take()), _timeout.Token);
        var closed = listener.EndPoint;
        await listener.UnbindAsync(_timeout.Token);
        await Assert.ThrowsAsync<SocketException>(() => _factory.ConnectAsync(closed, _timeout.Token).AsTask());
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => _factory.ConnectAsync(closed, new CancellationToken(canceled: true)).AsTask());
    }

    private async Task<ConnectionContext> DialAsync(Socket other)
    {
        other.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        other.Listen();
        return await _factory.ConnectAsync(other.LocalEndPoint!, _timeout.Token);
    }

    private async Task<ConnectionContext> AcceptAsync(Socket other)
    {
        await using var listener = await _factory.BindAsync(new IPEndPoint(IPAddress.Loopback, 0), _timeout.Token);
        await other.ConnectAsync(listener.EndPoint, _timeout.Token);
        return (await listener.AcceptAsync(_timeout.Token))!;
    }
}

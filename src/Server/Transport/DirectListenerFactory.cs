using System.Net;
using System.Net.Sockets;
using System.Runtime.CompilerServices;
using GrainKeeper.Platform.Native;
using GrainKeeper.Platform.Network;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Transport;

/// <summary>Creates listeners and outgoing connections that use <see cref="DirectConnection"/>, for Kestrel and Orleans.</summary>
/// <param name="keepAlive">Whether the kernel probes idle connections. A peer that has disappeared is then detected after
/// <see cref="KeepAliveTime"/> and two probes.</param>
/// <param name="polled">Whether shared polling threads receive from accepted connections (<see cref="SocketPoller"/>).</param>
/// <param name="logger">Receives warnings when a listener cannot accept connections.</param>
/// <param name="isForClients">Whether an address is for clients. Near the limit of open files they are refused
/// before other connections. Null if there are no such addresses.</param>
/// <param name="serves">Returns the handler for connections to an address if the listener itself calls it; null for other addresses. The
/// listener calls no handler if this parameter is null.</param>
internal sealed class DirectListenerFactory(
    bool keepAlive, bool polled, ILogger<DirectListenerFactory> logger, Func<EndPoint, bool>? isForClients = null, Func<EndPoint, ConnectionDelegate?>? serves = null) : IConnectionListenerFactory, IConnectionFactory
{
    /// <summary>The idle time in seconds before the first probe.</summary>
    public const int KeepAliveTime = 90;

    /// <summary>The option numbers of Linux.</summary>
    public const int Tcp = 6;

    /// <inheritdoc cref="Tcp"/>
    public const int NotSentLowWater = 25;

    /// <summary>
    /// The time in ms for which another server may leave sent data unacknowledged. By default the kernel retransmits with doubled intervals
    /// for a quarter of an hour, so after a network failure of a minute, an old connection would carry no data for another minute. The
    /// value equals the time after which a silent server counts as down.
    /// </summary>
    public const int AcknowledgementTimeout = 6_000;

    /// <summary>The number of bytes that the kernel buffers in addition to the data in flight.</summary>
    public const int MaxUnsentBytes = 128 * 1024;

    private const int KeepAliveInterval = 30;
    private const int KeepAliveRetries = 2;

    /// <summary>Returns the configured host of a port, whose further addresses are opened too; or null.</summary>
    public Func<IPEndPoint, string?>? HostOf { get; init; }

    /// <summary>Chooses the address of outgoing connections; null to use the requested one.</summary>
    public ConnectionRouter? Route { get; init; }

    /// <inheritdoc/>
    public ValueTask<IConnectionListener> BindAsync(EndPoint endpoint, CancellationToken cancellationToken = default)
    {
        if (polled)
        {
            // Starts the thread that waits for full sockets now. By the time a socket first becomes full, the process may have no descriptor or thread left.
            _ = SocketPoller.Senders;
        }

        var serve = polled ? serves?.Invoke(endpoint) : null;
        List<IConnectionListener> listeners = [Listen(endpoint)];
        if (endpoint is IPEndPoint first)
        {
            foreach (var address in ListenAddress.Beside(HostOf?.Invoke(first), first.Address))
            {
                try
                {
                    listeners.Add(Listen(new IPEndPoint(address, ((IPEndPoint)listeners[0].EndPoint).Port)));
                }
                catch (Exception e) when (e is AddressInUseException or SocketException)
                {
                    logger.LogWarning("{First} is not opened at {Address} too: {Reason}", first, address, e.Message);
                }
            }
        }

        return ValueTask.FromResult(listeners is [var only] ? only : new CompositeListener(listeners));

        IConnectionListener Listen(EndPoint address)
        {
            var socket = new ListeningSocket(address, keepAlive, polled, isForClients?.Invoke(address) == true, logger);
            return serve is null ? new DirectListener(socket) : new PolledListener(socket, serve, logger);
        }
    }

    /// <inheritdoc/>
    public ValueTask<ConnectionContext> ConnectAsync(
        EndPoint endpoint, CancellationToken cancellationToken = default) =>
        Route?.Invoke(endpoint, to => OpenAsync(to, cancellationToken)) ?? OpenAsync(endpoint, cancellationToken);

    private async ValueTask<ConnectionContext> OpenAsync(EndPoint endpoint, CancellationToken cancellationToken)
    {
        var socket = new Socket(endpoint.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        try
        {
            Prepare(socket, keepAlive);
            SetUserTimeout(socket);
            TcpMssClamp.BeforeConnecting(socket);
            await socket.ConnectAsync(endpoint, cancellationToken);
            return new DirectConnection(socket);
        }
        catch (Exception)
        {
            socket.Dispose();
            throw;
        }
    }

    /// <summary>
    /// Limits the data that the kernel buffers beyond the data in flight. By default it holds up to 4 MB for each client that does not
    /// read. This memory counts against a container's limit, but the server cannot track it.
    /// </summary>
    /// <exception cref="SocketException">The connection has already ended.</exception>
    internal static void LimitUnsentBytes(Socket socket)
    {
        if (CurrentPlatform.IsLinux)
        {
            socket.SetRawSocketOption(Tcp, NotSentLowWater, BitConverter.GetBytes(MaxUnsentBytes));
        }
        else
        {
            // This also limits the data in flight.
            socket.SendBufferSize = MaxUnsentBytes;
        }
    }

    /// <summary>
    /// Makes the kernel close a connection to another server if that server has acknowledged nothing for <see cref="AcknowledgementTimeout"/>. On systems without this
    /// option, the kernel's default remains.
    /// </summary>
    internal static void SetUserTimeout(Socket socket) =>
        TcpOptions.TrySetLossTimeout(socket, TimeSpan.FromMilliseconds(AcknowledgementTimeout));

    /// <exception cref="SocketException">The connection has already ended.</exception>
    internal static void Prepare(Socket socket, bool keepAlive)
    {
        socket.NoDelay = true;
        if (keepAlive)
        {
            socket.SetSocketOption(SocketOptionLevel.Socket, SocketOptionName.KeepAlive, true);
            TcpOptions.SetIfSupported(socket, SocketOptionName.TcpKeepAliveTime, KeepAliveTime);
            TcpOptions.SetIfSupported(socket, SocketOptionName.TcpKeepAliveInterval, KeepAliveInterval);
            TcpOptions.SetIfSupported(socket, SocketOptionName.TcpKeepAliveRetryCount, KeepAliveRetries);
        }
    }
}

/// <summary>Accepts connections at an address.</summary>
internal sealed class DirectListener(ListeningSocket listening) : IConnectionListener
{
    private volatile bool _closed;
    private int _acceptedWhileFull;

    public EndPoint EndPoint => listening.EndPoint;

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default)
    {
        if (listening.IsForClients && PendingConnects.IsFull
            && ++_acceptedWhileFull % PolledListener.AcceptBatchSize == 0)
        {
            await Task.Delay(PolledListener.BusyPause, cancellationToken);
        }

        while (true)
        {
            try
            {
                if (listening.Open(await listening.Socket.AcceptAsync(cancellationToken), out var isFull) is { } connection)
                {
                    return connection;
                }

                if (isFull)
                {
                    await Task.Delay(ListeningSocket.Pause, cancellationToken);
                }
            }
            catch (ObjectDisposedException)
            {
                return null;
            }
            catch (SocketException e) when (e.SocketErrorCode == SocketError.OperationAborted || _closed)
            {
                return null;
            }
            catch (SocketException e) when (ListeningSocket.IsFull(e))
            {
                // An immediate retry would only take processor time from threads that could close connections.
                listening.LogUnavailable(e.Message);
                await Task.Delay(ListeningSocket.Pause, cancellationToken);
            }
            catch (SocketException)
            {
                // The client disconnected before the connection was accepted.
            }
        }
    }

    /// <inheritdoc/>
    public ValueTask UnbindAsync(CancellationToken cancellationToken = default)
    {
        _closed = true;
        listening.Dispose();
        return ValueTask.CompletedTask;
    }

    /// <inheritdoc/>
    public ValueTask DisposeAsync() => UnbindAsync();
}

/// <summary>Opens a connection to a target, at an address of its choice.</summary>
internal delegate ValueTask<ConnectionContext> ConnectionRouter(
    EndPoint target, Func<EndPoint, ValueTask<ConnectionContext>> connect);

/// <summary>Accepts connections at several addresses. Supports one caller of AcceptAsync at a time.</summary>
internal sealed class CompositeListener(IReadOnlyList<IConnectionListener> listeners) : IConnectionListener
{
    private readonly List<(IConnectionListener Listener, Task<ConnectionContext?> Next)> _accepting = [];
    private bool _hasBegun;

    public EndPoint EndPoint => listeners[0].EndPoint;

    public async ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default)
    {
        if (!_hasBegun)
        {
            _hasBegun = true;
            _accepting.AddRange(listeners.Select(l => (l, l.AcceptAsync(CancellationToken.None).AsTask())));
        }

        while (_accepting.Count > 0)
        {
            var done = await Task.WhenAny(_accepting.Select(a => a.Next)).WaitAsync(cancellationToken);
            var entry = _accepting.Find(a => a.Next == done);
            _accepting.Remove(entry);
            if (await done is { } connection)
            {
                // Added last, so that a busy address cannot starve the others.
                _accepting.Add((entry.Listener, entry.Listener.AcceptAsync(CancellationToken.None).AsTask()));
                return connection;
            }
        }

        return null;
    }

    public ValueTask UnbindAsync(CancellationToken cancellationToken = default) =>
        new(Task.WhenAll(listeners.Select(l => l.UnbindAsync(cancellationToken).AsTask())));

    public ValueTask DisposeAsync() => new(Task.WhenAll(listeners.Select(l => l.DisposeAsync().AsTask())));
}

using System.Net.Sockets;
using System.Runtime.InteropServices;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Client.Connections;

/// <summary>A connection over a socket, with or without TLS.</summary>
internal sealed class TcpConnection : IServerConnection
{
    // Without TcpLiveness, only the completion of writes shows progress. That needs small writes and a small buffer.
    private const int PortableSendBuffer = 64 * 1024;
    private const int PortablePiece = 16 * 1024;

    private static readonly TimeSpan LivenessInterval = TimeSpan.FromSeconds(0.5);

    private readonly Socket _socket;
    private readonly Stream _stream;
    private readonly FrameReader _input;
    private readonly PolledStream? _polled;
    private readonly bool _detectsLoss;
    private ITimer? _livenessTimer;
    private volatile bool _isLost;
    private long _taken;
    private long _sentPieces;

    /// <param name="socket">The socket of the connection.</param>
    /// <param name="stream">The stream to send on; disposing of it closes the socket.</param>
    /// <param name="input">The reader of received frames.</param>
    /// <param name="server">The id of the server.</param>
    /// <param name="polled">The socket's own stream, if the connection is for a session.</param>
    public TcpConnection(Socket socket, Stream stream, FrameReader input, int server, PolledStream? polled)
    {
        _socket = socket;
        _stream = stream;
        _input = input;
        Server = server;
        _polled = polled;
        _livenessTimer = polled is null ? StartLivenessChecks(TimeProvider.System) : null;
        _detectsLoss = TcpLiveness.IsSupported || TcpOptions.TrySetLossTimeout(socket, TcpLiveness.LossTimeout);
    }

    public int Server { get; }

    public long BytesReceived => _detectsLoss ? _input.BytesReceived : 0;

    public void MoveTo(SessionScheduler scheduler)
    {
        if (_polled is not null && scheduler is SessionThread thread)
        {
            _polled.Thread = thread;
            _livenessTimer = StartLivenessChecks(thread.Time);
        }
    }

    public bool HasSendProgress()
    {
        try
        {
            var (taken, hasMore) = TcpLiveness.IsSupported
                ? TcpLiveness.GetSendProgress(_socket)
                : (Interlocked.Read(ref _sentPieces), true);
            var before = _taken;
            _taken = taken;
            return hasMore && taken > before;
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            return false;
        }
    }

    public async ValueTask SendAsync(ReadOnlyMemory<byte> frames, CancellationToken cancellationToken)
    {
        try
        {
            if (!TcpLiveness.IsSupported && frames.Length > PortablePiece)
            {
                _socket.SendBufferSize = PortableSendBuffer;
                for (; frames.Length > PortablePiece; frames = frames[PortablePiece..])
                {
                    await _stream.WriteAsync(frames[..PortablePiece], cancellationToken).ConfigureAwait(false);
                    Interlocked.Increment(ref _sentPieces);
                }
            }

            await _stream.WriteAsync(frames, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception e) when (IsOfTransport(e))
        {
            throw Broken(e);
        }
    }

    public async ValueTask<ReadOnlyMemory<byte>> ReceiveAsync(CancellationToken cancellationToken)
    {
        try
        {
            return await _input.ReadAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (Exception e) when (IsOfTransport(e))
        {
            throw Broken(e);
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (_livenessTimer is not null)
        {
            await _livenessTimer.DisposeAsync().ConfigureAwait(false);
        }

        await _stream.DisposeAsync().ConfigureAwait(false);
    }

    private static bool IsOfTransport(Exception e) =>
        e is IOException or SocketException or ObjectDisposedException or InvalidOperationException;

    private ServerConnectionException Broken(Exception e) => _isLost
        ? new($"the server or its network has failed: it has acknowledged no data for {TcpLiveness.LossTimeout.TotalSeconds:0} s", e)
        : new("the connection is broken: " + ServerConnectionException.OneLine((e.InnerException ?? e).Message), e);

    private ITimer? StartLivenessChecks(TimeProvider time) => TcpLiveness.IsSupported
        ? time.CreateTimer(_ => CheckLiveness(), null, LivenessInterval, LivenessInterval)
        : null;

    private void CheckLiveness()
    {
        try
        {
            if (TcpLiveness.IsLost(_socket))
            {
                _isLost = true;
                ((IDisposable?)_polled ?? _socket).Dispose();
            }
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException)
        {
            // The connection has ended in another way, which the receiver learns from its read; or this system does not provide the information.
            _livenessTimer?.Dispose();
        }
    }
}

/// <summary>
/// Detects whether sent data still reaches the peer. After a power or network failure a server sends nothing, and the kernel keeps retransmitting for a quarter of an hour. The peer's kernel acknowledges data within
/// milliseconds, however long the server takes to answer it.
/// </summary>
internal static class TcpLiveness
{
    /// <summary>How long the peer may leave sent data unacknowledged.</summary>
    public static readonly TimeSpan LossTimeout = TimeSpan.FromSeconds(3);

    /// <summary>
    /// The number of retransmissions required before a connection counts as lost. Their intervals double, starting at 0.2 s or more.
    /// Without this condition, a connection that was idle would look lost right after a send, because its last acknowledgement is old.
    /// </summary>
    private const int Repetitions = 4;

    // Offsets in Linux' struct tcp_info: single bytes, then 4-byte numbers.
    private const int Tcp = 6;
    private const int TcpInfo = 11;
    private const int Repeated = 2;
    private const int SinceAcknowledged = 56;
    private const int End = 60;
    private const int Unacknowledged = 24;
    private const int Acknowledged = 120;
    private const int NotSent = 144;
    private const int LaterEnd = 148;

    /// <summary>Whether the operating system provides this information.</summary>
    public static bool IsSupported => CurrentPlatform.IsLinux;

    /// <summary>Whether the kernel has retransmitted data several times, and the peer has acknowledged nothing for <see cref="LossTimeout"/>.</summary>
    /// <exception cref="SocketException">The connection has ended.</exception>
    /// <exception cref="ObjectDisposedException">The socket was closed.</exception>
    public static bool IsLost(Socket socket)
    {
        Span<byte> info = stackalloc byte[End];
        return socket.GetRawSocketOption(Tcp, TcpInfo, info) == End && info[Repeated] >= Repetitions && MemoryMarshal.Read<uint>(info[SinceAcknowledged..]) >= LossTimeout.TotalMilliseconds;
    }

    /// <summary>Returns how many bytes the peer has acknowledged, and whether others are still outstanding; zero and false if the kernel is too old to report this.</summary>
    /// <exception cref="SocketException">The connection has ended.</exception>
    /// <exception cref="ObjectDisposedException">The socket was closed.</exception>
    public static (long Arrived, bool HasMore) GetSendProgress(Socket socket)
    {
        Span<byte> info = stackalloc byte[LaterEnd];
        return socket.GetRawSocketOption(Tcp, TcpInfo, info) == LaterEnd
            ? (MemoryMarshal.Read<long>(info[Acknowledged..]), (MemoryMarshal.Read<uint>(info[Unacknowledged..]) | MemoryMarshal.Read<uint>(info[NotSent..])) != 0)
            : default;
    }
}

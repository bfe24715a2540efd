using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Connections;

/// <summary>A stream over a non-blocking socket, whose operations complete on a <see cref="SessionThread"/>.</summary>
internal sealed class PolledStream(Socket socket) : Stream
{
    private bool _isReadable;

    /// <summary>The thread that uses the stream. It may change while no operation is pending.</summary>
    internal SessionThread Thread { get; set; } = SessionThread.Handshakes;

    public override bool CanRead => true;

    public override bool CanWrite => true;

    public override bool CanSeek => false;

    public override long Length => throw new NotSupportedException();

    public override long Position
    {
        get => throw new NotSupportedException();
        set => throw new NotSupportedException();
    }

    /// <summary>Connects a socket for such a stream.</summary>
    /// <exception cref="SocketException">The connection has failed.</exception>
    internal static async ValueTask ConnectAsync(Socket socket, IPEndPoint address, CancellationToken token)
    {
        socket.Blocking = false;
        try
        {
            socket.Connect(address);
        }
        catch (SocketException e) when (e.SocketErrorCode is SocketError.WouldBlock or SocketError.InProgress)
        {
            await SessionThread.Handshakes.WaitAsync(socket, SelectMode.SelectWrite, token).ConfigureAwait(false);
            if (socket.GetSocketOption(SocketOptionLevel.Socket, SocketOptionName.Error) is int error and not 0)
            {
                throw new SocketException(error);
            }
        }
    }

    public override async ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default)
    {
        while (true)
        {
            // Each read waits first, so that a busy connection leaves time for the thread's other work.
            if (!_isReadable)
            {
                await Thread.WaitAsync(socket, SelectMode.SelectRead, cancellationToken).ConfigureAwait(false);
            }

            // SslStream waits for data with an empty buffer.
            _isReadable = buffer.IsEmpty;
            if (buffer.IsEmpty)
            {
                return 0;
            }

            var received = socket.Receive(buffer.Span, SocketFlags.None, out var error);
            if (HasSucceeded(error))
            {
                return received;
            }
        }
    }

    public override async ValueTask WriteAsync(
        ReadOnlyMemory<byte> buffer, CancellationToken cancellationToken = default)
    {
        while (!buffer.IsEmpty)
        {
            var sent = socket.Send(buffer.Span, SocketFlags.None, out var error);
            if (HasSucceeded(error))
            {
                buffer = buffer[sent..];
            }
            else
            {
                await Thread.WaitAsync(socket, SelectMode.SelectWrite, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    public override Task FlushAsync(CancellationToken cancellationToken) => Task.CompletedTask;

    public override void Flush()
    {
        // The stream has no buffer.
    }

    public override int Read(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override void Write(byte[] buffer, int offset, int count) => throw new NotSupportedException();

    public override long Seek(long offset, SeekOrigin origin) => throw new NotSupportedException();

    public override void SetLength(long value) => throw new NotSupportedException();

    protected override void Dispose(bool disposing)
    {
        Thread.Close(socket);
        base.Dispose(disposing);
    }

    private static bool HasSucceeded(SocketError error) => error switch
    {
        SocketError.Success => true,
        SocketError.WouldBlock => false,
        _ => throw new IOException($"the socket has failed: {error}", new SocketException((int)error)),
    };
}

using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Contracts.Network;

/// <summary>
/// Remote calls over one connection to a server, from a client or from a server of another ensemble. Many calls may be
/// in flight, and the server answers each one when it is done. The owner performs the handshake. Thread-safe.
/// </summary>
internal sealed class CallConnection : IAsyncDisposable
{
    /// <summary>The connect timeout of each address but the last.</summary>
    private static readonly TimeSpan AddressTimeout = TimeSpan.FromSeconds(2);

    private readonly ConcurrentDictionary<int, TaskCompletionSource<byte[]>> _inFlight = [];
    private readonly SemaphoreSlim _sending = new(1);
    private readonly CancellationTokenSource _stop = new();
    private readonly Func<ReadOnlyMemory<byte>, CancellationToken, ValueTask> _send;
    private readonly Task _reading;
    private volatile Exception? _lost;
    private int _last;

    /// <summary>Begins to receive answers.</summary>
    /// <param name="send">Sends a frame with its length prefix.</param>
    /// <param name="receive">Returns the next frame without its length prefix. Any exception ends all calls.</param>
    public CallConnection(
        Func<ReadOnlyMemory<byte>, CancellationToken, ValueTask> send,
        Func<CancellationToken, ValueTask<byte[]>> receive)
    {
        _send = send;
        _reading = Task.Run(() => ReadAsync(receive));
    }

    /// <summary>Whether the connection has ended. Further calls fail at once.</summary>
    public bool IsLost => _lost is not null;

    /// <summary>Tries the addresses of a server in turn. A socket with raw options can connect only once.</summary>
    /// <exception cref="SocketException">The last address has failed too.</exception>
    public static async Task<Socket> ConnectAsync(IPEndPoint[] addresses, CancellationToken cancellationToken)
    {
        for (var i = 0; ; i++)
        {
            var isLast = i == addresses.Length - 1;
            var socket = new Socket(addresses[i].AddressFamily, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
            TcpMssClamp.BeforeConnecting(socket);
            using var limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
            limit.CancelAfter(isLast ? Timeout.InfiniteTimeSpan : AddressTimeout);
            try
            {
                await socket.ConnectAsync(addresses[i], limit.Token).ConfigureAwait(false);
                return socket;
            }
            catch (Exception e)
            {
                socket.Dispose();
                if (isLast || cancellationToken.IsCancellationRequested
                    || e is not (SocketException or OperationCanceledException))
                {
                    throw;
                }
            }
        }
    }

    /// <summary>Sends a call, and returns the answer with its <see cref="ReplyHeader"/>.</summary>
    /// <exception cref="IOException">The connection has ended; the inner exception is the reason.</exception>
    public async Task<byte[]> CallAsync(OpCode type, ReadOnlyMemory<byte> body)
    {
        var xid = Interlocked.Increment(ref _last) & int.MaxValue;
        var frame = new ArrayBufferWriter<byte>(body.Length + 16);
        var writer = new JuteWriter(frame);
        writer.WriteInt(RequestHeader.Size + body.Length);
        new RequestHeader(xid, type).Write(writer);
        writer.WriteRaw(body.Span);
        var answered = _inFlight[xid] = new(TaskCreationOptions.RunContinuationsAsynchronously);
        try
        {
            await SendAsync(frame.WrittenMemory).ConfigureAwait(false);
            return await answered.Task.ConfigureAwait(false);
        }
        finally
        {
            _inFlight.TryRemove(xid, out _);
        }
    }

    /// <summary>Ends all calls. The owner then closes the connection.</summary>
    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync().ConfigureAwait(false);
        await _reading.ConfigureAwait(false);
    }

    private async Task SendAsync(ReadOnlyMemory<byte> frame)
    {
        await _sending.WaitAsync().ConfigureAwait(false);
        try
        {
            if (_lost is { } lost)
            {
                throw new IOException(lost.Message, lost);
            }

            await _send(frame, _stop.Token).ConfigureAwait(false);
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            throw new IOException("the connection was closed locally", e);
        }
        finally
        {
            _sending.Release();
        }
    }

    private async Task ReadAsync(Func<CancellationToken, ValueTask<byte[]>> receive)
    {
        try
        {
            while (true)
            {
                var frame = await receive(_stop.Token).ConfigureAwait(false);
                var xid = frame.Length >= ReplyHeader.Size ? BinaryPrimitives.ReadInt32BigEndian(frame)
                    : throw new FormatException($"an answer of {frame.Length} bytes has no header");
                _inFlight.GetValueOrDefault(xid)?.TrySetResult(frame);
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            _lost = e;
        }

        // Calls that are added after this point see the loss before they send.
        foreach (var answered in _inFlight.Values)
        {
            answered.TrySetException(new IOException(_lost.Message, _lost));
        }
    }
}

using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Platform.Network;

/// <summary>
/// Remote calls over one connection to a server, from a client or from a server of another ensemble. Many calls may be
/// in flight, and the server answers each one when it is done. The owner performs the handshake. Thread-safe.
/// </summary>
internal sealed class CallConnection : IAsyncDisposable
{
    /// <summary>Small calls are sent together, up to this many bytes.</summary>
    private const int MaxBatchBytes = 64 * 1024;

    /// <summary>The connect timeout of each address but the last.</summary>
    private static readonly TimeSpan AddressTimeout = TimeSpan.FromSeconds(2);

    private readonly ConcurrentDictionary<int, TaskCompletionSource<byte[]>> _inFlight = [];
    private readonly Lock _gate = new();
    private readonly Queue<(ReadOnlyMemory<byte> Frame, TaskCompletionSource<byte[]> Answered)> _unsent = new();
    private readonly CancellationTokenSource _stop = new();
    private readonly Func<ReadOnlyMemory<byte>, CancellationToken, ValueTask> _send;
    private readonly Task _reading;
    private volatile Exception? _lost;
    private int _last;
    private int _calls;
    private bool _isSending;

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
    public static Task<Socket> ConnectAsync(IPEndPoint[] addresses, CancellationToken cancellationToken) =>
        ConnectAsync(addresses, static (socket, to, token) => socket.ConnectAsync(to, token), cancellationToken);

    /// <inheritdoc cref="ConnectAsync(IPEndPoint[], CancellationToken)"/>
    public static async Task<Socket> ConnectAsync(
        IPEndPoint[] addresses,
        Func<Socket, IPEndPoint, CancellationToken, ValueTask> connect,
        CancellationToken cancellationToken)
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
                await connect(socket, addresses[i], limit.Token).ConfigureAwait(false);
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
        var isAlone = Interlocked.Increment(ref _calls) == 1;
        try
        {
            Enqueue(frame.WrittenMemory, answered, isAlone);
            return await answered.Task.ConfigureAwait(false);
        }
        finally
        {
            _inFlight.TryRemove(xid, out _);
            Interlocked.Decrement(ref _calls);
        }
    }

    /// <summary>Ends all calls. The owner then closes the connection.</summary>
    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync().ConfigureAwait(false);
        await _reading.ConfigureAwait(false);
    }

    private void Enqueue(ReadOnlyMemory<byte> frame, TaskCompletionSource<byte[]> answered, bool isAlone)
    {
        lock (_gate)
        {
            _unsent.Enqueue((frame, answered));
            if (_isSending)
            {
                return;
            }

            _isSending = true;
        }

        if (isAlone)
        {
            _ = SendAsync();
        }
        else
        {
            // Callers that have received their answers together are still queued, and add their next calls first.
            ThreadPool.UnsafeQueueUserWorkItem(static self => _ = self.SendAsync(), this, preferLocal: false);
        }
    }

    private async Task SendAsync()
    {
        var batch = new List<(ReadOnlyMemory<byte> Frame, TaskCompletionSource<byte[]> Answered)>();
        while (TakeBatch(batch) is > 0 and var length)
        {
            try
            {
                if (_lost is { } lost)
                {
                    throw new IOException(lost.Message, lost);
                }

                var frames = batch.Count == 1 ? null : new ArrayBufferWriter<byte>(length);
                batch.ForEach(call => frames?.Write(call.Frame.Span));
                await _send(frames?.WrittenMemory ?? batch[0].Frame, _stop.Token).ConfigureAwait(false);
            }
            catch (Exception e)
            {
                batch.ForEach(call => call.Answered.TrySetException(
                    e is OperationCanceledException or ObjectDisposedException
                        ? new IOException("the connection was closed locally", e)
                        : e));
            }
        }
    }

    /// <returns>The bytes of the batch. After 0 the next call starts another sender.</returns>
    private int TakeBatch(List<(ReadOnlyMemory<byte> Frame, TaskCompletionSource<byte[]> Answered)> batch)
    {
        batch.Clear();
        var length = 0;
        lock (_gate)
        {
            while (_unsent.TryPeek(out var next) && (length == 0 || length + next.Frame.Length <= MaxBatchBytes))
            {
                batch.Add(_unsent.Dequeue());
                length += next.Frame.Length;
            }

            _isSending = length > 0;
        }

        return length;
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

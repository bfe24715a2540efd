using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using System.Net;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>A client's connection. It reads frames, and submits all frames of a read to the replica as one batch.</summary>
internal sealed class ClientConnection(
    IDuplexPipe transport,
    IPAddress address,
    string? certificate,
    ClientEndpointOptions options,
    ConnectionStatistics record,
    IReplicaConnections replica,
    ServerCallHandler calls,
    ClientMemoryLimiter memory,
    PendingHandshake pendingHandshake,
    Action<string>? abort = null,
    NativeClientHandshake? native = null) : IMemoryConsumer
{
    private const int MaxBatchSize = 64;

    /// <summary>The interval at which the session of a client is kept alive while the server does not read from it.</summary>
    private static readonly TimeSpan _keepAliveInterval = TimeSpan.FromMilliseconds(500);

    /// <summary>
    /// The time in which the header must follow a length above jute.maxbuffer. The header shows whether the frame is a
    /// multiRead, which may be so long. Clients send both together, but TCP may split them and repeat a packet.
    /// </summary>
    private static readonly TimeSpan _headerTimeout = TimeSpan.FromMilliseconds(300);

    // Created only when the connection has to wait for something other than the client. It has no timer, so it need not be disposed.
    private CancellationTokenSource? _ended;
    private string? _closeReason;

    // The error in the length of a frame whose header has not arrived, unless the frame is a multiRead.
    private string? _faultWithoutHeader;
    private ClientMemoryLimiter.Client? _use;
    private ConnectionOutput? _output;
    private long _received;
    private long _posted;
    private long _touchedAt;
    private bool _known;
    private volatile bool _reads;

    /// <inheritdoc/>
    public string Name => $"{address}, session 0x{record.SessionId:x}";

    /// <summary>Whether the connection ended because no ConnectRequest was received.</summary>
    public bool HandshakeTimedOut => pendingHandshake.HasExpired;

    /// <summary>Serves the client until either side ends the connection.</summary>
    /// <param name="cancellationToken">Cancelled when the connection is closed.</param>
    /// <returns>The reason why the connection ended.</returns>
    public async Task<string> RunAsync(CancellationToken cancellationToken)
    {
        var use = _use = new ClientMemoryLimiter.Client(memory, this);
        var output = _output = new ConnectionOutput(transport.Output, options.MaxPendingOutput, record, memory, use, End);
        var tree = native?.Tree ?? "root";
        var refusal = native?.FindRefusal(replica.OtherEnsemble);
        var connection = native switch
        {
            _ when refusal is not null => null,
            { IsForCalls: true } => calls.Open(output, address, certificate),
            _ => replica.Open(tree, address, certificate, output, native?.ReplyCacheSize ?? 0, native?.Name),
        };
        var reason = connection is null ? refusal ?? $"tree '{tree}' does not run on this server (yet)" : "the connection has failed";
        if (native is not null)
        {
            // The output is not in use yet: the replica writes nothing before it receives a request.
            await native.AnswerAsync(transport.Output, connection is null ? reason : null).ConfigureAwait(false);
        }

        if (connection is null)
        {
            Refusals?.Add(address, reason, refusal is null ? CloseCause.Unavailable : CloseCause.Refused);
            return reason;
        }

        try
        {
            return reason = await ReadAsync(connection, output, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            connection.Close();
            output.EndConnect();
            await output.DrainAsync(options.LingerTimeout).ConfigureAwait(false);
            use.End();
            if (output.IsWaitingForClient)
            {
                // The caller completes the writer, which must not happen during a flush.
                abort?.Invoke(reason);
                await output.DrainAsync(options.LingerTimeout).ConfigureAwait(false);
            }
            else if (native is not null)
            {
                NativeClientHandshake.WriteReason(transport.Output, reason);
            }
        }
    }

    /// <summary>The writer of the socket below any TLS; null with another transport.</summary>
    public SocketOutput? Socket { private get; init; }

    /// <summary>Logs why the client is refused; null for no log.</summary>
    public RefusalLog? Refusals { private get; init; }

    /// <summary>A value that changes whenever the client has read data.</summary>
    private long Progress => Socket?.Sent ?? _output!.Progress;

    /// <inheritdoc/>
    public bool IsWaitingForServer => _output is { IsWaitingForClient: false }
        && (!_reads || TlsLayer.SocketInputOf(transport) is { HasUnread: true });

    /// <inheritdoc/>
    public void ReleaseAndClose(string reason)
    {
        _output?.Drop();
        End(reason);

        // Runs on the thread pool: the calling thread, which needs the memory, may be the replica's.
        ThreadPool.UnsafeQueueUserWorkItem(static c => c.Abort?.Invoke(c.Reason), (Abort: abort, Reason: reason), preferLocal: false);
    }

    private async Task<string> ReadAsync(IReplicaConnection connection, ConnectionOutput output, CancellationToken cancellationToken)
    {
        try
        {
            while (true)
            {
                await WaitAsync(output.ReadyToReadAsync(), connection, cancellationToken).ConfigureAwait(false);

                // When the server closes the connection, its pending read ends.
                _reads = true;
                using var limit = _faultWithoutHeader is null ? null : new CancellationTokenSource(_headerTimeout);
                ReadResult read;
                try
                {
                    read = await transport.Input.ReadAsync(limit?.Token ?? default).ConfigureAwait(false);
                }
                catch (OperationCanceledException) when (limit is { IsCancellationRequested: true })
                {
                    return Refuse(_faultWithoutHeader!);
                }

                _reads = false;
                if (_closeReason is { } closed)
                {
                    return closed;
                }

                if (HandshakeTimedOut)
                {
                    return $"no ConnectRequest within {options.HandshakeTimeout} ms";
                }

                var fault = Take(read.Buffer, out var frames, out var left, out var next);
                if (frames.Count > 0)
                {
                    _known |= pendingHandshake.HasEnded;
                    if (!pendingHandshake.HasEnded)
                    {
                        pendingHandshake.End();
                        if (native is not { IsForCalls: true })
                        {
                            output.BeginConnect();
                        }
                    }

                    if (!await PostAsync(connection, frames, cancellationToken).ConfigureAwait(false))
                    {
                        return _closeReason ?? "the replica has ended the connection";
                    }
                }

                if (fault is not null)
                {
                    return Refuse(fault);
                }

                if (read.IsCompleted || read.IsCanceled)
                {
                    return left == 0 ? "the client closed the connection" : "the client closed the connection within a frame";
                }

                if (left > 0 || _received > 0)
                {
                    await ReservePartialFrameAsync(connection, left, next, cancellationToken).ConfigureAwait(false);
                }
            }
        }
        catch (OperationCanceledException)
        {
            return _closeReason ?? "the server is stopping, or the client has disconnected";
        }
    }

    private string Refuse(string fault)
    {
        Refusals?.Add(address, fault, CloseCause.Refused);
        return fault;
    }

    /// <summary>Takes all complete frames from the received data.</summary>
    /// <returns>Null, or the error in the length of the next frame.</returns>
    private string? Take(ReadOnlySequence<byte> buffer, out IReadOnlyList<ReadOnlyMemory<byte>> frames, out long left, out long next)
    {
        _posted = buffer.Length;
        _faultWithoutHeader = null;
        if ((transport.Input as SocketInput)?.TryTakeMessage() is { } large)
        {
            frames = [large[sizeof(int)..]];
            left = next = 0;
            return null;
        }

        // A multiRead may use at most a quarter of the memory for clients, so that it fits while other clients use memory too. The higher limit does
        // not apply to the first request, which is a ConnectRequest.
        var maxMultiRead = pendingHandshake.HasEnded ? (int)Math.Min(LocalRequestClassifier.MaxMultiRead, memory.Limit / 4) : 0;
        var fault = FrameSplitter.Split(ref buffer, options.MaxFrame, maxMultiRead, out frames);
        _posted -= buffer.Length;
        (left, next) = (buffer.Length, fault is null ? FrameSplitter.SizeOfFirst(buffer) : 0);
        _faultWithoutHeader = left > 0 && next == 0 ? FrameSplitter.CheckLength(buffer, options.MaxFrame) : null;
        transport.Input.AdvanceTo(buffer.Start, buffer.End);
        return fault;
    }

    /// <summary>Submits the frames of a read as one batch. Large reads are divided, so that there are not too many responses at once.</summary>
    private async Task<bool> PostAsync(IReplicaConnection connection, IReadOnlyList<ReadOnlyMemory<byte>> frames, CancellationToken cancellationToken)
    {
        for (var first = 0; first < frames.Count; first += MaxBatchSize)
        {
            IReadOnlyList<ReadOnlyMemory<byte>> batch = frames.Count <= MaxBatchSize ? frames : [.. frames.Skip(first).Take(MaxBatchSize)];
            await WaitAsync(record.AnsweredAsync(), connection, cancellationToken).ConfigureAwait(false);
            record.Received(batch);
            while (!connection.TryPost(batch))
            {
                using var either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Ended());
                if (!await connection.WaitToPostAsync(either.Token).ConfigureAwait(false))
                {
                    return false;
                }
            }
        }

        return true;
    }

    /// <summary>
    /// Accounts for the memory of a partially received frame. If the frame is large, waits while much memory is held for other clients.
    /// </summary>
    private async Task ReservePartialFrameAsync(IReplicaConnection connection, long received, long size, CancellationToken cancellationToken)
    {
        if (received > 0 && Environment.TickCount64 - _touchedAt >= _keepAliveInterval.TotalMilliseconds)
        {
            // On a slow connection a request may take longer than the session timeout, and the client's pings are queued behind it.
            _touchedAt = Environment.TickCount64;
            connection.KeepAlive();
        }

        var use = _use!;
        use.MarkActive();
        (transport.Input as SocketInput)?.Expect(size);
        if (size > ServerLimits.LargeRequest)
        {
            // Reserves the whole frame at once, so that every accepted request has enough memory to complete.
            while (size > _received && !use.TryReserve(size - _received, _known))
            {
                // Releases the reservation of the previous frame before waiting. If waiting clients kept their reservations, they could deadlock.
                use.Change(-_received);
                _received = 0;
                await WaitAsync(memory.WaitForCapacityAsync(), connection, cancellationToken).ConfigureAwait(false);
            }

            use.MarkActive();
            _received = Math.Max(size, _received);
            return;
        }

        // The approximate size to which the receive buffer grows.
        var held = received < ClientMemoryLimiter.Client.MinCountedBytes ? 0 : Math.Min(size, 2 * received);
        use.Change(held - _received);
        _received = held;
        memory.EnforceLimit();
    }

    /// <summary>Waits for a task, which has nearly always completed already, or until either side ends the connection.</summary>
    private Task WaitAsync(Task task, IReplicaConnection connection, CancellationToken cancellationToken) =>
        task.IsCompletedSuccessfully ? task : WaitLongAsync(task, connection, cancellationToken);

    private async Task WaitLongAsync(Task task, IReplicaConnection connection, CancellationToken cancellationToken)
    {
        using var either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Ended());

        // While the client does not read its responses, its submitted requests also count as memory held for it.
        var held = _output!.IsWaitingForClient ? _posted : 0;
        _use!.Change(held);
        try
        {
            while (true)
            {
                var taken = Progress;
                try
                {
                    await task.WaitAsync(_keepAliveInterval, either.Token).ConfigureAwait(false);
                    return;
                }
                catch (TimeoutException)
                {
                    // The server does not read the client's pings during this wait, so it keeps the session alive itself, unless the client has
                    // stopped reading its responses.
                    if (!_output.IsWaitingForClient || Progress != taken)
                    {
                        connection.KeepAlive();
                    }
                }
            }
        }
        finally
        {
            _use.Change(-held);
        }
    }

    /// <summary>Returns a token that is cancelled when the replica ends the connection.</summary>
    private CancellationToken Ended()
    {
        var ended = LazyInitializer.EnsureInitialized(ref _ended, static () => new CancellationTokenSource());
        if (_closeReason is not null)
        {
            // The connection may have ended before the source was created.
            ended.Cancel();
        }

        return ended.Token;
    }

    private void End(string reason)
    {
        // This has a full memory fence: either this thread sees the token source, or the thread that creates the source sees the reason.
        Interlocked.CompareExchange(ref _closeReason, reason, null);
        ThreadPool.UnsafeQueueUserWorkItem(static client => client.Interrupt(), this, preferLocal: false);
    }

    // Runs on the thread pool, because the thread that ends the connection is the replica's.
    private void Interrupt()
    {
        _ended?.Cancel();
        try
        {
            transport.Input.CancelPendingRead();
        }
        catch (ObjectDisposedException)
        {
            // The connection has already been closed.
        }
    }
}

/// <summary>Splits a byte stream into frames. Each frame has a length of 4 bytes, big-endian, followed by that number of bytes.</summary>
internal static class FrameSplitter
{
    private const int LengthAndHeader = sizeof(int) + RequestHeader.Size;

    /// <summary>Returns the size of the first frame in a buffer, including its length field; 0 while its header is incomplete.</summary>
    public static long SizeOfFirst(ReadOnlySequence<byte> buffer)
    {
        if (buffer.Length < LengthAndHeader)
        {
            return 0;
        }

        Span<byte> prefix = stackalloc byte[sizeof(int)];
        buffer.Slice(0, sizeof(int)).CopyTo(prefix);
        return sizeof(int) + (long)BinaryPrimitives.ReadInt32BigEndian(prefix);
    }

    /// <summary>Returns the error in the length of the first frame if it is not a multiRead; else null.</summary>
    public static string? CheckLength(ReadOnlySequence<byte> buffer, int maxFrame) =>
        new SequenceReader<byte>(buffer) is var reader && reader.TryReadBigEndian(out int length) && length > maxFrame
            ? FindFault(length, [], maxFrame, maxMultiRead: 0)
            : null;

    /// <summary>
    /// Removes all complete frames from the front of <paramref name="buffer"/>. They are copied into one array, because they outlive the
    /// buffer.
    /// </summary>
    /// <param name="buffer">The received data; on return, the remaining part.</param>
    /// <param name="maxFrame">The maximum length of a frame.</param>
    /// <param name="maxMultiRead">The maximum length of a multiRead frame, if it is higher than <paramref name="maxFrame"/>.</param>
    /// <param name="frames">The frames; empty when none is complete.</param>
    /// <returns>Null, or the error in the next length. The check runs before any bytes of that frame are kept.</returns>
    public static string? Split(ref ReadOnlySequence<byte> buffer, int maxFrame, int maxMultiRead, out IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        var count = 0;
        long end = 0;
        string? fault = null;
        Span<byte> header = stackalloc byte[RequestHeader.Size];
        var reader = new SequenceReader<byte>(buffer);
        while (reader.TryReadBigEndian(out int length))
        {
            fault = length >= 0 && length <= maxFrame ? null : FindFault(length, reader.TryCopyTo(header) ? header : [], maxFrame, maxMultiRead);
            if (fault is not null)
            {
                break;
            }

            if (reader.Remaining < length)
            {
                break;
            }

            reader.Advance(length);
            end = reader.Consumed;
            count++;
        }

        if (count == 0)
        {
            frames = [];
            return fault;
        }

        var bytes = buffer.Slice(0, end).ToArray();
        var list = new ReadOnlyMemory<byte>[count];
        var position = 0;
        for (var i = 0; i < count; i++)
        {
            var length = BinaryPrimitives.ReadInt32BigEndian(bytes.AsSpan(position));
            list[i] = bytes.AsMemory(position + 4, length);
            position += 4 + length;
        }

        frames = list;
        buffer = buffer.Slice(end);
        return fault;
    }

    /// <summary>Checks the length of a frame that exceeds the limit for ordinary frames.</summary>
    /// <param name="length">The length.</param>
    /// <param name="header">The request's header; empty while it is incomplete.</param>
    /// <param name="maxFrame">The maximum length of ordinary frames.</param>
    /// <param name="maxMultiRead">The maximum length of a multiRead frame, if it is higher than <paramref name="maxFrame"/>.</param>
    private static string? FindFault(int length, ReadOnlySpan<byte> header, int maxFrame, int maxMultiRead)
    {
        var isMultiRead = length > 0 && LocalRequestClassifier.IsMultiRead(header);
        var isRestore = RestoreFrames.IsRestore(header);
        return length > 0 && length <= maxMultiRead && (isMultiRead || isRestore || header.IsEmpty) ? null
            : isMultiRead ? $"a multiRead of {length} bytes exceeds the limit of {Math.Max(maxFrame, maxMultiRead)}: read fewer nodes at once, or raise clientMemory"
            : $"frame length {length} is outside 0..{maxFrame} (jute.maxbuffer)";
    }
}

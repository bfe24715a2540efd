using System.Buffers;
using System.IO.Pipelines;
using System.Net.Sockets;
using System.Numerics;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Writes to a socket on the thread that calls flush. As with any pipe, a flush to a disconnected peer reports completion and does not
/// throw, and unsent data is discarded. Supports one writer at a time. Flushes can be cancelled from any thread.
/// </summary>
/// <param name="socket">A connected socket.</param>
/// <param name="sender">Waits until the socket is writable; null to use the framework's asynchronous send.</param>
internal sealed class SocketOutput(Socket socket, SocketWriteWaiter? sender = null) : PipeWriter
{
    private const int MinBufferSize = 256;
    private const int MaxBufferSize = 256 * 1024;
    private const int MaxSegmentSize = 64 * 1024;

    private Queue<ArraySegment<byte>>? _full;

    // Never disposed: it has no timer, so there is nothing to release, and a late cancellation must be able to use it.
    private CancellationTokenSource? _cancel;
    private byte[] _buffer = [];
    private ArraySegment<byte> _rest;
    private int _used;

    // The usual size of a buffer. It adapts to the size of recent flushes: with large buffers, a message to a thousand connections at once
    // would exhaust the pool.
    private int _usual = MinBufferSize;
    private long _unflushed;
    private long _sent;
    private int _isSending;
    private TaskCompletionSource? _sentAll;
    private bool _completed;
    private volatile bool _broken;

    /// <summary>The number of bytes sent so far. Flushes that the socket accepts all at once are not counted.</summary>
    public long Sent => Interlocked.Read(ref _sent);

    public override bool CanGetUnflushedBytes => true;

    public override long UnflushedBytes => _unflushed;

    public override Memory<byte> GetMemory(int sizeHint = 0)
    {
        ObjectDisposedException.ThrowIf(_completed, this);
        var free = _buffer.Length - _used;
        if (free == 0 || free < sizeHint)
        {
            var size = Math.Max(sizeHint, Math.Clamp(_buffer.Length * 4, _usual, MaxBufferSize));
            PutAside();
            _buffer = ArrayPool<byte>.Shared.Rent(size);
        }

        return _buffer.AsMemory(_used);
    }

    public override Span<byte> GetSpan(int sizeHint = 0) => GetMemory(sizeHint).Span;

    public override void Advance(int bytes)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(bytes);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(bytes, _buffer.Length - _used);
        _used += bytes;
        _unflushed += bytes;
    }

    public override ValueTask<FlushResult> FlushAsync(CancellationToken cancellationToken = default)
    {
        if (cancellationToken.IsCancellationRequested)
        {
            return ValueTask.FromCanceled<FlushResult>(cancellationToken);
        }

        if (_broken)
        {
            Drop();
            return ValueTask.FromResult(new FlushResult(isCanceled: false, isCompleted: true));
        }

        if (_full is { Count: > 0 })
        {
            return SendAsync(default, cancellationToken);
        }

        if (_used == 0)
        {
            return ValueTask.FromResult(default(FlushResult));
        }

        // In nearly all cases the socket accepts everything at once.
        var sent = 0;
        if (sender is not null)
        {
            sent = TrySend(_buffer.AsSpan(0, _used));
            if (sent == _used)
            {
                Drop();
                return ValueTask.FromResult(default(FlushResult));
            }
        }

        Interlocked.Add(ref _sent, sent);
        var rest = new ArraySegment<byte>(_buffer, sent, _used - sent);
        if (rest.Count > MaxSegmentSize)
        {
            _rest = rest;
            return SendAsync(default, cancellationToken);
        }

        var sending = Send(rest);
        if (!sending.IsCompletedSuccessfully)
        {
            return SendAsync(sending, cancellationToken);
        }

        _ = sending.Result;
        Drop();
        return ValueTask.FromResult(default(FlushResult));
    }

    public override void CancelPendingFlush()
    {
        // An interrupted flush may leave a partial message, so nothing may be sent after it.
        _broken = true;
        _ = Cancellation().CancelAsync();
    }

    public override void Complete(Exception? exception = null)
    {
        if (_completed)
        {
            return;
        }

        if ((exception is null && _unflushed > 0) || Volatile.Read(ref _isSending) != 0)
        {
            // The caller does not wait for this operation. It ends at the latest when the socket is closed.
            _ = CompleteAsync(exception).AsTask();
            return;
        }

        _completed = true;
        Drop();
    }

    public override async ValueTask CompleteAsync(Exception? exception = null)
    {
        if (_completed)
        {
            return;
        }

        if (Volatile.Read(ref _isSending) != 0)
        {
            // The caller has abandoned a flush that is still in progress. A concurrent flush would send the same data again, and return the
            // same buffers twice.
            var sentAll = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            Interlocked.Exchange(ref _sentAll, sentAll);
            if (Volatile.Read(ref _isSending) != 0)
            {
                await sentAll.Task.ConfigureAwait(false);
            }
        }

        if (exception is null && _unflushed > 0)
        {
            var flushing = FlushAsync(CancellationToken.None);
            _completed = true;
            await flushing.ConfigureAwait(false);
        }

        _completed = true;
        Drop();
    }

    /// <summary>Sends as much as the socket accepts at once.</summary>
    /// <returns>The number of sent bytes. An error of the socket is reported by the next attempt to send.</returns>
    private int TrySend(ReadOnlySpan<byte> bytes)
    {
        try
        {
            return socket.Send(bytes, SocketFlags.None, out _);
        }
        catch (ObjectDisposedException)
        {
            return 0;
        }
    }

    // Created on demand, because hardly any connection needs it.
    private CancellationTokenSource Cancellation() => LazyInitializer.EnsureInitialized(ref _cancel, static () => new CancellationTokenSource());

    private ValueTask<int> Send(ArraySegment<byte> bytes)
    {
        if (sender is not null)
        {
            return SendInTurnsAsync(bytes, sender);
        }

        try
        {
            return socket.SendAsync(bytes.AsMemory(), SocketFlags.None, Cancellation().Token);
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException or OperationCanceledException)
        {
            return ValueTask.FromException<int>(e);
        }
    }

    private async ValueTask<int> SendInTurnsAsync(ArraySegment<byte> bytes, SocketWriteWaiter socketWriteWaiter)
    {
        for (var sent = 0; sent < bytes.Count;)
        {
            var count = socket.Send(bytes.AsSpan(sent), SocketFlags.None, out var error);
            if (error == SocketError.WouldBlock)
            {
                await socketWriteWaiter.WaitUntilWritableAsync().WaitAsync(Cancellation().Token).ConfigureAwait(false);
            }
            else if (error != SocketError.Success)
            {
                throw new SocketException((int)error);
            }

            sent += count;
        }

        return bytes.Count;
    }

    /// <param name="first">The pending send of the buffer, if there is no other data.</param>
    /// <param name="cancellationToken">Cancels the flush. The output cannot be used afterwards.</param>
    private async ValueTask<FlushResult> SendAsync(ValueTask<int> first, CancellationToken cancellationToken)
    {
        using var registration = cancellationToken.UnsafeRegister(static output => ((SocketOutput)output!).CancelPendingFlush(), this);
        Interlocked.Exchange(ref _isSending, 1);
        try
        {
            if (_rest.Count > 0)
            {
                var rest = _rest;
                _rest = default;
                await SendPiecesAsync(rest).ConfigureAwait(false);
            }
            else if (_full is not { Count: > 0 })
            {
                Interlocked.Add(ref _sent, await first.ConfigureAwait(false));
            }
            else
            {
                PutAside();
                while (_full.TryPeek(out var bytes))
                {
                    await SendPiecesAsync(bytes).ConfigureAwait(false);
                    ArrayPool<byte>.Shared.Return(_full.Dequeue().Array!);
                }
            }

            Drop();
            return default;
        }
        catch (Exception e) when (e is SocketException or ObjectDisposedException or OperationCanceledException or IOException)
        {
            _broken = true;
            Drop();
            cancellationToken.ThrowIfCancellationRequested();
            return new FlushResult(isCanceled: _cancel is { IsCancellationRequested: true }, isCompleted: true);
        }
        finally
        {
            Interlocked.Exchange(ref _isSending, 0);
            Volatile.Read(ref _sentAll)?.TrySetResult();
        }
    }

    /// <summary>Sends the data in pieces, which shows whether a slow peer makes progress.</summary>
    private async ValueTask SendPiecesAsync(ArraySegment<byte> bytes)
    {
        while (bytes.Count > 0)
        {
            var sent = await Send(bytes[..Math.Min(bytes.Count, MaxSegmentSize)]).ConfigureAwait(false);
            Interlocked.Add(ref _sent, sent);
            bytes = bytes[sent..];
        }
    }

    private void PutAside()
    {
        if (_used > 0)
        {
            (_full ??= new Queue<ArraySegment<byte>>()).Enqueue(new ArraySegment<byte>(_buffer, 0, _used));
        }
        else if (_buffer.Length > 0)
        {
            ArrayPool<byte>.Shared.Return(_buffer);
        }

        _buffer = [];
        _used = 0;
    }

    private void Drop()
    {
        _used = 0;
        PutAside();
        while (_full is not null && _full.TryDequeue(out var bytes))
        {
            ArrayPool<byte>.Shared.Return(bytes.Array!);
        }

        if (_unflushed > 0)
        {
            _usual = (int)BitOperations.RoundUpToPowerOf2((uint)Math.Clamp(_unflushed, Math.Max(_usual / 2, MinBufferSize), MaxBufferSize));
            _unflushed = 0;
        }
    }
}

/// <summary>
/// Waits until a full socket accepts data again. If the framework did the waiting, it would permanently keep the socket in its own poller,
/// which would then wake up for all data that arrives on it.
/// </summary>
/// <param name="socket">A connected, non-blocking socket.</param>
internal sealed class SocketWriteWaiter(Socket socket) : IPollHandler
{
    private readonly Lock _gate = new();
    private TaskCompletionSource? _waiter;
    private nint _descriptor;
    private long _key;
    private bool _closed;

    /// <summary>Completes when another attempt to send makes sense. Supports one caller at a time.</summary>
    /// <exception cref="IOException">The kernel's limit of watched sockets is reached.</exception>
    public Task WaitUntilWritableAsync()
    {
        lock (_gate)
        {
            if (_closed)
            {
                return Task.CompletedTask;
            }

            if (_key == 0)
            {
                _descriptor = socket.SafeHandle.DangerousGetHandle();
                _key = SocketPoller.Senders.Register(this);
            }

            SocketPoller.Senders.Watch(_descriptor, _key);
            _waiter = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return _waiter.Task;
        }
    }

    public void OnReady() => Take()?.SetResult();

    /// <summary>
    /// Ends the wait, because this side closes the connection. Must be called before the socket is disposed, because its descriptor may be
    /// reused immediately.
    /// </summary>
    public void Close()
    {
        lock (_gate)
        {
            _closed = true;
        }

        Take()?.SetResult();
        if (_key != 0)
        {
            SocketPoller.Senders.Unregister(_key);
        }
    }

    private TaskCompletionSource? Take()
    {
        lock (_gate)
        {
            var waiter = _waiter;
            _waiter = null;
            if (waiter is not null)
            {
                SocketPoller.Senders.Unwatch(_descriptor);
            }

            return waiter;
        }
    }
}

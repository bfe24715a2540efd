using System.Buffers;
using System.IO.Pipelines;
using System.Net.Sockets;
using System.Threading.Tasks.Sources;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Reads from a socket into a single buffer. A <see cref="SocketPoller"/>, or the framework, reports when data is available, and only then
/// it is received. The size of the buffer adapts to the traffic: an idle connection has <see cref="MinBufferSize"/> bytes, and a busy one reads
/// up to <see cref="MaxReadSize"/> at a time. A read that has to wait does not allocate. Supports one reader at a time. A read can be
/// cancelled from any thread.
/// </summary>
/// <remarks>
/// The buffer belongs to the reader, except for its free part while a read is waiting: the thread that reports the data writes to it while
/// it holds the lock. The amount of unconsumed data is not limited, so the reader must reject frames that are too long.
/// </remarks>
internal sealed class SocketInput : PipeReader, IPollHandler, IValueTaskSource<ReadResult>
{
    private const int MinBufferSize = 128;
    private const int MinPeerBufferSize = 4 * 1024;
    private const int MaxReadSize = 64 * 1024;
    private const int MaxPooledSize = 256 * 1024;

    /// <summary>
    /// The result of a read that <see cref="CancelPendingRead"/> has ended. It is not an exception, because the last read of every client
    /// that closes its session ends in this way.
    /// </summary>
    private const int Interrupted = -1;

    private readonly Lock _gate = new();
    private readonly Socket _socket;
    private readonly nint _descriptor;
    private readonly SocketAsyncEventArgs? _arrival; // Only without a poller: the wait operation of the framework.

    // Guarded by the lock.
    private SocketPoller? _poller;
    private long _key;
    private bool _isWatched;
    private bool _isWaiting;
    private bool _isClosed;
    private (int Count, SocketError Error)? _received;

    // The waiting read. The thread that ends the wait, while it holds the lock, must complete the read.
    private ManualResetValueTaskSourceCore<int> _source;
    private CancellationTokenRegistration _registration;
    private volatile bool _isCancelled;
    private volatile bool _runsInline;

    // Used only by the reader.
    private ReadOnlySequence<byte> _returned;
    private byte[] _buffer = [];
    private int _start;
    private int _examined;
    private int _end;
    private int _last;
    private int _minBufferSize = MinBufferSize;
    private long _expected;
    private bool _isOwn;
    private bool _isEnded;
    private bool _isCompleted;
    private volatile bool _isReading;

    /// <param name="socket">A connected socket. It becomes non-blocking.</param>
    /// <param name="polled">Whether a shared polling thread receives the data. Otherwise the framework reports available data on the thread
    /// pool.</param>
    public SocketInput(Socket socket, bool polled)
    {
        socket.Blocking = false;
        _socket = socket;
        _descriptor = socket.SafeHandle.DangerousGetHandle();
        if (polled)
        {
            _poller = SocketPoller.Next();
            _key = _poller.Register(this);
        }
        else
        {
            _arrival = CreateArrival(this);
        }
    }

    /// <summary>Whether the socket has data that has not been read.</summary>
    public bool HasUnread
    {
        get
        {
            try
            {
                return _socket.Available > 0;
            }
            catch (Exception e) when (e is SocketException or ObjectDisposedException)
            {
                return false;
            }
        }
    }

    /// <summary>Whether the poller or the framework is watching the socket, and will report available data.</summary>
    public bool IsWatched
    {
        get
        {
            lock (_gate)
            {
                return _isWatched;
            }
        }
    }

    /// <summary>
    /// Lets reads continue on the poller's thread. That thread also serves other sockets, so the reader must be fast and must not block.
    /// </summary>
    public void RunContinuationsInline() => _runsInline = true;

    /// <summary>
    /// Moves the input to the polling thread of all peer connections, and lets reads continue there. The messages of peers vary in size and
    /// arrive in quick succession, so a larger minimum buffer is cheaper than receiving some of them in two parts. No read may be pending.
    /// </summary>
    public void ConfigureForPeer()
    {
        _minBufferSize = MinPeerBufferSize;
        RunContinuationsInline();
        lock (_gate)
        {
            if (_poller is null || _isClosed)
            {
                return;
            }

            Unwatch();
            _poller.Unregister(_key);
            _poller = SocketPoller.Peers;
            _key = _poller.Register(this);
        }
    }

    /// <summary>
    /// Sets the size of the message that is being received, so that the buffer does not grow beyond it; 0 while the size is unknown.
    /// </summary>
    public void Expect(long size) => _expected = size;

    /// <summary>
    /// Transfers the ownership of the expected message to the caller without copying it. This is possible if the message fills a separate
    /// array and was just read. It then counts as consumed.
    /// </summary>
    /// <returns>The message; null if it must be copied.</returns>
    public ReadOnlyMemory<byte>? TryTakeMessage()
    {
        if (!_isOwn || _start > 0 || _end < _buffer.Length)
        {
            return null;
        }

        var message = _buffer;
        AdvanceTo(_returned.End);

        // A client that sends a large message often sends another one.
        _buffer = ArrayPool<byte>.Shared.Rent(MaxReadSize);
        _isOwn = false;
        return message;
    }

    public override bool TryRead(out ReadResult result)
    {
        ObjectDisposedException.ThrowIf(_isCompleted, this);
        if (_isCancelled)
        {
            result = Cancelled();
            return true;
        }

        if (_end > _examined || _isEnded)
        {
            result = Result();
            return true;
        }

        result = default;
        return false;
    }

    /// <exception cref="ConnectionResetException">The peer has reset the connection.</exception>
    /// <exception cref="ConnectionAbortedException">This side has closed the connection.</exception>
    /// <exception cref="IOException">The socket has failed for another reason, or the kernel's limit of watched sockets is reached.</exception>
    public override ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default)
    {
        if (cancellationToken.IsCancellationRequested)
        {
            return ValueTask.FromCanceled<ReadResult>(cancellationToken);
        }

        if (TryRead(out var result))
        {
            return ValueTask.FromResult(result);
        }

        EnsureBufferSpace();
        lock (_gate)
        {
            if (_isClosed)
            {
                return ValueTask.FromException<ReadResult>(ToException(SocketError.OperationAborted));
            }

            if (_isCancelled)
            {
                return ValueTask.FromResult(Cancelled());
            }

            if (_poller is not null && !_isWatched)
            {
                try
                {
                    _poller.Watch(_descriptor, _key);
                }
                catch (IOException e)
                {
                    return ValueTask.FromException<ReadResult>(e);
                }

                _isWatched = true;
            }

            _source.Reset();
            _isWaiting = _isReading = true;

            // Registered while the lock is held, so that the thread that ends the wait can dispose the registration.
            _registration = cancellationToken.UnsafeRegister(static (input, token) => ((SocketInput)input!).Interrupt(token), this);
        }

        var reading = new ValueTask<ReadResult>(this, _source.Version);
        WaitByFramework();
        return reading;
    }

    public override void AdvanceTo(SequencePosition consumed) => AdvanceTo(consumed, consumed);

    public override void AdvanceTo(SequencePosition consumed, SequencePosition examined)
    {
        var length = (int)_returned.Slice(_returned.Start, consumed).Length;
        _examined = _start + Math.Max(length, (int)_returned.Slice(_returned.Start, examined).Length);
        _start += length;
        _returned = default;
        if (_start == _end)
        {
            // Records how much data the buffer held, even if it arrived in several reads. The size of the next buffer depends on it.
            _last = _end;
            _start = _end = _examined = 0;
        }
    }

    public override void CancelPendingRead()
    {
        lock (_gate)
        {
            _isCancelled = true;
            if (!TryEndWait())
            {
                return;
            }
        }

        EndRead(Interrupted, null, runsInline: false);
    }

    public override void Complete(Exception? exception = null)
    {
        if (_isCompleted)
        {
            return;
        }

        _isCompleted = true;
        if (!_isReading)
        {
            Return();
            _buffer = [];
        }

        _returned = default;
    }

    /// <summary>
    /// Ends the pending read and all later ones. Must be called before the socket is disposed, because its descriptor may be reused
    /// immediately for another connection.
    /// </summary>
    public void Close()
    {
        bool hasWaited;
        lock (_gate)
        {
            if (_isClosed)
            {
                return;
            }

            _isClosed = true;
            hasWaited = _isWaiting;
            _isWaiting = false;
            Unwatch();
            _poller?.Unregister(_key);
        }

        _arrival?.Dispose();
        if (hasWaited)
        {
            EndRead(0, ToException(SocketError.OperationAborted), runsInline: false);
        }
    }

    /// <summary>Receives data for the waiting read, and completes it. Called by the poller when there is data, an end or an error.</summary>
    public void OnReady()
    {
        int count;
        SocketError error;
        lock (_gate)
        {
            if (!_isWaiting)
            {
                // Without a waiting read, the poller would report the same data continuously.
                Unwatch();
                return;
            }

            (count, error) = _received ?? Receive();
            if (error == SocketError.WouldBlock)
            {
                return;
            }

            _received = null;
            _isWaiting = false;
        }

        EndRead(count, error == SocketError.Success ? null : ToException(error), runsInline: _runsInline || _poller is null);
    }

    ReadResult IValueTaskSource<ReadResult>.GetResult(short token)
    {
        try
        {
            var count = _source.GetResult(token);
            if (count == Interrupted)
            {
                return Cancelled();
            }

            _end += count;
            _isEnded |= count == 0;
            return Result();
        }
        finally
        {
            _isReading = false;
        }
    }

    ValueTaskSourceStatus IValueTaskSource<ReadResult>.GetStatus(short token) => _source.GetStatus(token);

    void IValueTaskSource<ReadResult>.OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
        _source.OnCompleted(continuation, state, token, flags);

    /// <summary>
    /// Creates a receive operation with an empty buffer. It completes when data is available, but receives nothing. After a cancelled read,
    /// only this operation remains pending, and the next read uses it.
    /// </summary>
    private static SocketAsyncEventArgs CreateArrival(SocketInput input)
    {
        var arrival = new SocketAsyncEventArgs(unsafeSuppressExecutionContextFlow: true);
        arrival.SetBuffer(Memory<byte>.Empty);
        arrival.Completed += (_, completed) => input.OnArrival(completed);
        return arrival;
    }

    private static Exception ToException(SocketError error)
    {
        var cause = new SocketException((int)error);
        return error switch
        {
            SocketError.OperationAborted => new ConnectionAbortedException("the connection was closed locally", cause),
            SocketError.ConnectionReset or SocketError.Shutdown or SocketError.TimedOut or SocketError.NetworkUnreachable or SocketError.HostUnreachable =>
                new ConnectionResetException(cause.Message, cause),
            _ => new IOException(cause.Message, cause),
        };
    }

    private (int Count, SocketError Error) Receive()
    {
        try
        {
            var count = _socket.Receive(_buffer.AsSpan(_end), SocketFlags.None, out var error);
            return (count, error);
        }
        catch (ObjectDisposedException)
        {
            // The socket's owner has disposed it: the owner learns that the connection has ended before this input does.
            return (0, SocketError.OperationAborted);
        }
    }

    private void Interrupt(CancellationToken cancellationToken)
    {
        lock (_gate)
        {
            if (!TryEndWait())
            {
                return;
            }
        }

        EndRead(0, new OperationCanceledException(cancellationToken), runsInline: false);
    }

    /// <summary>Ends the wait of a read, unless data has been received for it, which must not be lost. The caller must hold the lock.</summary>
    private bool TryEndWait()
    {
        if (!_isWaiting || _received is not null)
        {
            return false;
        }

        _isWaiting = false;
        return true;
    }

    private void EndRead(int count, Exception? error, bool runsInline)
    {
        // Waits for a cancellation in progress, which could otherwise end the next read.
        _registration.Dispose();
        _registration = default;
        _source.RunContinuationsAsynchronously = !runsInline;
        if (error is null)
        {
            _source.SetResult(count);
        }
        else
        {
            _source.SetException(error);
        }
    }

    private void Unwatch()
    {
        if (_isWatched && _poller is not null)
        {
            _poller.Unwatch(_descriptor);
            _isWatched = false;
        }
    }

    /// <summary>Without a poller: starts the framework's wait operation, if a read is waiting and the operation is not pending yet.</summary>
    private void WaitByFramework()
    {
        if (_arrival is null)
        {
            return;
        }

        lock (_gate)
        {
            if (!_isWaiting || _isWatched)
            {
                return;
            }

            _isWatched = true;
        }

        bool isPending;
        try
        {
            isPending = _socket.ReceiveAsync(_arrival);
        }
        catch (ObjectDisposedException)
        {
            // The socket has been closed.
            isPending = false;
        }

        if (!isPending)
        {
            OnArrival(_arrival);
        }
    }

    private void OnArrival(SocketAsyncEventArgs arrival)
    {
        lock (_gate)
        {
            _isWatched = false;
            if (arrival.SocketError != SocketError.Success)
            {
                // Stores the error for the reader, because the kernel reports it only once.
                _received = (0, arrival.SocketError);
            }
        }

        OnReady();
        WaitByFramework();
    }

    private ReadResult Cancelled()
    {
        _isCancelled = false;
        return Result(cancelled: true);
    }

    private ReadResult Result(bool cancelled = false)
    {
        _returned = new ReadOnlySequence<byte>(_buffer, _start, _end - _start);
        return new ReadResult(_returned, cancelled, _isEnded);
    }

    private void EnsureBufferSpace()
    {
        var length = _buffer.Length;
        if (_end == 0)
        {
            // The buffer is empty, so its size is adapted to the traffic. If the last read filled it, more data was available, and it grows.
            _expected = 0;
            var wanted = length < _minBufferSize ? _minBufferSize
                : length > MaxReadSize && _poller is not null ? MaxReadSize
                : _last == length ? Math.Min(length * 4, Math.Max(length, MaxReadSize))
                : _last < length / 8 ? Math.Max(length / 4, _minBufferSize)
                : length;
            if (wanted != length)
            {
                Move(wanted);
            }
        }
        else if (_expected >= MaxPooledSize && _expected > length - _start)
        {
            // A large message of known size immediately gets an array of exactly this size. A pooled array would be up to twice as large,
            // and the pool would keep it.
            Move(checked((int)_expected), exact: true);
        }
        else if (length - _end >= MinBufferSize || (_end < length && _expected > 0 && _expected <= length - _start))
        {
            return;
        }
        else if (_end == length && _start > 0 && length < MaxReadSize)
        {
            // Several messages have filled the buffer, and more data follows. Without growing it, a batch would continue to be read in
            // pieces of this size as long as each piece ends within a message.
            Move(Math.Min(length * 4, MaxReadSize));
        }
        else if (_start > length / 2)
        {
            _buffer.AsSpan(_start, _end - _start).CopyTo(_buffer);
            Shift(_start);
        }
        else
        {
            Move(checked(length * 2));
        }
    }

    private void Move(int size, bool exact = false)
    {
        var moved = exact ? GC.AllocateUninitializedArray<byte>(size) : ArrayPool<byte>.Shared.Rent(size);
        _buffer.AsSpan(_start, _end - _start).CopyTo(moved);
        Return();
        _isOwn = exact;

        _buffer = moved;
        Shift(_start);
    }

    private void Return()
    {
        if (_buffer.Length > 0 && !_isOwn)
        {
            ArrayPool<byte>.Shared.Return(_buffer);
        }
    }

    private void Shift(int count)
    {
        _start -= count;
        _end -= count;
        _examined -= count;
    }
}

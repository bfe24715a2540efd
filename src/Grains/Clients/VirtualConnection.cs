using System.Buffers.Binary;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Wire;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Grains.Limits;

namespace GrainKeeper.Grains.Clients;

/// <summary>
/// The server's end of the connection of a native client, which is a client that connects through Orleans. Grain calls
/// transport the frames in numbered batches. The server keeps each outgoing batch until the client confirms it, and
/// accepts each incoming batch only once, so a lost reply loses no frames. Thread-safe.
/// </summary>
internal sealed class VirtualConnection : IConnectionSink, IMemoryConsumer
{
    private const int TargetBatchBytes = 1024 * 1024;
    private static readonly byte[] _nothing = [];

    private readonly Lock _gate = new();
    private readonly int _maxFrame;
    private readonly long _maxQueuedBytes;
    private readonly ClientMemoryLimiter _memory;
    private readonly ClientMemoryLimiter.Client _use;
    private readonly Queue<byte[]> _ready = new();
    private ByteBuffer _filling = new();
    private long _queuedBytes;
    private ReceivedBatch? _unconfirmed;
    private TaskCompletionSource? _receiver;
    private TaskCompletionSource? _resumed;
    private string? _closedReason;
    private long _sent;
    private long _received;
    private long _lastUsed = Environment.TickCount64;
    private Action? _taken;

    /// <param name="maxFrame">The size of the client's largest frame.</param>
    /// <param name="maxQueuedBytes">The maximum size of the output that is queued for this client.</param>
    /// <param name="memory">Limits the memory that is held for all clients.</param>
    public VirtualConnection(int maxFrame, long maxQueuedBytes, ClientMemoryLimiter memory)
    {
        _maxFrame = maxFrame;
        _maxQueuedBytes = maxQueuedBytes;
        _memory = memory;
        _use = new ClientMemoryLimiter.Client(memory, this);
    }

    /// <summary>The connection to the replica. Set once, immediately after creation.</summary>
    public IReplicaConnection? Connection { get; set; }

    /// <summary>When the client last called, on the monotonic clock.</summary>
    public long LastUsed => Interlocked.Read(ref _lastUsed);

    /// <summary>Whether the connection has ended, and the client knows this or need not be notified.</summary>
    public bool Finished { get; private set; }

    /// <inheritdoc/>
    public string Name => $"native, connection {Connection?.Id}";

    /// <inheritdoc/>
    public bool IsWaitingForServer => false;

    /// <inheritdoc/>
    public bool TryWrite(ReadOnlySpan<byte> frames)
    {
        lock (_gate)
        {
            if (_closedReason is not null)
            {
                return true;
            }

            if (_queuedBytes + frames.Length > _maxQueuedBytes)
            {
                return false;
            }

            _queuedBytes += frames.Length;
            _filling.Append(frames);
            if (_filling.Length >= TargetBatchBytes)
            {
                Seal();
            }
        }

        _use.Change(frames.Length);
        _memory.EnforceLimit();
        return true;
    }

    /// <inheritdoc/>
    public void Flush() => Release(ref _receiver);

    /// <inheritdoc/>
    public bool NotifyWhenDrained(Action taken)
    {
        lock (_gate)
        {
            if (_queuedBytes == 0 || _closedReason is not null)
            {
                return false;
            }

            _taken = taken;
            return true;
        }
    }

    /// <inheritdoc/>
    public void ReleaseAndClose(string reason)
    {
        lock (_gate)
        {
            _closedReason ??= reason;
            _ready.Clear();
            _filling = new ByteBuffer(0);
            _unconfirmed = null;
            _queuedBytes = 0;
        }

        // Abort on the thread pool. The calling thread is the one that needs the memory, and it may be running the replica.
        ThreadPool.UnsafeQueueUserWorkItem(static c => c.Connection.Abort(c.Reason), (Connection: this, Reason: reason), preferLocal: false);
    }

    /// <inheritdoc/>
    public void PauseReading(bool paused)
    {
        if (!paused)
        {
            Release(ref _resumed);
            return;
        }

        lock (_gate)
        {
            _resumed ??= New();
        }
    }

    /// <inheritdoc/>
    public void Close(string reason)
    {
        lock (_gate)
        {
            _closedReason ??= reason;
        }

        Release(ref _receiver);
        Release(ref _resumed);
    }

    /// <summary>Accepts a batch of the client's frames.</summary>
    public async Task<SendOutcome> SendAsync(FrameBatch batch, int waitMilliseconds)
    {
        var outcome = await TryAcceptAsync(batch, waitMilliseconds);
        if (outcome == SendOutcome.Busy)
        {
            // The client will send this batch again, and its pings wait behind the batch, so keep the session alive explicitly.
            Connection!.KeepAlive();
        }

        return outcome;
    }

    private async Task<SendOutcome> TryAcceptAsync(FrameBatch batch, int waitMilliseconds)
    {
        Touch();
        TaskCompletionSource? resumed;
        lock (_gate)
        {
            resumed = _resumed;
        }

        if (resumed is not null)
        {
            await Task.WhenAny(resumed.Task, Task.Delay(waitMilliseconds));
        }

        lock (_gate)
        {
            if (_closedReason is not null)
            {
                return SendOutcome.Closed;
            }

            if (_resumed is not null)
            {
                return SendOutcome.Busy;
            }

            if (batch.Number <= _received)
            {
                return SendOutcome.Accepted;
            }
        }

        string? fault = null;
        var frames = new List<ReadOnlyMemory<byte>>();
        if (batch.Number != _received + 1)
        {
            fault = $"batch {batch.Number} arrived, but {_received + 1} was expected";
        }
        else if (batch.Bytes is null
            || batch.Bytes.Length > Math.Max(FrameBatch.MaxBytes, LimitOf(batch.Bytes) + 4L))
        {
            fault = $"a batch may hold {FrameBatch.MaxBytes} bytes or one frame: send smaller batches";
        }
        else
        {
            fault = Split(batch.Bytes, frames);
        }

        if (fault is not null)
        {
            Abort(fault);
            return SendOutcome.Closed;
        }

        if (!Connection!.TryPost(frames))
        {
            lock (_gate)
            {
                return _closedReason is null ? SendOutcome.Busy : SendOutcome.Closed;
            }
        }

        _received = batch.Number;
        return SendOutcome.Accepted;
    }

    /// <summary>Waits for the batch that follows a given one.</summary>
    public async Task<ReceivedBatch> ReceiveAsync(long after, int waitMilliseconds, CancellationToken cancellationToken)
    {
        Touch();
        TaskCompletionSource mine;
        lock (_gate)
        {
            if (TryTake(after) is { } batch)
            {
                return batch;
            }

            // A new call ends the previous call, which the client has abandoned.
            _receiver?.TrySetResult();
            _receiver = mine = New();
        }

        await Task.WhenAny(mine.Task, Task.Delay(waitMilliseconds, cancellationToken));
        Touch();
        lock (_gate)
        {
            var replaced = _receiver is not null && !ReferenceEquals(_receiver, mine);
            if (ReferenceEquals(_receiver, mine))
            {
                _receiver = null;
            }

            return replaced ? new ReceivedBatch(0, _nothing, null) : TryTake(after) ?? new ReceivedBatch(0, _nothing, null);
        }
    }

    /// <summary>Closes the connection on the server's side.</summary>
    public void Abort(string reason)
    {
        Close(reason);
        Connection?.Close();
    }

    /// <summary>Releases the memory that is held for the client, which makes no more calls.</summary>
    public void ReleaseMemory() => _use.End();

    private static TaskCompletionSource New() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private void Touch() => Interlocked.Exchange(ref _lastUsed, Environment.TickCount64);

    private void Release(ref TaskCompletionSource? waiting)
    {
        TaskCompletionSource? released;
        lock (_gate)
        {
            released = waiting;
            waiting = null;
        }

        released?.TrySetResult();
    }

    private ReceivedBatch? TryTake(long after)
    {
        if (_unconfirmed is { } unconfirmed && after == unconfirmed.Number - 1)
        {
            return unconfirmed;
        }

        if (after != _sent)
        {
            _closedReason ??= $"batch {after} was confirmed, but {_sent} was the last one sent";
            Connection?.Close();
        }

        _use.Change(-_unconfirmed?.Bytes.Length ?? 0);
        _unconfirmed = null;
        if (_ready.Count == 0 && _filling.Length > 0)
        {
            Seal();
        }

        if (after == _sent && _ready.TryDequeue(out var bytes))
        {
            _queuedBytes -= bytes.Length;
            _use.MarkActive();
            if (_queuedBytes == 0)
            {
                _taken?.Invoke();
                _taken = null;
            }

            return _unconfirmed = new ReceivedBatch(++_sent, bytes, null);
        }

        if (_closedReason is null)
        {
            return null;
        }

        Finished = true;
        _use.End();
        return new ReceivedBatch(0, _nothing, _closedReason);
    }

    private void Seal()
    {
        _ready.Enqueue(_filling.Written.ToArray());
        if (_filling.Capacity > 2 * TargetBatchBytes)
        {
            _filling = new ByteBuffer();
        }
        else
        {
            _filling.TruncateTo(0);
        }
    }

    /// <summary>The maximum length of the first of some frames with their length prefixes.</summary>
    private int LimitOf(ReadOnlySpan<byte> frames) => frames.Length > 4 && RestoreFrames.IsRestore(frames[4..])
        ? Math.Max(_maxFrame, RestoreFrames.MaxLength)
        : _maxFrame;

    private string? Split(byte[] bytes, List<ReadOnlyMemory<byte>> frames)
    {
        ReadOnlyMemory<byte> rest = bytes;
        while (!rest.IsEmpty)
        {
            var length = rest.Length >= 4 ? BinaryPrimitives.ReadInt32BigEndian(rest.Span) : -1;
            if (length < 0 || length > rest.Length - 4)
            {
                return "a batch must hold complete frames, each after its length";
            }

            if (length > LimitOf(rest.Span))
            {
                return $"a frame of {length} bytes is larger than the limit of {_maxFrame}: raise jute.maxbuffer on the servers or send less";
            }

            frames.Add(rest.Slice(4, length));
            rest = rest[(4 + length)..];
        }

        return null;
    }
}

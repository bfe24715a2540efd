using System.Buffers;
using System.IO.Pipelines;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>
/// The output of a client's connection. While the socket accepts data, frames are copied once, directly into the transport's pipe. While it
/// does not, they wait in a bounded buffer, which counts as memory held for clients, and the server stops reading from the client.
/// </summary>
/// <remarks>
/// The connection closes at 16 MiB or four frames of unread replies. The session ends if the client reads nothing for
/// its timeout.
/// </remarks>
internal sealed class ConnectionOutput(
    PipeWriter writer,
    int maxPending,
    ConnectionStatistics record,
    ClientMemoryLimiter memory,
    ClientMemoryLimiter.Client use,
    Action<string> closed) : IStandbyAnswerSink
{
    private const int MaxSegmentSize = 256 * 1024;
    private readonly Lock _lock = new();
    private PendingOutputBuffer? _waiting;
    private Action? _taken;
    private TaskCompletionSource? _drained;
    private TaskCompletionSource? _resumed;
    private bool _flushing;
    private bool _dirty;
    private long _unflushed;
    private long _sending;
    private long _counted;

    // The pending bytes that count for StandbyAnswerLimiter, and not for the limits of clients.
    private long _forStandby;
    private long _pieces;
    private string? _closeReason;
    private bool _closed;
    private bool _isConnecting;

    /// <summary>Whether data is waiting for the client to read it.</summary>
    public bool IsWaitingForClient => Volatile.Read(ref _flushing);

    /// <summary>The number of completed flushes.</summary>
    public long Progress => Interlocked.Read(ref _pieces);

    /// <summary>Counts the client in <see cref="PendingConnects"/> until its first frame is written.</summary>
    public void BeginConnect()
    {
        PendingConnects.Add();
        Volatile.Write(ref _isConnecting, true);
    }

    /// <summary>Ends <see cref="BeginConnect"/>; later calls do nothing.</summary>
    public void EndConnect()
    {
        if (_isConnecting && Interlocked.Exchange(ref _isConnecting, false))
        {
            PendingConnects.Remove();
        }
    }

    public bool TryWrite(ReadOnlySpan<byte> frames)
    {
        EndConnect();
        lock (_lock)
        {
            if (_closed)
            {
                return true;
            }

            if (_flushing || _waiting is { Length: > 0 })
            {
                _waiting ??= new PendingOutputBuffer();
                if (_waiting.Length - _forStandby >= maxPending)
                {
                    return false;
                }

                _waiting.Add(frames);
            }
            else if (_unflushed >= maxPending)
            {
                return false;
            }
            else
            {
                Write(frames);
                _unflushed += frames.Length;
                _dirty = true;
            }

            Count();
        }

        record.Sending(frames);
        memory.EnforceLimit();
        return true;
    }

    public bool TryWriteForStandby(ReadOnlySpan<byte> frame)
    {
        if (!memory.StandbyAnswers.TryReserve(use, frame.Length))
        {
            return false;
        }

        lock (_lock)
        {
            if (_closed)
            {
                memory.StandbyAnswers.Release(use, frame.Length);
                return true;
            }

            if (!_flushing)
            {
                use.MarkActive();
                _dirty = true;
            }

            // The buffer passes it on in segments, so each one shows the reader's progress, and frees its memory.
            (_waiting ??= new PendingOutputBuffer()).Add(frame);
            _forStandby += frame.Length;
        }

        record.Sending(frame);
        return true;
    }

    public void Flush()
    {
        if (!TryBeginFlush())
        {
            return;
        }

        ValueTask<FlushResult> flushing;
        try
        {
            // In nearly all cases the socket accepts everything at once.
            flushing = writer.FlushAsync();
            while (flushing.IsCompletedSuccessfully)
            {
                if (TryCompleteFlush(flushing.Result))
                {
                    return;
                }

                flushing = writer.FlushAsync();
            }
        }
        catch (Exception e) when (IsOfTransport(e))
        {
            Fail(e);
            return;
        }

        lock (_lock)
        {
            Count();
        }

        ContinueFlush(flushing);
    }

    public bool NotifyWhenDrained(Action taken)
    {
        lock (_lock)
        {
            if (_closed || (!_flushing && !_dirty))
            {
                return false;
            }

            _taken = taken;
            return true;
        }
    }

    public void PauseReading(bool paused)
    {
        TaskCompletionSource? resume = null;
        lock (_lock)
        {
            if (paused)
            {
                _resumed ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            }
            else
            {
                resume = _resumed;
                _resumed = null;
            }
        }

        resume?.TrySetResult();
    }

    public void Close(string reason)
    {
        lock (_lock)
        {
            _closeReason ??= reason;
            if (!_flushing)
            {
                reason = string.Empty;
            }
        }

        if (reason.Length == 0)
        {
            Finish();
        }
        else
        {
            // The client may still read the pending data. The server stops reading requests now instead of waiting for that, because the client may never read.
            closed(reason);
        }
    }

    /// <summary>Discards the pending data. Nothing more is sent.</summary>
    public void Drop()
    {
        lock (_lock)
        {
            _closed = true;
            _waiting?.Clear();
            ReleaseForStandby(0);
            _drained?.TrySetResult();
            _resumed?.TrySetResult();
            (_drained, _resumed, _taken) = (null, null, null);
        }
    }

    /// <summary>Waits until the transport has accepted all written data.</summary>
    /// <param name="timeout">The maximum time in ms.</param>
    public async Task DrainAsync(int timeout)
    {
        Task drained;
        lock (_lock)
        {
            _closeReason ??= "the client has disconnected";
            if (!_flushing)
            {
                _closed = true;
                ReleaseForStandby(0);
                return;
            }

            _drained ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            drained = _drained.Task;
        }

        await Task.WhenAny(drained, Task.Delay(timeout)).ConfigureAwait(false);
        Drop();
    }

    /// <summary>
    /// Completes when the server may read from the client: no data is waiting for its socket, and the replica has not requested a pause.
    /// </summary>
    public Task ReadyToReadAsync()
    {
        lock (_lock)
        {
            if (_closed || (!_flushing && _resumed is null))
            {
                return Task.CompletedTask;
            }

            if (_resumed is { } paused)
            {
                return paused.Task;
            }

            _drained ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            return _drained.Task;
        }
    }

    /// <summary>Writes as few segments as possible, because each one is sent separately.</summary>
    private void Write(ReadOnlySpan<byte> frames)
    {
        while (!frames.IsEmpty)
        {
            var destination = writer.GetSpan(Math.Min(frames.Length, MaxSegmentSize));
            var length = Math.Min(destination.Length, frames.Length);
            frames[..length].CopyTo(destination);
            writer.Advance(length);
            frames = frames[length..];
        }
    }

    private bool TryBeginFlush()
    {
        lock (_lock)
        {
            if (_flushing || _closed || !_dirty)
            {
                return false;
            }

            _dirty = false;
            _sending = _unflushed;
            _unflushed = 0;
            return _flushing = true;
        }
    }

    private async void ContinueFlush(ValueTask<FlushResult> flushing)
    {
        try
        {
            while (!TryCompleteFlush(await flushing.ConfigureAwait(false)))
            {
                flushing = writer.FlushAsync();
            }
        }
        catch (Exception e) when (IsOfTransport(e))
        {
            Fail(e);
        }
    }

    /// <summary>Completes a flush, and writes the data that was queued while it was running.</summary>
    /// <returns>Whether the output is finished: no data was queued, or nothing more can be sent.</returns>
    private bool TryCompleteFlush(FlushResult result)
    {
        Action? taken;
        lock (_lock)
        {
            use.MarkActive();
            _pieces++;
            if (result.IsCompleted || result.IsCanceled)
            {
                _closeReason ??= "the client has disconnected";
            }
            else if (_waiting is { Length: > 0 })
            {
                _sending = _waiting.MoveTo(writer, MaxSegmentSize);
                Count();
                return false;
            }

            _flushing = false;
            _sending = 0;
            Count();
            taken = _taken;
            _taken = null;
            _drained?.TrySetResult();
            _drained = null;
            if (_closeReason is null)
            {
                taken?.Invoke();
                return true;
            }
        }

        Finish();
        return true;
    }

    /// <summary>Updates the memory accounting, unless the amount is too small to matter.</summary>
    private void Count()
    {
        var held = _sending + _unflushed + (_waiting?.Length ?? 0);
        ReleaseForStandby(held);
        held -= _forStandby;
        if (held < ClientMemoryLimiter.Client.MinCountedBytes && !_flushing)
        {
            held = 0;
        }

        if (held != _counted)
        {
            use.Change(held - _counted);
            _counted = held;
        }
    }

    /// <param name="pending">The bytes that may remain reserved.</param>
    private void ReleaseForStandby(long pending)
    {
        if (_forStandby > pending)
        {
            memory.StandbyAnswers.Release(use, _forStandby - pending);
            _forStandby = pending;
        }
    }

    private static bool IsOfTransport(Exception e) => e is InvalidOperationException or NotSupportedException or IOException or OperationCanceledException;

    private void Fail(Exception e)
    {
        lock (_lock)
        {
            _flushing = false;
            _sending = 0;
            _closeReason ??= e.Message;
            _drained?.TrySetResult();
            _drained = null;
        }

        Finish();
    }

    private void Finish()
    {
        string reason;
        TaskCompletionSource? drained, resumed;
        lock (_lock)
        {
            if (_closed)
            {
                return;
            }

            _closed = true;
            reason = _closeReason ?? "closed";
            (drained, resumed) = (_drained, _resumed);
            (_drained, _resumed) = (null, null);
        }

        drained?.TrySetResult();
        resumed?.TrySetResult();
        closed(reason);
    }
}

/// <summary>
/// Data that waits for a slow client, in segments. It is not moved when more is added, and not copied all at once when the client reads
/// some of it.
/// </summary>
internal sealed class PendingOutputBuffer
{
    private const int MinSegmentSize = 1024;
    private const int MaxSegmentSize = 64 * 1024;

    private readonly Queue<(byte[] Piece, int Length)> _full = new();
    private byte[] _last = [];
    private int _used;

    /// <summary>The number of bytes.</summary>
    public long Length { get; private set; }

    public void Add(ReadOnlySpan<byte> bytes)
    {
        Length += bytes.Length;
        while (!bytes.IsEmpty)
        {
            if (_used == _last.Length)
            {
                PutAside();
                _last = ArrayPool<byte>.Shared.Rent((int)Math.Clamp(Math.Max(bytes.Length, Length / 2), MinSegmentSize, MaxSegmentSize));
            }

            var length = Math.Min(bytes.Length, _last.Length - _used);
            bytes[..length].CopyTo(_last.AsSpan(_used));
            _used += length;
            bytes = bytes[length..];
        }
    }

    /// <summary>Moves the first segments to a writer: at least one, and not much more than <paramref name="max"/> bytes.</summary>
    /// <returns>The number of moved bytes.</returns>
    public int MoveTo(PipeWriter writer, int max)
    {
        var moved = 0;
        while (Length > 0 && moved < max)
        {
            if (_full.Count == 0)
            {
                PutAside();
            }

            var (piece, length) = _full.Dequeue();
            writer.Write(piece.AsSpan(0, length));
            ArrayPool<byte>.Shared.Return(piece);
            moved += length;
            Length -= length;
        }

        return moved;
    }

    /// <summary>Discards all data.</summary>
    public void Clear()
    {
        PutAside();
        while (_full.TryDequeue(out var piece))
        {
            ArrayPool<byte>.Shared.Return(piece.Piece);
        }

        Length = 0;
    }

    private void PutAside()
    {
        if (_used > 0)
        {
            _full.Enqueue((_last, _used));
        }
        else if (_last.Length > 0)
        {
            ArrayPool<byte>.Shared.Return(_last);
        }

        _last = [];
        _used = 0;
    }
}

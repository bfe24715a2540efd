using GrainKeeper.Core.Zab;

namespace GrainKeeper.Storage;

/// <summary>
/// The queue of disk effects, limited by their size in bytes. For group commit one thread takes all queued effects at once. That is usually the
/// writer thread, but while the writer is idle, another thread may take and execute the effects instead.
/// </summary>
internal sealed class GroupCommitQueue(long maxBytes, TimeSpan maxWait)
{
    /// <summary>The size of an effect without its payload, in bytes.</summary>
    private const int Overhead = 128;

    private readonly object _gate = new();
    private List<ZabEffect> _queued = [];
    private List<ZabEffect> _taken = [];
    private long _queuedBytes;
    private long _takenBytes;
    private long _takenAt;
    private long _added;
    private long _done;
    private int _waiting;
    private Thread? _taker;
    private bool _isUnmarked;
    private bool _sleepsUntilDone;
    private bool _closed;
    private bool _dropped;

    /// <summary>The size of all effects that are queued or being written, in bytes.</summary>
    public long Bytes
    {
        get
        {
            lock (_gate)
            {
                return _queuedBytes + _takenBytes;
            }
        }
    }

    /// <summary>The time in ms for which the taken effects have been in progress; 0 without any.</summary>
    public long TakenFor => Volatile.Read(ref _takenAt) is not 0 and var at ? Environment.TickCount64 - at : 0;

    /// <summary>The number of effects added since the start.</summary>
    public long Added
    {
        get
        {
            lock (_gate)
            {
                return _added;
            }
        }
    }

    /// <summary>Whether the calling thread has taken effects and not called <see cref="Done"/> yet.</summary>
    public bool IsTakenByCallingThread
    {
        get
        {
            lock (_gate)
            {
                return _taker == Thread.CurrentThread;
            }
        }
    }

    /// <summary>Adds an effect. Blocks while the queue is full.</summary>
    /// <param name="effect">The effect.</param>
    /// <param name="wakesWriter">Whether to wake the writer thread. Pass false if the caller will call <see cref="TakeOnCallingThread"/> next.</param>
    /// <returns>False if the queue made no progress for the maximum wait: the disk hangs.</returns>
    public bool Add(ZabEffect effect, bool wakesWriter = true)
    {
        var size = SizeOf(effect);
        lock (_gate)
        {
            while (!_closed && _queuedBytes + _takenBytes > 0 && _queuedBytes + _takenBytes + size > maxBytes)
            {
                // The queue may hold effects for which the writer was not woken.
                Monitor.PulseAll(_gate);
                var before = _done;
                _waiting++;
                var woken = Monitor.Wait(_gate, maxWait);
                _waiting--;
                if (!woken && before == _done)
                {
                    return false;
                }
            }

            if (_closed)
            {
                return true;
            }

            _queued.Add(effect);
            _queuedBytes += size;
            _added++;
            if (wakesWriter && _taker is null)
            {
                Monitor.PulseAll(_gate);
            }

            return true;
        }
    }

    /// <summary>Takes all queued effects. The list is valid until <see cref="Done"/>, which the caller must call. Only for the writer thread.</summary>
    /// <param name="idleLimit">The maximum wait for more effects after the last <see cref="Done"/>; null waits without a limit.</param>
    /// <returns>Null if the queue is closed and empty; an empty list after the idle limit.</returns>
    public IReadOnlyList<ZabEffect>? Take(TimeSpan? idleLimit)
    {
        lock (_gate)
        {
            while (_taker is not null || _queued.Count == 0)
            {
                if (_closed && _taker is null)
                {
                    return null;
                }

                var before = _done;
                _sleepsUntilDone = !_isUnmarked && idleLimit is not null;
                var woken = Monitor.Wait(_gate, _isUnmarked && idleLimit is { } limit ? limit : Timeout.InfiniteTimeSpan);
                _sleepsUntilDone = false;
                if (!woken && _taker is null && _queued.Count == 0 && before == _done)
                {
                    _isUnmarked = false;
                    break;
                }
            }

            return TakeAll();
        }
    }

    /// <summary>Takes all queued effects on a thread other than the writer. The list is valid until <see cref="Done"/>, which the caller must call.</summary>
    /// <returns>Null if the queue is empty, or if another thread is writing and will take them.</returns>
    public IReadOnlyList<ZabEffect>? TakeOnCallingThread()
    {
        lock (_gate)
        {
            return _taker is null && !_closed && _queued.Count > 0 ? TakeAll() : null;
        }
    }

    /// <summary>Reports that the taken effects were executed or have failed.</summary>
    public void Done()
    {
        lock (_gate)
        {
            _done += _dropped ? 0 : _taken.Count;
            _isUnmarked |= _taken.Count > 0;
            _takenBytes = 0;
            _taken.Clear();
            _taker = null;
            Volatile.Write(ref _takenAt, 0);

            // If the queue is empty, the writer is normally not woken. The exception is a writer that sleeps without a timeout: it must wake up to
            // start its idle timer.
            if (_waiting > 0 || _queued.Count > 0 || _closed || (_sleepsUntilDone && _isUnmarked))
            {
                Monitor.PulseAll(_gate);
            }
        }
    }

    /// <summary>Blocks until the first <paramref name="count"/> effects added since the start are executed.</summary>
    /// <returns>False if the queue was closed or cleared before that.</returns>
    public bool WaitUntilDone(long count)
    {
        lock (_gate)
        {
            while (_done < count)
            {
                if (_closed && _queued.Count == 0 && _takenBytes == 0)
                {
                    return false;
                }

                _waiting++;
                Monitor.Wait(_gate);
                _waiting--;
            }

            return true;
        }
    }

    /// <summary>Stops accepting effects.</summary>
    /// <param name="drop">Whether to discard the queued effects.</param>
    public void Close(bool drop)
    {
        lock (_gate)
        {
            _closed = true;
            _dropped |= drop;
            if (drop)
            {
                _queued.Clear();
                _queuedBytes = _takenBytes = 0;
            }

            Monitor.PulseAll(_gate);
        }
    }

    private List<ZabEffect> TakeAll()
    {
        _taken.Clear();
        (_taken, _queued) = (_queued, _taken);
        _takenBytes = _queuedBytes;
        _queuedBytes = 0;
        _taker = Thread.CurrentThread;
        Volatile.Write(ref _takenAt, Environment.TickCount64);
        return _taken;
    }

    private static long SizeOf(ZabEffect effect)
    {
        long size = Overhead;
        switch (effect)
        {
            case ZabEffect.Append append:
                foreach (var txn in append.Txns)
                {
                    size += Overhead + txn.Payload.Length;
                }

                break;
            case ZabEffect.SnapshotInstallChunk chunk:
                size += chunk.Data.Length;
                break;
            default:
                break;
        }

        return size;
    }
}

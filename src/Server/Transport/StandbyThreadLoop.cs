namespace GrainKeeper.Silo.Transport;

/// <summary>
/// Runs an endless loop with two threads, one active and one on standby. The standby thread monitors operations that may block the active
/// one, such as disk writes. When such an operation takes longer than a few milliseconds, the standby thread takes over the loop, and the
/// other thread becomes the standby as soon as the operation has completed.
/// </summary>
/// <param name="name">The name of both threads.</param>
/// <param name="job">The loop. It must return when <see cref="RunBlocking"/> reports that the other thread has taken over.</param>
internal sealed class StandbyThreadLoop(string name, Action job)
{
    /// <summary>The interval in ms at which the standby thread checks. An operation that spans a whole interval takes too long.</summary>
    private const int CheckInterval = 5;

    /// <summary>After this number of checks without any operation, the standby thread sleeps until the next operation starts.</summary>
    private const int MaxIdleChecks = 20;

    private readonly object _gate = new();
    private long _begun;
    private long _present;
    private volatile bool _hasStandby;
    private volatile bool _isStandbyAsleep;

    /// <summary>Whether a standby thread is ready to take over.</summary>
    public bool HasStandby => _hasStandby;

    /// <summary>Starts the loop. Must be called only once.</summary>
    /// <param name="hasStandby">Whether the loop may be blocked. Otherwise it runs without a standby thread.</param>
    public void Start(bool hasStandby)
    {
        StartThread(isStandby: false);
        if (hasStandby)
        {
            StartThread(isStandby: true);
        }
    }

    /// <summary>Runs an operation that may block. Only the loop may call this method.</summary>
    /// <returns>False if the other thread has taken over the loop.</returns>
    public bool RunBlocking(Action something)
    {
        var number = ++_begun;
        Interlocked.Exchange(ref _present, number);
        if (_isStandbyAsleep)
        {
            lock (_gate)
            {
                _isStandbyAsleep = false;
                Monitor.Pulse(_gate);
            }
        }

        something();
        return Interlocked.CompareExchange(ref _present, 0, number) == number;
    }

    private void StartThread(bool isStandby) => new Thread(() => Run(isStandby)) { IsBackground = true, Name = name }.Start();

    private void Run(bool isStandby)
    {
        while (true)
        {
            if (isStandby)
            {
                _hasStandby = true;
                Watch();
            }

            job();
            isStandby = true;
        }
    }

    /// <summary>Returns when the other thread is blocked.</summary>
    private void Watch()
    {
        var (seen, idleChecks) = (0L, 0);
        while (true)
        {
            Thread.Sleep(CheckInterval);
            if (seen != 0 && Interlocked.Read(ref _present) == seen)
            {
                // The flag is cleared before the takeover, because the other thread sets it again as soon as it detects the takeover and becomes the standby.
                _hasStandby = false;
                if (Interlocked.CompareExchange(ref _present, 0, seen) == seen)
                {
                    return;
                }

                _hasStandby = true;
            }

            var begun = Interlocked.Read(ref _begun);
            idleChecks = begun == seen ? idleChecks + 1 : 0;
            seen = begun;
            if (idleChecks == MaxIdleChecks)
            {
                Sleep(seen);
                idleChecks = 0;
            }
        }
    }

    private void Sleep(long seen)
    {
        lock (_gate)
        {
            _isStandbyAsleep = true;

            // With this barrier, either this thread sees an operation that starts now, or the other thread sees that this one is sleeping.
            Interlocked.MemoryBarrier();
            while (_isStandbyAsleep && Interlocked.Read(ref _begun) == seen)
            {
                Monitor.Wait(_gate);
            }

            _isStandbyAsleep = false;
        }
    }
}

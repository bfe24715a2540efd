namespace GrainKeeper.Client.Sessions;

/// <summary>
/// The time for which the servers certainly keep the session: two thirds of its timeout, from when the last answered
/// request was sent. The last third is for the holders of locks to stop. Runs on the session's scheduler.
/// </summary>
/// <remarks>
/// Only an attachment begins a lease, because it involves the leader. After a gap, a follower may still answer although
/// the leader has already decided that the session has expired.
/// </remarks>
/// <param name="time">The clock.</param>
/// <param name="cancel">Cancels tokens of the program.</param>
internal sealed class SessionLease(TimeProvider time, Action<IReadOnlyList<CancellationTokenSource>> cancel)
{
    /// <summary>Timers may stand still while the machine is suspended, so the lease checks the clock often.</summary>
    private static readonly TimeSpan MaxTimerInterval = TimeSpan.FromSeconds(0.5);

    private readonly HashSet<CancellationTokenSource> _holders = [];
    private ITimer? _timer;
    private long _length;
    private long _deadline = long.MinValue;
    private bool _isClosed;

    /// <summary>Whether the lease lasts. Thread-safe.</summary>
    internal bool IsValid => time.GetTimestamp() < Interlocked.Read(ref _deadline);

    /// <summary>Begins or continues the lease, because the leader has confirmed the session.</summary>
    /// <param name="sentAt">When the client sent the request to attach the session.</param>
    /// <param name="timeout">The granted session timeout.</param>
    internal void Attached(long sentAt, TimeSpan timeout)
    {
        Check();
        _length = (long)(timeout.TotalSeconds * time.TimestampFrequency * 2 / 3);
        Interlocked.Exchange(ref _deadline, _isClosed ? long.MinValue : sentAt + _length);
        Schedule();
    }

    /// <summary>Extends a lease that still lasts.</summary>
    /// <param name="sentAt">When the client sent the request that was answered.</param>
    internal void Answered(long sentAt)
    {
        if (Check())
        {
            Interlocked.Exchange(ref _deadline, Math.Max(_deadline, sentAt + _length));
        }
    }

    /// <summary>Ends the lease if its time is over.</summary>
    /// <returns>Whether it lasts.</returns>
    internal bool Check()
    {
        if (IsValid)
        {
            return true;
        }

        End();
        return false;
    }

    /// <summary>Ends the lease, and cancels the tokens of all holders.</summary>
    internal void End()
    {
        Interlocked.Exchange(ref _deadline, long.MinValue);
        if (_holders.Count > 0)
        {
            Revoke([.. _holders]);
        }
    }

    /// <summary>Ends the lease, and prevents further ones.</summary>
    internal void Close()
    {
        _isClosed = true;
        End();
    }

    /// <summary>Cancels a token when the lease ends; at once if it has ended.</summary>
    internal void Add(CancellationTokenSource holder)
    {
        _holders.Add(holder);
        if (Check() && _timer is null)
        {
            Schedule();
        }
    }

    internal void Remove(CancellationTokenSource holder) => _holders.Remove(holder);

    /// <summary>Cancels the tokens of some holders now.</summary>
    internal void Revoke(IReadOnlyList<CancellationTokenSource> holders) => cancel([.. holders.Where(_holders.Remove)]);

    private void Schedule()
    {
        _timer?.Dispose();
        _timer = null;
        if (_holders.Count > 0 && Check())
        {
            var left = time.GetElapsedTime(time.GetTimestamp(), _deadline);
            var wait = TimeSpan.FromTicks(Math.Clamp(left.Ticks, TimeSpan.TicksPerMillisecond, MaxTimerInterval.Ticks));
            _timer = time.CreateTimer(_ => Schedule(), null, wait, Timeout.InfiniteTimeSpan);
        }
    }
}

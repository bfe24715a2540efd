using GrainKeeper.Client.Connections;
using GrainKeeper.Contracts.Network;
using GrainKeeper.Contracts.Platforms;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Tracks whether the session has been valid without interruption, so that lock holders learn when they may have lost their
/// lock. A lease ends when the session ends, or when no data has arrived from a server for two thirds of the session timeout,
/// because the servers may expire the session after another third. The next attachment starts a new lease. Thread-safe.
/// </summary>
internal sealed class SessionLease(TimeProvider time) : IDisposable
{
    /// <summary>The longest timer interval. Timers do not advance while the machine is suspended, so the lease checks the clock several times.</summary>
    private static readonly TimeSpan MaxTimerInterval = TimeSpan.FromSeconds(0.5);

    private readonly Lock _lock = new();
    private CancellationTokenSource _current = new();
    private ITimer? _timer;
    private TimeSpan _left;
    private long _detachedAt;
    private bool _isEnded;

    /// <summary>Cancelled when the current lease ends; already cancelled if none is active.</summary>
    internal CancellationToken Token
    {
        get
        {
            lock (_lock)
            {
                return _current.Token;
            }
        }
    }

    /// <summary>Starts or continues a lease after a server has accepted the session.</summary>
    internal void Renew()
    {
        lock (_lock)
        {
            StopTimer();
            if (_current.IsCancellationRequested && !_isEnded)
            {
                _current = new CancellationTokenSource();
            }
        }
    }

    /// <summary>Updates the lease. Called periodically while a server is attached.</summary>
    /// <param name="left">How much longer the session would remain valid without the server. This may be zero while a large request is being sent, because the client cannot know whether the server receives it.</param>
    internal void Update(TimeSpan left)
    {
        if (left > TimeSpan.Zero)
        {
            Renew();
        }
        else
        {
            Invalidate();
        }
    }

    /// <summary>Limits the lease after the connection was lost.</summary>
    /// <param name="left">How much longer the session remains valid.</param>
    internal void ExpireAfter(TimeSpan left)
    {
        if (left <= TimeSpan.Zero)
        {
            Invalidate();
            return;
        }

        lock (_lock)
        {
            StopTimer();
            (_left, _detachedAt) = (left, time.GetTimestamp());
            _timer = time.CreateTimer(static state => ((SessionLease)state!).Elapsed(), this, Wait(left), Timeout.InfiniteTimeSpan);
        }
    }

    /// <summary>Ends the lease. A renewed session starts one with <see cref="Renew"/>.</summary>
    internal void Invalidate()
    {
        lock (_lock)
        {
            StopTimer();

            // Cancels the token synchronously, because a following attachment must see it. Its callbacks may block, and therefore run separately from the connection's own work.
            _ = _current.CancelAsync();
        }
    }

    /// <summary>Ends the lease permanently. Does not dispose of the token sources, because holders of a token may still register callbacks.</summary>
    public void Dispose()
    {
        lock (_lock)
        {
            _isEnded = true;
        }

        Invalidate();
    }

    private void Elapsed()
    {
        lock (_lock)
        {
            // The timer was stopped while it fired, for example because a server has accepted the session.
            if (_timer is null)
            {
                return;
            }

            if (_left - time.GetElapsedTime(_detachedAt) is var left && left > TimeSpan.Zero)
            {
                _timer.Change(Wait(left), Timeout.InfiniteTimeSpan);
            }
            else
            {
                Invalidate();
            }
        }
    }

    private static TimeSpan Wait(TimeSpan left) => left < MaxTimerInterval ? left : MaxTimerInterval;

    private void StopTimer()
    {
        _timer?.Dispose();
        _timer = null;
    }
}

/// <summary>
/// Decides when a connection needs a ping, and when it is considered dead. As in ZooKeeper, it is dead after two thirds of the session timeout without data.
/// </summary>
/// <remarks>
/// Over a slow network, a large answer may take longer than <see cref="SilenceLimit"/> to arrive. If that counted as silence, the client
/// would reconnect and request the answer again, without end. The bytes of an incomplete answer therefore count as data from the server.
/// This applies only if the session timeout is long enough for <see cref="TcpLiveness"/> to detect in time that the server no longer
/// receives this client's data. Otherwise the client could rely on a session that has expired. Similarly, a large request that is still
/// being sent delays pings but does not end the connection. During that time the client does not know whether the session is still valid.
/// </remarks>
internal sealed class ConnectionHeartbeat(TimeProvider time, TimeSpan sessionTimeout, IServerConnection connection)
{
    private readonly bool _countsParts = sessionTimeout >= 2 * TcpLiveness.LossTimeout;
    private long _sent = time.GetTimestamp();
    private long _received = time.GetTimestamp();
    private long _arrived;
    private long _sentOn = time.GetTimestamp();
    private volatile bool _isTooLate;

    /// <summary>How often to call <see cref="IsSilent"/>.</summary>
    internal TimeSpan CheckInterval => sessionTimeout / 12;

    /// <summary>Two thirds of the session timeout: the last third remains for finding another server.</summary>
    internal TimeSpan SilenceLimit => sessionTimeout * 2 / 3;

    /// <summary>The remaining part of <see cref="SilenceLimit"/>.</summary>
    internal TimeSpan TimeRemaining => SilenceLimit - time.GetElapsedTime(Interlocked.Read(ref _received));

    internal bool IsPingDue => time.GetElapsedTime(Interlocked.Read(ref _sent)) >= sessionTimeout / 4;

    internal void Sent() => Interlocked.Exchange(ref _sent, time.GetTimestamp());

    /// <summary>Notes that data has arrived. After a whole session timeout without data, new data proves nothing about the session, and may date from before the machine was suspended. The next attachment shows whether the session still exists.</summary>
    internal void Received()
    {
        if (time.GetElapsedTime(Interlocked.Read(ref _received)) < sessionTimeout)
        {
            Interlocked.Exchange(ref _received, time.GetTimestamp());
        }
        else
        {
            _isTooLate = true;
        }
    }

    /// <summary>Returns whether the server has sent no data for too long although it has received everything that was sent to it. Must be called from one thread at a time, every <see cref="CheckInterval"/>.</summary>
    internal bool IsSilent()
    {
        if (connection.HasSendProgress())
        {
            _sentOn = time.GetTimestamp();
        }

        if (_countsParts && connection.BytesReceived is var arrived && arrived != _arrived)
        {
            _arrived = arrived;
            Received();
        }

        if (_isTooLate || TimeRemaining > TimeSpan.Zero || time.GetElapsedTime(_sentOn) < SilenceLimit)
        {
            return _isTooLate;
        }

        // The network path may drop large packets, so new connections use smaller segments from now on.
        TcpMssClamp.Enable();
        return true;
    }
}

/// <summary>
/// The system's time, including time during which the machine is suspended. Linux and macOS exclude that time from the
/// clock that .NET uses, so a lock holder that resumes after an hour would believe that no time has passed. Timers
/// still do not advance during a suspension, so their users must check the clock periodically.
/// </summary>
internal sealed class BootTimeProvider : TimeProvider
{
    private const long NanosecondsOfSecond = 1_000_000_000;

    private readonly int _clock;

    private BootTimeProvider(int clock) => _clock = clock;

    /// <inheritdoc/>
    public override long TimestampFrequency => NanosecondsOfSecond;

    /// <summary>
    /// Replaces the system's time provider by a <see cref="BootTimeProvider"/> if the system has such a clock.
    /// Returns any other provider unchanged.
    /// </summary>
    internal static TimeProvider For(TimeProvider time) =>
        time == System && Platform.ClockWithSleep is { } clock && IsThere(clock) ? new BootTimeProvider(clock) : time;

    /// <inheritdoc/>
    public override long GetTimestamp()
    {
        _ = Libc.ReadClock(_clock, out var time);
        return (time.Seconds * NanosecondsOfSecond) + time.Nanoseconds;
    }

    private static bool IsThere(int clock)
    {
        try
        {
            return Libc.ReadClock(clock, out _) == 0;
        }
        catch (Exception e) when (e is DllNotFoundException or EntryPointNotFoundException)
        {
            return false;
        }
    }
}

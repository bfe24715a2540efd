using System.Diagnostics;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Client.Tests;

/// <summary>A machine that is suspended while its program holds a lock: its timers do not advance, and another client acquires the lock.</summary>
public sealed class MachineSuspendTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromHours(1);

    [Fact]
    public void Disconnected_session_lease_is_cancelled_right_after_the_machine_resumes()
    {
        var time = new SuspendableTimeProvider();
        var lease = new SessionLease(time, holders => holders.Single().Cancel());
        using var lost = new CancellationTokenSource();
        lease.Attached(time.GetTimestamp(), Timeout * 3 / 2);
        lease.Add(lost);
        time.Sleep(Timeout / 2);
        Assert.InRange(time.FireTimer(), TimeSpan.Zero, TimeSpan.FromSeconds(1));
        Assert.False(lost.IsCancellationRequested);
        time.Sleep(Timeout / 2);
        Assert.InRange(time.FireTimer(), TimeSpan.Zero, TimeSpan.FromSeconds(1));
        Assert.True(lost.IsCancellationRequested);
    }

    [Fact]
    public void Suspended_time_counts_as_silence_of_the_connection()
    {
        var time = new SuspendableTimeProvider();
        var connection = new FakeServerConnection();
        var clock = new ConnectionHeartbeat(time, Timeout, connection);
        Assert.False(clock.IsSilent());
        time.Sleep(Timeout * 2 / 3);
        Assert.True(clock.IsSilent());
        clock.Received();
        Assert.False(clock.IsSilent());

        // Data that arrived before the suspension and was not read proves nothing about the session.
        time.Sleep(Timeout);
        clock.Received();
        connection.BytesReceived++;
        Assert.True(clock.IsSilent());
    }

    [Fact]
    public void Sessions_count_suspended_time_unless_a_TimeProvider_is_configured()
    {
        var own = new SuspendableTimeProvider();
        Assert.Same(own, BootTimeProvider.For(own));
        var time = BootTimeProvider.For(TimeProvider.System);
        Assert.Equal(CurrentPlatform.IsUnix, time is BootTimeProvider);
        var (watch, span) = (Stopwatch.StartNew(), TimeSpan.FromMilliseconds(20));
        var begun = time.GetTimestamp();
        Assert.True(SpinWait.SpinUntil(() => time.GetElapsedTime(begun) >= span, 30_000), "the clock does not advance");
        Assert.True(watch.Elapsed >= span, "the clock is ahead of the system's");
    }

    private sealed class FakeServerConnection : IServerConnection
    {
        public int Server => 1;

        public long BytesReceived { get; set; }

        public ValueTask SendAsync(ReadOnlyMemory<byte> frames, CancellationToken cancellationToken) => ValueTask.CompletedTask;

        public ValueTask<ReadOnlyMemory<byte>> ReceiveAsync(CancellationToken cancellationToken) => ValueTask.FromResult(ReadOnlyMemory<byte>.Empty);

        public ValueTask DisposeAsync() => ValueTask.CompletedTask;
    }

    /// <summary>The system's time plus suspensions. Its timer fires only when the test says so.</summary>
    private sealed class SuspendableTimeProvider : TimeProvider
    {
        private long _slept;
        private Action? _callback;
        private TimeSpan? _dueTime;

        public override long TimestampFrequency => TimeSpan.TicksPerSecond;

        public override long GetTimestamp() => (Environment.TickCount64 * TimeSpan.TicksPerMillisecond) + Interlocked.Read(ref _slept);

        public void Sleep(TimeSpan time) => Interlocked.Add(ref _slept, time.Ticks);

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            (_callback, _dueTime) = (() => callback(state), dueTime);
            return new ManualTimer(this);
        }

        /// <summary>Fires the timer, which must be armed.</summary>
        /// <returns>The time for which it was set.</returns>
        public TimeSpan FireTimer()
        {
            var dueTime = Assert.NotNull(_dueTime);
            _dueTime = null;
            _callback!();
            return dueTime;
        }

        private sealed class ManualTimer(SuspendableTimeProvider time) : ITimer
        {
            public bool Change(TimeSpan dueTime, TimeSpan period)
            {
                time._dueTime = dueTime;
                return true;
            }

            public void Dispose() => time._dueTime = null;

            public ValueTask DisposeAsync()
            {
                Dispose();
                return ValueTask.CompletedTask;
            }
        }
    }
}

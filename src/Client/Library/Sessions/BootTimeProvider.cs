using GrainKeeper.Platform.Native;

namespace GrainKeeper.Client.Sessions;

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
        time == System && CurrentPlatform.ClockWithSleep is { } clock && IsThere(clock)
            ? new BootTimeProvider(clock)
            : time;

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

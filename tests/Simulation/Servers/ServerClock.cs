using GrainKeeper.Common;

namespace GrainKeeper.Simulation.Servers;

/// <summary>
/// A server's clocks: a monotonic clock with its own origin and speed, and a wall clock that jumps. On some servers the wall clock stands still, and shows the same time after each start: numbers derived from it are then repeated.
/// </summary>
internal sealed class ServerClock(EventLoop loop, long zero, int driftPerMillion) : VirtualClock(loop)
{
    private readonly long _pace = zero % 7;
    private readonly EventLoop _loop = loop;
    private long _startedAt = WallAtStart;
    private int _starts;

    /// <summary>The deviation of the wall clock, in milliseconds.</summary>
    public long WallSkew { get; set; }

    /// <summary>
    /// Called when the process starts. After some restarts the wall clock shows another time: exactly that of the previous start, as on machines without a hardware clock; hours earlier; or hours later.
    /// This does not use the run's random generator, so a seed's faults stay the same.
    /// </summary>
    public void Restart()
    {
        var shown = Now.Wall;
        WallSkew += ((_pace + _starts++) % 7) switch
        {
            1 or 5 => _startedAt - shown,
            2 => -Hours(3),
            4 => Hours(5),
            _ => 0,
        };
        _startedAt = Now.Wall;
    }

    /// <inheritdoc/>
    public override Now Now => new(Monotonic(_loop.Now), StandsStill ? WallAtStart : WallAtStart + (_loop.Now / 1000) + WallSkew);

    /// <inheritdoc/>
    public override long VirtualTimeOf(long monotonic)
    {
        var time = (monotonic - zero) * 1000 * 1_000_000 / (1_000_000 + driftPerMillion);
        while (Monotonic(time) < monotonic)
        {
            time += 100;
        }

        return time;
    }

    private bool StandsStill => _pace is 0 or 3;

    private static long Hours(int hours) => hours * 3_600_000L;

    private long Monotonic(long virtualTime) => zero + ((virtualTime + (virtualTime * driftPerMillion / 1_000_000)) / 1000);
}

using GrainKeeper.Common;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the period that the latency quantiles for Prometheus cover.</summary>
public sealed class RecentLatenciesTests
{
    private const long Minute = 60_000;

    [Fact]
    public void Quantiles_after_a_long_pause_cover_the_time_since_the_previous_read()
    {
        var histogram = new LatencyHistogram();
        var recent = new RecentLatencies(histogram);
        histogram.Add(microseconds: 900_000);
        Assert.InRange(recent.Quantiles([0.99], now: 10 * Minute)[0], 450, 1_800);

        histogram.Add(microseconds: 2_000);
        Assert.InRange(recent.Quantiles([0.99], now: 15 * Minute)[0], 1, 4);
        Assert.InRange(recent.Quantiles([0.99], now: (15 * Minute) + 1)[0], 1, 4);
    }
}

using GrainKeeper.Common;

namespace GrainKeeper.Core.Tests;

public sealed class LatencyHistogramTests
{
    [Fact]
    public void Latency_is_counted_in_the_bucket_of_its_upper_bound_or_as_overflow()
    {
        var histogram = new LatencyHistogram();
        foreach (var microseconds in new long[] { 0, 100, 101, 10_000_000, 10_000_001 })
        {
            histogram.Add(microseconds);
        }

        Assert.Equal([2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 1], histogram.Counts);
        Assert.Equal(20_000_202, histogram.Sum);
    }

    [Fact]
    public void Quantile_interpolates_between_bucket_bounds()
    {
        var histogram = new LatencyHistogram();
        Assert.Equal(0, LatencyHistogram.Quantile(histogram.Counts, 0.5));
        histogram.Add([0, 10, 10], 3_000);
        Assert.Equal(150, LatencyHistogram.Quantile(histogram.Counts, 0.25));
        Assert.Equal(200, LatencyHistogram.Quantile(histogram.Counts, 0.5));
        Assert.Equal(500, LatencyHistogram.Quantile(histogram.Counts, 1));
        histogram.Add(20_000_000);
        Assert.Equal(10_000_000, LatencyHistogram.Quantile(histogram.Counts, 1));
    }
}

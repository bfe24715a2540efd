using GrainKeeper.Storage.Log;

namespace GrainKeeper.Storage.Tests;

public sealed class FlushStatisticsTests
{
    [Fact]
    public void Disk_is_slow_after_one_long_flush_or_many_slightly_slow_ones_until_a_fast_one()
    {
        var flushes = new FlushStatistics();

        Assert.Equal([true, false, true, false], [Flush(1.5, 15), Flush(1.5, 1), Flush(0.5, 1), Flush(2, 1)]);

        bool Flush(double milliseconds, int count)
        {
            for (var i = 0; i < count; i++)
            {
                flushes.Flushed(TimeSpan.FromMilliseconds(milliseconds), 1, 1);
            }

            return flushes.IsFast;
        }
    }
}

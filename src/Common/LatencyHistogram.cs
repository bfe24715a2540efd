namespace GrainKeeper.Common;

/// <summary>Counts operations by their duration. It supports one writer at a time. Any thread may read, and may see slightly outdated values.</summary>
internal sealed class LatencyHistogram
{
    private static readonly long[] _bounds =
    [
        100, 200, 500, 1_000, 2_000, 5_000, 10_000, 20_000, 50_000, 100_000, 200_000, 500_000, 1_000_000, 2_000_000, 5_000_000, 10_000_000,
    ];

    private readonly long[] _counts = new long[_bounds.Length + 1];
    private long _sum;

    /// <summary>The upper bound in µs of each bucket except the last. The last bucket counts all longer durations.</summary>
    public static ReadOnlySpan<long> Bounds => _bounds;

    /// <summary>The sum of all durations in µs.</summary>
    public long Sum => Volatile.Read(ref _sum);

    /// <summary>A copy of the present counts.</summary>
    public long[] Counts => [.. _counts];

    /// <summary>Counts one operation.</summary>
    /// <param name="microseconds">The duration in µs.</param>
    public void Add(long microseconds)
    {
        var place = 0;
        while (place < _bounds.Length && microseconds > _bounds[place])
        {
            place++;
        }

        _counts[place]++;
        _sum += microseconds;
    }

    /// <summary>Adds the counts of other histograms.</summary>
    /// <param name="counts">Counts, or differences between counts.</param>
    /// <param name="sum">The sum of their durations in µs.</param>
    public void Add(ReadOnlySpan<long> counts, long sum)
    {
        for (var i = 0; i < counts.Length; i++)
        {
            _counts[i] += counts[i];
        }

        _sum += sum;
    }

    /// <summary>Returns a quantile in µs, as exactly as the bounds allow, or 0 if nothing was counted.</summary>
    /// <param name="counts">Counts, or differences between counts.</param>
    /// <param name="part">The quantile, 0 to 1.</param>
    public static double Quantile(ReadOnlySpan<long> counts, double part)
    {
        long total = 0;
        foreach (var count in counts)
        {
            total += count;
        }

        var left = total * part;
        for (var i = 0; i < counts.Length && total > 0; i++)
        {
            if (left <= counts[i] && counts[i] > 0)
            {
                var low = i == 0 ? 0 : _bounds[i - 1];
                return i == _bounds.Length ? low : low + ((_bounds[i] - low) * left / counts[i]);
            }

            left -= counts[i];
        }

        return 0;
    }
}

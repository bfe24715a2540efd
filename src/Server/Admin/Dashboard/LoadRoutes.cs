using System.Globalization;
using GrainKeeper.Common;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Silo.Admin.Dashboard;

/// <summary>Serves the ensemble's throughput and latencies of the last ten minutes.</summary>
internal sealed class LoadRoutes(DashboardAuthentication dashboardAuthentication, ServerFanOut round, IServerQueries queries, ILoadHistory own) : IAdminRoutes
{
    public void Map(IEndpointRouteBuilder routes) => routes.MapMethods("/api/load", [HttpMethods.Get], dashboardAuthentication.Authenticate(ShowAsync));

    private async Task ShowAsync(HttpContext context, Credentials caller)
    {
        // A page that has the earlier points requests only those after a given time.
        var now = own.Read(0).Now;
        var max = long.TryParse(NodeTarget.Query(context, "after"), NumberStyles.None, CultureInfo.InvariantCulture, out var after)
            ? (int)Math.Clamp((now - after) / ServerLoad.Step, 1, ServerLoad.MostSamples)
            : ServerLoad.MostSamples;
        var (answers, silent) = await round.QueryAllAsync(async server => await queries.LoadAsync(server, caller, max) is { } load ? (object)(server.Value, load) : null);
        var loads = answers.Cast<(int Server, ServerLoad Load)>().ToArray();
        await DashboardJson.SendAsync(context, new LoadView(LoadAggregator.Of(now, loads.Select(l => l.Load)), loads.ToDictionary(l => l.Server, l => LoadAggregator.RateOf(l.Load)), silent), DashboardJson.Default.LoadView);
    }
}

/// <summary>Combines the load of all servers, step by step.</summary>
internal static class LoadAggregator
{
    /// <summary>
    /// Clocks that differ by less than this are considered equal. For larger differences the samples are shifted, so that simultaneous
    /// events appear at the same time.
    /// </summary>
    private const long SameTime = 3_000;

    /// <summary>The number of steps over which the present rate of a server is averaged.</summary>
    private const int Present = 3;

    private const double Slow = 0.99;

    /// <param name="now">The clock of the server that sends the response.</param>
    /// <param name="servers">The load of each server.</param>
    /// <returns>The steps with at least one sample, the oldest first.</returns>
    public static IReadOnlyList<LoadPoint> Of(long now, IEnumerable<ServerLoad> servers)
    {
        var steps = new SortedDictionary<long, List<LoadSample>>();
        foreach (var load in servers)
        {
            var apart = Math.Abs(load.Now - now) < SameTime ? 0 : (long)Math.Round((now - load.Now) / (double)ServerLoad.Step);
            var first = (load.Now / ServerLoad.Step) + apart - load.Samples.Length;
            for (var i = 0; i < load.Samples.Length; i++)
            {
                if (!steps.TryGetValue(first + i, out var step))
                {
                    steps[first + i] = step = [];
                }

                step.Add(load.Samples[i]);
            }
        }

        return [.. steps.Select(s => PointOf(s.Key, s.Value))];
    }

    /// <summary>Returns the requests that a server answers per second at present.</summary>
    public static double RateOf(ServerLoad load)
    {
        var last = load.Samples.TakeLast(Present).ToArray();
        return last.Length == 0 ? 0 : PerSecond(last.Sum(s => (long)s.Reads.Sum() + s.Updates.Sum())) / last.Length;
    }

    private static LoadPoint PointOf(long step, List<LoadSample> samples)
    {
        var (reads, updates, flushes) = (Sum(samples, s => s.Reads), Sum(samples, s => s.Updates), Sum(samples, s => s.Flushes));
        return new LoadPoint(
            (step + 1) * ServerLoad.Step,
            PerSecond(reads.Sum()),
            PerSecond(updates.Sum()),
            Quantile(reads, 0.5),
            Quantile(reads, Slow),
            Quantile(updates, 0.5),
            Quantile(updates, Slow),
            Quantile(flushes, 0.5),
            Quantile(flushes, Slow),
            samples.Where(s => s.Leader is not null).GroupBy(s => s.Leader).MaxBy(g => g.Count())?.Key);
    }

    private static double PerSecond(long count) => count * 1_000.0 / ServerLoad.Step;

    private static long[] Sum(List<LoadSample> samples, Func<LoadSample, int[]> counts)
    {
        var sum = new long[LatencyHistogram.Bounds.Length + 1];
        foreach (var sample in samples)
        {
            var own = counts(sample);
            for (var i = 0; i < Math.Min(own.Length, sum.Length); i++)
            {
                sum[i] += own[i];
            }
        }

        return sum;
    }

    private static double? Quantile(long[] counts, double part) => Array.TrueForAll(counts, static c => c == 0) ? null : Math.Round(LatencyHistogram.Quantile(counts, part) / 1_000, 3);
}

/// <summary>The client load of the ensemble in one step. Times are in ms, and null when there was nothing to measure.</summary>
/// <param name="At">The end of the step in ms since the Unix epoch.</param>
/// <param name="Reads">Reads answered per second.</param>
/// <param name="Updates">Updates answered per second.</param>
/// <param name="ReadMedian">The median latency of reads.</param>
/// <param name="ReadSlow">The 99th percentile of the latency of reads.</param>
/// <param name="UpdateMedian">The median latency of updates.</param>
/// <param name="UpdateSlow">The 99th percentile of the latency of updates.</param>
/// <param name="FlushMedian">The median duration of flushes of the log to disk.</param>
/// <param name="FlushSlow">The 99th percentile of the duration of flushes.</param>
/// <param name="Leader">The leader of the root tree; null if there was none.</param>
internal sealed record LoadPoint(
    long At, double Reads, double Updates, double? ReadMedian, double? ReadSlow, double? UpdateMedian, double? UpdateSlow, double? FlushMedian, double? FlushSlow, int? Leader);

/// <summary>The recent client load of the ensemble.</summary>
/// <param name="Points">The load by step, the oldest first.</param>
/// <param name="Rates">The present requests per second of each server that responds.</param>
/// <param name="Silent">The servers that did not respond. Their load is missing.</param>
internal sealed record LoadView(IReadOnlyList<LoadPoint> Points, IReadOnlyDictionary<int, double> Rates, IReadOnlyList<int> Silent);

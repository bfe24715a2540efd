using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Jute;
using GrainKeeper.Silo.Admin.Dashboard;
using GrainKeeper.Silo.Endpoint;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>Tests the client load of the last ten minutes.</summary>
public sealed class LoadHistoryTests
{
    [Fact]
    public void Load_history_keeps_ten_minutes_and_fills_missed_intervals()
    {
        var statistics = new EndpointStatistics();
        using var memory = new LoadHistory(statistics, new FakeServer(), NullLogger<LoadHistory>.Instance);
        Answer(5);
        Assert.Empty(memory.Read(300, 10_000).Samples);
        Answer(3);
        Assert.Equal([3], Reads(memory.Read(300, 12_100)));
        Answer(2);
        Assert.Equal([3], Reads(memory.Read(300, 13_999)));
        Assert.Equal([3, 0, 0, 2], Reads(memory.Read(300, 18_000)));
        Assert.Equal([0, 2], Reads(memory.Read(2, 18_001)));
        Assert.Equal(ServerLoad.MostSamples, memory.Read(1_000, 9_000_000).Samples.Length);

        void Answer(int reads)
        {
            lock (statistics.Gate)
            {
                for (var i = 0; i < reads; i++)
                {
                    statistics.AddAnswer(10, OpCode.GetData, TimeSpan.FromMilliseconds(1));
                }
            }
        }

        static int[] Reads(ServerLoad load) => [.. load.Samples.Select(s => s.Reads.Sum())];
    }

    [Fact]
    public void Load_samples_of_all_servers_are_merged_by_age_despite_clock_skew()
    {
        // The clock of server 2 is an hour ahead. Server 3 was queried slightly later, after another step had ended.
        var points = LoadAggregator.Of(
            20_100,
            [
                new ServerLoad(20_100, [Sample(1), Sample(2, leader: 3), Sample(3, leader: 1)]),
                new ServerLoad(3_620_100, [Sample(10), Sample(20, leader: 3)]),
                new ServerLoad(22_000, [Sample(100, leader: 3), Sample(200)]),
            ]);
        Assert.Equal(
            [(16_000, 0.5, null), (18_000, 6, 3), (20_000, 61.5, 3), (22_000, 100, null)],
            points.Select(p => (p.At, p.Reads, p.Leader)));
        Assert.Equal((0.15, 0.199, null), (points[0].ReadMedian, points[0].ReadSlow, points[0].UpdateMedian));

        static LoadSample Sample(int reads, int? leader = null) => new([0, reads], [], [], leader);
    }
}

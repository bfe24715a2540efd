using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests a leader that runs out of disk space.</summary>
[Trait("Tier", "Full")]
public sealed class DiskFullTests(ITestOutputHelper output)
{
    private const int Fatal = 70;
    private const int WriterCount = 4;

    [Fact]
    public async Task Leader_with_full_disk_exits_with_clear_message_and_loses_no_acknowledged_write()
    {
        var disks = new List<SmallDisk>();
        await using var ensemble = new Ensemble(3, "log.segmentBytes=65536") { SettingsOf = n => ["dataDir=" + disks[n - 1].Directory] };
        try
        {
            disks.AddRange(ensemble.Ids.Select(n => new SmallDisk(Path.Combine(ensemble.Root, "small" + n))));
            await FillThatOfTheLeaderAsync(ensemble, disks);
        }
        finally
        {
            disks.ForEach(d => d.Dispose());
        }
    }

    private async Task FillThatOfTheLeaderAsync(Ensemble ensemble, List<SmallDisk> disks)
    {
        // If two servers start before the third one, they may elect one of themselves.
        var leader = await ensemble.StartAllAsync();
        var disk = disks[leader - 1];
        output.WriteLine($"server {leader} leads, with {disk.Kind}");
        await using var continuousWriters = await ContinuousWriters.StartAsync(ensemble, WriterCount);
        disk.Fill(ensemble[leader]);
        Assert.Equal(Fatal, await ensemble[leader].WaitForExitAsync(TimeSpan.FromSeconds(120)));
        var last = ensemble[leader].Lines.Last(l => l.StartsWith("FATAL", StringComparison.Ordinal));
        output.WriteLine(last);
        Assert.Contains(disk.Expected, last, StringComparison.Ordinal);
        Assert.Contains(disk.Directory, last, StringComparison.Ordinal);

        await ensemble.LeaderAsync(60, except: leader);
        await continuousWriters.WaitForProgressOfAllAsync(60);
        disk.Free();
        ensemble.Start(leader);
        await ensemble.AllServeAsync();
        await continuousWriters.WaitForProgressOfAllAsync(60);
        await continuousWriters.StopAsync();
        await continuousWriters.AssertAllWritesOnAsync(ensemble.Ids);
    }
}

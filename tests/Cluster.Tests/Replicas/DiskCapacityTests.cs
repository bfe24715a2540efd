using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Limits;

namespace GrainKeeper.Cluster.Tests.Replicas;

/// <summary>Tests how much more data fits on a server's disk.</summary>
public sealed class DiskCapacityTests
{
    private const long Megabyte = 1 << 20;
    private readonly DiskCapacity _disk = new(new ServerLimits { LogSegment = 64 * Megabyte });

    [Fact]
    public void Capacity_is_unlimited_when_free_disk_space_is_unknown()
    {
        _disk.Update(null);
        Assert.Equal(AvailableCapacity.Unlimited, _disk.Available);
        Assert.False(_disk.IsLow || _disk.IsShort || _disk.ShouldSnapshot(0, long.MaxValue));
    }

    [Fact]
    public void Trees_may_use_a_quarter_of_the_disk_space_minus_a_reserve()
    {
        _disk.AddTreeBytes(1_000 * Megabyte);
        CheckDisk(5_256, 0);
        Assert.Equal(250 * Megabyte, _disk.Available.PersistentData);
        CheckDisk(1_256, 4_000);
        Assert.Equal(250 * Megabyte, _disk.Available.PersistentData);
        _disk.AddTreeBytes(251 * Megabyte);
        Assert.Equal(-Megabyte, _disk.Available.PersistentData);

        // Locks and small values can still be written, using a part of the log's reserve.
        Assert.Equal(310 * Megabyte, _disk.Available.EphemeralData);
    }

    [Fact]
    public void Reserve_is_a_quarter_of_a_small_disk()
    {
        CheckDisk(400, 0);
        Assert.Equal(75 * Megabyte, _disk.Available.PersistentData);
        CheckDisk(8, 0);
        Assert.Equal((3 * Megabyte / 2, 7 * Megabyte), (_disk.Available.PersistentData, _disk.Available.Log));
    }

    [Fact]
    public void Disk_is_reported_as_low_before_old_files_must_be_purged()
    {
        _disk.AddTreeBytes(100 * Megabyte);
        Assert.Equal(1_780 * Megabyte, _disk.AmpleFreeBytes);
        CheckDisk(1_780, 0);
        Assert.False(_disk.IsLow);
        CheckDisk(1_779, 0);
        Assert.True(_disk.IsLow);
        Assert.False(_disk.IsShort);
        CheckDisk(700, 1_079);
        Assert.True(_disk.IsShort);
    }

    [Fact]
    public void Log_capacity_includes_preallocated_space_that_is_not_written_yet()
    {
        _disk.AddLoggedBytes(500 * Megabyte, 60 * Megabyte, 1_000);
        CheckDisk(0, 600);
        Assert.Equal(44 * Megabyte, _disk.Available.Log);
        _disk.AddLoggedBytes(40 * Megabyte, 20 * Megabyte, 2_000);
        Assert.Equal(4 * Megabyte, _disk.Available.Log);

        // Another tree has more preallocated space left, but the tree with the least space determines the capacity.
        _disk.AddLoggedBytes(0, 90 * Megabyte, 2_500);
        CheckDisk(100, 600);
        Assert.Equal(104 * Megabyte, _disk.Available.Log);
        _disk.AddLoggedBytes(0, 90 * Megabyte, 5_000);
        CheckDisk(100, 600);
        Assert.Equal(174 * Megabyte, _disk.Available.Log);
        Assert.Equal(540 * Megabyte, _disk.LoggedBytes);
    }

    [Theory]
    [InlineData(100, 51, 300, true)]
    [InlineData(100, 50, 300, false)]
    [InlineData(100, 51, 125, false)]
    [InlineData(1, 26, 400, true)]
    [InlineData(1, 25, 400, false)]
    [InlineData(1, 2, 99, true)]
    public void Large_log_requests_an_early_snapshot_if_it_fits_on_the_disk(long tree, long log, long free, bool wants)
    {
        CheckDisk(free, 400 - free);
        Assert.Equal(wants, _disk.ShouldSnapshot(tree * Megabyte, log * Megabyte));
    }

    private void CheckDisk(long free, long taken) => _disk.Update(new DiskUsage(free * Megabyte, taken * Megabyte));
}

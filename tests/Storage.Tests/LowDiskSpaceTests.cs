using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Snapshots;
using GrainKeeper.Storage.Tests.Fakes;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests how storage continues to work while its disk is nearly full.</summary>
public sealed class LowDiskSpaceTests
{
    private const string Ballast = "ballast.tmp";
    private readonly SimFileSystem _files = new();

    [Fact]
    public void Purge_deletes_snapshots_older_than_the_newest_that_no_truncation_can_reach()
    {
        using var storageHarness = Filled();
        storageHarness.Storage.Snapshots.PurgeSuperseded(Z(1, 9));
        Assert.Equal(["snapshot.000000010000000a", "snapshot.0000000100000014", "snapshot.000000010000001e"], Snapshots);
        Assert.Equal(Zxid.Zero, storageHarness.Storage.Log.Catalog.Oldest);

        storageHarness.Storage.Snapshots.PurgeSuperseded(Z(1, 29));
        Assert.Equal(["snapshot.0000000100000014", "snapshot.000000010000001e"], Snapshots);
        storageHarness.Storage.Snapshots.PurgeSuperseded(Z(1, 30));
        Assert.Equal(["snapshot.000000010000001e"], Snapshots);
        Assert.InRange(storageHarness.Storage.Log.Catalog.Oldest.Value, Z(1, 25).Value, Z(1, 30).Value);
        Assert.DoesNotContain(_files.List(StorageHarness.Directory), n => n.EndsWith(".tmp", StringComparison.Ordinal));

        storageHarness.Append(1, 31, 33);
        storageHarness.Dispose();
        using var again = Open(_files, Options);
        Assert.Equal(Range(1, 1, 33).Select(t => t.Zxid.Value), again.State.Applied.Keys);
    }

    [Theory]
    [InlineData(30u)]
    [InlineData(30u, 31u, 32u, 33u)]
    public void Snapshots_with_uncommitted_transactions_do_not_replace_the_last_one_that_survives_a_truncation(params uint[] counters)
    {
        using var storageHarness = Filled();
        storageHarness.Storage.Snapshots.PurgeSuperseded(Z(1, 30));
        storageHarness.Append(1, 31, 40);
        foreach (var counter in counters)
        {
            storageHarness.Snapshot(zxid: Z(1, counter));
        }

        storageHarness.Truncate(Z(1, counters[^1]));
        storageHarness.Dispose();

        using var again = Open(_files, Options);
        Assert.Equal(Range(1, 1, counters[^1]).Select(t => t.Zxid.Value), again.State.Applied.Keys);
    }

    [Fact]
    public void Purge_deletes_nothing_when_the_newest_snapshot_is_damaged()
    {
        using var storageHarness = Filled();
        _files.FlipBit(StorageHarness.Path("snapshot.000000010000001e"), 90);
        storageHarness.Storage.Snapshots.PurgeSuperseded(Z(1, 30));
        storageHarness.Storage.Snapshots.PurgeSuperseded(Z(1, 30));
        Assert.Equal(3, Snapshots.Count());
        Assert.Single(
            storageHarness.Logged, l => l.Message.Contains("no snapshots are deleted", StringComparison.Ordinal));
    }

    [Fact]
    public void Snapshot_stops_when_less_than_32_MB_of_disk_space_is_left()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Append(1, 1, 5);
        var megabyte = new byte[1 << 20];
        using var snapshot = new PendingSnapshot(_files, storageHarness.Storage.Snapshots, StorageHarness.Directory, Z(1, 5));
        _files.Free = 31 << 20;
        Assert.True(snapshot.Append(megabyte));
        Assert.True(snapshot.Append(megabyte));
        Assert.True(snapshot.Append(megabyte));
        Assert.Contains("less than 32 MB left", Assert.Throws<DiskFullException>(() => snapshot.Append(megabyte)).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Log_preallocation_resumes_when_disk_space_is_available_again()
    {
        _files.Free = 3 * 4096 - 1;
        using var storageHarness = Open(_files, spares: true);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Append(1, 1, 8, size: 700);
        Assert.Equal((2, 0), (storageHarness.Storage.Log.Statistics.RollsWithoutPreallocation, storageHarness.Storage.Log.PreallocatedBytes));
        _files.Free = 3 * 4096;
        storageHarness.Append(1, 9, 12, size: 700);
        Assert.Equal(2, storageHarness.Storage.Log.Statistics.RollsWithoutPreallocation);
        Assert.InRange(storageHarness.Storage.Log.PreallocatedBytes, 4097, 8191);
    }

    [Fact]
    public async Task Accepted_epoch_is_written_to_a_full_disk_by_releasing_the_ballast_file()
    {
        var recordingStorageListener = new RecordingStorageListener();
        await using var storage = ReplicaStorage.Open(Options, new FakeState(), recordingStorageListener, null, _files);
        await Eventually.Is(() => storage.Metrics.PreallocatedBytes > 0, "the preallocated segment");
        Assert.Contains(Ballast, _files.List(StorageHarness.Directory));
        _files.InjectFault(new SimFault(2, SimFault.NoSpace));
        storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(7), 1));
        recordingStorageListener.WaitFor(1);
        Assert.True(_files.FaultTriggered);
        Assert.DoesNotContain(Ballast, _files.List(StorageHarness.Directory));
        Assert.Equal(new Epoch(7), EpochFile.Read(_files, StorageHarness.Directory, "acceptedEpoch"));
    }

    private IEnumerable<string> Snapshots => _files.List(StorageHarness.Directory).Where(n => n.StartsWith("snapshot.", StringComparison.Ordinal));

    /// <summary>Creates three snapshots and the whole log.</summary>
    private StorageHarness Filled()
    {
        var storageHarness = Open(_files, Options with { SnapshotsToRetain = 4 });
        storageHarness.WriteEpochs(1, 1);
        for (uint i = 1; i <= 30; i += 10)
        {
            storageHarness.Append(1, i, i + 9, size: 700);
            storageHarness.Snapshot();
        }

        return storageHarness;
    }
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;
using GrainKeeper.Storage.ZooKeeper;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;
using Directory = System.IO.Directory;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests the flushes of code that cannot run on the simulated disk.</summary>
[Trait("Tier", "Full")]
[Trait("Needs", "Linux")]
public sealed class RealDiskFlushTests : IDisposable
{
    private static readonly MigrationRecord Following =
        new() { Number = 1, State = MigrationStage.Following, Copy = 0xabc, Source = ["zk1:2181"] };

    private readonly TemporaryDirectory _directory = new();

    public void Dispose() => _directory.Dispose();

    [Fact]
    public void New_replica_and_its_copy_survive_a_power_failure()
    {
        using var disk = new FlushedFiles(_directory.Path);
        var (source, target) = (_directory.Below("new", "trees", "root"), _directory.Below("copy"));
        DiskFileSystem.Instance.CreateDirectory(source);
        DiskFileSystem.Instance.CreateDirectory(target);
        using var replica = Open(DiskFileSystem.Instance, Options with { Directory = source });
        replica.WriteEpochs(1, 1);
        replica.Append(1, 1, 3);
        replica.Storage.MarkDurable();
        Assert.Empty(disk.FindLosses());

        ReplicaCopy.CopyOtherFiles(source, target);
        Assert.Empty(disk.FindLosses());
    }

    [Theory]
    [InlineData("data")]
    [InlineData("data/trees")]
    [InlineData("data/trees/root")]
    public void Directory_that_a_killed_process_has_created_is_durable_after_the_next_start(string created)
    {
        Directory.GetParent(_directory.Below(created))!.Create();
        using var disk = new FlushedFiles(_directory.Path);
        Directory.CreateDirectory(_directory.Below(created));

        DiskFileSystem.Instance.CreateDirectory(_directory.Below("data", "trees", "root"));

        Assert.Empty(disk.FindLosses());
    }

    [Fact]
    public void Cancellation_that_a_killed_process_has_recorded_is_durable_before_the_copy_is_deleted()
    {
        var store = new MigrationStore(_directory.Path);
        store.Save(Following);
        store.Save(Following with { Number = 2, State = MigrationStage.None });
        var record = _directory.Below("migration");
        File.Move(record, record + FileNames.TemporarySuffix);
        using var disk = new FlushedFiles(_directory.Path);
        File.Move(record + FileNames.TemporarySuffix, record);

        new MigrationStore(_directory.Path).TidyUp();

        Assert.False(Directory.Exists(_directory.Below("root@abc")));
        Assert.Contains(disk.Listings, names => names.Contains("migration") && names.Contains("root@abc"));
    }

    [Fact]
    public async Task Import_and_export_survive_a_power_failure()
    {
        using var disk = new FlushedFiles(_directory.Path);

        await ImportWriter.WriteAsync(_directory.Below("imported"), Options, new ReplicaState(), new Epoch(1));
        ZooKeeperExport.Write(new ReplicaState(), new Epoch(1), _directory.Below("new", "exported"));

        string[] disposable = [FileNames.Ballast, FileNames.TemporarySuffix];
        Assert.DoesNotContain(
            disk.FindLosses(), loss => !disposable.Any(name => loss.EndsWith(name, StringComparison.Ordinal)));
    }

    [Fact]
    public async Task Saved_writes_of_a_replaced_ensemble_survive_a_power_failure()
    {
        using var tree = new TemporaryDirectory();
        var (options, listener) = (Options with { Directory = tree.Path }, new RecordingStorageListener());
        await using var storage = ReplicaStorage.Open(options, new FakeState(), listener);
        storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
        storage.Execute(new ZabEffect.Append([AloneFileTests.Change(1, "/a", [1])], 2));
        listener.WaitFor(2);
        using var disk = new FlushedFiles(_directory.Path);

        var (path, _) = await AloneFile.WriteAsync(storage, _directory.Path, "root", Zxid.Zero, Z(1, 1), () => null!);

        Assert.Single(await File.ReadAllLinesAsync(path));
        Assert.Empty(disk.FindLosses());
    }

    [Fact]
    public void Tree_that_is_set_aside_stays_there_after_a_power_failure()
    {
        var tree = Directory.CreateDirectory(_directory.Below("orders@1")).FullName;
        using var disk = new FlushedFiles(_directory.Path);

        Assert.True(Directory.Exists(TreeDirectories.SetAside(_directory.Path, tree)));

        Assert.Empty(disk.FindLosses());
    }

    [Fact]
    public void Directory_of_a_migration_is_durable_before_its_record_and_after_each_step()
    {
        var copy = _directory.Below("root@abc");
        using var disk = new FlushedFiles(_directory.Path);
        var store = new MigrationStore(_directory.Path);
        store.Save(Following);
        Assert.Contains(["root@abc"], disk.Listings);

        AtomicFile.Replace(DiskFileSystem.Instance, copy, "data", "copied");
        store.DiscardCopy();
        Assert.Empty(disk.FindLosses());

        Directory.Delete(copy);
        store.TidyUp();
        Assert.Empty(disk.FindLosses());

        store.Save(Following with { Number = 2, State = MigrationStage.Completed, HasEnded = true });
        store.TidyUp();
        Assert.True(Directory.Exists(_directory.Below("root")));
        Assert.Empty(disk.FindLosses());
    }
}

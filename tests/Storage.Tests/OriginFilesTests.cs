using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging.Abstractions;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

public sealed class OriginFilesTests
{
    private readonly SimFileSystem _files = new();

    [Fact]
    public void Identity_survives_a_power_failure_and_is_set_aside_when_it_is_damaged()
    {
        using (var storage = Open(_files))
        {
            storage.Execute(new ZabEffect.WriteHistoryId(new HistoryId(0xabc), storage.NextToken()));
        }

        var files = _files.LosePower(new Random(1));
        Assert.Equal(new HistoryId(0xabc), Load(files).Id);

        var path = StorageHarness.Path(FileNames.HistoryId);
        files.FlipBit(path, 15);
        Assert.Equal(path, Assert.Throws<StorageCorruptException>(() => Open(files)).File);
        DamagedReplicaQuarantine.SetAside(files, Options, Epoch.None, NullLogger.Instance);
        Assert.Equal((true, HistoryId.None), (Load(files).IsLost, Load(files).Id));
    }

    [Fact]
    public void Recovery_with_a_damaged_site_still_stops_older_data()
    {
        var loss = new LossRecord(new HistoryId(0xabc), new Epoch(900), LossStage.Recorded);
        ServerEntry[] list = [new(new(1), "a", 1, 2, MemberRole.Participant)];
        Assert.False(IsFinal());

        OriginFiles.WriteSite(_files, "/data", LossSite.Of(loss, new(1), list)!);
        _files.FlipBit("/data/site", 10);
        Assert.True(IsFinal());

        bool IsFinal() => LossSite.Announce(loss, OriginFiles.FindSite(_files, "/data"), new(1), list).IsFinal;
    }

    [Fact]
    public void Loss_survives_a_power_failure()
    {
        var loss = new LossRecord(new HistoryId(0xabc), new Epoch(221_000_000), LossStage.Declared) { Tag = new(7) };
        using (var storage = Open(_files))
        {
            storage.Execute(new ZabEffect.WriteLoss(loss, storage.NextToken()));
        }

        var files = _files.LosePower(new Random(1));
        Assert.Equal((loss, false), (Load(files).Loss, Load(files).IsLost));

        var path = StorageHarness.Path(FileNames.Loss);
        files.FlipBit(path, 15);
        Assert.Equal(path, Assert.Throws<StorageCorruptException>(() => Open(files)).File);
        DamagedReplicaQuarantine.SetAside(files, Options, Epoch.None, NullLogger.Instance);
        Assert.Equal((true, default(LossRecord)), (Load(files).IsLost, Load(files).Loss));
    }

    [Fact]
    public void Diverged_replica_is_not_loaded_again_until_its_files_are_set_aside()
    {
        Open(_files).Dispose();
        DamagedReplicaQuarantine.MarkDiverged(_files, StorageHarness.Directory);

        var files = _files.LosePower(new Random(1));
        Assert.Contains("differed", Assert.Throws<StorageCorruptException>(() => Open(files)).Message);
        DamagedReplicaQuarantine.SetAside(files, Options, Epoch.None, NullLogger.Instance);
        Assert.True(Load(files).IsLost);
        Assert.False(files.FileExists(StorageHarness.Path(FileNames.Diverged)));
        var records = new SetAsideRecords(files, StorageHarness.Directory, NullLogger.Instance);
        Assert.True(Assert.Single(records.List()).HasAlarm);
    }

    [Fact]
    public void Replica_of_a_new_tree_remembers_that_it_has_nothing_to_recover()
    {
        Open(_files, Options with { IsNew = true }).Dispose();
        Assert.Equal(EmptyReason.NothingToRecover, Load(_files).EmptyReason);
    }

    [Fact]
    public void Permission_to_vote_without_data_ends_with_the_first_epoch()
    {
        using var storage = Open(_files, Options with { IsNew = true });
        Assert.True(_files.FileExists(StorageHarness.Path(FileNames.Voter)));

        storage.WriteEpochs(1, 1);

        Assert.False(_files.FileExists(StorageHarness.Path(FileNames.Voter)));
    }

    [Fact]
    public void AcceptLoss_lets_a_replica_vote_that_has_started_with_an_empty_directory()
    {
        Assert.Equal(EmptyReason.Unknown, Load(_files).EmptyReason);
        DamagedReplicaQuarantine.AcceptLoss(_files, StorageHarness.Directory, new FakeState(), NullLogger.Instance);
        Assert.Equal(EmptyReason.LossAccepted, Load(_files).EmptyReason);
    }

    private static RecoveredHistory Load(SimFileSystem files)
    {
        using var storage = Open(files);
        return storage.History;
    }
}

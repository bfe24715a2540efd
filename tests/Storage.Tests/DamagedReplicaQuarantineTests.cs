using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging.Abstractions;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests that the files of a damaged replica are kept, and that its directory marks the history as lost until it is complete again.</summary>
public sealed class DamagedReplicaQuarantineTests
{
    private static readonly string Segment = StorageHarness.Path("log.0000000100000001");
    private static readonly Epoch PromisedEpoch = new(4);

    [Fact]
    public void Quarantined_replica_keeps_files_and_epoch_and_recovers_from_the_leader()
    {
        var files = Damaged();
        var log = files.ReadAll(Segment);
        SetAside(files, new Epoch(9));
        using (var storageHarness = Open(files))
        {
            Assert.Equal((true, PromisedEpoch, Epoch.None, Zxid.Zero), (storageHarness.History.IsLost, storageHarness.History.AcceptedEpoch, storageHarness.History.CurrentEpoch, storageHarness.History.LastLogged));
            Assert.Empty(storageHarness.State.Applied);
            InstallLeaderHistory(storageHarness);
        }

        using var whole = Open(files);
        Assert.Equal((false, new Epoch(5), Z(5, 7)), (whole.History.IsLost, whole.History.CurrentEpoch, whole.History.LastLogged));
        Assert.Equal(log, files.ReadAll(StorageHarness.Path("damaged-1.log.0000000100000001")));
        Assert.False(files.FileExists(StorageHarness.Path(FileNames.Lost)));
    }

    [Fact]
    public void Crash_in_quarantine_or_recovery_leaves_a_damaged_lost_or_complete_history()
    {
        var found = new HashSet<string>();
        for (var at = 1; ; at++)
        {
            var files = Damaged();
            files.InjectFault(new SimFault(at));
            try
            {
                SetAside(files, Epoch.None);
                using var storageHarness = Open(files);
                InstallLeaderHistory(storageHarness);
            }
            catch (SimulatedCrashException)
            {
            }

            if (!files.FaultTriggered)
            {
                Assert.Equal(["damaged", "lost", "whole"], found.Order(StringComparer.Ordinal));
                return;
            }

            for (var disk = 0; disk < 8; disk++)
            {
                found.Add(StateOf(files.LosePower(new Random((at * 100) + disk)), at));
            }

            files.KillProcess();
            found.Add(StateOf(files, at));
        }
    }

    [Fact]
    public void Crash_in_quarantine_does_not_make_a_history_without_identity_valid()
    {
        for (var at = 1; ; at++)
        {
            var files = new SimFileSystem();
            using (var storageHarness = Open(files))
            {
                storageHarness.WriteEpochs(4, 1);
                storageHarness.Append(1, 1, 12);
            }

            files.Delete(StorageHarness.Path(FileNames.Identity));
            files.InjectFault(new SimFault(at));
            if (Record.Exception(() => SetAside(files, PromisedEpoch)) is null)
            {
                return;
            }

            files.KillProcess();
            var refusal = Record.Exception(() =>
            {
                using var storageHarness = Open(files);
                Assert.True(storageHarness.History.IsLost, $"after a crash at call {at} the history counts as complete");
            });
            Assert.True(refusal is null or StorageException, refusal?.Message);
        }
    }

    [Theory]
    [InlineData(FileNames.AcceptedEpoch)]
    [InlineData(FileNames.Identity)]
    public void Unreadable_accepted_epoch_is_replaced_by_the_given_upper_bound(string name)
    {
        var files = Damaged();
        files.FlipBit(StorageHarness.Path(name), 12);
        Assert.Null(DamagedReplicaQuarantine.FindPromisedEpoch(files, Options));
        SetAside(files, new Epoch(9));
        using var storageHarness = Open(files);
        Assert.Equal((true, new Epoch(9)), (storageHarness.History.IsLost, storageHarness.History.AcceptedEpoch));
    }

    [Fact]
    public void Accepted_epoch_older_than_the_log_is_ignored()
    {
        var files = Damaged();
        EpochFile.Write(files, StorageHarness.Directory, FileNames.AcceptedEpoch, Epoch.None);
        Assert.Null(DamagedReplicaQuarantine.FindPromisedEpoch(files, Options));
    }

    [Fact]
    public void Number_of_quarantined_file_sets_is_limited()
    {
        var files = Damaged();
        for (var i = 1; i <= DamagedReplicaQuarantine.MostSets + 1; i++)
        {
            SetAside(files, Epoch.None);
            using (var storageHarness = Open(files))
            {
                InstallLeaderHistory(storageHarness);
            }

            files.Remove(StorageHarness.Path(FileNames.CurrentEpoch));
            EpochFile.Write(files, StorageHarness.Directory, FileNames.CurrentEpoch, new Epoch(5));
        }

        var records = new SetAsideRecords(files, StorageHarness.Directory, NullLogger.Instance);
        Assert.Equal(["damaged-1.", "damaged-2.", "damaged-3."], records.List().Select(s => s.Prefix));
        records.RaiseAlarm("damaged-3.", Zxid.Zero);
        var error = Assert.Throws<StorageException>(() => SetAside(files, Epoch.None));
        Assert.Contains("gk log export --remove", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void AcceptLoss_empties_a_damaged_replica_and_rejects_an_intact_one()
    {
        var files = Damaged();
        DamagedReplicaQuarantine.AcceptLoss(files, StorageHarness.Directory, new FakeState(), NullLogger.Instance);
        using (var storageHarness = Open(files))
        {
            Assert.Equal((false, PromisedEpoch, Epoch.None, Zxid.Zero), (storageHarness.History.IsLost, storageHarness.History.AcceptedEpoch, storageHarness.History.CurrentEpoch, storageHarness.History.LastLogged));
            storageHarness.WriteEpochs(5, 5);
            storageHarness.Append(5, 1, 3);
        }

        Assert.Contains("is not damaged", Assert.Throws<StorageException>(() => DamagedReplicaQuarantine.AcceptLoss(files, StorageHarness.Directory, new FakeState(), NullLogger.Instance)).Message, StringComparison.Ordinal);
        using var still = Open(files);
        Assert.Equal(Z(5, 3), still.History.LastLogged);
    }

    private static SimFileSystem Damaged()
    {
        var files = new SimFileSystem();
        using (var storageHarness = Open(files))
        {
            storageHarness.WriteEpochs(4, 1);
            storageHarness.Append(1, 1, 12);
            storageHarness.Snapshot();
            storageHarness.Append(1, 13, 20);
            storageHarness.Append(1, 21, 24);
        }

        files.FlipBit(Segment, 900);
        Assert.Throws<StorageCorruptException>(() => Open(files));
        return files;
    }

    private static void SetAside(SimFileSystem files, Epoch promised) => DamagedReplicaQuarantine.SetAside(files, Options, promised, NullLogger.Instance);

    /// <summary>Installs a leader's snapshot, the log after it, and the epoch, as a learner does.</summary>
    private static void InstallLeaderHistory(StorageHarness storageHarness)
    {
        var leader = new FakeState();
        Range(1, 1, 24).Concat(Range(5, 1, 4)).ToList().ForEach(leader.Apply);
        storageHarness.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(5), storageHarness.NextToken()));
        storageHarness.Install(Z(5, 4), leader);
        storageHarness.Append(5, 5, 7);
        storageHarness.Execute(new ZabEffect.WriteCurrentEpoch(new Epoch(5), storageHarness.NextToken()));
    }

    private static string StateOf(SimFileSystem files, int at)
    {
        files.KillProcess();
        try
        {
            using var storageHarness = Open(files);
            var history = storageHarness.History;
            Assert.True(history.AcceptedEpoch >= PromisedEpoch, $"after a crash at call {at} only epoch {history.AcceptedEpoch} is promised");
            if (history.IsLost)
            {
                Assert.Equal((Epoch.None, Zxid.Zero), (history.CurrentEpoch, history.LastLogged));
                return "lost";
            }

            Assert.Equal((at, new Epoch(5), Z(5, 7), 31), (at, history.CurrentEpoch, history.LastLogged, storageHarness.State.Applied.Count));
            return "whole";
        }
        catch (StorageCorruptException)
        {
            // The interrupted move is completed.
            SetAside(files, Epoch.None);
            using var storageHarness = Open(files);
            Assert.True(storageHarness.History.IsLost && storageHarness.History.AcceptedEpoch >= PromisedEpoch);
            return "damaged";
        }
    }
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging.Testing;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests the log of a witness.</summary>
public sealed class WitnessStorageTests
{
    private const int LogBytes = 1 << 20;
    private readonly SimFileSystem _files = new();

    private static StorageOptions Witness { get; } = StorageHarness.Options with { IsWitness = true, WitnessLogBytes = LogBytes, SegmentBytes = LogBytes / 16, FirstSegmentBytes = 4096 };

    [Fact]
    public void Witness_with_empty_directory_has_no_vote()
    {
        Assert.Contains("all other voting servers must run", Assert.Throws<EmptyWitnessException>(() => Open(_files, Witness)).Message, StringComparison.Ordinal);

        DamagedReplicaQuarantine.SetAside(_files, Witness, new Epoch(7), new FakeLogger());
        using var storage = Open(_files, Witness);
        Assert.Equal((true, new Epoch(7)), (storage.History.IsLost, storage.History.AcceptedEpoch));

        using var ofNewTree = Open(new SimFileSystem(), Witness with { IsNew = true });
        Assert.False(ofNewTree.History.IsLost);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Witness_keeps_the_stated_size_of_its_log()
    {
        using var storage = Start();
        for (uint i = 1; i <= 60; i++)
        {
            Write(storage, i);
            var bytes = storage.Storage.Log.Catalog.Size.Bytes;
            Assert.InRange(bytes, Math.Min(LogBytes, i * LogBytes / 16), LogBytes * 5 / 4);
        }
    }

    [Fact]
    public void Witness_deletes_only_the_oldest_part_of_its_log_when_the_disk_is_nearly_full()
    {
        using var storage = Start();
        for (uint i = 1; i <= 16; i++)
        {
            Write(storage, i);
        }

        var before = storage.Storage.Log.Catalog.Oldest;
        storage.Storage.Snapshots.PurgeSuperseded(storage.State.LastApplied);
        storage.Storage.Snapshots.PurgeSuperseded(storage.State.LastApplied);
        Assert.InRange(storage.Storage.Log.Catalog.Oldest.Counter - before.Counter, 1u, 48u);
    }

    [Fact]
    public void Damaged_log_of_a_witness_is_deleted_and_never_taken_for_a_complete_one()
    {
        for (var at = 1; ; at++)
        {
            var files = new SimFileSystem();
            DamagedReplicaQuarantine.SetAside(files, Witness, new Epoch(1), new FakeLogger());
            using (var storage = Open(files, Witness))
            {
                storage.WriteEpochs(4, 4);
                Write(storage, 1);
                Write(storage, 2);
            }

            files.InjectFault(new SimFault(at));
            try
            {
                DamagedReplicaQuarantine.SetAside(files, Witness, new Epoch(9), new FakeLogger());
            }
            catch (SimulatedCrashException)
            {
            }

            var crashed = files.FaultTriggered;
            files.KillProcess();
            if (!files.FileExists(StorageHarness.Path(FileNames.Lost)) && !files.FileExists(StorageHarness.Path(FileNames.CurrentEpoch)))
            {
                Assert.Throws<StorageCorruptException>(() => Open(files, Witness));
                DamagedReplicaQuarantine.SetAside(files, Witness, new Epoch(9), new FakeLogger());
            }

            using var after = Open(files, Witness);
            Assert.True(after.History.IsLost || files.FileExists(StorageHarness.Path(FileNames.CurrentEpoch)), $"after a crash at call {at}");
            Assert.Equal(new Epoch(4), after.History.AcceptedEpoch);
            if (after.History.IsLost)
            {
                Assert.DoesNotContain(files.List(StorageHarness.Directory), n => n.Contains("log.", StringComparison.Ordinal) || n.Contains("snapshot.", StringComparison.Ordinal));
            }

            if (!crashed)
            {
                Assert.True(after.History.IsLost);
                return;
            }
        }
    }

    private StorageHarness Start()
    {
        DamagedReplicaQuarantine.SetAside(_files, Witness, new Epoch(1), new FakeLogger());
        var storage = Open(_files, Witness);
        storage.WriteEpochs(1, 1);
        return storage;
    }

    /// <summary>Writes a sixteenth of the log in 16 transactions, and a snapshot.</summary>
    private static void Write(StorageHarness storage, uint part)
    {
        storage.Append(1, (16 * (part - 1)) + 1, 16 * part, size: LogBytes / 256);
        storage.Snapshot();
    }
}

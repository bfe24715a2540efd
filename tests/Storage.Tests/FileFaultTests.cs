using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging.Abstractions;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Damages each file of a replica with 40 transactions in 8 segments, and snapshots after 8 and 23.</summary>
public sealed class FileFaultTests
{
    private const int Size = 704;
    private static readonly HistoryId Id = new(7);

    /// <summary>Null stands for a file that the disk cannot read.</summary>
    public static TheoryData<FileFault?> Faults => [null, .. Enum.GetValues<FileFault>().Cast<FileFault?>()];

    private static IReadOnlyList<string> Names => Stopped().List(StorageHarness.Directory);

    [Theory]
    [MemberData(nameof(Faults))]
    public void Start_finds_the_whole_history_or_refuses_without_a_change(FileFault? fault) => Assert.All(Names, name =>
    {
        var files = Stopped();
        Damage(files, name, fault);
        var before = ContentOf(files);
        if (Record.Exception(() => Open(files).Dispose()) is { } error)
        {
            Assert.True(error is StorageCorruptException or WrongDirectoryException { IsDamaged: true }, $"{error}");
            Assert.False(FileNames.TryParseSnapshot(name, out _), "another snapshot replaces it");
            Assert.False(FileNames.TryParseLogSegment(name, out var first) && first < Z(1, 21), "it is not needed");
            Assert.Equal(before, ContentOf(files));
            return;
        }

        AssertHistory(files, 40);
    });

    [Theory]
    [MemberData(nameof(Faults))]
    public void Running_replica_repairs_each_file(FileFault? fault) => Assert.All(Names, name =>
    {
        var files = new SimFileSystem();
        using (var storage = Fill(files))
        {
            Damage(files, name, fault);
            Assert.Equal(1, Repair(storage));
            Assert.Equal(0, Repair(storage));
            AssertHistory(files.LosePower(new Random(1)), 40);
            storage.Append(1, 41, 42);
        }

        AssertHistory(files, 42);
    });

    [Theory]
    [MemberData(nameof(Faults))]
    public void Salvage_keeps_the_history_up_to_the_damage(FileFault? fault) => Assert.All(Names, name =>
    {
        var files = Stopped();
        Damage(files, name, fault);
        var readable = ReplicaSalvage.Inspect(files, Options);
        var isNeeded = FileNames.TryParseLogSegment(name, out var first) && first >= Z(1, 21);
        Assert.InRange(readable.LastZxid.Counter, isNeeded ? Math.Max(23, first.Counter - 1) : 40, 40u);
        Assert.Equal((Id, new Epoch(1), Z(1, 40)), (readable.History, readable.CurrentEpoch, readable.Extent));

        ReplicaSalvage.Keep(files, Options, NullLogger.Instance);

        AssertHistory(files, readable.LastZxid.Counter);
        using var storage = Open(files);
        Assert.Equal(readable.LastZxid < readable.Extent ? 1 : 0, storage.Storage.Alarms);
    });

    [Theory]
    [InlineData(23u)]
    [InlineData(25u)]
    [InlineData(40u)]
    public void Damaged_record_stops_a_start_only_above_the_snapshot(uint last)
    {
        for (var damaged = 21; damaged <= Math.Min(last, 25); damaged++)
        {
            var files = new SimFileSystem();
            Fill(files, last).Dispose();
            var offset = LogFormat.HeaderSize + ((damaged - 21) * LogFormat.RecordSize(Size));
            files.FlipBit(StorageHarness.Path(FileNames.LogSegment(Z(1, 21))), offset + 8);
            if (damaged > 23)
            {
                Assert.Throws<StorageCorruptException>(() => Open(files));
                continue;
            }

            AssertHistory(files, last);
            using (var storage = Open(files))
            {
                Assert.Null(storage.Reader.Read(Z(1, 22), Z(1, last), int.MaxValue));
                Assert.Equal((int)last - 23, storage.Reader.Read(Z(1, 23), Z(1, last), int.MaxValue)?.Count);
                storage.Append(1, last + 1, last + 1);
                Assert.Equal((1, 0), (Repair(storage), Repair(storage)));
            }

            AssertHistory(files, last + 1);
        }
    }

    [Theory]
    [InlineData(FileFault.Removed)]
    [InlineData(FileFault.Truncated)]
    [InlineData(FileFault.Zeroed)]
    public void Lost_end_that_a_snapshot_covers_stops_nothing(FileFault fault)
    {
        var files = new SimFileSystem();
        Fill(files, 23).Dispose();
        Damage(files, FileNames.LogSegment(Z(1, 21)), fault);
        using (var storage = Open(files))
        {
            storage.Append(1, 24, 25);
        }

        AssertHistory(files, 25);
    }

    [Fact]
    public void Crash_during_a_repair_loses_nothing_that_a_start_could_load()
    {
        var files = new SimFileSystem();
        for (var at = 1; at == 1 || files.FaultTriggered; at++)
        {
            using var storage = Fill(files = new SimFileSystem());
            files.FlipBit(StorageHarness.Path(FileNames.LogSegment(Z(1, 21))), 100);
            files.InjectFault(new SimFault(at));
            Assert.True(Record.Exception(() => Repair(storage)) is null or SimulatedCrashException);
            AssertHistory(files.LosePower(new Random(at)), 40);
        }
    }

    [Theory]
    [InlineData("roll")]
    [InlineData("epoch")]
    [InlineData("idle")]
    [InlineData("busy")]
    public void Lost_end_of_the_log_is_detected_after_a_crash(string moment)
    {
        var files = new SimFileSystem();
        using var storage = Open(files);
        storage.WriteEpochs(1, 1);
        storage.Append(1, 1, 1);
        var path = StorageHarness.Path(FileNames.LogSegment(Z(1, 1)));
        var earlier = files.ReadAll(path);
        storage.Append(1, 2, 2, size: moment == "roll" ? 4000 : 40);
        Action? record = moment switch
        {
            "epoch" => () => storage.WriteEpochs(2, 2),
            "idle" => storage.Storage.MarkDurable,
            "busy" => () => storage.Storage.RecordExtent(flush: false),
            _ => null,
        };
        record?.Invoke();
        files.KillProcess();
        var disk = moment == "busy" ? files : files.LosePower(new Random(1));
        disk.Overwrite(path, earlier);
        disk.Remove(StorageHarness.Path(FileNames.LogSegment(Z(1, 2))));

        Assert.Equal(
            "the log ends at zxid 0x100000001, but it was durable up to 0x100000002",
            Assert.Throws<StorageCorruptException>(() => Open(disk)).What);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void Damaged_slot_does_not_restore_the_extent_from_before_a_truncation(int slot)
    {
        var files = new SimFileSystem();
        var file = new ExtentFile(files, StorageHarness.Directory);
        var extent = new DurableExtent(new Epoch(1), Z(1, 9), Zxid.Zero, default);
        file.Replace(extent);
        file.Lower(extent with { Last = Z(1, 5) });

        files.FlipBit(StorageHarness.Path(FileNames.Extent), (slot * SmallFile.SlotSize) + 1);

        Assert.Equal(Z(1, 5), DurableExtent.Find(files, StorageHarness.Directory)?.Last);
    }

    [Fact]
    public void Write_needs_one_flush()
    {
        var files = new SimFileSystem();
        using var storage = Fill(files);
        files.InjectFault(new SimFault(int.MaxValue));
        storage.Append(1, 41, 41);
        storage.Storage.RecordExtent(flush: false);
        Assert.Single(files.Trace, call => call.Contains("flush", StringComparison.Ordinal));
    }

    [Fact]
    public void Extent_is_ignored_after_an_earlier_version_has_entered_an_epoch()
    {
        var files = Stopped();
        var extent = files.ReadAll(StorageHarness.Path(FileNames.Extent));
        using (var storage = Open(files))
        {
            storage.Truncate(Z(1, 38));
            storage.WriteEpochs(2, 2);
        }

        files.Overwrite(StorageHarness.Path(FileNames.Extent), extent);
        AssertHistory(files, 38);
        Assert.Equal(Z(1, 38), DurableExtent.Read(files, StorageHarness.Directory, new Epoch(2))?.Last);
    }

    [Theory]
    [InlineData]
    [InlineData(FileNames.ExtentMark)]
    [InlineData(FileNames.ExtentMark, FileNames.Extent)]
    public void Log_that_loses_its_end_and_its_extent_is_damaged(params string[] unknownToEarlierVersion)
    {
        var files = Stopped();
        Array.ForEach(unknownToEarlierVersion, name => Damage(files, name, FileFault.Removed));
        AssertHistory(files, 40);
        files = files.LosePower(new Random(1));
        Damage(files, FileNames.LogSegment(Z(1, 36)), FileFault.Removed);
        Damage(files, FileNames.Extent, FileFault.Removed);

        Assert.Equal(ExtentFile.Missing, Assert.Throws<StorageCorruptException>(() => Open(files)).What);

        ReplicaSalvage.Keep(files, Options, NullLogger.Instance);
        AssertHistory(files, 35);
    }

    [Theory]
    [InlineData(40u, 0)]
    [InlineData(39u, 1)]
    public void Salvage_raises_no_alarm_if_the_witness_has_supplied_the_rest(uint supplied, int alarms)
    {
        var files = Stopped();
        Damage(files, FileNames.LogSegment(Z(1, 36)), FileFault.Removed);
        ReplicaSalvage.Keep(files, Options, NullLogger.Instance, hasWitness: true);
        using var storage = Open(files);

        storage.Storage.ReviewSets(storage.History.AcceptedEpoch, [new(Z(1, supplied), new(900))], long.MaxValue);

        Assert.Equal(alarms, storage.Storage.Alarms);
    }

    [Fact]
    public void Complete_log_without_its_extent_opens_after_the_printed_remedy()
    {
        var files = Stopped();
        Damage(files, FileNames.Extent, FileFault.Removed);
        var error = Assert.Throws<StorageCorruptException>(() => Open(files));
        Assert.Contains($"delete '{FileNames.ExtentMark}'", error.Message, StringComparison.Ordinal);

        Damage(files, FileNames.ExtentMark, FileFault.Removed);

        AssertHistory(files, 40);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Abandoned_history_comes_back_whole_and_stopped_despite_a_crash_at_any_point(bool wasMoved)
    {
        var files = new SimFileSystem();
        for (var at = 1; at == 1 || files.FaultTriggered; at++)
        {
            files = Stopped();
            OriginFiles.WriteLoss(files, StorageHarness.Directory, new(Id, new Epoch(9), LossStage.Abandoned));
            if (wasMoved)
            {
                DamagedReplicaQuarantine.SetAside(files, Options, Epoch.None, NullLogger.Instance);
            }

            files.InjectFault(new SimFault(at));
            var error = Record.Exception(() => Open(files).Dispose());
            Assert.True(error is null or SimulatedCrashException, $"{error}");

            var disk = files.LosePower(new Random(at));
            AssertHistory(disk, 40);
            Assert.Equal(Names, disk.List(StorageHarness.Directory).Where(name => name != FileNames.Foreign));
            Assert.Equal([new(Options.Server, Id, true)], OriginFiles.ReadRivals(disk, StorageHarness.Directory));
        }
    }

    [Fact]
    public void Abandoned_history_is_preferred_to_earlier_damaged_files_with_the_same_extent()
    {
        var files = Stopped();
        foreach (var name in new[] { FileNames.Extent, FileNames.CurrentEpoch })
        {
            var text = AtomicFile.Read(files, StorageHarness.Path(name))!;
            AtomicFile.Replace(files, StorageHarness.Directory, $"damaged-1.{name}", text);
        }

        OriginFiles.WriteLoss(files, StorageHarness.Directory, new(Id, new Epoch(9), LossStage.Abandoned));

        AssertHistory(files, 40);
    }

    [Fact]
    public void Abandoned_history_stays_lost_if_a_log_without_an_extent_may_be_the_right_one()
    {
        var files = Stopped();
        files.Overwrite(StorageHarness.Path($"damaged-1.{FileNames.LogSegment(Z(1, 1))}"), [1]);
        OriginFiles.WriteLoss(files, StorageHarness.Directory, new(Id, new Epoch(9), LossStage.Abandoned));

        using var storage = Open(files);

        Assert.Equal((true, Zxid.Zero), (storage.History.IsLost, storage.History.LastLogged));
    }

    [Fact]
    public void Root_tree_without_log_and_extent_is_refused()
    {
        var files = new SimFileSystem();
        using (var storage = Open(files))
        {
            storage.WriteEpochs(1, 1);
            storage.Execute(new ZabEffect.WriteHistoryId(Id.WithOriginal(true), storage.NextToken()));
        }

        Open(files).Dispose();
        ExtentFile.Delete(files, StorageHarness.Directory);
        Assert.Throws<StorageCorruptException>(() => Open(files));
    }

    [Theory]
    [MemberData(nameof(Faults))]
    public void Damaged_voter_mark_gives_no_vote(FileFault? fault)
    {
        var files = new SimFileSystem();
        Open(files, Options with { IsNew = true }).Dispose();
        Damage(files, FileNames.Voter, fault);
        using var storage = Open(files);
        Assert.Equal(EmptyReason.Unknown, storage.History.EmptyReason);
    }

    private static SimFileSystem Stopped()
    {
        var files = new SimFileSystem();
        Fill(files).Dispose();
        return files;
    }

    private static StorageHarness Fill(SimFileSystem files, uint last = 40)
    {
        var storage = Open(files);
        storage.WriteEpochs(1, 1);
        storage.Execute(new ZabEffect.WriteHistoryId(Id, storage.NextToken()));
        storage.Append(1, 1, 8, Size);
        storage.Snapshot();
        storage.Append(1, 9, 23, Size);
        storage.Snapshot();
        storage.Append(1, 24, last, Size);
        storage.Storage.MarkDurable();
        return storage;
    }

    private static void Damage(SimFileSystem files, string name, FileFault? fault)
    {
        var path = StorageHarness.Path(name);
        if (fault is not { } kind)
        {
            files.MakeUnreadable(path);
        }
        else if (kind.ApplyTo(files.ReadAll(path)) is { } bytes)
        {
            files.Overwrite(path, bytes);
        }
        else
        {
            files.Remove(path);
        }
    }

    // Returns the number of damaged files.
    private static int Repair(StorageHarness storage)
    {
        var verifier = new ReplicaVerifier(storage.Files, Options, storage.Storage, storage.Logger);
        verifier.Verify(_ => { });
        if (verifier.Repair(storage.State.LastApplied))
        {
            storage.Snapshot();
            Assert.False(verifier.Repair(storage.State.LastApplied));
        }

        Assert.False(verifier.NeedsRepair);
        return verifier.Found;
    }

    private static void AssertHistory(SimFileSystem files, uint last)
    {
        using var storage = Open(files);
        Assert.Equal((Id, Z(1, last)), (storage.History.Id, storage.History.LastLogged));
        Assert.Equal(Range(1, 1, last).Select(t => t.Zxid.Value), storage.State.Applied.Keys);
    }

    private static List<(string, uint)> ContentOf(SimFileSystem files) =>
        [.. files.List(StorageHarness.Directory).Select(n => (n, Crc32C.Of(files.ReadAll(StorageHarness.Path(n)))))];
}

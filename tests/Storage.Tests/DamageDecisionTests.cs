using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging.Abstractions;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>
/// The replica has transactions 1 to 6 of epoch 1, two in each segment, and a snapshot after the fourth.
/// </summary>
public sealed class DamageDecisionTests : IDisposable
{
    private const string Data = StorageHarness.Directory;

    private static readonly HistoryId Id = new(7);
    private static readonly string Snapshot = Path(FileNames.Snapshot(Z(1, 4)));

    private readonly SimFileSystem _files = new();
    private readonly StorageHarness _storage;
    private readonly ReplicaVerifier _verifier;

    public DamageDecisionTests()
    {
        _storage = Open(_files);
        _storage.WriteEpochs(2, 2);
        _storage.Append(1, 1, 4, size: 1_500);
        _storage.Snapshot();
        _storage.Append(1, 5, 6, size: 1_500);
        _storage.Execute(new ZabEffect.WriteHistoryId(Id, _storage.NextToken()));
        _verifier = new ReplicaVerifier(_files, Options, _storage.Storage, _storage.Logger);
    }

    public void Dispose() => _storage.Dispose();

    [Fact]
    public void Emptied_directory_is_reported_once_and_not_repaired()
    {
        _files.FlipBit(Segment(1), 100);
        _verifier.Verify(_ => { });
        _files.Remove(Path(FileNames.Identity));
        _files.Remove(Path(FileNames.AcceptedEpoch));

        _verifier.Verify(_ => { });
        _verifier.Verify(_ => { });

        Assert.Equal((2, false), (_verifier.Found, _verifier.Repair(Z(1, 6))));
        Assert.Equal((true, false), (_files.FileExists(Segment(1)), _files.FileExists(Path(FileNames.Identity))));
    }

    [Theory]
    [InlineData(4, false, true, false)]
    [InlineData(3, false, false, false)]
    [InlineData(4, true, false, true)]
    public void Damaged_segment_is_deleted_only_for_an_intact_snapshot_that_is_committed(
        uint committed, bool isSnapshotDamaged, bool isDeleted, bool needsSnapshot)
    {
        _files.FlipBit(Segment(1), 100);
        _verifier.Verify(_ => { });
        _verifier.Verify(_ => { });
        Assert.Equal(1, _verifier.Found);
        if (isSnapshotDamaged)
        {
            _files.FlipBit(Snapshot, 100);
        }

        Assert.Equal((needsSnapshot, !isDeleted), (_verifier.Repair(Z(1, committed)), _files.FileExists(Segment(1))));
    }

    [Fact]
    public void Closed_storage_is_neither_verified_nor_repaired()
    {
        _files.FlipBit(Segment(1), 100);
        _verifier.Verify(_ => { });
        _files.FlipBit(Snapshot, 100);
        var engine = _storage.Storage;

        engine.Dispose();
        _verifier.Verify(_ => { });

        Assert.Equal((1, false), (_verifier.Found, _verifier.Repair(Z(1, 6))));
        Assert.False(engine.TryRemoveDamaged(engine.Log.Catalog.All[0].Segment, engine.Snapshots.All[0]));
        Assert.False(engine.TryClose(engine.Log.Catalog.All[0].Segment));
    }

    [Theory]
    [InlineData("", 6, 2, 7)]
    [InlineData("snapshot", 6, 2, 7)]
    [InlineData("log3", 6, 2, 7)]
    [InlineData("snapshot log3", 2, 2, 7)]
    [InlineData("snapshot log1", 0, 0, 7)]
    [InlineData("history currentEpoch", 6, 2, 7)]
    [InlineData("history currentEpoch acceptedEpoch extent", 6, 1, 0)]
    [InlineData("lost", 6, 2, 7)]
    [InlineData("lost currentEpoch", 0, 0, 7)]
    public void Salvage_finds_the_longest_history_without_a_gap(string faults, uint last, int epoch, long id)
    {
        foreach (var fault in faults.Split(' ', StringSplitOptions.RemoveEmptyEntries))
        {
            Action damage = fault switch
            {
                "snapshot" => () => _files.FlipBit(Snapshot, 100),
                "log1" or "log3" => () => _files.FlipBit(Segment((uint)(fault[3] - '0')), 0),
                "lost" => () => SmallFiles.Lost.Write(_files, Data, "\n"),
                _ => () => _files.Remove(Path(fault)),
            };
            damage();
        }

        var found = ReplicaSalvage.Inspect(_files, Options);

        Assert.Equal((last, epoch, id), (found.LastZxid.Counter, found.CurrentEpoch.Value, found.History.Value));
        Assert.Equal((ReplicaCondition.Damaged, Z(1, 6)), (found.Condition, found.Extent));
    }

    [Theory]
    [InlineData(true, 7, 5, 2, true)]
    [InlineData(true, 7, 6, 2, false)]
    [InlineData(true, 8, 6, 2, true)]
    [InlineData(false, 7, 6, 2, true)]
    [InlineData(false, 7, 6, 1, false)]
    public void Damaged_files_raise_an_alarm_if_the_new_history_may_lack_their_writes(
        bool hasExtent, long id, uint lastKept, int nextEpoch, bool hasAlarm)
    {
        _storage.Dispose();
        DamagedReplicaQuarantine.SetAside(_files, Options, new Epoch(2), NullLogger.Instance);
        _files.Remove(Path(hasExtent ? "nothing" : $"damaged-1.{FileNames.Extent}"));
        var records = new SetAsideRecords(_files, Data, NullLogger.Instance);

        records.Review(new HistoryId(id), [new HistoryGap(Z(1, lastKept), new Epoch(nextEpoch))], long.MaxValue, []);

        Assert.Equal(hasAlarm, Assert.Single(records.List()).HasAlarm);
    }

    [Fact]
    public void Log_is_not_truncated_within_a_damaged_or_purged_part()
    {
        _files.FlipBit(Segment(5), LogFormat.HeaderSize + 100);
        var damaged = Assert.Throws<StorageCorruptException>(() => _storage.Storage.Log.Truncate(Z(1, 5), "set."));
        _storage.Storage.Snapshots.PurgeSuperseded(Z(1, 6));
        var purged = Assert.ThrowsAny<StorageException>(() => _storage.Storage.Snapshots.CheckTruncation(Z(1, 1)));

        Assert.EndsWith("0x100000005, after which the log must be truncated", damaged.What, StringComparison.Ordinal);
        Assert.Contains("it starts after 0x10000000", purged.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Replica_knows_its_own_files()
    {
        string[] foreign = ["notes.txt", "lock.old", "serve", "log.xxxxxxxxxxxxxxxx"];

        Assert.All(
            [.. _files.List(Data), FileNames.Lost, FileNames.Install, FileNames.Voter], name =>
                Assert.True(DamagedReplicaQuarantine.IsOwnFile(name)));
        Assert.All(foreign, name => Assert.False(DamagedReplicaQuarantine.IsOwnFile(name)));
    }

    [Theory]
    [InlineData("extent")]
    [InlineData("acceptedEpoch")]
    public void Unusable_small_file_is_repaired_at_run_time_and_stops_a_start(string name)
    {
        var slot = SmallFiles.Extent.EncodeSlot("1 2 3 4 x");
        var sound = _files.ReadAll(Path(name));
        Action damage = name == "extent"
            ? () => _files.Overwrite(Path(name), Encoding.ASCII.GetBytes(slot + slot))
            : () => _files.Remove(Path(name));

        damage();
        _verifier.Verify(_ => { });
        _storage.Dispose();
        Open(_files).Dispose();
        Assert.Equal((1, sound.Length), (_verifier.Found, _files.ReadAll(Path(name)).Length));

        damage();
        Assert.Equal(Path(name), Assert.Throws<StorageCorruptException>(() => Open(_files)).File);
    }

    [Fact]
    public void Damaged_snapshot_is_found_once_and_never_replaces_the_log()
    {
        _files.FlipBit(Snapshot, 100);
        _storage.Storage.Snapshots.PurgeSuperseded(Z(1, 6));

        _verifier.Verify(_ => { });
        _verifier.Verify(_ => { });

        Assert.Equal((1, true), (_verifier.Found, _files.FileExists(Segment(1))));
    }

    [Fact]
    public void Missing_files_do_not_stop_a_purge()
    {
        _files.Remove(Segment(1));
        _storage.Storage.Snapshots.PurgeSuperseded(Z(1, 6));
        Assert.Equal(Z(1, 4), _storage.Storage.Log.Catalog.Oldest);

        _storage.Snapshot();
        _files.Remove(Path(FileNames.Snapshot(Z(1, 6))));
        _storage.Storage.Snapshots.PurgeSuperseded(Z(1, 6));

        Assert.True(_files.FileExists(Snapshot) && _files.FileExists(Segment(5)));
    }

    [Fact]
    public void Segment_with_unflushed_records_is_not_closed_and_a_truncation_at_its_end_changes_nothing()
    {
        var log = _storage.Storage.Log;
        _storage.AppendUnsynced(1, 7, 7);
        var active = log.Catalog.Newest!;
        Assert.False(log.TryClose(active));
        _storage.Storage.Sync();

        log.Truncate(Z(1, 9), "set.");

        Assert.Equal((Z(1, 7), true), (log.LastAppended, log.TryClose(active)));
    }

    [Fact]
    public void Verifier_pauses_within_a_long_segment()
    {
        var (pauses, files) = (new List<long>(), new SimFileSystem());
        var options = Options with { SegmentBytes = 1 << 20, FirstSegmentBytes = 1 << 20 };
        using var storage = Open(files, options);
        storage.Append(1, 1, 5, size: 40_000);

        new ReplicaVerifier(files, options, storage.Storage, storage.Logger).Verify(pauses.Add);

        Assert.Equal([64, 64, 78, 78], pauses.Select(bytes => bytes / 1_024));
    }

    [Theory]
    [InlineData("snapshot", "log1 log3 log5", "checksum")]
    [InlineData("snapshot", "log3 log5", "0x100000006")]
    [InlineData("", "snapshot log1", "the log begins after zxid 0x100000002")]
    [InlineData("", "log1 log3 log5", "0x100000006")]
    public void Start_is_refused_if_the_snapshot_and_the_log_leave_a_gap(string damaged, string missing, string problem)
    {
        _storage.Dispose();
        _files.FlipBit(damaged == "snapshot" ? Snapshot : Segment(1), 100);
        foreach (var name in missing.Split(' '))
        {
            _files.Remove(name == "snapshot" ? Snapshot : Segment((uint)(name[3] - '0')));
        }

        Assert.Contains(
            problem, Assert.Throws<StorageCorruptException>(() => Open(_files)).What, StringComparison.Ordinal);
    }

    [Fact]
    public void Salvage_keeps_a_diverged_history_apart_and_ignores_a_snapshot_whose_later_changes_are_missing()
    {
        SmallFiles.Diverged.Write(_files, Data, "\n");
        using (var fuzzy = new SnapshotFileWriter(_files, Path(FileNames.Snapshot(Z(1, 8))), Z(1, 8)))
        {
            fuzzy.Finish(end: Z(1, 9));
        }

        var found = ReplicaSalvage.Inspect(_files, Options);

        Assert.Equal((ReplicaCondition.Diverged, Z(1, 6)), (found.Condition, found.LastZxid));
    }

    [Fact]
    public void Repeated_quarantine_makes_no_second_set_and_an_order_ends_an_earlier_recovery()
    {
        var loss = new LossRecord(Id, new Epoch(9), LossStage.Declared);
        _storage.Dispose();
        DamagedReplicaQuarantine.SetAside(_files, Options, new Epoch(2), NullLogger.Instance);
        OriginFiles.WriteLoss(_files, Data, loss);
        var names = _files.List(Data);

        DamagedReplicaQuarantine.SetAside(_files, Options, new Epoch(2), NullLogger.Instance);
        Assert.Equal(names, _files.List(Data));
        DamagedReplicaQuarantine.SetAside(_files, Options, new Epoch(2), NullLogger.Instance, isOrdered: true);

        Assert.Equal(default(LossRecord), OriginFiles.FindLoss(_files, Data));
    }

    [Fact]
    public void Loss_is_accepted_for_a_replica_without_a_history_but_not_without_an_identity()
    {
        _storage.Dispose();
        DamagedReplicaQuarantine.SetAside(_files, Options, new Epoch(2), NullLogger.Instance);

        DamagedReplicaQuarantine.AcceptLoss(_files, Data, new FakeState(), NullLogger.Instance);
        Assert.Equal(EmptyReason.LossAccepted, OriginFiles.ReadEmptyReason(_files, Options));

        _files.Remove(Path(FileNames.Identity));
        Assert.Throws<WrongDirectoryException>(
            () => DamagedReplicaQuarantine.AcceptLoss(_files, Data, new FakeState(), NullLogger.Instance));
    }

    [Fact]
    public void Abandoned_history_whose_files_are_removed_does_not_come_back()
    {
        _storage.Dispose();
        DamagedReplicaQuarantine.SetAside(_files, Options, new Epoch(2), NullLogger.Instance);
        OriginFiles.WriteLoss(_files, Data, new LossRecord(Id, new Epoch(9), LossStage.Abandoned));
        _files.Remove(Path($"damaged-1.{FileNames.Extent}"));

        using var restarted = Open(_files);

        Assert.Equal((true, LossStage.Abandoned), (restarted.History.IsLost, restarted.History.Loss.Stage));
    }

    [Theory]
    [InlineData(2, 5, true)]
    [InlineData(2, 6, false)]
    [InlineData(1, 5, false)]
    public void Only_the_leader_of_the_accepted_epoch_shows_that_committed_records_are_lost(
        int epoch, uint end, bool hasAlarm)
    {
        var records = new SetAsideRecords(_files, Data, NullLogger.Instance);
        var set = SetAsideRecords.PrefixOf(Z(1, 6));
        records.CopyEnd(set, Segment(5), Z(1, 4));
        records.NoteUnproven(set, Z(1, 6));
        EpochEnd[] ends = [new(Z(2, 1), new Epoch(3)), new(Z(1, end), new Epoch(2))];

        _storage.Storage.ReviewSets(new Epoch(epoch), [], long.MaxValue, ends);

        Assert.Equal(hasAlarm, Assert.Single(records.List()).HasAlarm);
    }

    [Fact]
    public async Task Storage_purges_in_the_background_and_does_nothing_after_its_end()
    {
        _storage.Dispose();
        var storage = ReplicaStorage.Open(Options, new FakeState(), new RecordingStorageListener(), null, _files);
        var purged = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);

        Assert.True(storage.PurgeSuperseded(Z(1, 6), purged.SetResult));
        await purged.Task.WaitAsync(TimeSpan.FromMinutes(1));
        await storage.DisposeAsync();

        Assert.Equal((false, true), (_files.FileExists(Segment(1)), _files.FileExists(Segment(5))));
        Assert.False(storage.PurgeSuperseded(Z(1, 6), purged.SetResult));
        Assert.Null(await storage.ReadLogAsync(Z(1, 4), Z(1, 6), 1 << 20));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(null)]
    public void Damaged_or_missing_extent_does_not_stop_a_write_and_is_repaired(int? slot)
    {
        var path = Path(FileNames.Extent);
        _files.FlipBit(path, ((slot ?? 0) * SmallFile.SlotSize) + 12);
        if (slot is null)
        {
            _files.Remove(path);
            _storage.Append(1, 7, 7);
            _storage.Execute(new ZabEffect.WriteHistoryId(Id, _storage.NextToken()));
        }

        _verifier.Verify(_ => { });

        Assert.Equal(
            (1, slot is null ? 7u : 6u), (_verifier.Found, DurableExtent.Find(_files, Data)!.Value.Last.Counter));
    }

    [Fact]
    public void Salvage_does_not_continue_with_a_later_epoch_after_damage_and_ends_an_abandoned_recovery()
    {
        _storage.Append(1, 7, 7);
        _storage.Append(2, 1, 1);
        _storage.Dispose();
        var log = _files.ReadAll(Segment(5));
        _files.FlipBit(Segment(5), log.AsSpan().IndexOf("t100000007."u8));
        OriginFiles.WriteLoss(_files, Data, new LossRecord(Id, new Epoch(9), LossStage.Abandoned));

        ReplicaSalvage.Keep(_files, Options, NullLogger.Instance);

        using var salvaged = Open(_files);
        Assert.Equal((Z(1, 6), default(LossRecord)), (salvaged.History.LastLogged, salvaged.History.Loss));
    }

    [Fact]
    public void Set_without_records_raises_no_alarm_and_one_with_an_unreadable_start_is_exported_whole()
    {
        var records = new SetAsideRecords(_files, Data, NullLogger.Instance);
        _files.Overwrite(Path("damaged-1.currentEpoch"), []);

        records.Review(Id, [new HistoryGap(Zxid.Zero, new Epoch(9))], long.MaxValue, []);
        var set = Assert.Single(records.List());
        Assert.Equal((false, Zxid.Zero), (set.HasAlarm, records.FindStart(set)));

        (SmallFiles.Alarm with { Name = "damaged-1.alarm" }).Write(_files, Data, "x");
        Assert.Equal(Zxid.Zero, records.FindStart(set));
    }

    [Fact]
    public void Zeros_in_place_of_a_record_are_damage_if_records_follow()
    {
        var log = _files.ReadAll(Segment(1));
        log.AsSpan(LogFormat.HeaderSize, LogFormat.RecordSize(1_500)).Clear();
        _files.Overwrite(Segment(1), log);
        var items = new List<LogInspectionItem>();

        LogInspector.Read(Data, _files, summarize: false, items.Add);

        Assert.Equal(
            new LogInspectionItem.Damage(Segment(1), LogFormat.HeaderSize, "there are zeros instead of a record"),
            Assert.Single(items.OfType<LogInspectionItem.Damage>()));
    }

    [Fact]
    public void Directory_that_is_emptied_after_the_end_is_not_reported()
    {
        _storage.Dispose();
        _files.List(Data).ToList().ForEach(name => _files.Remove(Path(name)));

        _verifier.Verify(_ => { });

        Assert.Equal(0, _verifier.Found);
    }

    [Theory]
    [InlineData(1, false, 1)]
    [InlineData(5, false, 0)]
    [InlineData(5, true, 1)]
    public void Bytes_after_the_last_transaction_are_damage_in_a_closed_segment_and_in_a_mark(
        uint first, bool isMarked, int found)
    {
        if (isMarked)
        {
            _storage.Storage.MarkDurable();
        }

        _files.Overwrite(Segment(first), [.. _files.ReadAll(Segment(first)), .. new byte[8]]);
        _files.FlipBit(Segment(first), LogFormat.HeaderSize + (2 * LogFormat.RecordSize(1_500)) + 1);

        _verifier.Verify(_ => { });

        Assert.Equal(found, _verifier.Found);
    }

    [Theory]
    [InlineData(1, 1, 1)]
    [InlineData(1, 2, null)]
    [InlineData(0, 0, null)]
    public void Promise_that_is_older_than_the_log_or_the_current_epoch_is_not_trusted(
        int accepted, int current, int? promised)
    {
        EpochFile.Write(_files, Data, FileNames.AcceptedEpoch, new Epoch(accepted));
        EpochFile.Write(_files, Data, FileNames.CurrentEpoch, new Epoch(current));

        Assert.Equal(promised, DamagedReplicaQuarantine.FindPromisedEpoch(_files, Options)?.Value);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void History_with_the_mark_of_a_loss_counts_only_with_its_current_epoch(bool hasEpoch)
    {
        _storage.Dispose();
        SmallFiles.Lost.Write(_files, Data, "\n");
        SmallFiles.CurrentEpoch.Write(_files, Data, hasEpoch ? "2" : null);

        using var storage = Open(_files);

        Assert.Equal((!hasEpoch, hasEpoch), (storage.History.IsLost, _files.FileExists(Segment(5))));
    }

    [Fact]
    public void Directory_with_only_a_promise_is_not_new()
    {
        var files = new SimFileSystem();
        files.Overwrite(Path(FileNames.AcceptedEpoch), _files.ReadAll(Path(FileNames.AcceptedEpoch)));

        Assert.Throws<WrongDirectoryException>(() => Open(files));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Witness_keeps_its_damaged_log_only_if_the_operator_has_ordered_the_repair(bool isOrdered)
    {
        var options = Options with { IsWitness = true };
        _storage.Dispose();
        ServerIdentity.Write(_files, options);

        DamagedReplicaQuarantine.SetAside(_files, options, new Epoch(2), NullLogger.Instance, isOrdered);

        Assert.Equal(isOrdered, _files.FileExists(Path($"damaged-1.{FileNames.LogSegment(Z(1, 5))}")));
    }

    [Fact]
    public void Files_that_were_set_aside_for_damage_are_not_deleted_for_space()
    {
        _storage.Dispose();
        DamagedReplicaQuarantine.SetAside(_files, Options, new Epoch(2), NullLogger.Instance);
        var before = _files.List(Data);

        new SetAsideRecords(_files, Data, NullLogger.Instance).Review(Id, [], space: 0, []);

        Assert.Equal(before, _files.List(Data));
    }

    [Fact]
    public void Damaged_segment_stays_if_a_truncation_has_removed_the_snapshot_that_replaces_it()
    {
        var engine = _storage.Storage;
        var replacement = engine.Snapshots.All[0];
        _storage.Truncate(Z(1, 3));

        Assert.False(engine.TryRemoveDamaged(engine.Log.Catalog.All[0].Segment, replacement));
        Assert.True(_files.FileExists(Segment(1)));
    }

    [Fact]
    public void Installed_snapshot_replaces_all_earlier_files()
    {
        _files.Overwrite(Snapshot + FileNames.DamagedSuffix, [1]);

        _storage.Install(Z(1, 6), _storage.State);

        Assert.Equal(
            [FileNames.Snapshot(Z(1, 6))],
            _files.List(Data).Where(name => name.Split('.')[0] is "log" or "snapshot"));
    }

    [Fact]
    public async Task Snapshot_that_is_abandoned_while_it_waits_for_a_truncation_is_not_published()
    {
        var store = _storage.Storage.Snapshots;
        var (snapshot, before) = (new PendingSnapshot(_files, store, Data, Z(1, 6)), _files.List(Data));
        Task<bool> completion;
        lock (store.Gate)
        {
            completion = Task.Run(() => snapshot.Complete(Z(1, 6)));
            Assert.True(SpinWait.SpinUntil(() => _files.List(Data).Count > before.Count, TimeSpan.FromMinutes(1)));
            snapshot.Abandon();
        }

        Assert.False(await completion);
        Assert.Equal(before, _files.List(Data));
    }

    [Fact]
    public void Damaged_segment_in_use_is_closed_before_a_snapshot_replaces_it()
    {
        _files.FlipBit(Segment(5), 100);
        _verifier.Verify(_ => { });
        Assert.True(_verifier.Repair(Z(1, 6)));
        _storage.Snapshot();
        _verifier.Repair(Z(1, 6));
        _storage.Append(1, 7, 7);

        using var restarted = Open(_files.LosePower(new Random(1)));

        Assert.Equal((false, Z(1, 7)), (_files.FileExists(Segment(5)), restarted.History.LastLogged));
        Assert.False(_files.FileExists(Snapshot));
    }

    [Fact]
    public void Start_is_refused_if_the_log_ends_before_a_snapshot_whose_end_is_unreadable()
    {
        _storage.Dispose();
        ExtentFile.Delete(_files, Data);
        _files.Overwrite(Snapshot, _files.ReadAll(Snapshot)[..100]);
        _files.Remove(Segment(3));
        _files.Remove(Segment(5));

        Assert.Equal(Snapshot, Assert.Throws<StorageCorruptException>(() => Open(_files)).File);
    }

    [Theory]
    [InlineData(false, 4)]
    [InlineData(true, 6)]
    public void Snapshot_with_the_same_zxid_and_a_later_end_replaces_only_a_damaged_one(bool isDamaged, uint end)
    {
        _storage.Storage.Snapshots.All[0].IsDamaged = isDamaged;

        _storage.Snapshot(Z(1, 4));

        Assert.Equal(Z(1, end), Assert.Single(_storage.Storage.Snapshots.All).End);
    }

    [Theory]
    [InlineData(1, 2)]
    [InlineData(3, 4)]
    public void End_of_another_epoch_neither_shows_a_loss_nor_that_a_set_is_unneeded(int epoch, int next)
    {
        var records = new SetAsideRecords(_files, Data, NullLogger.Instance);
        var set = SetAsideRecords.PrefixOf(Z(2, 6));
        records.CopyEnd(set, Segment(5), Z(1, 5));
        records.NoteUnproven(set, Z(2, 6));

        records.Review(Id, [], space: 1, [new(Z(epoch, 1), new Epoch(next))]);

        Assert.False(Assert.Single(records.List()).HasAlarm);
        Assert.True(_files.FileExists(Path(set + FileNames.LogSegment(Z(1, 6)))));
    }

    [Theory]
    [InlineData(0, 0u)]
    [InlineData(1, 1u)]
    public void Root_replica_without_an_extent_starts_unless_it_has_an_epoch_and_no_log(int epoch, uint logged)
    {
        var files = new SimFileSystem();
        using (var storage = Open(files))
        {
            storage.WriteEpochs(1, epoch);
            storage.Execute(new ZabEffect.WriteHistoryId(Id.WithOriginal(true), storage.NextToken()));
            Range(1, 1, logged).ForEach(_ => storage.Append(1, 1, 1));
        }

        ExtentFile.Delete(files, Data);

        using var restarted = Open(files);
        Assert.Equal(logged, restarted.History.LastLogged.Counter);
    }

    private static string Segment(uint first) => Path(FileNames.LogSegment(Z(1, first)));
}

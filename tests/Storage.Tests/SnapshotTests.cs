using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Snapshots;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

public sealed class SnapshotTests
{
    private readonly SimFileSystem _files = new();

    [Fact]
    public void Recovery_restores_the_state_from_a_fuzzy_snapshot_and_the_log_after_it()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 30);
            storageHarness.Snapshot(zxid: Z(1, 20), perSlice: 7);
            storageHarness.Append(1, 31, 35);
        }

        using var again = Open(_files);
        Assert.Equal(5, again.State.SlicesRestored);
        Assert.Equal(Range(1, 21, 35).Select(t => t.Zxid), again.State.Replayed);
        Assert.Equal(35, again.State.Applied.Count);
        Assert.Equal(Z(1, 35), again.History.LastLogged);
    }

    [Fact]
    public void Snapshot_slices_of_any_length_round_trip()
    {
        int[] lengths = [0, 1, 7, 8, 9, 4096, SnapshotFormat.MaxBlock - 1, SnapshotFormat.MaxBlock, SnapshotFormat.MaxBlock + 1, 3_500_000, 5];
        var path = StorageHarness.Path("snapshot.x");
        var random = new Random(1);
        var slices = lengths.Select(l =>
        {
            var bytes = new byte[l];
            random.NextBytes(bytes);
            return bytes;
        }).ToArray();
        using (var writer = new SnapshotFileWriter(_files, path, Z(1, 1)))
        {
            foreach (var slice in slices)
            {
                writer.Append(slice);
            }

            writer.Finish(Z(1, 9));
        }

        using var reader = SnapshotFileReader.Open(_files, path);
        foreach (var slice in slices)
        {
            Assert.True(reader.TryReadSlice(out var read));
            Assert.True(read.SequenceEqual(slice));
        }

        Assert.False(reader.TryReadSlice(out _));
        Assert.Equal((Z(1, 1), Z(1, 9), slices.Length), (reader.Zxid, reader.End, (int)reader.Slices));
        Assert.Equal(new SnapshotInfo(path, Z(1, 1), Z(1, 9)), SnapshotFileReader.ReadInfo(_files, path));
    }

    [Fact]
    public void Snapshot_reader_rejects_corrupted_and_truncated_files()
    {
        var path = StorageHarness.Path("snapshot.x");
        using (var writer = new SnapshotFileWriter(_files, path, Z(1, 1)))
        {
            writer.Append(new byte[40]);
            writer.Append("0123456789abcdef"u8);
            writer.Finish(Z(1, 9));
        }

        var sound = _files.ReadAll(path);
        for (var offset = 0; offset < sound.Length; offset++)
        {
            _files.Overwrite(path, sound);
            _files.FlipBit(path, offset, offset % 8);
            Assert.Throws<StorageCorruptException>(ReadAll);
            _files.Overwrite(path, sound[..offset]);
            Assert.Throws<StorageCorruptException>(ReadAll);
        }

        _files.Overwrite(path, [.. sound, 0]);
        Assert.Throws<StorageCorruptException>(ReadAll);

        void ReadAll()
        {
            using var reader = SnapshotFileReader.Open(_files, path);
            while (reader.TryReadSlice(out _))
            {
            }
        }
    }

    [Theory]
    [InlineData(70)]
    [InlineData(3)]
    [InlineData(-20)]
    public void Recovery_uses_an_older_snapshot_and_the_log_when_the_newest_is_damaged(int offset)
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 10);
            storageHarness.Snapshot();
            storageHarness.Append(1, 11, 20);
            storageHarness.Snapshot();
            storageHarness.Append(1, 21, 25);
        }

        var newest = StorageHarness.Path("snapshot.0000000100000014");
        _files.FlipBit(newest, offset < 0 ? _files.ReadAll(newest).Length + offset : offset);
        using (var again = Open(_files))
        {
            Assert.Equal(25, again.State.Applied.Count);
            Assert.Equal(Range(1, 11, 25).Select(t => t.Zxid), again.State.Replayed);
            Assert.Contains(
                again.Logged,
                l => l.Level == LogLevel.Critical
                    && l.Message.Contains("snapshot.000000010000000a instead", StringComparison.Ordinal));
            Assert.Contains("snapshot.0000000100000014.damaged", _files.List(StorageHarness.Directory));
            again.Append(1, 26, 26);
            again.Snapshot();
            Assert.DoesNotContain(_files.List(StorageHarness.Directory), n => n.EndsWith(".damaged", StringComparison.Ordinal));
        }

        using var third = Open(_files);
        Assert.Equal(26, third.State.Applied.Count);
    }

    [Fact]
    public void Recovery_replays_the_complete_log_when_the_only_snapshot_is_damaged()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 10);
            storageHarness.Snapshot();
        }

        _files.FlipBit(StorageHarness.Path("snapshot.000000010000000a"), 90);
        using var again = Open(_files);
        Assert.Equal(10, again.State.Replayed.Count);
    }

    [Fact]
    public void Recovery_fails_when_all_snapshots_are_damaged_and_the_log_was_purged()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            for (uint i = 1; i <= 60; i += 10)
            {
                storageHarness.Append(1, i, i + 9, size: 700);
                storageHarness.Snapshot();
            }

            Assert.True(storageHarness.History.OldestLogged < storageHarness.Storage.Log.Catalog.Oldest);
        }

        foreach (var name in _files.List(StorageHarness.Directory).Where(n => n.StartsWith("snapshot.", StringComparison.Ordinal)))
        {
            _files.FlipBit(StorageHarness.Path(name), 100);
        }

        var error = Assert.Throws<StorageCorruptException>(() => Open(_files));
        Assert.Contains("a block's checksum does not match", error.Message, StringComparison.Ordinal);
        Assert.Contains("copies the leader's data", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Recovery_treats_a_slice_that_the_state_rejects_as_damage()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 10);
            var snapshot = new PendingSnapshot(_files, storageHarness.Storage.Snapshots, StorageHarness.Directory, Z(1, 10));
            Assert.True(snapshot.Append("no state"u8));
            Assert.True(snapshot.Complete(Z(1, 10)));
        }

        using var again = Open(_files);
        Assert.Equal(10, again.State.Replayed.Count);
        Assert.Contains(again.Logged, l => l.Level == LogLevel.Critical);
    }

    [Fact]
    public void Purge_keeps_the_newest_snapshots_and_the_log_after_the_oldest_of_them()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(1, 1);
        for (uint i = 1; i <= 100; i += 10)
        {
            storageHarness.Append(1, i, i + 9, size: 700);
            storageHarness.Snapshot();
        }

        Assert.Equal(
            ["snapshot.000000010000005a", "snapshot.0000000100000064"],
            _files.List(StorageHarness.Directory).Where(n => n.StartsWith("snapshot.", StringComparison.Ordinal)));
        var oldest = storageHarness.Storage.Log.Catalog.Oldest;
        Assert.InRange(oldest.Counter, 80u, 0x5au);
        Assert.Null(storageHarness.Reader.Read(new Zxid(oldest.Value - 1), Z(1, 100), 1000));
        Assert.Equal(100 - (int)oldest.Counter, storageHarness.Reader.Read(oldest, Z(1, 100), int.MaxValue)!.Count);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Purge_deletes_large_files_in_parts_after_a_durable_rename()
    {
        var files = new ShrinkRecordingFileSystem(_files);
        using var storageHarness = Open(files, StorageHarness.Options with { SegmentBytes = 5 * 1024 * 1024, FirstSegmentBytes = 5 * 1024 * 1024 });
        storageHarness.WriteEpochs(1, 1);
        var flushed = new List<string>();
        var shrunk = new List<(string Name, long Bytes)>();
        files.DirectoryFlushed = () => flushed = [.. _files.List(StorageHarness.Directory)];
        for (uint i = 0; i < 5; i++)
        {
            storageHarness.Append(1, (16 * i) + 1, (16 * i) + 16, size: 300_000);
            files.Shrunk = (path, bytes) =>
            {
                var name = System.IO.Path.GetFileName(path);
                Assert.EndsWith(".tmp", name, StringComparison.Ordinal);
                Assert.Contains(name, flushed);
                shrunk.Add((name, bytes));
            };
            storageHarness.Snapshot();
            files.Shrunk = null;
        }

        Assert.Equal(
            ["snapshot.0000000100000010", "snapshot.0000000100000020", "snapshot.0000000100000030"],
            shrunk.Select(s => s.Name[..^4]).Where(n => n.StartsWith("snapshot.", StringComparison.Ordinal)).Distinct());
        Assert.Contains(shrunk, s => s.Name.StartsWith("log.", StringComparison.Ordinal));
        Assert.InRange(shrunk.Max(s => s.Bytes), 1, 4 * 1024 * 1024);
        Assert.InRange(shrunk.Sum(s => s.Bytes), 4_800_000 * (1 + 2 + 3), long.MaxValue);
        Assert.DoesNotContain(_files.List(StorageHarness.Directory), n => n.EndsWith(".tmp", StringComparison.Ordinal));
    }

    [Fact]
    public void Log_lease_protects_the_log_from_purging_until_released()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Append(1, 1, 30, size: 700);
        using (var hold = LogLease.Take(storageHarness.Storage.Log.Catalog, Z(1, 8)))
        {
            Assert.NotNull(hold);
            storageHarness.Snapshot();
            storageHarness.Append(1, 31, 40, size: 700);
            storageHarness.Snapshot();
            Assert.Equal(32, storageHarness.Reader.Read(Z(1, 8), Z(1, 40), int.MaxValue)!.Count);
        }

        storageHarness.Append(1, 41, 50, size: 700);
        storageHarness.Snapshot();
        Assert.Null(storageHarness.Reader.Read(Z(1, 8), Z(1, 40), int.MaxValue));
        Assert.Null(LogLease.Take(storageHarness.Storage.Log.Catalog, Z(1, 8)));
    }

    [Fact]
    public void Abandoned_snapshot_leaves_no_files()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Append(1, 1, 5);
        var snapshot = new PendingSnapshot(_files, storageHarness.Storage.Snapshots, StorageHarness.Directory, Z(1, 5));
        Assert.True(snapshot.Append("x"u8));
        snapshot.Abandon();
        Assert.False(snapshot.Append("x"u8));
        Assert.False(snapshot.Complete(Z(1, 5)));
        snapshot.Dispose();
        Assert.DoesNotContain(_files.List(StorageHarness.Directory), n => n.StartsWith("snapshot", StringComparison.Ordinal));
    }

    [Fact]
    public void Truncation_that_leaves_no_usable_snapshot_is_rejected_with_a_remedy()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(2, 1);
            for (uint i = 1; i <= 60; i += 10)
            {
                storageHarness.Append(1, i, i + 9, size: 700);
                storageHarness.Snapshot(zxid: Z(1, i + 2));
            }

            var error = Assert.Throws<StorageCorruptException>(() => storageHarness.Truncate(Z(1, 46)));
            Assert.Contains("every snapshot may contain traces", error.Message, StringComparison.Ordinal);
            Assert.Contains("copies the data from the leader", error.Message, StringComparison.Ordinal);
        }

        // The replica needs a copy, and its files are unchanged.
        _files.Remove(Assert.Throws<StorageCorruptException>(() => Open(_files)).File);
        using var again = Open(_files);
        Assert.Equal(Z(1, 60), again.History.LastLogged);
    }

    [Fact]
    public void Snapshot_install_replaces_state_and_log()
    {
        var leader = new FakeState();
        Range(2, 1, 30).ForEach(leader.Apply);
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(2, 1);
            storageHarness.Append(1, 1, 20, size: 700);
            storageHarness.Snapshot();
            storageHarness.Install(Z(2, 25), leader, perSlice: 4);
            Assert.Equal(
                ["acceptedEpoch", "currentEpoch", "extent", "has-extent.lock", "server", "snapshot.0000000200000019"],
                _files.List(StorageHarness.Directory).Where(n => !SetAsideRecords.Contains(n)));
            Assert.Null(storageHarness.Reader.Read(Z(1, 20), Z(2, 30), 1000));
            storageHarness.Append(2, 26, 32);
        }

        using var again = Open(_files);
        Assert.Equal((Z(2, 32), Z(2, 25)), (again.History.LastLogged, again.History.OldestLogged));
        Assert.Equal(Range(2, 1, 32).Select(t => t.Zxid.Value), again.State.Applied.Keys);
    }

    [Fact]
    public void Abandoned_snapshot_install_keeps_the_old_state()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 5);
            storageHarness.Execute(new ZabEffect.BeginSnapshotInstall(Z(2, 1)));
            storageHarness.Execute(new ZabEffect.SnapshotInstallChunk("x"u8.ToArray()));
            storageHarness.Execute(new ZabEffect.AbandonSnapshotInstall());
            Assert.DoesNotContain("install.tmp", _files.List(StorageHarness.Directory));
            storageHarness.Append(1, 6, 6);
        }

        using var again = Open(_files);
        Assert.Equal(Z(1, 6), again.History.LastLogged);
    }

    [Fact]
    public void Recovery_rejects_a_damaged_committed_install_and_deletes_nothing()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 5);
            storageHarness.Snapshot();
        }

        _files.Overwrite(StorageHarness.Path("install"), [.. _files.ReadAll(StorageHarness.Path("snapshot.0000000100000005"))]);
        _files.FlipBit(StorageHarness.Path("install"), 90);
        var before = _files.List(StorageHarness.Directory);
        Assert.Equal(StorageHarness.Path("install"), Assert.Throws<StorageCorruptException>(() => Open(_files)).File);
        Assert.Equal(before, _files.List(StorageHarness.Directory));
    }
}

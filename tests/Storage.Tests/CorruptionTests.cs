using GrainKeeper.Storage;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests how a start handles damage to durable files.</summary>
public sealed class CorruptionTests
{
    private static readonly string FirstSegment = StorageHarness.Path("log.0000000100000001");

    [Fact]
    public void Bit_flip_in_the_last_segment_is_rejected_unless_it_is_in_or_after_the_last_batch()
    {
        var files = WriteLog([4, 8, 12], spares: true);

        // The third batch proves that the first two were durable. No later record proves this for the third batch itself.
        var sound = files.ReadAll(FirstSegment);
        var provenEnd = LogFormat.HeaderSize + (8 * LogFormat.RecordSize(40));
        var recordsEnd = LogFormat.HeaderSize + (12 * LogFormat.RecordSize(40));
        Assert.True(sound.Length > recordsEnd + 500);
        int refused = 0, cut = 0;
        for (var offset = 0; offset < recordsEnd + 200; offset++)
        {
            files.Overwrite(FirstSegment, sound);
            files.FlipBit(FirstSegment, offset, offset % 8);
            try
            {
                using var storageHarness = Open(files);
                var last = storageHarness.History.LastLogged;
                Assert.True(offset >= provenEnd, $"a flip at {offset}, in durable data, was not seen");
                Assert.InRange(last.Value, Z(1, 8).Value, Z(1, 12).Value);
                Assert.Equal(offset < recordsEnd ? (uint)(8 + ((offset - provenEnd) / LogFormat.RecordSize(40))) : 12u, last.Counter);
                Assert.Contains(
                    storageHarness.Logged,
                    l => l.Level == LogLevel.Warning && l.Message.Contains("torn end", StringComparison.Ordinal));
                cut++;
            }
            catch (StorageCorruptException e)
            {
                Assert.True(offset < provenEnd, e.Message);
                Assert.Equal(FirstSegment, e.File);
                Assert.InRange(e.Offset, Math.Max(0, offset - LogFormat.RecordSize(40)), offset);
                Assert.Contains("copies the leader's data", e.Message, StringComparison.Ordinal);
                refused++;
            }
        }

        Assert.Equal(provenEnd, refused);
        Assert.Equal(recordsEnd + 200 - provenEnd, cut);
    }

    [Fact]
    public void Bit_flip_in_the_last_record_is_rejected_after_a_durability_mark()
    {
        var files = new SimFileSystem();
        using (var storageHarness = Open(files, spares: true))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 12);
            storageHarness.Storage.Log.AppendDurabilityMark();
        }

        var recordsEnd = LogFormat.HeaderSize + (12 * LogFormat.RecordSize(40));
        files.FlipBit(FirstSegment, recordsEnd - 1);
        var error = Assert.Throws<StorageCorruptException>(() => Open(files));
        Assert.Equal(recordsEnd - LogFormat.RecordSize(40), error.Offset);
        Assert.Contains("written when everything before it was durable", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Recovery_marks_the_log_as_durable_so_that_later_damage_is_detected()
    {
        var files = WriteLog([3]);
        Open(files).Dispose();
        ExtentFile.Delete(files, StorageHarness.Directory);
        files.FlipBit(FirstSegment, LogFormat.HeaderSize + (3 * LogFormat.RecordSize(40)) - 1);
        Assert.Throws<StorageCorruptException>(() => Open(files));
    }

    [Fact]
    public void Bit_flip_in_an_earlier_log_segment_is_rejected()
    {
        var files = WriteLog([100], size: 100, spares: true);
        var sound = files.ReadAll(FirstSegment);
        for (var offset = 0; offset < sound.Length; offset += 7)
        {
            files.Overwrite(FirstSegment, sound);
            files.FlipBit(FirstSegment, offset, offset % 8);
            if (IsPadding(offset))
            {
                continue;
            }

            var error = Assert.Throws<StorageCorruptException>(() => Open(files));
            Assert.Equal(FirstSegment, error.File);
        }

        static bool IsPadding(int offset)
        {
            var within = (offset - LogFormat.HeaderSize) % LogFormat.RecordSize(100);
            return offset >= LogFormat.HeaderSize && within >= LogFormat.RecordHeaderSize + 100;
        }
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(5)]
    public void Log_with_a_missing_segment_is_rejected(int which)
    {
        var files = WriteLog([250], size: 100);
        var segments = files.List(StorageHarness.Directory).Where(n => n.StartsWith("log.", StringComparison.Ordinal)).ToArray();
        Assert.True(segments.Length > 6);
        files.Remove(StorageHarness.Path(segments[which - 1]));
        var error = Assert.Throws<StorageCorruptException>(() => Open(files));
        Assert.Contains(which == 1 ? "the log begins after zxid" : "a segment is missing between them", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Truncated_segment_in_the_middle_of_the_log_is_rejected()
    {
        var files = WriteLog([100], size: 100);
        var sound = files.ReadAll(FirstSegment);
        for (var length = 0; length < sound.Length; length += 13)
        {
            files.Overwrite(FirstSegment, sound[..length]);
            Assert.Throws<StorageCorruptException>(() => Open(files));
        }
    }

    [Fact]
    public void Truncated_last_segment_without_an_extent_loses_only_the_missing_records()
    {
        var files = WriteLog([8]);
        var sound = files.ReadAll(FirstSegment);
        for (var length = LogFormat.HeaderSize; length < sound.Length; length++)
        {
            files.Overwrite(FirstSegment, sound[..length]);
            ExtentFile.Delete(files, StorageHarness.Directory);
            using var storageHarness = Open(files);
            Assert.Equal((length - LogFormat.HeaderSize) / LogFormat.RecordSize(40), (int)storageHarness.History.LastLogged.Counter);
        }
    }

    [Theory]
    [InlineData(-1, false)]
    [InlineData(LogFormat.MaxPayload, true)]
    [InlineData(LogFormat.MaxPayload + 1, false)]
    public void Length_of_a_record_is_limited_however_long_the_file_is(int length, bool isPossible) => Assert.Equal(
        isPossible,
        new LogRecordHeader(length, 0, Z(1, 1), 0, LogFormat.MarkType).IsPossibleAt(LogFormat.HeaderSize, 1L << 40));

    [Fact]
    public void Damage_before_the_end_of_a_snapshot_does_not_drop_the_segments_after_it()
    {
        var (files, extent) = (new SimFileSystem(), StorageHarness.Path(FileNames.Extent));
        using (var storage = Open(files))
        {
            storage.WriteEpochs(1, 1);
            storage.Append(1, 1, 1, size: 1_500);
            storage.Snapshot();
            storage.Storage.RecordExtent(flush: true);
            var earlier = files.ReadAll(extent);
            storage.Append(1, 2, 4, size: 1_500);
            files.Overwrite(extent, earlier);
        }

        files.Overwrite(FirstSegment, files.ReadAll(FirstSegment)[..LogFormat.HeaderSize]);

        Assert.Throws<StorageCorruptException>(() => Open(files));
    }

    [Fact]
    public void Log_that_ends_before_the_durable_zxid_of_a_snapshot_is_rejected()
    {
        var files = new SimFileSystem();
        using (var storageHarness = Open(files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 8);
            storageHarness.Snapshot(zxid: Z(1, 5));
        }

        ExtentFile.Delete(files, StorageHarness.Directory);
        files.Overwrite(FirstSegment, files.ReadAll(FirstSegment)[..^LogFormat.RecordSize(40)]);
        var error = Assert.Throws<StorageCorruptException>(() => Open(files));
        Assert.Contains("the log ends at zxid 0x100000007, but it was durable up to 0x100000008", error.Message, StringComparison.Ordinal);

        files.Remove(FirstSegment);
        Assert.Contains("the log is missing", Assert.Throws<StorageCorruptException>(() => Open(files)).Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Stale_records_of_another_segment_are_not_recovered()
    {
        var files = new SimFileSystem();
        var others = new SimFileSystem();
        foreach (var disk in new[] { files, others })
        {
            using var storageHarness = Open(disk, spares: true);
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, disk == files ? 2u : 6u);
        }

        // The tail of another file after the records of this one, as it can appear in reused disk blocks.
        var mixed = files.ReadAll(FirstSegment);
        var at = LogFormat.HeaderSize + (2 * LogFormat.RecordSize(40));
        others.ReadAll(FirstSegment).AsSpan(at, 4 * LogFormat.RecordSize(40)).CopyTo(mixed.AsSpan(at));
        files.Overwrite(FirstSegment, mixed);
        using var again = Open(files);
        Assert.Equal(Z(1, 2), again.History.LastLogged);
    }

    [Fact]
    public void Gap_in_the_last_batch_is_treated_as_a_torn_tail()
    {
        var files = WriteLog([3, 9], spares: true);
        var content = files.ReadAll(FirstSegment);
        content.AsSpan(LogFormat.HeaderSize + (5 * LogFormat.RecordSize(40)), LogFormat.RecordSize(40)).Clear();
        files.Overwrite(FirstSegment, content);
        using (var storageHarness = Open(files))
        {
            Assert.Equal(Z(1, 5), storageHarness.History.LastLogged);
            storageHarness.Append(1, 6, 6);
        }

        // The records after the damage never reappear.
        using var again = Open(files);
        Assert.Equal(Z(1, 6), again.History.LastLogged);
    }

    [Fact]
    public void Gap_in_an_earlier_batch_is_rejected()
    {
        var files = WriteLog([3, 9], spares: true);
        var content = files.ReadAll(FirstSegment);
        content.AsSpan(LogFormat.HeaderSize + LogFormat.RecordSize(40), LogFormat.RecordSize(40)).Clear();
        files.Overwrite(FirstSegment, content);
        var error = Assert.Throws<StorageCorruptException>(() => Open(files));
        Assert.Equal(LogFormat.HeaderSize + LogFormat.RecordSize(40), error.Offset);
        Assert.Contains("there are zeros instead of a record", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Log_with_a_newer_format_version_is_rejected_and_the_version_named()
    {
        var files = WriteLog([3]);
        var content = files.ReadAll(FirstSegment);
        content[8] = 2;
        BitConverter.TryWriteBytes(content.AsSpan(60), Crc32C.Of(content.AsSpan(0, 60)));
        files.Overwrite(FirstSegment, content);
        Assert.Contains("format version 2", Assert.Throws<StorageCorruptException>(() => Open(files)).Message, StringComparison.Ordinal);
    }

    // Writes a log with one batch of transactions for each end, which is the counter of the last transaction in the batch.
    private static SimFileSystem WriteLog(uint[] ends, int size = 40, bool spares = false)
    {
        var files = new SimFileSystem();
        using var storageHarness = Open(files, spares: spares);
        storageHarness.WriteEpochs(1, 1);
        var from = 1u;
        foreach (var end in ends)
        {
            storageHarness.Append(1, from, end, size);
            from = end + 1;
        }

        return files;
    }
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests a log that reuses the files of purged segments. <see cref="CrashPointTests"/> covers crashes.</summary>
public sealed class SegmentReuseTests
{
    /// <summary>Four records of this size fill a segment.</summary>
    private const int Size = 900;

    private static readonly string LastSegment = StorageHarness.Path(FileNames.LogSegment(Z(1, 41)));

    private readonly SimFileSystem _files = new() { Free = 1L << 30 };

    [Fact]
    public void Log_under_steady_load_creates_no_files_and_frees_only_the_unused_ends()
    {
        var recording = new ShrinkRecordingFileSystem(_files);
        using var storage = Open(recording, spares: true);
        storage.WriteEpochs(1, 1);
        AppendWithSnapshots(storage, 1, 40);
        var freed = new List<long>();
        recording.Shrunk = (path, bytes) => freed.AddRange(path.Contains("snapshot", StringComparison.Ordinal) ? [] : [bytes]);

        AppendWithSnapshots(storage, 41, 80);

        Assert.Equal(Enumerable.Repeat(4096L - LogFormat.HeaderSize - (4 * LogFormat.RecordSize(Size)), 10), freed);
        Assert.All(storage.Storage.Log.Catalog.SegmentsAfter(default), s => Assert.True(s.Header.IsReused));
    }

    [Fact]
    public void Old_records_after_the_end_are_neither_replayed_nor_reported()
    {
        WriteTwoRecordsIntoReusedFile();
        Assert.Contains((byte)'x', _files.ReadAll(LastSegment)[(LogFormat.HeaderSize + (2 * LogFormat.RecordSize(Size)))..]);

        Assert.Empty(Problems());
        using var storage = Open(_files);
        Assert.Equal(Z(1, 42), storage.History.LastLogged);
        Assert.Equal(Range(1, 1, 42).Select(t => t.Zxid.Value), storage.State.Applied.Keys);
        Assert.DoesNotContain(storage.Logged, l => l.Level >= LogLevel.Warning);
    }

    [Fact]
    public void Torn_record_in_a_reused_file_is_truncated_with_a_warning()
    {
        WriteTwoRecordsIntoReusedFile();
        var second = LogFormat.HeaderSize + LogFormat.RecordSize(Size);
        _files.FlipBit(LastSegment, second + 600);

        Assert.Equal(new LogInspectionItem.Torn(LastSegment, second, "a record's checksum does not match"), Assert.Single(Problems()));
        using var storage = Open(_files);
        Assert.Equal(Z(1, 41), storage.History.LastLogged);
        Assert.Contains(
            storage.Logged,
            l => l.Level == LogLevel.Warning && l.Message.Contains("torn end", StringComparison.Ordinal));
    }

    [Fact]
    public void Torn_batch_without_its_first_record_in_a_reused_file_is_truncated_with_a_warning()
    {
        var old = WriteTwoRecordsIntoReusedFile(storage => storage.Execute(new ZabEffect.Append([.. Range(1, 43, 44)], storage.NextToken())));
        var third = LogFormat.HeaderSize + (2 * LogFormat.RecordSize(Size));
        var content = _files.ReadAll(LastSegment);
        old.AsSpan(third, LogFormat.RecordHeaderSize).CopyTo(content.AsSpan(third));
        _files.Overwrite(LastSegment, content);

        Assert.Equal(new LogInspectionItem.Torn(LastSegment, third, "a record's checksum does not match"), Assert.Single(Problems()));
        using var storage = Open(_files);
        Assert.Equal(Z(1, 42), storage.History.LastLogged);
        Assert.Contains(
            storage.Logged,
            l => l.Level == LogLevel.Warning && l.Message.Contains("torn end", StringComparison.Ordinal));
    }

    /// <summary>
    /// The doubles 0.0, 1.0, 0.0 in a client's data look like a record of epoch 0x3ff00000. Among millions of such sequences, one checksum can match by chance.
    /// </summary>
    [Fact]
    public void Old_data_with_a_matching_checksum_but_an_epoch_that_was_never_accepted_is_no_proof_of_damage()
    {
        WriteTwoRecordsIntoReusedFile();
        WriteValidRecordAfterTheEnd(Z(0x3ff00000, 0));

        using var storage = Open(_files);

        Assert.Equal(Z(1, 42), storage.History.LastLogged);
        Assert.DoesNotContain(storage.Logged, l => l.Level >= LogLevel.Warning);
    }

    [Theory]
    [InlineData(5_000, 1, 0u, false)]
    [InlineData(1_000, 1, 0u, true)]
    [InlineData(5_000, 2, 0u, true)]
    [InlineData(5_000, 1, LogFormat.MarkType, false)]
    [InlineData(5_000, 2, LogFormat.MarkType, true)]
    [InlineData(5_000, 1, 0u, true, 41u)]
    public void Single_matching_checksum_after_many_false_headers_is_no_proof_of_damage(
        int index, int valid, uint type, bool isDamage, uint counter = 42)
    {
        const int Count = 6_000;
        static int OffsetOf(int i) => LogFormat.HeaderSize + (i * LogFormat.RecordHeaderSize);
        var content = new byte[OffsetOf(Count)];
        for (var i = 0; i < Count; i++)
        {
            var salt = i >= index && i < index + valid ? 2ul : 1ul;
            LogFormat.WriteHeader(content.AsSpan(OffsetOf(i)), salt, OffsetOf(i), Z(1, counter).Value, type, 0, []);
        }

        _files.Overwrite(LastSegment, content);
        using var file = _files.OpenRead(LastSegment);
        var header = new LogSegmentHeader(2, 1, Z(1, 40), Z(1, 41), IsReused: true);

        var result = TailInspector.Inspect(file, header, LogFormat.HeaderSize, Z(1, 40), new Epoch(1));

        Assert.Equal(new TailInspectionResult(!isDamage, isDamage ? OffsetOf(index) : null), result);
    }

    [Theory]
    [InlineData(true, 1, 1, false)]
    [InlineData(false, 1, 1, true)]
    [InlineData(true, 2, 1, true)]
    [InlineData(true, 1, 2, true)]
    public void Accepted_epoch_excludes_records_only_in_a_reused_file_that_has_no_later_epoch(
        bool isReused, int epochOfFirst, int epochOfLast, bool isDamage)
    {
        const int Offset = LogFormat.HeaderSize + (4 * LogFormat.RecordHeaderSize);
        var content = new byte[Offset + LogFormat.RecordHeaderSize];
        LogFormat.WriteHeader(content.AsSpan(Offset), 2, Offset, Z(2, 3).Value, 0, 0, []);
        _files.Overwrite(LastSegment, content);
        using var file = _files.OpenRead(LastSegment);

        var header = new LogSegmentHeader(2, 1, Z(1, 1), Z(epochOfFirst, 2), isReused);
        var result = TailInspector.Inspect(file, header, LogFormat.HeaderSize, Z(epochOfLast, 1), new Epoch(1));

        Assert.Equal(isDamage ? Offset : null, result.ProofOffset);
    }

    [Fact]
    public void Record_of_a_later_accepted_epoch_is_proof_of_damage_in_a_reused_file()
    {
        WriteTwoRecordsIntoReusedFile(storage => storage.WriteEpochs(2, 1));
        var offset = WriteValidRecordAfterTheEnd(Z(2, 2));

        var error = Assert.Throws<StorageCorruptException>(() => Open(_files));

        Assert.Contains($"the record at offset {offset} ", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Lost_write_that_leaves_an_old_record_in_durable_data_is_refused()
    {
        var old = WriteTwoRecordsIntoReusedFile();
        var content = _files.ReadAll(LastSegment);
        old.AsSpan(LogFormat.HeaderSize, LogFormat.RecordSize(Size)).CopyTo(content.AsSpan(LogFormat.HeaderSize));
        _files.Overwrite(LastSegment, content);

        Assert.Equal(new LogInspectionItem.Damage(LastSegment, LogFormat.HeaderSize, "a record's checksum does not match"), Assert.Single(Problems()));
        var error = Assert.Throws<StorageCorruptException>(() => Open(_files));
        Assert.Equal((LastSegment, LogFormat.HeaderSize), (error.File, error.Offset));
    }

    [Fact]
    public void Proof_of_damage_is_found_beyond_the_first_mebibyte_and_with_a_longer_payload()
    {
        using (var storage = Open(_files, Options with { SegmentBytes = 4 << 20, FirstSegmentBytes = 4 << 20 }))
        {
            storage.WriteEpochs(1, 1);
            storage.Append(1, 1, 1, size: (1 << 20) - LogFormat.RecordHeaderSize);
            storage.Append(1, 2, 2, size: 3 << 19);
        }

        _files.FlipBit(StorageHarness.Path(FileNames.LogSegment(Z(1, 1))), 100);

        var error = Assert.Throws<StorageCorruptException>(() => Open(_files));
        Assert.Contains($"the record at offset {LogFormat.HeaderSize + (1 << 20)} ", error.Message, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(100_000)]
    [Trait("Tier", "Full")]
    public void Old_data_that_looks_like_record_headers_is_searched_in_linear_time(int claimedLength)
    {
        var content = new byte[1 << 20];
        for (var at = 0; at + LogFormat.RecordHeaderSize <= content.Length; at += LogFormat.RecordHeaderSize)
        {
            LogFormat.WriteHeader(content.AsSpan(at), salt: 1, at, Z(9, 9).Value, (uint)TxnKind.Application, 0, []);
            BitConverter.TryWriteBytes(content.AsSpan(at), claimedLength);
        }

        _files.Overwrite(LastSegment, content);
        using var file = new ReadCountingFile(_files.OpenRead(LastSegment));

        var result = TailInspector.Inspect(file, new LogSegmentHeader(2, 1, Z(1, 40), Z(1, 41), IsReused: true), LogFormat.HeaderSize, Z(1, 40));

        Assert.Equal(new TailInspectionResult(IsUnwritten: true, ProofOffset: null), result);
        Assert.InRange(file.BytesRead, 1, 4L * content.Length);
    }

    [Theory]
    [InlineData(10_000, 0)]
    [InlineData(10_000, 100_001)]
    [InlineData(70_000, 100_001)]
    [Trait("Tier", "Full")]
    public void Damage_in_durable_data_is_refused_however_many_false_headers_follow_it(int count, int claimedLength)
    {
        var data = new byte[count * LogFormat.RecordHeaderSize];
        for (var at = 0; at < data.Length; at += LogFormat.RecordHeaderSize)
        {
            LogFormat.WriteHeader(data.AsSpan(at), salt: 1, at, Z(1, 2).Value, (uint)TxnKind.Application, 0, []);
            BitConverter.TryWriteBytes(data.AsSpan(at), claimedLength);
        }

        using (var storage = Open(_files, Options with { SegmentBytes = 2 << 20, FirstSegmentBytes = 2 << 20 }))
        {
            storage.WriteEpochs(1, 1);
            storage.Execute(new ZabEffect.Append([new Txn(Z(1, 1), TxnKind.Application, data)], storage.NextToken()));
            storage.Storage.Sync();
            storage.Append(1, 2, 2, size: 100_003);
        }

        _files.FlipBit(StorageHarness.Path(FileNames.LogSegment(Z(1, 1))), 100);

        var error = Assert.Throws<StorageCorruptException>(() => Open(_files));
        Assert.Contains($"the record at offset {LogFormat.HeaderSize + LogFormat.RecordSize(data.Length)} ", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Old_bytes_that_claim_a_long_record_do_not_allocate_its_length()
    {
        var content = new byte[16 << 20];
        BitConverter.TryWriteBytes(content.AsSpan(LogFormat.HeaderSize), 15 << 20);
        _files.Overwrite(LastSegment, content);
        using var file = _files.OpenRead(LastSegment);
        var scanner = new RecordScanner(file, salt: 1, LogFormat.HeaderSize, file.Length, Z(1, 40));
        var before = GC.GetAllocatedBytesForCurrentThread();

        Assert.False(scanner.MoveNext());

        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, 0, 1 << 20);
        Assert.Equal(("a record's checksum does not match", false), (scanner.Damage, scanner.OutOfOrder));
    }

    [Fact]
    public void At_most_four_files_are_kept_until_the_disk_is_low_on_space()
    {
        using var storage = Open(_files, spares: true);
        PurgeTenSegments(storage);
        Assert.Equal(["spare.1.tmp", "spare.2.tmp", "spare.3.tmp", "spare.4.tmp", "spare.tmp"], TemporaryFiles());

        storage.Storage.Snapshots.PurgeSuperseded(Z(1, 1));

        Assert.Equal(["spare.tmp"], TemporaryFiles());
    }

    [Theory]
    [InlineData((16 * 4096L) - 1)]
    [InlineData(null)]
    public void No_files_are_kept_if_free_space_is_low_or_unknown(long? free)
    {
        _files.Free = free;
        using var storage = Open(_files, spares: true);

        PurgeTenSegments(storage);

        Assert.Equal(["spare.tmp"], TemporaryFiles());
    }

    [Fact]
    public void Log_continues_if_the_kept_files_were_removed()
    {
        using var storage = Open(_files, spares: true);
        PurgeTenSegments(storage);
        TemporaryFiles().Where(n => n != FileNames.SpareSegment).ToList().ForEach(n => _files.Remove(StorageHarness.Path(n)));

        storage.Append(1, 43, 60, Size);

        Assert.Equal((Z(1, 60), 0), (storage.Storage.Log.Catalog.LastDurable, storage.Storage.Log.Statistics.RollsWithoutPreallocation));
    }

    private static void AppendWithSnapshots(StorageHarness storage, uint from, uint to)
    {
        for (var first = from; first < to; first += 4)
        {
            storage.Append(1, first, first + 3, Size);
            storage.Snapshot();
        }
    }

    private static void PurgeTenSegments(StorageHarness storage)
    {
        storage.WriteEpochs(1, 1);
        storage.Append(1, 1, 41, Size);
        storage.Snapshot();
        storage.Append(1, 42, 42, Size);
        storage.Snapshot();
    }

    /// <returns>The content of the file before it was reused.</returns>
    private byte[] WriteTwoRecordsIntoReusedFile(Action<StorageHarness>? then = null)
    {
        using var storage = Open(_files, Options with { DirectIo = false }, spares: true);
        storage.WriteEpochs(1, 1);
        AppendWithSnapshots(storage, 1, 40);
        var old = _files.ReadAll(StorageHarness.Path(FileNames.SpareSegment));
        storage.Append(1, 41, 41, Size);
        storage.Append(1, 42, 42, Size);
        then?.Invoke(storage);
        storage.Storage.Sync();
        return old;
    }

    /// <returns>The offset of the record.</returns>
    private int WriteValidRecordAfterTheEnd(Zxid zxid)
    {
        const int Offset = 3_000;
        var content = _files.ReadAll(LastSegment);
        Assert.Null(LogSegmentHeader.TryRead(content, out var header));
        LogFormat.WriteHeader(content.AsSpan(Offset), header.Salt, Offset, zxid.Value, (uint)TxnKind.Application, 0, []);
        _files.Overwrite(LastSegment, content);
        return Offset;
    }

    private List<LogInspectionItem> Problems()
    {
        var items = new List<LogInspectionItem>();
        LogInspector.Read(StorageHarness.Directory, _files, summarize: false, items.Add);
        return items.FindAll(i => i is LogInspectionItem.Torn or LogInspectionItem.Damage);
    }

    private string[] TemporaryFiles() => [.. _files.List(StorageHarness.Directory).Where(n => n.EndsWith(FileNames.TemporarySuffix, StringComparison.Ordinal))];

    private sealed class ReadCountingFile(IStorageFile inner) : DelegatingFile(inner)
    {
        public long BytesRead { get; private set; }

        public override int Read(long offset, Span<byte> buffer)
        {
            BytesRead += buffer.Length;
            return base.Read(offset, buffer);
        }
    }
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using Microsoft.Extensions.Logging;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

public sealed class LogReaderTests
{
    private readonly SimFileSystem _files = new();

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public void Log_ranges_are_read_completely_across_segments_and_restarts(bool reopened)
    {
        var options = Options with { SegmentBytes = 256 * 1024, FirstSegmentBytes = 128 * 1024 };
        var storageHarness = Open(_files, options, spares: true);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Append(1, 1, 1000, size: 300);
        if (reopened)
        {
            storageHarness.Dispose();
            storageHarness = Open(_files, options);
        }

        storageHarness.Append(1, 1001, 1500, size: 300);
        for (uint from = 0; from <= 1500; from += 37)
        {
            for (var to = from + 1; to <= 1500; to += 211)
            {
                var txns = storageHarness.Reader.Read(Z(1, from), Z(1, to), int.MaxValue);
                Assert.Equal(Range(1, from + 1, to, 300).Select(t => t.Zxid), txns!.Select(t => t.Zxid));
            }
        }

        Assert.All(
            storageHarness.Reader.Read(Z(1, 700), Z(1, 720), int.MaxValue)!,
            t => Assert.Equal(Txn(t.Zxid, 300).Payload.ToArray(), t.Payload.ToArray()));
        Assert.NotNull(storageHarness.Reader.Read(Zxid.Zero, Z(1, 1), 1));
        storageHarness.Dispose();
    }

    [Fact]
    public void Log_read_stops_at_its_byte_limit_but_returns_at_least_one_transaction()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Append(1, 1, 100, size: 100);
        Assert.Single(storageHarness.Reader.Read(Zxid.Zero, Z(1, 100), 0)!);
        Assert.Equal(5, storageHarness.Reader.Read(Z(1, 50), Z(1, 100), 599)!.Count);
        Assert.Equal(6, storageHarness.Reader.Read(Z(1, 50), Z(1, 100), 600)!.Count);
    }

    [Fact]
    public void Log_read_does_not_skip_a_large_transaction_for_a_small_one_in_the_next_segment()
    {
        using var storage = Open(_files);
        storage.WriteEpochs(1, 1);
        storage.Append(1, 1, 2, size: 1_980);
        storage.Append(1, 3, 3, size: 100);

        Assert.Equal(2, storage.Storage.Log.Catalog.All.Count);
        Assert.Equal([Z(1, 1)], storage.Reader.Read(Zxid.Zero, Z(1, 3), 3_000)!.Select(txn => txn.Zxid));
    }

    [Fact]
    public void Large_transaction_is_held_in_memory_only_once_at_a_start_and_in_a_read()
    {
        const int Size = 2 << 20;
        var options = Options with { SegmentBytes = 8 * Size, FirstSegmentBytes = 8 * Size, RecentBytes = Size - 1 };
        Txn[] txns = [Txn(Z(1, 1)), Txn(Z(1, 2), Size), Txn(Z(1, 3), Size), Txn(Z(1, 4))];
        using (var storage = Open(_files, options))
        {
            storage.WriteEpochs(1, 1);
            storage.Execute(new ZabEffect.Append(txns, storage.NextToken()));
            storage.Storage.Sync();
        }

        using var restarted = Open(_files, options);
        restarted.Reader.Read(Zxid.Zero, Z(1, 1), 0);
        var before = GC.GetAllocatedBytesForCurrentThread();
        restarted.Reader.Read(Z(1, 1), Z(1, 2), 0);

        Assert.InRange(GC.GetAllocatedBytesForCurrentThread() - before, Size, 2 * Size);
        Assert.Equal((3, Z(1, 4)), (restarted.State.ReplayedWithoutCopy, restarted.History.Recent.Single().Zxid));
        Assert.Equal(
            txns.Select(txn => Crc32C.Of(txn.Payload.Span)),
            restarted.Reader.Read(Zxid.Zero, Z(1, 4), int.MaxValue)!.Select(txn => Crc32C.Of(txn.Payload.Span)));
    }

    [Fact]
    public void Log_reader_returns_only_durable_transactions()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Append(1, 1, 5);
        storageHarness.AppendUnsynced(1, 6, 9);
        Assert.Equal(5, storageHarness.Reader.Read(Zxid.Zero, Z(1, 9), int.MaxValue)!.Count);
        Assert.Empty(storageHarness.Reader.Read(Z(1, 5), Z(1, 9), int.MaxValue)!);
        storageHarness.Storage.Sync();
        Assert.Equal(4, storageHarness.Reader.Read(Z(1, 5), Z(1, 9), int.MaxValue)!.Count);
    }

    [Fact]
    public void Log_reader_does_not_return_truncated_transactions()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(2, 1);
        storageHarness.Append(1, 1, 30, size: 300);
        storageHarness.Truncate(Z(1, 17));
        storageHarness.Append(2, 1, 2);
        Assert.Equal([Z(1, 16), Z(1, 17), Z(2, 1), Z(2, 2)], storageHarness.Reader.Read(Z(1, 15), Z(2, 9), int.MaxValue)!.Select(t => t.Zxid));
    }

    [Fact]
    public void Log_truncation_invalidates_leased_segments()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(2, 1);
        storageHarness.Append(1, 1, 30, size: 300);
        var leases = storageHarness.Storage.Log.Catalog.Lease(Z(1, 10));
        storageHarness.Truncate(Z(1, 20));
        Assert.Contains(leases!, l => l.Segment.IsInvalidated);
        storageHarness.Storage.Log.Catalog.Release(leases!);
    }

    [Fact]
    public void Reading_a_damaged_log_returns_null_and_logs_a_critical_error()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Append(1, 1, 30, size: 300);
        var files = (SimFileSystem)storageHarness.Files;
        var segment = storageHarness.Storage.Log.Catalog.SegmentsAfter(Zxid.Zero)[^1].Path;
        files.FlipBit(segment, LogFormat.HeaderSize + 400);
        Assert.Null(storageHarness.Reader.Read(Zxid.Zero, Z(1, 30), int.MaxValue));
        Assert.Contains(
            storageHarness.Logged,
            l => l.Level == LogLevel.Critical && l.Message.Contains("cannot be read", StringComparison.Ordinal));
        Assert.Equal(10, storageHarness.Reader.Read(Z(1, 20), Z(1, 30), int.MaxValue)!.Count);
    }

    [Fact]
    public void Sparse_index_returns_an_offset_shortly_before_each_zxid()
    {
        var index = new SparseIndex();
        Assert.Equal(LogFormat.HeaderSize, index.StartFor(Z(1, 5)));
        var offset = (long)LogFormat.HeaderSize;
        for (uint i = 1; i <= 1000; i++, offset += 1000)
        {
            index.Add(Z(1, i), offset);
        }

        for (uint i = 0; i <= 1000; i++)
        {
            var at = (index.StartFor(Z(1, i)) - LogFormat.HeaderSize) / 1000;
            Assert.InRange(at, Math.Max(0, (int)i - 34), Math.Max(0, (int)i - 1));
        }

        index.CutAt(LogFormat.HeaderSize + 500_000);
        Assert.True(index.StartFor(Z(1, 1000)) < LogFormat.HeaderSize + 500_000);
    }
}

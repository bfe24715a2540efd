using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Log;
using GrainKeeper.Storage.Tests.Fakes;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

public sealed class TransactionLogTests
{
    private readonly SimFileSystem _files = new();

    [Fact]
    public void An_empty_directory_recovers_to_an_empty_history()
    {
        using (var storageHarness = Open(_files))
        {
            Assert.Equal((Epoch.None, Epoch.None, Zxid.Zero, Zxid.Zero), (storageHarness.History.AcceptedEpoch, storageHarness.History.CurrentEpoch, storageHarness.History.LastLogged, storageHarness.History.OldestLogged));
            Assert.Empty(storageHarness.History.Recent);
        }

        using var again = Open(_files);
        Assert.Equal(Zxid.Zero, again.History.LastLogged);
    }

    [Fact]
    public void Synced_transactions_are_recovered_after_a_reopen()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 10);
        }

        using var again = Open(_files);
        Assert.Equal(Z(1, 10), again.History.LastLogged);
        Assert.Equal(Zxid.Zero, again.History.OldestLogged);
        Assert.Equal(10, again.History.Recent.Count);
        Assert.Equal(Range(1, 1, 10).Select(t => t.Zxid), again.State.Replayed);
        Assert.All(again.History.Recent, t => Assert.Equal(Txn(t.Zxid).Payload.ToArray(), t.Payload.ToArray()));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Transactions_of_several_log_segments_are_recovered_in_order(bool spares)
    {
        using (var storageHarness = Open(_files, spares: spares))
        {
            storageHarness.WriteEpochs(2, 2);
            for (uint i = 1; i <= 200; i += 5)
            {
                storageHarness.Append(2, i, i + 4, size: 100);
            }

            Assert.True(storageHarness.Storage.Log.Catalog.Size.Segments > 5);
            Assert.Equal(spares ? 0 : storageHarness.Storage.Log.Catalog.Size.Segments, storageHarness.Storage.Log.Statistics.RollsWithoutPreallocation);
        }

        using var again = Open(_files);
        Assert.Equal(Z(2, 200), again.History.LastLogged);
        Assert.Equal(200, again.State.Replayed.Count);
    }

    [Theory]
    [InlineData(1_048_552)]
    [InlineData(1_048_553)]
    [InlineData(2_500_001)]
    [Trait("Tier", "Full")]
    public void Records_that_fill_or_exceed_the_write_buffer_are_recovered_between_small_ones(int size)
    {
        var options = Options with { SegmentBytes = 8 << 20, FirstSegmentBytes = 8 << 20 };
        int[] sizes = [41, size, size, 43];
        using (var storageHarness = Open(_files, options))
        {
            storageHarness.WriteEpochs(1, 1);
            for (uint counter = 1; counter <= sizes.Length; counter++)
            {
                storageHarness.AppendUnsynced(1, counter, counter, sizes[counter - 1]);
            }

            storageHarness.Storage.Sync();
        }

        using var again = Open(_files, options);
        Assert.Equal(
            sizes.Select((length, i) => Encoding.UTF8.GetString(Txn(Z(1, (uint)i + 1), length).Payload.Span)),
            again.Reader.Read(Zxid.Zero, Z(1, 9), int.MaxValue)!.Select(t => Encoding.UTF8.GetString(t.Payload.Span)));
    }

    [Fact]
    public void A_record_larger_than_a_segment_gets_a_segment_of_its_own()
    {
        using (var storageHarness = Open(_files, spares: true))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 1);
            storageHarness.Append(1, 2, 2, size: 3_000_000);
            storageHarness.Append(1, 3, 3);
        }

        using var again = Open(_files);
        Assert.Equal(Z(1, 3), again.History.LastLogged);
        Assert.Equal(3_000_000, again.State.Applied[Z(1, 2).Value].Length);
        Assert.Equal([Z(1, 2), Z(1, 3)], again.Reader.Read(Z(1, 1), Z(1, 9), int.MaxValue)!.Select(t => t.Zxid));
    }

    [Fact]
    public void Transaction_over_the_size_limit_is_rejected_before_any_write()
    {
        using var storageHarness = Open(_files, Options with { MaxTxnBytes = 1024 });
        storageHarness.WriteEpochs(1, 1);
        var error = Assert.Throws<StorageException>(() => storageHarness.Append(1, 1, 1, size: 1025));
        Assert.Contains("more than the limit of 1024", error.Message, StringComparison.Ordinal);
        Assert.Null(storageHarness.Storage.Log.Catalog.Newest);
    }

    [Fact]
    public void Appending_transactions_after_a_zxid_gap_throws()
    {
        using var storageHarness = Open(_files);
        storageHarness.WriteEpochs(1, 1);
        storageHarness.Append(1, 1, 3);
        Assert.ThrowsAny<Exception>(() => storageHarness.Append(1, 5, 5));
        Assert.ThrowsAny<Exception>(() => storageHarness.Append(2, 2, 2));
    }

    [Fact]
    public void Log_accepts_a_later_epoch_that_starts_at_counter_one()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(3, 3);
            storageHarness.Append(1, 1, 3);
            storageHarness.Append(3, 1, 2);
        }

        using var again = Open(_files);
        Assert.Equal([Z(1, 1), Z(1, 2), Z(1, 3), Z(3, 1), Z(3, 2)], again.State.Replayed);
    }

    [Fact]
    public void Recent_transactions_in_memory_are_limited_by_count_and_bytes()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 30, size: 100);
        }

        using (var few = Open(_files, Options with { RecentTxns = 7 }))
        {
            Assert.Equal(Range(1, 24, 30).Select(t => t.Zxid), few.History.Recent.Select(t => t.Zxid));
        }

        using var small = Open(_files, Options with { RecentBytes = 350 });
        Assert.Equal([Z(1, 28), Z(1, 29), Z(1, 30)], small.History.Recent.Select(t => t.Zxid));
    }

    [Fact]
    public void Recent_transactions_begin_after_one_that_is_too_large_to_keep()
    {
        using (var storage = Open(_files))
        {
            storage.WriteEpochs(1, 1);
            storage.Append(1, 1, 1, size: 200);
            storage.Append(1, 2, 2, size: 351);
            storage.Append(1, 3, 4, size: 100);
        }

        using var again = Open(_files, Options with { RecentBytes = 350 });
        Assert.Equal([Z(1, 3), Z(1, 4)], again.History.Recent.Select(t => t.Zxid));
    }

    [Fact]
    public void Recovery_keeps_only_the_newest_transactions_of_a_long_log_in_memory()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 300, size: 100);
        }

        using var again = Open(_files, Options with { RecentTxns = 5, RecentBytes = 1_000 });
        Assert.Equal(Range(1, 296, 300).Select(t => t.Zxid), again.History.Recent.Select(t => t.Zxid));
        Assert.All(again.History.Recent, t => Assert.Equal(Txn(t.Zxid, 100).Payload.ToArray(), t.Payload.ToArray()));
        Assert.Equal(Range(1, 1, 300).Select(t => t.Zxid), again.State.Replayed);
        Assert.All(again.State.Applied, t => Assert.Equal(Encoding.UTF8.GetString(Txn(new Zxid(t.Key), 100).Payload.Span), t.Value));
        Assert.InRange(again.State.ReplayedWithoutCopy, 280, 294);
    }

    [Fact]
    public void Recovery_announces_each_transaction_once_in_batches_before_it_is_replayed()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 10);
        }

        using var again = Open(_files);
        Assert.Equal(
            Range(1, 1, 10).Select((txn, i) => (Encoding.UTF8.GetString(txn.Payload.Span), i - (i % FakeState.PrefetchBatch))),
            again.State.Prefetched);
    }

    [Fact]
    public void Each_restart_begins_a_new_log_segment_with_a_new_salt()
    {
        for (uint i = 1; i <= 4; i++)
        {
            using var storageHarness = Open(_files);
            if (i == 1)
            {
                storageHarness.WriteEpochs(1, 1);
            }

            storageHarness.Append(1, i, i);
        }

        using var last = Open(_files);
        var segments = last.Recovered.Catalog.SegmentsAfter(Zxid.Zero);
        Assert.Equal(4, segments.Count);
        Assert.Equal(4, segments.Select(s => s.Header.Salt).Distinct().Count());
        Assert.Equal([4L, 3, 2, 1], segments.Select(s => s.Header.Sequence));
    }

    [Fact]
    public void Leftover_temporary_files_are_removed_at_the_start()
    {
        using (Open(_files))
        {
        }

        foreach (var name in new[] { "spare.tmp", "segment.tmp", "snapshot.tmp", "install.tmp", "acceptedEpoch.tmp", "currentEpoch.tmp", "server.tmp" })
        {
            _files.Overwrite(StorageHarness.Path(name), [1, 2, 3]);
        }

        using (Open(_files))
        {
        }

        Assert.Equal(["acceptedEpoch", "currentEpoch", "server"], _files.List(StorageHarness.Directory));
    }

    [Fact]
    public void Log_segment_without_a_record_is_removed_during_recovery()
    {
        using (var storageHarness = Open(_files))
        {
            storageHarness.WriteEpochs(1, 1);
            storageHarness.Append(1, 1, 1);
            storageHarness.AppendUnsynced(1, 2, 2, size: 4000);
        }

        var name = StorageHarness.Path("log.0000000100000002");
        _files.Overwrite(name, _files.ReadAll(name)[..64]);
        using (var again = Open(_files))
        {
            Assert.Equal(Z(1, 1), again.History.LastLogged);
            Assert.False(((IFileSystem)_files).FileExists(name));
            again.Append(1, 2, 3);
        }

        using var third = Open(_files);
        Assert.Equal(Z(1, 3), third.History.LastLogged);
    }

    [Fact]
    public void Each_segment_is_four_times_as_large_as_the_last_up_to_the_limit()
    {
        using var storage = Open(_files, Options with { SegmentBytes = 32 * 1024 });
        storage.WriteEpochs(1, 1);

        storage.Append(1, 1, 20, size: 4_000 - LogFormat.RecordSize(0));

        Assert.Equal([1u, 2, 6, 14], storage.Storage.Log.Catalog.All.Select(s => s.Segment.Header.First.Counter));
    }

    [Theory]
    [InlineData(null, false)]
    [InlineData(1L << 30, true)]
    public void Preallocation_continues_after_a_full_disk_only_if_the_free_space_is_known(long? free, bool continues)
    {
        using var spare = new SegmentPreallocator(_files, Options, new SegmentPool(_files, Options));
        _files.Free = free;
        _files.InjectFault(new SimFault(2, SimFault.NoSpace));
        Assert.True(spare.TryBegin());

        Assert.Throws<DiskFullException>(() => spare.Prepare(4_096));

        Assert.Equal((continues, 0), (spare.TryBegin(), _files.List(StorageHarness.Directory).Count));
    }
}

using System.Diagnostics;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests the complete storage, with its threads, on the real file system.</summary>
public sealed class ReplicaStorageTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly RecordingStorageListener _recordingStorageListener = new();

    private StorageOptions Options => StorageHarness.Options with { Directory = Path.Combine(_directory.Path, "a", "b"), IdleMarkAfter = 20 };

    public void Dispose() => _directory.Dispose();

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Disk_effects_are_confirmed_in_order_and_survive_a_reopen()
    {
        await using (var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener))
        {
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(3), 1));
            storage.Execute(new ZabEffect.Append(StorageHarness.Range(1, 1, 50), 2));
            storage.Execute(new ZabEffect.WriteCurrentEpoch(new Epoch(1), 3));
            for (var token = 4; token <= 1003; token++)
            {
                storage.Execute(new ZabEffect.Append([StorageHarness.Txn(StorageHarness.Z(3, (uint)token - 3), size: 300)], token));
            }

            _recordingStorageListener.WaitFor(1003);
            Assert.Equal(1003, _recordingStorageListener.Durable);
            var metrics = storage.Metrics;
            Assert.Equal(1050, metrics.TxnsAppended);
            Assert.InRange(metrics.Flushes, 1, 1100);
            Assert.True(metrics.LongestFlush >= metrics.LastFlush && metrics.LastFlush > TimeSpan.Zero);
            Assert.Equal(0, metrics.QueuedBytes);
            Assert.True(metrics.Segments > 50);
        }

        var state = new FakeState();
        await using var again = ReplicaStorage.Open(Options, state, new RecordingStorageListener());
        Assert.Equal(
            (new Epoch(3), new Epoch(1), StorageHarness.Z(3, 1000)),
            (again.Recovered.AcceptedEpoch, again.Recovered.CurrentEpoch, again.Recovered.LastLogged));
        Assert.Equal(1050, state.Applied.Count);
        Assert.DoesNotContain(Directory.GetFiles(Options.Directory), f => f.EndsWith("segment.tmp", StringComparison.Ordinal));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Truncation_or_install_abandons_the_snapshot_in_progress(bool installs)
    {
        await using var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener);
        storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(9), 1));
        Append(storage, new FakeState(), 1, 1, 10, 2);
        var snapshot = storage.BeginSnapshot(StorageHarness.Z(1, 3));

        storage.Execute(installs
            ? new ZabEffect.BeginSnapshotInstall(StorageHarness.Z(5, 5))
            : new ZabEffect.TruncateLog(StorageHarness.Z(1, 5), 3));

        Assert.Equal((false, 0), (await snapshot.CompleteAsync(), storage.Metrics.Snapshots));
    }

    [Fact]
    public async Task Truncation_snapshot_and_snapshot_install_work_with_the_storage_threads()
    {
        await using (var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener))
        {
            var state = new FakeState();
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(9), 1));
            Append(storage, state, 1, 1, 100, 2);
            Assert.True(await SnapshotAsync(storage, state, StorageHarness.Z(1, 60)));
            Assert.Equal(1, storage.Metrics.Snapshots);
            storage.Execute(new ZabEffect.TruncateLog(StorageHarness.Z(1, 100), 3));
            Append(storage, state, 1, 101, 150, 4);
            storage.Execute(new ZabEffect.TruncateLog(StorageHarness.Z(1, 120), 5));
            Append(storage, state, 2, 1, 10, 6);
            _recordingStorageListener.WaitFor(6);
            var read = await storage.ReadLogAsync(StorageHarness.Z(1, 118), StorageHarness.Z(2, 3), 1_000_000);
            Assert.Equal([StorageHarness.Z(1, 119), StorageHarness.Z(1, 120), StorageHarness.Z(2, 1), StorageHarness.Z(2, 2), StorageHarness.Z(2, 3)], read!.Select(t => t.Zxid));
        }

        var recovered = new FakeState();
        await using (var storage = ReplicaStorage.Open(Options, recovered, new RecordingStorageListener()))
        {
            Assert.Equal(130, recovered.Applied.Count);
            storage.Execute(new ZabEffect.BeginSnapshotInstall(StorageHarness.Z(5, 5)));
            var leader = new FakeState();
            StorageHarness.Range(5, 1, 8).ForEach(leader.Apply);
            leader.Slices(3).ForEach(s => storage.Execute(new ZabEffect.SnapshotInstallChunk(s)));
            storage.Execute(new ZabEffect.CommitSnapshotInstall(StorageHarness.Z(5, 5), 1));
            storage.Execute(new ZabEffect.Append(StorageHarness.Range(5, 6, 9), 2));
        }

        var last = new FakeState();
        await using var third = ReplicaStorage.Open(Options, last, new RecordingStorageListener());
        Assert.Equal((StorageHarness.Z(5, 9), StorageHarness.Z(5, 5)), (third.Recovered.LastLogged, third.Recovered.OldestLogged));
        Assert.Equal(9, last.Applied.Count);
    }

    [Fact]
    public async Task Truncation_install_newer_snapshot_and_dispose_abandon_a_pending_snapshot()
    {
        SnapshotWriter last;
        await using (var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener))
        {
            var state = new FakeState();
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(9), 1));
            Append(storage, state, 1, 1, 10, 2);
            var first = storage.BeginSnapshot(StorageHarness.Z(1, 10));
            Assert.True(await first.AppendAsync(state.Slices(5)[0]));
            var second = storage.BeginSnapshot(StorageHarness.Z(1, 10));
            Assert.False(await first.AppendAsync(state.Slices(5)[1]));
            Assert.True(await second.AppendAsync(state.Slices(5)[0]));
            storage.Execute(new ZabEffect.TruncateLog(StorageHarness.Z(1, 10), 3));
            Assert.False(await second.CompleteAsync());
            var third = storage.BeginSnapshot(StorageHarness.Z(1, 10));
            Assert.True(await third.AppendAsync(state.Slices(5)[0]));
            storage.Execute(new ZabEffect.BeginSnapshotInstall(StorageHarness.Z(2, 1)));
            storage.Execute(new ZabEffect.CommitSnapshotInstall(StorageHarness.Z(2, 1), 4));
            Assert.False(await third.CompleteAsync());
            last = storage.BeginSnapshot(StorageHarness.Z(2, 1));
            Assert.True(await last.AppendAsync(state.Slices(5)[0]));
            _recordingStorageListener.WaitFor(4);
            Assert.Equal(1, storage.Metrics.Snapshots);
        }

        Assert.False(await last.CompleteAsync());
        Assert.Equal(
            ["acceptedEpoch", "currentEpoch", "lock", "server", "snapshot.0000000200000001"],
            Directory.GetFiles(Options.Directory).Select(f => Path.GetFileName(f)).Order(StringComparer.Ordinal));
    }

    [Fact]
    public async Task Idle_log_is_marked_as_durable()
    {
        await using (var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener))
        {
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
            storage.Execute(new ZabEffect.Append(StorageHarness.Range(1, 1, 1), 2));
            _recordingStorageListener.WaitFor(2);
            await Eventually.Is(() => storage.Metrics.Flushes >= 2, "the mark");
        }

        using var text = new StringWriter();
        Assert.Equal(0, LogDump.Write(text, Options.Directory));
        Assert.Single(text.ToString().Split('\n'), l => l.Contains("mark: everything before it was durable", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Opening_a_directory_in_use_fails_and_names_the_process()
    {
        await using (ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener))
        {
            var error = Assert.Throws<DirectoryInUseException>(() => ReplicaStorage.Open(Options, new FakeState(), new RecordingStorageListener()));
            Assert.Equal(Environment.ProcessId, error.Holder);
            Assert.Contains($"in use by process {Environment.ProcessId}", error.Message, StringComparison.Ordinal);
        }

        await ReplicaStorage.Open(Options, new FakeState(), new RecordingStorageListener()).DisposeAsync();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Released_directory_can_be_locked_while_the_process_starts_other_programs()
    {
        Directory.CreateDirectory(Options.Directory);
        var starting = Task.Run(async () =>
        {
            for (var i = 0; i < 100; i++)
            {
                using var child = Process.Start("true");
                await child.WaitForExitAsync();
            }
        });

        var error = Record.Exception(() =>
        {
            do
            {
                DirectoryLock.Take(Options.Directory).Dispose();
            }
            while (!starting.IsCompleted);
        });

        await starting;
        Assert.Null(error);
    }

    [Fact]
    public async Task Stale_lock_file_of_a_dead_process_is_ignored()
    {
        Directory.CreateDirectory(Options.Directory);
        await File.WriteAllTextAsync(Path.Combine(Options.Directory, "lock"), "1");
        await ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener).DisposeAsync();
    }

    [Fact]
    public async Task A_failed_open_releases_the_lock()
    {
        await ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener).DisposeAsync();
        var epoch = Path.Combine(Options.Directory, "currentEpoch");
        var content = await File.ReadAllTextAsync(epoch);
        await File.WriteAllTextAsync(epoch, "what?");
        Assert.Throws<StorageCorruptException>(() => ReplicaStorage.Open(Options, new FakeState(), new RecordingStorageListener()));
        await File.WriteAllTextAsync(epoch, content);
        await ReplicaStorage.Open(Options, new FakeState(), new RecordingStorageListener()).DisposeAsync();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Process_whose_files_were_deleted_leaves_a_directory_that_the_next_one_refuses(bool isDirectoryDeleted)
    {
        await using (var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener))
        {
            // Waits for the preallocation, because a file that is created in the background could otherwise survive the deletion.
            await Eventually.Is(() => storage.Metrics.PreallocatedBytes > 0, "the prepared segment");
            Directory.Delete(Options.Directory, recursive: true);
            if (!isDirectoryDeleted)
            {
                Directory.CreateDirectory(Options.Directory);
            }

            storage.Execute(new ZabEffect.Append(StorageHarness.Range(1, 1, 1), 1));
            _recordingStorageListener.WaitForFailure();
        }

        var error = Assert.Throws<WrongDirectoryException>(() => ReplicaStorage.Open(Options, new FakeState(), new RecordingStorageListener()));
        Assert.Contains("were deleted while the server ran", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Execute_rejects_effects_that_do_not_concern_the_disk()
    {
        await using var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener);
        Assert.Throws<ArgumentException>(() => storage.Execute(new ZabEffect.Restart("x")));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Concurrent_log_reads_see_no_gap_during_appends_and_purges()
    {
        await using var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener);
        var state = new FakeState();
        storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
        using var stop = new CancellationTokenSource();
        var reads = 0;
        var reader = Task.Run(async () =>
        {
            var random = new Random(5);
            var after = Zxid.Zero;
            while (!stop.IsCancellationRequested)
            {
                var txns = await storage.ReadLogAsync(after, StorageHarness.Z(1, uint.MaxValue), random.Next(1, 5000));
                if (txns is null || txns.Count == 0)
                {
                    var last = _recordingStorageListener.Durable;
                    after = last > 10 ? StorageHarness.Z(1, (uint)((last - 1) * 10) - (uint)random.Next(100)) : after;
                    continue;
                }

                foreach (var txn in txns)
                {
                    Assert.True(after.IsDirectlyBefore(txn.Zxid), $"{txn.Zxid} was read after {after}");
                    Assert.True(txn.Payload.Span.SequenceEqual(StorageHarness.Txn(txn.Zxid).Payload.Span));
                    after = txn.Zxid;
                }

                Interlocked.Increment(ref reads);
            }
        });
        for (uint i = 0; i < 500; i++)
        {
            Append(storage, state, 1, (i * 10) + 1, (i * 10) + 10, i + 2);
            if (i % 50 == 49)
            {
                Assert.True(await SnapshotAsync(storage, state, state.LastApplied));
            }
        }

        _recordingStorageListener.WaitFor(501);
        await Eventually.Is(() => Volatile.Read(ref reads) > 5 || reader.IsCompleted, () => $"only {reads} reads");

        await stop.CancelAsync();
        await reader;
        Assert.True(storage.Metrics.Segments < 60);
    }

    private static void Append(ReplicaStorage storage, FakeState state, int epoch, uint from, uint to, long token)
    {
        var txns = StorageHarness.Range(epoch, from, to);
        storage.Execute(new ZabEffect.Append(txns, token));
        txns.ForEach(state.Apply);
    }

    private static async Task<bool> SnapshotAsync(ReplicaStorage storage, FakeState state, Zxid zxid)
    {
        var snapshot = storage.BeginSnapshot(zxid);
        foreach (var slice in state.Slices(40))
        {
            Assert.True(await snapshot.AppendAsync(slice));
        }

        return await snapshot.CompleteAsync();
    }
}

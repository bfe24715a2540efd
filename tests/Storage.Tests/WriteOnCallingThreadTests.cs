using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests that the calling thread writes a single transaction, and the writer thread everything else.</summary>
public sealed class WriteOnCallingThreadTests : IDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(60);

    private readonly TemporaryDirectory _directory = new();
    private readonly RecordingStorageListener _recordingStorageListener = new();

    private StorageOptions Options => StorageHarness.Options with { Directory = _directory.Path, IdleMarkAfter = 20 };

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Writes_on_the_calling_thread_are_durable_and_marked_after_idle_time()
    {
        await using (var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener))
        {
            storage.WriteOnCallingThread();
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
            _recordingStorageListener.WaitFor(1);
            for (uint i = 1; i <= 20; i++)
            {
                storage.Execute(new ZabEffect.Append([StorageHarness.Txn(StorageHarness.Z(1, i))], i + 1), wakesWriter: false);
                storage.WriteOnCallingThread();
                _recordingStorageListener.WaitFor(i + 1);
            }

            await Eventually.Is(() => storage.Metrics.Flushes > 20, "the mark");
            Assert.False(storage.HasPendingWritesOnCallingThread);
        }

        var state = new FakeState();
        await ReplicaStorage.Open(Options, state, new RecordingStorageListener()).DisposeAsync();
        Assert.Equal(20, state.Applied.Count);
    }

    [Fact]
    public async Task Effects_queued_during_a_write_on_the_calling_thread_are_written_together()
    {
        using var files = new HangingFileSystem(DiskFileSystem.Instance);
        await using var storage = ReplicaStorage.Open(Options with { IdleMarkAfter = 0 }, new FakeState(), _recordingStorageListener, null, files);
        Assert.True(files.WaitUntilPrepared(Timeout));
        files.Hang();
        storage.Execute(Append(1), wakesWriter: false);
        var first = Task.Run(storage.WriteOnCallingThread);
        Assert.True(files.WaitUntilHanging(Timeout));
        for (uint i = 2; i <= 9; i++)
        {
            storage.Execute(Append(i), wakesWriter: i % 2 == 0);
        }

        // Another thread is writing, so this returns immediately.
        storage.WriteOnCallingThread();
        Assert.Equal(0, _recordingStorageListener.Durable);
        files.Release();
        await first;
        _recordingStorageListener.WaitFor(9);
        Assert.Equal(["persisted 1", "persisted 9"], _recordingStorageListener.Events);
    }

    [Fact]
    public async Task Full_queue_is_written_although_the_writer_was_not_woken()
    {
        await using var storage = ReplicaStorage.Open(Options with { MaxQueuedBytes = 64 << 10, SegmentBytes = 1 << 20, FirstSegmentBytes = 1 << 20 }, new FakeState(), _recordingStorageListener);
        storage.Execute(new ZabEffect.Append([StorageHarness.Txn(StorageHarness.Z(1, 1), size: 40_000)], 1), wakesWriter: false);
        storage.Execute(new ZabEffect.Append([StorageHarness.Txn(StorageHarness.Z(1, 2), size: 40_000)], 2), wakesWriter: false);
        storage.WriteOnCallingThread();
        _recordingStorageListener.WaitFor(2);
    }

    [Fact]
    public async Task Dispose_writes_queued_effects_although_the_writer_was_not_woken()
    {
        var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener);
        storage.Execute(Append(1), wakesWriter: false);
        await storage.DisposeAsync();
        Assert.Equal(1, _recordingStorageListener.Durable);
        storage.WriteOnCallingThread();
    }

    [Fact]
    public async Task Failed_write_on_the_calling_thread_stops_storage()
    {
        var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener);
        storage.Execute(new ZabEffect.Append([StorageHarness.Txn(StorageHarness.Z(1, 1)), StorageHarness.Txn(StorageHarness.Z(1, 3))], 1), wakesWriter: false);
        storage.WriteOnCallingThread();
        Assert.IsType<StorageException>(_recordingStorageListener.WaitForFailure());
        storage.Execute(Append(1), wakesWriter: false);
        storage.WriteOnCallingThread();
        await storage.DisposeAsync();
        Assert.Equal(["failed"], _recordingStorageListener.Events);
    }

    private static ZabEffect.Append Append(uint counter) => new([StorageHarness.Txn(StorageHarness.Z(1, counter))], counter);
}

using System.Collections.Concurrent;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Replica;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests the code that passes the core's snapshot chunks to storage.</summary>
public sealed class SnapshotChunkWriterTests : IDisposable
{
    private readonly TemporaryDirectory _directory = new();
    private readonly RecordingStorageListener _recordingStorageListener = new();

    private StorageOptions Options => StorageHarness.Options with { Directory = _directory.Path };

    public void Dispose() => _directory.Dispose();

    [Fact]
    public async Task Last_snapshot_chunk_is_acknowledged_only_after_the_snapshot_is_durable()
    {
        using var files = new HangingFileSystem(DiskFileSystem.Instance);
        var state = new FakeState();
        await using (var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener, null, files))
        {
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
            using var done = new BlockingCollection<int>();
            var failures = new ConcurrentQueue<Exception>();
            var job = new SnapshotChunkWriter(storage, isAbandoned => done.Add(isAbandoned ? 1 : 0), failures.Enqueue, () => false, TimeProvider.System);
            for (var round = 0; round < 3; round++)
            {
                var last = (uint)round + 28;
                var txns = StorageHarness.Range(1, round == 0 ? 1 : last, last);
                txns.ForEach(state.Apply);
                storage.Execute(new ZabEffect.Append(txns, 2 + round));
                _recordingStorageListener.WaitFor(2 + round);
                var slices = state.Slices(10);
                job.Write(new ReplicaEffect.SnapshotChunk(StorageHarness.Z(1, last), slices[0], Last: false));
                Assert.True(done.TryTake(out _, TimeSpan.FromSeconds(30)));
                job.Write(new ReplicaEffect.SnapshotChunk(StorageHarness.Z(1, last), slices[1], Last: false));
                Assert.True(done.TryTake(out _, TimeSpan.FromSeconds(30)));
                files.Hang();
                job.Write(new ReplicaEffect.SnapshotChunk(StorageHarness.Z(1, last), slices[2], Last: true));
                Assert.True(files.WaitUntilHanging(TimeSpan.FromSeconds(30)));
                Assert.Empty(done);
                Assert.False(File.Exists(SnapshotOf(last)));
                files.Release();
                Assert.True(done.TryTake(out _, TimeSpan.FromSeconds(30)));
                Assert.True(File.Exists(SnapshotOf(last)));
            }

            Assert.Empty(done);
            Assert.Empty(failures);
        }

        var restored = new FakeState();
        await using var again = ReplicaStorage.Open(Options, restored, new RecordingStorageListener());
        Assert.Equal(3, restored.SlicesRestored);
        Assert.Equal(state.Applied, restored.Applied);
    }

    [Fact]
    public async Task All_chunks_are_acknowledged_when_storage_abandons_the_snapshot()
    {
        await using var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener);
        var state = new FakeState();
        var txns = StorageHarness.Range(1, 1, 30);
        txns.ForEach(state.Apply);
        storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
        storage.Execute(new ZabEffect.Append(txns, 2));

        using var done = new BlockingCollection<int>();
        var failures = new ConcurrentQueue<Exception>();
        var job = new SnapshotChunkWriter(storage, isAbandoned => done.Add(isAbandoned ? 1 : 0), failures.Enqueue, () => false, TimeProvider.System);
        foreach (var (slice, i) in state.Slices(10).Select((s, i) => (s, i)))
        {
            job.Write(new ReplicaEffect.SnapshotChunk(StorageHarness.Z(1, 30), slice, Last: i == 2));
            Assert.True(done.TryTake(out var abandoned, TimeSpan.FromSeconds(30)));
            Assert.Equal(i == 0 ? 0 : 1, abandoned);
            if (i == 0)
            {
                storage.Execute(new ZabEffect.TruncateLog(StorageHarness.Z(1, 30), 3));
                _recordingStorageListener.WaitFor(3);
            }
        }

        Assert.Equal(0, storage.Metrics.Snapshots);
        job.Write(new ReplicaEffect.SnapshotChunk(StorageHarness.Z(1, 30), state.Slices(30)[0], Last: true));
        Assert.True(done.TryTake(out _, TimeSpan.FromSeconds(30)));
        Assert.Equal(1, storage.Metrics.Snapshots);
        Assert.Empty(failures);
    }

    [Fact]
    public async Task Pause_after_a_chunk_is_proportional_to_its_duration_and_limited()
    {
        await using var storage = ReplicaStorage.Open(Options, new FakeState(), _recordingStorageListener);
        using var done = new BlockingCollection<int>();
        var failures = new ConcurrentQueue<Exception>();
        var time = new SteppingTimeProvider();
        var isDiskShort = false;
        var job = new SnapshotChunkWriter(storage, _ => done.Add(0), failures.Enqueue, () => isDiskShort, time);

        foreach (var (milliseconds, mayPause, isShort) in new[] { (2, true, false), (3, false, false), (4, true, true), (1, true, false), (1_000, true, false) })
        {
            (time.Step, isDiskShort) = (milliseconds, isShort);
            job.Write(new ReplicaEffect.SnapshotChunk(Zxid.Zero, new byte[10], Last: false) { MayPause = mayPause });
            Assert.True(done.TryTake(out _, TimeSpan.FromSeconds(30)));
        }

        Assert.Equal([64, 32, 200], time.Pauses.Select(p => p.TotalMilliseconds));
        Assert.Empty(failures);
    }

    private string SnapshotOf(uint counter) => Path.Combine(_directory.Path, $"snapshot.{StorageHarness.Z(1, counter).Value:x16}");

    /// <summary>Advances with each reading, and records pauses instead of waiting.</summary>
    private sealed class SteppingTimeProvider : TimeProvider
    {
        private long _now;

        public int Step { get; set; }

        public List<TimeSpan> Pauses { get; } = [];

        public override long TimestampFrequency => 1_000;

        public override long GetTimestamp() => _now += Step;

        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            Pauses.Add(dueTime);
            return base.CreateTimer(callback, state, TimeSpan.Zero, period);
        }
    }
}

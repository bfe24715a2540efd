using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Tests.Fakes;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests for storage bugs that ZooKeeper once had.</summary>
public sealed class KnownBugTests
{
    // Verified with a deliberate bug: the directory was released before the writer had ended. A second owner could open it while five transactions were still being written.
    [Fact]
    public async Task ZOOKEEPER_4712_directory_stays_locked_until_the_closed_log_is_written()
    {
        var sim = new SimFileSystem();
        using var files = new HangingFileSystem(sim);
        var recordingStorageListener = new RecordingStorageListener();
        var old = ReplicaStorage.Open(Options, new FakeState(), recordingStorageListener, null, files);
        old.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
        recordingStorageListener.WaitFor(1);
        files.Hang();
        old.Execute(new ZabEffect.Append(Range(1, 1, 5), 2));
        var closing = old.DisposeAsync().AsTask();
        old.Execute(new ZabEffect.Append(Range(1, 6, 9), 3));

        // No other process can open the directory while the queue is not empty.
        Assert.Throws<DirectoryInUseException>(() => ReplicaStorage.Open(Options, new FakeState(), new RecordingStorageListener(), null, sim));
        Assert.False(closing.IsCompleted);
        files.Release();
        await closing;
        Assert.Equal(2, recordingStorageListener.Durable);

        await using var next = ReplicaStorage.Open(Options, new FakeState(), new RecordingStorageListener(), null, sim);
        Assert.Equal(Z(1, 5), next.Recovered.LastLogged);
    }

    // Verified with a deliberate bug: the writer continued after an error. Token 5 was confirmed, although the transaction of token 3 was lost.
    [Fact]
    public async Task ZOOKEEPER_4882_no_write_is_confirmed_after_a_disk_error()
    {
        var files = new SimFileSystem();
        var recordingStorageListener = new RecordingStorageListener();
        await using (var storage = ReplicaStorage.Open(Options with { IdleMarkAfter = 0 }, new FakeState(), recordingStorageListener, null, files))
        {
            // Another thread preallocates space: the error below must affect the log instead.
            await Eventually.Is(() => storage.Metrics.PreallocatedBytes > 0, "the preallocated segment");
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
            storage.Execute(new ZabEffect.Append(Range(1, 1, 3), 2));
            recordingStorageListener.WaitFor(2);
            files.InjectFault(new SimFault(1, "Input/output error"));

            // The failed write stores half of its block, and this record is longer.
            storage.Execute(new ZabEffect.Append(Range(1, 4, 4, size: 3000), 3));
            recordingStorageListener.WaitForFailure();
            storage.Execute(new ZabEffect.Append(Range(1, 5, 9), 4));
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(2), 5));
        }

        Assert.Equal((2, "failed"), (recordingStorageListener.Durable, recordingStorageListener.Events[^1]));

        // The next start finds a log without a gap at the position of the error.
        files.KillProcess();
        var state = new FakeState();
        await using var again = ReplicaStorage.Open(Options, state, new RecordingStorageListener(), null, files);
        Assert.Equal((Z(1, 3), 1), (again.Recovered.LastLogged, again.Recovered.AcceptedEpoch.Value));
        Assert.Equal(3, state.Applied.Count);
    }

    // Verified with deliberate bugs: the directory was not flushed after a segment was deleted (some segments reappeared, with a gap before them); the truncated segment was not
    // flushed (1.5 and 1.6 reappeared).
    [Fact]
    public void ZOOKEEPER_5094_confirmed_truncation_survives_a_power_loss()
    {
        var files = new SimFileSystem();
        using (var storageHarness = Open(files))
        {
            storageHarness.WriteEpochs(accepted: 2, current: 1);
            storageHarness.Append(1, 1, 60, size: 600);
            storageHarness.Truncate(Z(1, 4));
        }

        for (var seed = 0; seed < 40; seed++)
        {
            using var storageHarness = Open(files.LosePower(new Random(seed)));
            Assert.Equal((Z(1, 4), 4), (storageHarness.History.LastLogged, storageHarness.State.Applied.Count));
        }
    }

    // Verified with a deliberate bug: the directory was not flushed after a segment was deleted. At the next start a segment in the middle was missing.
    [Fact]
    public void ZOOKEEPER_5094_interrupted_truncation_leaves_state_and_log_at_the_same_zxid()
    {
        var points = 0;
        for (var at = 1; ; at++, points++)
        {
            var files = new SimFileSystem();
            var storageHarness = Open(files);
            storageHarness.WriteEpochs(accepted: 2, current: 1);
            storageHarness.Append(1, 1, 60, size: 600);
            files.InjectFault(new SimFault(at));
            try
            {
                storageHarness.Truncate(Z(1, 4));
            }
            catch (SimulatedCrashException)
            {
            }

            if (!files.FaultTriggered)
            {
                break;
            }

            for (var seed = 0; seed < 8; seed++)
            {
                using var after = Open(files.LosePower(new Random((at * 100) + seed)));
                Assert.InRange(after.History.LastLogged.Counter, 4u, 60u);
                Assert.Equal(after.History.LastLogged, after.State.LastApplied);
                Assert.Equal(after.History.LastLogged.Counter, (uint)after.State.Applied.Count);
            }
        }

        Assert.True(points > 8, $"only {points} calls");
    }

    // Verified with deliberate bugs: the file was not flushed before it was renamed (its content was damaged); the directory was not flushed after that (the name was
    // lost).
    [Fact]
    public void ZOOKEEPER_4269_epoch_file_holds_the_old_or_new_epoch_after_a_power_loss()
    {
        var seen = new HashSet<int>();
        for (var at = 1; ; at++)
        {
            var files = new SimFileSystem();
            var storageHarness = Open(files);
            storageHarness.WriteEpochs(accepted: 5, current: 5);
            files.InjectFault(new SimFault(at));
            try
            {
                storageHarness.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(6), storageHarness.NextToken()));
            }
            catch (SimulatedCrashException)
            {
            }

            var done = !files.FaultTriggered;
            for (var seed = 0; seed < 16; seed++)
            {
                var after = files.LosePower(new Random((at * 100) + seed));
                using var next = Open(after);
                Assert.Equal(5, next.History.CurrentEpoch.Value);
                Assert.True(next.History.AcceptedEpoch.Value == 6 || (next.History.AcceptedEpoch.Value == 5 && !done));
                Assert.DoesNotContain(after.List(StorageHarness.Directory), n => n.EndsWith(".tmp", StringComparison.Ordinal));
                seen.Add(next.History.AcceptedEpoch.Value);
            }

            if (done)
            {
                break;
            }
        }

        Assert.Equal([5, 6], seen.Order());
    }
}

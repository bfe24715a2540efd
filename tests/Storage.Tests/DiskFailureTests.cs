using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using GrainKeeper.Storage.Tests.Fakes;
using static GrainKeeper.Storage.Tests.Fakes.StorageHarness;

namespace GrainKeeper.Storage.Tests;

/// <summary>Tests disk errors while storage runs with its threads.</summary>
public sealed class DiskFailureTests
{
    private const long LastToken = 21;

    [Theory]
    [InlineData(SimFault.NoSpace)]
    [InlineData("Input/output error")]
    [Trait("Tier", "Full")]
    public async Task Disk_error_at_any_call_loses_no_confirmed_data_and_is_reported_at_most_once(string error)
    {
        for (var at = 1; at < 400; at += 3)
        {
            var files = new SimFileSystem();
            var recordingStorageListener = new RecordingStorageListener();
            var hit = await RunAsync(files, recordingStorageListener, at, error);
            if (!hit)
            {
                Assert.True(at > 60, $"the run has only {at} calls");
                return;
            }

            var call = files.Trace.Single(t => t.StartsWith(string.Create(CultureInfo.InvariantCulture, $"{at} "), StringComparison.Ordinal));
            if (!recordingStorageListener.Events.Contains("failed") && (IsFinalCleanup(call, files) || (error == SimFault.NoSpace && MaySurvive(call))))
            {
                // Only a snapshot, preallocated space or the ballast file was lost.
                Assert.Equal(LastToken, recordingStorageListener.Durable);
                Assert.DoesNotContain(StorageHarness.Path("snapshot.tmp"), files.List(StorageHarness.Directory).Select(StorageHarness.Path));
                continue;
            }

            Assert.False(error == SimFault.NoSpace && MustSurvive(call), $"the server ends at: {call}");
            Assert.Contains(error, recordingStorageListener.WaitForFailure().Message, StringComparison.Ordinal);
            Assert.Equal(1, recordingStorageListener.Events.Count(e => e == "failed"));
            Assert.Equal("failed", recordingStorageListener.Events[^1]);
            files.KillProcess();
            VerifyConfirmed(files, recordingStorageListener.Durable);
            VerifyConfirmed(files.LosePower(new Random(at)), recordingStorageListener.Durable);
        }

        Assert.Fail("the run never came to its end");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Crash_while_the_storage_threads_run_loses_no_confirmed_data()
    {
        for (var at = 1; at < 200; at += 2)
        {
            var files = new SimFileSystem();
            var recordingStorageListener = new RecordingStorageListener();
            if (!await RunAsync(files, recordingStorageListener, at, error: null))
            {
                return;
            }

            var durable = recordingStorageListener.Durable;
            for (var disk = 0; disk < 4; disk++)
            {
                VerifyConfirmed(files.LosePower(new Random((at * 10) + disk)), durable);
            }
        }
    }

    [Fact]
    public async Task Failed_flush_is_never_retried()
    {
        var files = new SimFileSystem();
        var recordingStorageListener = new RecordingStorageListener();
        await using (var storage = ReplicaStorage.Open(Options with { IdleMarkAfter = 0 }, new FakeState(), recordingStorageListener, null, files))
        {
            // Another thread preallocates space: its calls must not be counted below.
            await Eventually.Is(() => storage.Metrics.PreallocatedBytes > 0, "the preallocated segment");
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
            storage.Execute(new ZabEffect.Append(Range(1, 1, 3), 2));
            recordingStorageListener.WaitFor(2);

            // The first call is the write, the second the flush.
            files.InjectFault(new SimFault(2, "Input/output error"));
            storage.Execute(new ZabEffect.Append(Range(1, 4, 4), 3));
            recordingStorageListener.WaitForFailure();
            storage.Execute(new ZabEffect.Append(Range(1, 5, 5), 4));
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(2), 5));
            Assert.False(await storage.BeginSnapshot(Z(1, 3)).AppendAsync("x"u8.ToArray()));
        }

        Assert.Equal(2, recordingStorageListener.Durable);
        Assert.Equal(2, files.Calls);
    }

    [Fact]
    public async Task Storage_fails_when_a_hanging_disk_keeps_the_queue_full_for_too_long()
    {
        using var files = new HangingFileSystem(new SimFileSystem());
        var recordingStorageListener = new RecordingStorageListener();
        var storage = ReplicaStorage.Open(
            Options with { MaxQueuedBytes = 64 * 1024, MaxQueueWait = 200 }, new FakeState(), recordingStorageListener, null, files);
        storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
        recordingStorageListener.WaitFor(1);
        files.Hang();
        for (uint i = 1; i <= 100 && recordingStorageListener.Events[^1] != "failed"; i++)
        {
            storage.Execute(new ZabEffect.Append(Range(1, i, i, size: 1000), i + 1));
        }

        Assert.Contains("has made no progress for 200 ms", recordingStorageListener.WaitForFailure().Message, StringComparison.Ordinal);
        files.Release();
        await storage.DisposeAsync();
        Assert.Equal("failed", recordingStorageListener.Events[^1]);
    }

    [Fact]
    public async Task Full_queue_blocks_the_caller_and_loses_no_effect()
    {
        var files = new SimFileSystem();
        var recordingStorageListener = new RecordingStorageListener();
        await using (var storage = ReplicaStorage.Open(Options with { MaxQueuedBytes = 64 * 1024 }, new FakeState(), recordingStorageListener, null, files))
        {
            storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(1), 1));
            for (uint i = 1; i <= 500; i++)
            {
                storage.Execute(new ZabEffect.Append(Range(1, i, i, size: 1000), i + 1));
            }

            // An effect above the limit is accepted if nothing else is queued.
            storage.Execute(new ZabEffect.Append(Range(1, 501, 501, size: 100_000), 502));
        }

        Assert.Equal(502, recordingStorageListener.Durable);
    }

    /// <summary>Whether the server must continue after a failure of this call. A snapshot is not essential while it is still a temporary file.</summary>
    private static bool MustSurvive(string call) =>
        call.EndsWith(" snapshot.tmp", StringComparison.Ordinal) && !call.Contains(" rename ", StringComparison.Ordinal) && !call.Contains(" delete ", StringComparison.Ordinal);

    /// <summary>
    /// Whether the server may continue after a failure of this call. It may also stop: a preallocated file keeps its
    /// temporary name at first when the log begins to use it.
    /// </summary>
    private static bool MaySurvive(string call) => MustSurvive(call) || call.EndsWith(" spare.tmp", StringComparison.Ordinal) || call.EndsWith(" ballast.tmp", StringComparison.Ordinal)
        || (call.EndsWith(" acceptedEpoch.tmp", StringComparison.Ordinal) && !call.Contains(" rename ", StringComparison.Ordinal));

    /// <summary>
    /// Whether the call is the deletion of preallocated space, the last step of closing. By then everything is durable and marked as
    /// such, and the next start deletes the remaining file. The number of calls before this one depends on how often the log was idle.
    /// </summary>
    private static bool IsFinalCleanup(string call, SimFileSystem files) =>
        (call.EndsWith(" delete spare.tmp", StringComparison.Ordinal) || call.EndsWith(" delete ballast.tmp", StringComparison.Ordinal)) && files.Trace[^1] == call;

    private static async Task<bool> RunAsync(SimFileSystem files, RecordingStorageListener recordingStorageListener, int at, string? error)
    {
        ReplicaStorage storage;
        try
        {
            storage = ReplicaStorage.Open(Options with { IdleMarkAfter = 1 }, new FakeState(), recordingStorageListener, null, files);
        }
        catch (StorageException e)
        {
            throw new InvalidOperationException("the disk was sound", e);
        }

        files.InjectFault(new SimFault(at, error));
        storage.Execute(new ZabEffect.WriteAcceptedEpoch(new Epoch(9), 1));
        var state = new FakeState();
        for (uint i = 0; i < 20; i++)
        {
            var txns = Range(1, (i * 3) + 1, (i * 3) + 3, size: 600);
            storage.Execute(new ZabEffect.Append(txns, i + 2));
            txns.ForEach(state.Apply);
            if (i % 5 == 4)
            {
                var snapshot = storage.BeginSnapshot(state.LastApplied);
                _ = await snapshot.AppendAsync(state.Slices(100)[0]) && await snapshot.CompleteAsync();
            }
        }

        try
        {
            await storage.DisposeAsync();
        }
        catch (SimulatedCrashException)
        {
        }

        return files.FaultTriggered;
    }

    private static void VerifyConfirmed(SimFileSystem files, long durable)
    {
        files.KillProcess();
        using var storageHarness = Open(files);
        Assert.True(storageHarness.History.LastLogged.Counter >= Math.Max(0, durable - 1) * 3, $"{storageHarness.History.LastLogged} but token {durable} was confirmed");
        Assert.Equal(storageHarness.History.LastLogged.Counter, (uint)storageHarness.State.Applied.Count);
        Assert.Equal(durable >= 1 ? 9 : storageHarness.History.AcceptedEpoch.Value, storageHarness.History.AcceptedEpoch.Value);
    }
}

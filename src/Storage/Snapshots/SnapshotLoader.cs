using System.Collections.Concurrent;
using System.Runtime.ExceptionServices;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Storage.Snapshots;

/// <summary>Passes the slices of a snapshot to a state. A large snapshot is loaded by two threads: the caller's thread reads and begins each slice, and the second one finishes it.</summary>
internal sealed class SnapshotLoader(SnapshotFileReader reader, IStateWriter writer)
{
    /// <summary>For a smaller file, a second thread saves less than some milliseconds.</summary>
    public const long LargeSnapshot = 4 << 20;

    /// <summary>The number of slices that may wait for the second thread. That thread works in bursts, which must not stop the first one.</summary>
    private const int MaxWaitingSlices = 24;

    private volatile ExceptionDispatchInfo? _failure;
    private long _failureOffset;

    /// <summary>The position in the file of the slice that the state has rejected.</summary>
    public long Offset { get; private set; } = reader.Offset;

    /// <summary>Passes all slices. No other thread uses the reader or the state after the method has returned or thrown.</summary>
    /// <exception cref="StorageCorruptException">A block is damaged or missing.</exception>
    /// <exception cref="FormatException">The state rejects the slice at <see cref="Offset"/>.</exception>
    public void Load()
    {
        writer.Expect(reader.Length);
        if (reader.Length >= LargeSnapshot)
        {
            LoadWithTwoThreads();
            return;
        }

        for (; reader.TryReadSlice(out var slice); Offset = reader.Offset)
        {
            writer.Write(slice);
        }
    }

    private void LoadWithTwoThreads()
    {
        using var waiting = new BlockingCollection<(Action Finish, long Offset)>(MaxWaitingSlices);
        var helper = new Thread(() => FinishSlices(waiting)) { IsBackground = true, Name = "GK Snapshot" };
        helper.Start();
        try
        {
            for (; _failure is null && reader.TryReadSlice(out var slice); Offset = reader.Offset)
            {
                if (writer.BeginWrite(slice) is { } finish)
                {
                    waiting.Add((finish, Offset));
                }
            }
        }
        finally
        {
            waiting.CompleteAdding();
            helper.Join();
        }

        if (_failure is { } failure)
        {
            Offset = _failureOffset;
            failure.Throw();
        }
    }

    private void FinishSlices(BlockingCollection<(Action Finish, long Offset)> waiting)
    {
        // After a failure the queue is still drained, because the other thread blocks while it is full.
        foreach (var (finish, offset) in waiting.GetConsumingEnumerable().Where(_ => _failure is null))
        {
            try
            {
                finish();
            }
            catch (Exception e)
            {
                (_failureOffset, _failure) = (offset, ExceptionDispatchInfo.Capture(e));
            }
        }
    }
}

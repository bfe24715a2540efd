using System.Collections.Concurrent;
using System.Runtime.ExceptionServices;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Storage.Snapshots;

/// <summary>
/// Loads the slices of a snapshot into a state. A large snapshot is loaded by two threads. The caller's thread reads each slice and passes it to
/// <see cref="IStateWriter.BeginWrite"/>, and a second thread runs the remaining work that this method returns.
/// </summary>
internal sealed class SnapshotLoader(SnapshotFileReader reader, IStateWriter writer)
{
    /// <summary>The minimum file size in bytes for which a second thread is used. For a smaller file it would save only a few milliseconds at most.</summary>
    public const long LargeSnapshot = 4 << 20;

    /// <summary>
    /// The number of slices that may wait for the second thread. That thread works in bursts, and the reading thread should not block during a burst.
    /// </summary>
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

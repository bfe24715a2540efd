using System.Buffers;
using System.Runtime.ExceptionServices;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Storage.Snapshots;

/// <summary>
/// Passes the slices of a snapshot to a state. A large snapshot is loaded by two threads in lockstep: while the caller's thread begins a slice, the second one finishes the previous slice and reads the next.
/// </summary>
internal sealed class SnapshotLoader(SnapshotFileReader reader, IStateWriter writer)
{
    /// <summary>For a smaller file, a second thread saves less than some milliseconds.</summary>
    public const long LargeSnapshot = 4 << 20;

    private ArrayBufferWriter<byte> _next = new();
    private bool _hasNext;
    private Action? _unfinished;
    private ExceptionDispatchInfo? _failure;
    private bool _hasEnded;

    /// <summary>The position in the file of the slice that the state has received last.</summary>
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
        FinishAndRead();
        using var step = new Barrier(2);
        var helper = new Thread(() => Help(step)) { IsBackground = true, Name = "GK Snapshot" };
        helper.Start();
        try
        {
            var current = new ArrayBufferWriter<byte>();
            while (_hasNext)
            {
                (current, _next) = (_next, current);
                var end = reader.Offset;
                step.SignalAndWait();
                Action? unfinished;
                try
                {
                    unfinished = writer.BeginWrite(current.WrittenMemory);
                }
                finally
                {
                    step.SignalAndWait();
                }

                _failure?.Throw();
                (_unfinished, Offset) = (unfinished, end);
            }
        }
        finally
        {
            _hasEnded = true;
            step.SignalAndWait();
            helper.Join();
        }

        _unfinished?.Invoke();
    }

    private void Help(Barrier step)
    {
        for (step.SignalAndWait(); !_hasEnded; step.SignalAndWait())
        {
            try
            {
                FinishAndRead();
            }
            catch (Exception e)
            {
                _failure = ExceptionDispatchInfo.Capture(e);
            }

            step.SignalAndWait();
        }
    }

    /// <summary>Finishes the previous slice, and reads the next one into its buffer.</summary>
    private void FinishAndRead()
    {
        _unfinished?.Invoke();
        _next.ResetWrittenCount();
        _hasNext = reader.TryReadSlice(out var slice);
        slice.CopyTo(_next.GetSpan(slice.Length));
        _next.Advance(slice.Length);
    }
}

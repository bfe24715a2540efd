using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Storage;

namespace GrainKeeper.Grains.Replica;

/// <summary>Writes the chunks of the replica's own snapshot, one at a time, concurrently with the event loop.</summary>
/// <param name="storage">The replica's storage.</param>
/// <param name="done">Called when a chunk is written and the next chunk may follow; for the last chunk, only when the snapshot is durable or abandoned. The argument is true if the snapshot is abandoned.</param>
/// <param name="failed">Receives a failure.</param>
/// <param name="isDiskShort">Whether the disk is nearly full. Then the writer does not pause between chunks, because the growing log would take the space that the snapshot needs.</param>
/// <param name="time">Measures the chunks and the pauses between them.</param>
internal sealed class SnapshotChunkWriter(ReplicaStorage storage, Action<bool> done, Action<Exception> failed, Func<bool> isDiskShort, TimeProvider time)
{
    /// <summary>The pause after a chunk is this many times as long as it took to copy and write the chunk, so the writer is busy for 3 % of the time.</summary>
    private const int PauseFactor = 32;

    /// <summary>Limits the pause after a chunk that was delayed by something else.</summary>
    private static readonly TimeSpan MaxPause = TimeSpan.FromMilliseconds(200);

    private SnapshotWriter? _writer;
    private long _began;
    private long _chunkBegan;
    private bool _abandoned;

    /// <summary>Starts to write a chunk. The core provides the next one, of this snapshot or another, only after this one is written.</summary>
    public void Write(ReplicaEffect.SnapshotChunk chunk)
    {
        if (_writer is null)
        {
            _writer = storage.BeginSnapshot(chunk.Zxid);
            _began = _chunkBegan = time.GetTimestamp();
        }

        _ = WriteAsync(_writer, chunk);
    }

    private async Task WriteAsync(SnapshotWriter writer, ReplicaEffect.SnapshotChunk chunk)
    {
        try
        {
            // Storage may abandon a snapshot, because the log was truncated or a leader's state has arrived. The remaining chunks are still taken from the core, because the core would otherwise wait forever.
            _abandoned = _abandoned || !await writer.AppendAsync(chunk.Data);
            if (!chunk.Last)
            {
                if (chunk.MayPause && !_abandoned && !isDiskShort())
                {
                    var pause = PauseFactor * time.GetElapsedTime(_chunkBegan);
                    await Task.Delay(pause < MaxPause ? pause : MaxPause, time);
                }

                _chunkBegan = time.GetTimestamp();
                done(_abandoned);
                return;
            }

            _writer = null;
            var isComplete = !_abandoned && await writer.CompleteAsync();
            if (isComplete)
            {
                GrainKeeperMetrics.SnapshotWritten(time.GetElapsedTime(_began));
            }

            _abandoned = false;
            done(!isComplete);
        }
        catch (Exception error)
        {
            failed(error);
        }
    }
}

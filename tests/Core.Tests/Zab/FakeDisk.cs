using System.Buffers;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>A replica's disk under the control of a test. Effects wait in a queue until they are flushed, in order. A crash loses the waiting effects.</summary>
internal sealed class FakeDisk
{
    private readonly Queue<ZabEffect> _queue = new();
    private readonly DiskImageWriter _writer = new();
    private (SnapshotFile? File, List<Txn> Txns) _snapshot = (null, []);

    public DiskImage Image => _writer.Image;

    /// <summary>The content of the snapshot. Because it is fuzzy, it may contain transactions after its zxid.</summary>
    public List<Txn> Snapshot => SnapshotOf(Image);

    public IReadOnlyList<Txn> Log => Image.Log;

    public int Waiting => _queue.Count;

    public Zxid Last => Image.Last;

    /// <summary>
    /// Whether the disk has the transaction when the server starts: in the fuzzy snapshot or in the log. Data that the disk had when it was damaged
    /// counts too, because it was durable when it was acknowledged.
    /// </summary>
    public bool Contains(Txn txn) => Holds(Image, txn) || (Image.Lost is { } lost && Holds(lost, txn));

    public static bool Same(Txn a, Txn b) => a.Zxid == b.Zxid && a.Kind == b.Kind && a.Payload.Span.SequenceEqual(b.Payload.Span);

    public void Seed(Epoch epoch, params Txn[] log)
    {
        Image.AcceptedEpoch = Image.CurrentEpoch = epoch;
        Image.HistoryId = TestOptions.Shipped.NewHistoryId;
        Array.ForEach(log, Image.Append);
    }

    /// <summary>Replaces the beginning of the log by a snapshot, as a purge does.</summary>
    public void Purge(Zxid upTo)
    {
        var state = new ArrayBufferWriter<byte>();
        foreach (var txn in Snapshot.Where(t => t.Zxid <= Image.LogStart).Concat(Log.Where(t => t.Zxid <= upTo)))
        {
            TxnText.Write(state, txn);
        }

        Assert.True(Image.AddSnapshot(new SnapshotFile(upTo, [state.WrittenMemory]), keep: 1));
    }

    public void Accept(ZabEffect effect) => _queue.Enqueue(effect);

    /// <summary>Makes the next effects durable.</summary>
    /// <returns>The token to confirm, or null.</returns>
    public long? Flush(int effects = int.MaxValue)
    {
        long? token = null;
        for (; effects > 0 && _queue.TryDequeue(out var next); effects--)
        {
            token = _writer.Write(next) ?? token;
        }

        return token;
    }

    /// <summary>Simulates a power failure after some of the waiting effects.</summary>
    public void Crash(int survivors)
    {
        Flush(survivors);
        _queue.Clear();
        _writer.Forget();
    }

    public RecoveredHistory Recover(int recent) => DiskImageRecovery.Begin(Image, recent);

    private bool Holds(DiskImage image, Txn txn) =>
        txn.Zxid <= image.LogStart ? SnapshotOf(image).Exists(t => Same(t, txn)) : image.Log.Any(t => Same(t, txn));

    private List<Txn> SnapshotOf(DiskImage image)
    {
        var file = image.Snapshots is [.., var newest] ? newest : null;
        if (file != _snapshot.File)
        {
            _snapshot = (file, file is null ? [] : TxnText.ReadAll([.. file.Chunks.SelectMany(c => c.ToArray())]));
        }

        return _snapshot.Txns;
    }
}

using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Builds a copy of the other ensemble's state in memory. The slices are fuzzy, so the copy also needs the transactions
/// that were committed while they were read. Only then does it replace the files, which stay consistent at all times.
/// </summary>
internal sealed class StagedCopy
{
    private const int SliceBytes = 256 * 1024;
    private const int BytesOfStep = 4 * SliceBytes;

    private readonly ReplicaState _state = new();
    private IStateWriter? _writer;
    private IStateReader? _reader;

    public StagedCopy() => _writer = _state.BeginRestore();

    /// <summary>After <see cref="EndSlices"/>: the last transaction that the copy has completely.</summary>
    public Zxid Last => _state.LastApplied;

    /// <summary>Whether the copy is the state after <see cref="Last"/>, without parts of later transactions.</summary>
    public bool IsExact => _writer is null && _state.Tree.IsExact;

    /// <exception cref="FormatException">The slice is malformed.</exception>
    public void AddSlice(ReadOnlyMemory<byte> slice) => _writer!.Write(slice.Span);

    /// <exception cref="FormatException">Slices are missing.</exception>
    public void EndSlices(Zxid zxid)
    {
        _writer!.Complete(zxid);
        _writer = null;
    }

    /// <exception cref="FormatException">The transaction is malformed, or is not the next one.</exception>
    public void Apply(Txn txn) => _state.Replay(Last.IsDirectlyBefore(txn.Zxid)
        ? txn
        : throw new FormatException($"transaction {txn.Zxid} was sent after {Last}"));

    /// <summary>Writes the next part to the disk. With the last one, the copy replaces the replica's state.</summary>
    /// <returns>Whether that was the last part.</returns>
    public bool Store(ZabPeer peer, ReplicaState target, List<Effect> effects)
    {
        if (_reader is null)
        {
            _reader = _state.OpenState();
            peer.StoreCopiedState(Last, effects);
        }

        for (var bytes = 0; bytes < BytesOfStep;)
        {
            var slice = new ArrayBufferWriter<byte>();
            var hasMore = _reader.ReadNext(slice, SliceBytes);
            bytes += slice.WrittenCount;
            effects.Add(new ZabEffect.SnapshotInstallChunk(slice.WrittenMemory));
            if (!hasMore)
            {
                peer.CompleteCopiedState(_ => target.Replace(_state), effects);
                return true;
            }
        }

        return false;
    }
}

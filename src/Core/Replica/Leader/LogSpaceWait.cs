using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Leader;

/// <summary>
/// Decides whether a write waits for space in the log. Clients can fill a small disk faster than the servers take
/// snapshots and delete old segments, and their writes must not be refused for that. If a wait times out, the disks are
/// really full: no write waits again until there has been space.
/// </summary>
/// <param name="capacity">The servers' capacity.</param>
/// <param name="state">The tree, whose snapshot needs space too.</param>
internal sealed class LogSpaceWait(DataCapacityTracker capacity, ReplicaState state)
{
    /// <summary>If clients have written fewer bytes, their writes have not caused the shortage.</summary>
    public const int MinWritten = 256 * 1024;

    /// <summary>The most bytes that are kept free for a snapshot. A larger one takes longer than writes wait.</summary>
    private const long MaxSnapshotBytes = 128L << 20;

    /// <summary>Ephemeral nodes may take only the log's capacity divided by this number.</summary>
    private const int Copies = 4;

    private long _written;
    private long _awaited = long.MaxValue;

    /// <summary>Whether a request must wait.</summary>
    /// <param name="request">The request.</param>
    /// <param name="isOutOfTime">Whether it cannot wait any longer.</param>
    public bool MustWait(in WriteRequest request, bool isOutOfTime)
    {
        if (request.Type == OpCode.Delete || !WriteRequestFormat.IsWrite(request.Type))
        {
            return false;
        }

        var bytes = (long)request.Body.Length + DataTree.BytesOfNode;
        var tree = state.Tree.DataBytes + ((long)state.Tree.Count * DataTree.BytesOfNode);
        var needed = (Copies * bytes) + Math.Min(2 * tree, MaxSnapshotBytes);
        if (capacity.Available.Log >= needed)
        {
            _written += bytes;
            return false;
        }

        if (_written < MinWritten || (request.Type == OpCode.Multi && OnlyDeletes(request.Body.Span)))
        {
            return false;
        }

        (_written, _awaited) = isOutOfTime ? (0, long.MinValue) : (_written, Math.Min(_awaited, needed));
        return !isOutOfTime;
    }

    /// <summary>Returns true once when waiting writes may continue.</summary>
    public bool TakeEnded()
    {
        var hasEnded = capacity.Available.Log >= _awaited;
        _awaited = hasEnded ? long.MaxValue : _awaited;
        return hasEnded;
    }

    private static bool OnlyDeletes(ReadOnlySpan<byte> multi)
    {
        try
        {
            var reader = new JuteReader(multi);
            while (MultiHeader.Read(ref reader) is { Done: false, Type: var type })
            {
                if (type is not (OpCode.Delete or OpCode.RemoveRecursive or OpCode.TryRemove or OpCode.Check))
                {
                    return false;
                }

                WriteRequestFormat.Skip(type, ref reader);
            }

            return true;
        }
        catch (JuteFormatException)
        {
            return true;
        }
    }
}

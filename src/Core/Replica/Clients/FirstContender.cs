using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Finds the entry that is first in a lock's queue after a release. The event of the release names it to its owner,
/// which then needs no listing. In any unusual queue no entry is named, and the client lists it.
/// </summary>
/// <remarks>
/// The event then ends with an ordinal (int) and the entry's czxid (long). Only sessions that cache replies get these
/// fields.
/// </remarks>
internal sealed class FirstContender
{
    /// <summary>Limits the work of one release.</summary>
    public const int MaxEntries = 1_024;

    private NodeRef? _queue;
    private (long Owner, long Czxid) _first;

    /// <summary>Begins the events of a transaction that has deleted one node and done nothing else.</summary>
    public void Begin(NodeRef parent) => _queue = parent;

    /// <summary>Ends these events.</summary>
    public void End() => (_queue, _first) = (null, default);

    /// <summary>Returns the czxid of the first entry if it belongs to the session; otherwise 0.</summary>
    public long OwnedBy(long session)
    {
        if (_queue is { } queue)
        {
            (_queue, _first) = (null, queue.NumChildren is > 0 and <= MaxEntries ? Find(queue) : default);
        }

        return _first.Owner == session ? _first.Czxid : 0;
    }

    private static (long Owner, long Czxid) Find(NodeRef queue)
    {
        var (first, lowest, oldest) = (default((long Owner, long Czxid)), long.MaxValue, long.MaxValue);
        foreach (var entry in queue.Children)
        {
            // A persistent entry may be the barrier of an unfinished commit.
            if (entry.Kind != NodeKind.Ephemeral || NumberOf(entry.Name) is not { } number || number == lowest)
            {
                return default;
            }

            var czxid = entry.Stat.Czxid;
            (first, lowest) = number < lowest ? ((entry.EphemeralOwner, czxid), number) : (first, lowest);
            oldest = Math.Min(oldest, czxid);
        }

        // The two orders differ after an overflow, and if a holder has given its number to another entry.
        return first.Czxid == oldest ? first : default;
    }

    private static long? NumberOf(ReadOnlySpan<byte> name) =>
        name.StartsWith("_c_"u8) && LockQueue.IsEntry(name, isEphemeral: true, out var number) && number >= 0
            ? number
            : null;
}

namespace GrainKeeper.Client;

/// <summary>
/// A position among all watch events of a tree. A watch can resume there after an earlier one ended: on another server, in another session, or after the program has restarted. A zxid alone is the
/// position after all events of that transaction.
/// </summary>
/// <param name="Zxid">The transaction; 0 for the start of the tree.</param>
/// <param name="Index">The last event of the transaction that was already processed, from 1; the largest int for all.</param>
public readonly record struct WatchPosition(long Zxid, int Index = int.MaxValue)
{
    /// <summary>Returns the position after all events of a transaction.</summary>
    /// <param name="zxid">The transaction.</param>
    public static implicit operator WatchPosition(long zxid) => new(zxid);

    /// <summary>Returns the position after all events of a transaction.</summary>
    /// <param name="zxid">The transaction.</param>
    public static WatchPosition FromInt64(long zxid) => zxid;
}

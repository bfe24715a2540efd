namespace GrainKeeper.Core.AtomicCommit;

/// <summary>Allocates the ids for one incarnation of a coordinator.</summary>
/// <param name="home">The name of the coordinator's tree.</param>
/// <param name="incarnation">
/// The incarnation, which is greater than every earlier one, for example the epoch of the home tree's leader.
/// </param>
/// <param name="first">
/// The sequence number before the first id. If a tree is created again under the same name, its incarnations are
/// numbered from the start again. It must then use a distant range of sequence numbers.
/// </param>
internal sealed class TransactionIdSequence(string home, long incarnation, long first = 0)
{
    private readonly long _first = first;
    private long _last = first;

    /// <summary>Allocates the next id.</summary>
    /// <exception cref="FormatException">Home or incarnation are out of range.</exception>
    public TransactionId Next() => new TransactionId(home, incarnation, checked(++_last)).Demand();

    /// <summary>
    /// Whether this incarnation has allocated the id, and therefore may begin the transaction. The caller must remember
    /// which transactions have begun.
    /// </summary>
    public bool MayBegin(TransactionId id) =>
        id.Home == home && id.Incarnation == incarnation && id.Sequence > _first && id.Sequence <= _last;

    /// <summary>Whether an id is of this tree, and not of a deleted one with the same name.</summary>
    internal bool IsInRange(TransactionId id) => id.Home == home && id.Sequence - _first is > 0 and < 1L << 40;
}

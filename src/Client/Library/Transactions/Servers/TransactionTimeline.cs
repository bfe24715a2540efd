using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>All events of a transaction that the servers have recorded.</summary>
/// <param name="Id">The transaction.</param>
/// <param name="Lines">Every message, forced write, vote and decision, by time. A message is always listed as received after it was sent, whatever the servers' clocks say.</param>
/// <param name="Problems">Why servers did not answer, by server id. Events that only those servers have recorded are missing.</param>
public sealed record TransactionTimeline(string Id, IReadOnlyList<TransactionLine> Lines, IReadOnlyDictionary<int, string> Problems)
{
    /// <summary>
    /// The parties whose events are incomplete. Servers keep events only in memory, so events are missing if a server has restarted or had no space for more.
    /// </summary>
    public IReadOnlyList<string> Incomplete { get; } = TimelineMerger.IncompleteOf(Lines);
}

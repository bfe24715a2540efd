using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>The transactions that the servers know.</summary>
/// <param name="Transactions">The transactions, unfinished ones first, then oldest first.</param>
/// <param name="Problems">Why servers did not answer, by server id. Information that only those servers have is missing.</param>
public sealed record TransactionList(IReadOnlyList<TransactionInfo> Transactions, IReadOnlyDictionary<int, string> Problems)
{
    /// <summary>
    /// Trees without a known leader, each as reported by the server with the longest log. The parties listed for them come from that log: other servers may know more. No decision is possible in these trees, not even a
    /// manual one, until a majority of servers is available.
    /// </summary>
    public IReadOnlyList<TreeStanding> Leaderless { get; init; } = [];

    /// <summary>Whether the ensemble is a standby. It runs no transactions, and lists what it has copied.</summary>
    public bool IsStandby { get; init; }

    /// <summary>Whether a server has omitted parties because of the limit.</summary>
    public bool IsCut { get; init; }

    /// <summary>Whether all omitted parties are finished.</summary>
    internal bool HasAllUnfinished { get; init; }
}

using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Client.Transactions;

/// <summary>A transaction as the servers list it.</summary>
/// <param name="Id">Its id.</param>
/// <param name="Protocol">The commit protocol; null if no server that answers knows it.</param>
/// <param name="Decision">The decision; null if no server that answers knows one. If the parties disagree, the decision of most parties.</param>
/// <param name="Since">When the first of the parties started.</param>
/// <param name="Participants">The participants, as far as they are known.</param>
/// <param name="Parties">The transaction's parties on all servers that answer: its coordinator, participants, acceptors and Paxos Commit leaders.</param>
public sealed record TransactionInfo(
    string Id, CommitProtocol? Protocol, Decision? Decision, DateTimeOffset Since, IReadOnlyList<string> Participants, IReadOnlyList<TransactionSummary> Parties)
{
    /// <summary>
    /// Whether a participant has voted Yes and does not know the decision. Also true if only acceptors report the
    /// transaction and they know no decision: the acceptors then hold the votes of participants that cannot be reached.
    /// </summary>
    public bool IsInDoubt => TransactionState.IsInDoubt(Parties);

    /// <summary>Whether no party has any work left.</summary>
    public bool IsFinished => TransactionState.IsFinished(Parties);

    /// <summary>Whether two parties have decided differently. Only an administrator can repair such a contradiction.</summary>
    public bool IsContradictory => TransactionState.IsContradictory(Parties);

    internal string State => TransactionState.Of(Parties);

    internal static IReadOnlyList<TransactionInfo> Of(IEnumerable<TransactionSummary> roles) =>
    [
        .. roles.GroupBy(p => p.Transaction, StringComparer.Ordinal)
            .Select(g => new TransactionInfo(
                g.Key,
                g.Max(p => p.Protocol) is > 0 and var protocol ? (CommitProtocol)protocol : null,
                g.Where(p => p.Decision != 0).GroupBy(p => p.Decision).OrderByDescending(d => d.Count()).Select(d => (Decision?)d.Key).FirstOrDefault(),
                DateTimeOffset.FromUnixTimeMilliseconds(g.Min(p => p.Since)),
                g.MaxBy(p => p.Participants.Length)!.Participants,
                [.. g.OrderBy(p => p.Party.StartsWith("coordinator", StringComparison.Ordinal) ? 0 : 1).ThenBy(p => p.Party, StringComparer.Ordinal).ThenBy(p => p.Server)]))
            .OrderBy(t => t.IsFinished)
            .ThenBy(t => t.Since),
    ];
}

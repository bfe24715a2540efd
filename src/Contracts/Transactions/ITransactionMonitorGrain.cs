using GrainKeeper.Common.Transactions;
using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Transactions;

/// <summary>Returns the transactions for which a server hosts roles, or has hosted them. Key: <see cref="ServerGrainKey"/> of the root tree. Read-only; answers on leaders and followers.</summary>
[Alias("gk.ITransactionMonitorGrain")]
internal interface ITransactionMonitorGrain : IGrainWithStringKey
{
    /// <summary>Returns the transaction roles hosted on this server: unfinished ones first, then by age, oldest first.</summary>
    /// <param name="limit">The maximum number to list, 1 to 10,000; other values are clamped.</param>
    [AlwaysInterleave, Alias("ListTransactions")]
    Task<TransactionSummary[]> ListTransactions(int limit);

    /// <summary>Returns the timeline of a transaction as recorded by its roles on this server, while they remember it: grouped by host, in each host's order.</summary>
    /// <param name="query">The transaction.</param>
    [AlwaysInterleave, Alias("ShowTransaction")]
    Task<TransactionLine[]> ShowTransaction(TransactionQuery query);

    /// <summary>
    /// Returns the transactions that trees have prepared and not finished, by tree and id, from this server's copies of the trees. Works on every server, also without a leader. A follower may be slightly behind.
    /// </summary>
    /// <param name="limit">The maximum number to list for each tree, 1 to 10,000; other values are clamped.</param>
    /// <param name="proofs">The administrator's proofs of identity, to include the locked paths; otherwise empty.</param>
    [AlwaysInterleave, Alias("ListInDoubt")]
    Task<InDoubtSummary[]> ListInDoubt(int limit, TransactionProof[] proofs);

    /// <summary>
    /// Returns the roles with pending work, from this server's own copies of the trees' logs. Works on every server, also without a leader. A follower may be slightly behind. Servers of earlier versions do not
    /// implement this method.
    /// </summary>
    /// <param name="limit">The maximum number to list for each tree, 1 to 10,000; other values are clamped.</param>
    /// <param name="proofs">The administrator's proofs of identity, to include the locked paths; otherwise empty.</param>
    [AlwaysInterleave, Alias("ListLogged")]
    Task<LoggedTransactions> ListLogged(int limit, TransactionProof[] proofs);

    /// <summary>Returns all databases configured on this server, by name. Only the server that drives a database, which leads the tree of its records, returns its state.</summary>
    [AlwaysInterleave, Alias("ListDatabases")]
    Task<DatabaseSummary[]> ListDatabases();

    /// <summary>
    /// Returns the ensemble's trees except the root tree, by name. A quorum confirms the leader's list after the call, so every tree created before it is included. Null if this server does not lead the root
    /// tree.
    /// </summary>
    [AlwaysInterleave, Alias("ListTrees")]
    Task<string[]?> ListTrees();
}

/// <summary>A transaction that a tree has prepared and neither applied nor aborted, from a server's copy of the tree. Its paths are locked.</summary>
/// <param name="Transaction">The transaction.</param>
/// <param name="Tree">The tree, which is the participant <c>tree.NAME</c>.</param>
/// <param name="Server">The server that reports it.</param>
/// <param name="Protocol">1 2PC, 2 3PC, 3 Paxos Commit.</param>
/// <param name="Decision">The decision that is being applied, Commit or Abort; empty while the transaction is in doubt.</param>
/// <param name="Participants">The participants.</param>
/// <param name="Paths">The locked paths; only for the administrator, because node names can be confidential.</param>
[GenerateSerializer, Immutable, Alias("gk.InDoubtSummary")]
internal sealed record InDoubtSummary(
    [property: Id(0)] string Transaction,
    [property: Id(1)] string Tree,
    [property: Id(2)] int Server,
    [property: Id(3)] int Protocol,
    [property: Id(4)] string Decision,
    [property: Id(5)] string[] Participants,
    [property: Id(6)] string[] Paths);

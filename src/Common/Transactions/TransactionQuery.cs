using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Common.Transactions;

/// <summary>A query about a transaction. Only the owner of the seal and the administrator receive the reasons of No votes, because these contain names of nodes, keys and values. Other callers receive the votes only.</summary>
/// <param name="Transaction">Its id.</param>
/// <param name="Until">The deadline that was issued with the id; 0 without the seal.</param>
/// <param name="Seal">The seal that was issued with the id; empty for callers that did not allocate it.</param>
/// <param name="Proofs">The caller's proofs of identity; at most <see cref="TransactionProof.MaxCount"/>.</param>
[Immutable, Alias("gk.TransactionQuery")]
internal sealed record TransactionQuery(
    string Transaction,
    long Until,
    byte[] Seal,
    TransactionProof[] Proofs)
{
    /// <summary>Creates a query without a seal and proofs.</summary>
    public static TransactionQuery Of(string transaction) => new(transaction, 0, [], []);
}

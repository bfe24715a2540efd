using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Common.Transactions;

/// <summary>A client's request to run a transaction.</summary>
/// <param name="Transaction">The allocated id.</param>
/// <param name="Protocol">The commit protocol: 1 for 2PC, 2 for 3PC, 3 for Paxos Commit.</param>
/// <param name="Participants">The participants, without duplicates.</param>
/// <param name="Operations">
/// The operations of each participant, in the same order; the participant defines their format. For <c>tree.NAME</c> it is the body of a ZooKeeper multi request: each operation after its header, and the final
/// header. The server adds the identities under which the operations run, from <see cref="Proofs"/>.
/// </param>
/// <param name="Sites">For Paxos Commit: the servers that host the 2F+1 acceptors. Choose an odd number of the servers that were returned with the
/// id, and use the same servers in every submission of that id. Empty for other protocols.</param>
[Immutable, Alias("gk.TransactionSubmission")]
internal sealed record TransactionSubmission(
    string Transaction,
    int Protocol,
    string[] Participants,
    byte[][] Operations,
    int[] Sites)
{
    /// <summary>The maximum time to wait for an outcome in one call, in milliseconds.</summary>
    public const int MaxWait = 20_000;

    /// <summary>The maximum time in ms for which <see cref="Awaited"/> delays the answer to a commit.</summary>
    internal const int MaxApplyWait = 200;

    /// <summary>The caller's proofs of identity, for the ACLs of trees and for participants with restricted access; at most <see cref="TransactionProof.MaxCount"/>. Without any, the caller has the permissions of <c>world</c>.</summary>
    public TransactionProof[] Proofs { get; init; } = [];

    /// <summary>The deadline that was issued with the id.</summary>
    public long Until { get; init; }

    /// <summary>The seal that was issued with the id.</summary>
    public byte[] Seal { get; init; } = [];

    /// <summary>The maximum time that participants wait for locks, in ms, at most 3,600,000; 0 or a value above the servers' own limit selects that limit.</summary>
    public int LockWait { get; init; }

    /// <summary>The maximum time to wait for all votes, in ms, at most 3,600,000; 0 or a value above the servers' own limit selects that limit.</summary>
    public int VoteTimeout { get; init; }

    /// <summary>The caller's tracing span as a W3C <c>traceparent</c>, or null.</summary>
    public string? TraceParent { get; init; }

    /// <summary>The participants that should apply a commit before the answer is sent.</summary>
    public string[] Awaited { get; init; } = [];
}

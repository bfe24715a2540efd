using GrainKeeper.Common.Migration;
using GrainKeeper.Contracts.Transactions;
using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Administration;

/// <summary>
/// Operations by which administrators change one of a server's trees. Key: <see cref="ServerGrainKey"/>. Each call carries proofs of identity and requires the permission to change the ensemble's servers. Servers of
/// earlier versions do not implement this interface.
/// </summary>
[Alias("gk.ITreeAdministrationGrain")]
internal interface ITreeAdministrationGrain : IGrainWithStringKey
{
    /// <summary>Transfers the tree's leadership to another server. Works only on the current leader.</summary>
    [AlwaysInterleave, Alias("HandOver")]
    Task<LeadershipTransferResponse> HandOver(LeadershipTransferRequest request);

    /// <summary>Suspends leader balancing for a while, because an administrator has placed a leader.</summary>
    [AlwaysInterleave, Alias("KeepLeaders")]
    Task KeepLeaders(TransactionProof[] proofs);

    /// <summary>Finds a consistent cut of several trees: the last transaction of each at one moment. Pauses their writes for it. Any server can run it.</summary>
    /// <param name="trees">The trees, at most 10,000.</param>
    /// <param name="proofs">The caller's proofs of identity.</param>
    [AlwaysInterleave, Alias("FindMoment")]
    Task<ConsistentCutResponse> FindMoment(string[] trees, TransactionProof[] proofs);

    /// <summary>Pauses the tree's writes for at most one second, if this server leads it, and returns the tree's state once all earlier writes are committed.</summary>
    [AlwaysInterleave, Alias("PauseWrites")]
    Task<WritePauseResponse> PauseWrites(WritePauseRequest request);

    /// <summary>Resumes writes.</summary>
    /// <param name="pause">The pause's number, known only to the caller that started it.</param>
    /// <returns>Whether the pause has lasted until now and this server has led the tree throughout, as confirmed by a quorum.</returns>
    [AlwaysInterleave, Alias("ResumeWrites")]
    Task<bool> ResumeWrites(long pause);

    /// <summary>Begins, continues or ends a migration from ZooKeeper, and returns its status on this server. Only for the root tree.</summary>
    [AlwaysInterleave, Alias("Migrate")]
    Task<MigrationStatus> Migrate(MigrationRequest request);

    /// <summary>Changes the state of an active/standby pair of ensembles, or returns that state as this server knows it.</summary>
    /// <param name="request">An encoded <see cref="Common.Standby.StandbyRequest"/>.</param>
    /// <returns>An encoded <see cref="Common.Standby.StandbyReport"/>.</returns>
    [AlwaysInterleave, Alias("ManageStandby")]
    Task<byte[]> ManageStandby(byte[] request);

    /// <summary>Answers a request from the other ensemble of an active/standby pair. The request is signed with the key that both ensembles share.</summary>
    [AlwaysInterleave, Alias("AskStandby")]
    Task<byte[]> AskStandby(byte[] question);

    /// <summary>Passes an order of <c>gk recover</c> or <c>gk init</c> to this server's replica.</summary>
    /// <param name="order">The encoded order.</param>
    /// <param name="signature">Its signature with the ensemble's secret, which replaces the proofs; or empty.</param>
    /// <param name="proofs">The caller's proofs of identity.</param>
    /// <returns>The reason for a refusal in UTF-8; otherwise empty.</returns>
    [AlwaysInterleave, Alias("Recover")]
    Task<byte[]> Recover(byte[] order, byte[] signature, TransactionProof[] proofs);
}

/// <summary>A request to transfer a tree's leadership.</summary>
/// <param name="Successor">The server that should lead; null selects the one that leads the fewest trees.</param>
/// <param name="Proofs">The caller's proofs of identity.</param>
[GenerateSerializer, Immutable, Alias("gk.HandOverRequest")]
internal sealed record LeadershipTransferRequest([property: Id(0)] int? Successor, [property: Id(1)] TransactionProof[] Proofs);

/// <summary>The result of a request to transfer a tree's leadership.</summary>
/// <param name="Successor">The new leader; null if leadership does not change.</param>
/// <param name="Leader">If the called server does not lead the tree: the leader that it knows. Null if it leads, or knows no leader.</param>
/// <param name="Reason">Why leadership does not change; empty if it does.</param>
[GenerateSerializer, Immutable, Alias("gk.HandOverAnswer")]
internal sealed record LeadershipTransferResponse([property: Id(0)] int? Successor, [property: Id(1)] int? Leader, [property: Id(2)] string Reason);

/// <summary>A consistent cut of several trees.</summary>
/// <param name="Zxids">The last transaction of each tree in the cut, in the order of the request; empty if no cut was found.</param>
/// <param name="Reason">Why no cut was found; empty if one was.</param>
[GenerateSerializer, Immutable, Alias("gk.MomentAnswer")]
internal sealed record ConsistentCutResponse([property: Id(0)] long[] Zxids, [property: Id(1)] string Reason);

/// <summary>A request to pause a tree's writes, or to query the tree during a pause.</summary>
/// <param name="PauseId">The pause's number, not 0.</param>
/// <param name="StartsPause">True starts the pause; false only queries the tree.</param>
/// <param name="QueriedTransactions">The ids of additional distributed transactions whose state the answer must include.</param>
/// <param name="Proofs">The caller's proofs of identity.</param>
[GenerateSerializer, Immutable, Alias("gk.PauseRequest")]
internal sealed record WritePauseRequest(
    [property: Id(0)] long PauseId,
    [property: Id(1)] bool StartsPause,
    [property: Id(2)] string[] QueriedTransactions,
    [property: Id(3)] TransactionProof[] Proofs)
{
    /// <summary>
    /// Prepares the pause: new transactions over grains wait, and the call returns when the running ones have ended.
    /// </summary>
    [Id(4)]
    public bool DrainsGrains { get; init; }
}

/// <summary>The state of a tree while its writes are paused.</summary>
/// <param name="Epoch">The epoch of the leader.</param>
/// <param name="LastChange">The last transaction that may have changed nodes.</param>
/// <param name="Transactions">The distributed transactions that the tree has voted for and not finished, and those that the request has named.</param>
/// <param name="Reason">Why the tree is not paused; empty if it is.</param>
[GenerateSerializer, Immutable, Alias("gk.PauseAnswer")]
internal sealed record WritePauseResponse([property: Id(0)] int Epoch, [property: Id(1)] long LastChange, [property: Id(2)] PausedTreeTransaction[] Transactions, [property: Id(3)] string Reason);

/// <summary>The state of a distributed transaction (an atomic commit) in a paused tree.</summary>
/// <param name="Transaction">Its id.</param>
/// <param name="IsOpen">Whether the tree has voted for it and has neither applied nor aborted it.</param>
/// <param name="IsCommitted">Whether the tree's records contain its commit.</param>
/// <param name="Protocol">1 2PC, 2 3PC, 3 Paxos Commit; 0 if unknown.</param>
[GenerateSerializer, Immutable, Alias("gk.PausedParty")]
internal sealed record PausedTreeTransaction([property: Id(0)] string Transaction, [property: Id(1)] bool IsOpen, [property: Id(2)] bool IsCommitted, [property: Id(3)] int Protocol);

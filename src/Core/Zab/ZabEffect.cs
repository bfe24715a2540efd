using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// An effect of <see cref="ZabPeer"/>, which its host must carry out. Disk effects have increasing tokens and are carried out in order. When one is
/// durable, the host confirms it by <see cref="ZabInput.Persisted"/>, which also confirms all earlier ones. A disk effect that fails ends the server.
/// </summary>
internal abstract record ZabEffect : Effect
{
    private ZabEffect()
    {
    }

    /// <summary>Sends a message to a peer, in order and at most once. The host must report a loss as <see cref="ZabInput.PeerLost"/>.</summary>
    /// <param name="To">The peer.</param>
    /// <param name="Envelope">The message.</param>
    public sealed record Send(ServerId To, ZabEnvelope Envelope) : ZabEffect;

    /// <summary>Appends transactions to the log.</summary>
    /// <param name="Txns">At least one, in order, directly after the last transaction of the log.</param>
    /// <param name="Token">The token to confirm.</param>
    public sealed record Append(IReadOnlyList<Txn> Txns, long Token) : ZabEffect;

    /// <summary>Truncates the log after a zxid, and deletes every snapshot that began after it, so that the truncated transactions never return. The host confirms only after both.</summary>
    /// <param name="KeepUpTo">The last zxid to keep.</param>
    /// <param name="Token">The token to confirm.</param>
    public sealed record TruncateLog(Zxid KeepUpTo, long Token) : ZabEffect;

    /// <summary>Replaces the file of the accepted epoch.</summary>
    /// <param name="Epoch">The epoch.</param>
    /// <param name="Token">The token to confirm.</param>
    public sealed record WriteAcceptedEpoch(Epoch Epoch, long Token) : ZabEffect;

    /// <summary>Replaces the file of the current epoch, after all earlier disk effects are durable.</summary>
    /// <param name="Epoch">The epoch.</param>
    /// <param name="Token">The token to confirm.</param>
    public sealed record WriteCurrentEpoch(Epoch Epoch, long Token) : ZabEffect;

    /// <summary>Replaces the file with the identity of the history.</summary>
    /// <param name="Id">The identity.</param>
    /// <param name="Token">The token to confirm.</param>
    public sealed record WriteHistoryId(HistoryId Id, long Token) : ZabEffect;

    /// <summary>Store the last loss durably, after all earlier disk effects.</summary>
    /// <param name="Loss">The record.</param>
    /// <param name="Token">The token.</param>
    internal sealed record WriteLoss(LossRecord Loss, long Token) : ZabEffect;

    /// <summary>
    /// Reports at each heartbeat that this elected leader waits for more voters than a quorum, because some have no
    /// data.
    /// </summary>
    /// <param name="Reason">The servers and the remedy, for the server's log.</param>
    /// <param name="Witness">
    /// The witness, if only it is missing. The host asks for its status, and passes
    /// <see cref="ZabInput.WitnessIsEmpty"/> if it answers that its history is lost.
    /// </param>
    /// <param name="Epoch">The epoch that this leader proposes.</param>
    public sealed record VotersAwaited(string Reason, ServerId? Witness, Epoch Epoch) : ZabEffect;

    /// <summary>Starts to write a state from the leader, beside the present data.</summary>
    /// <param name="Zxid">The zxid after which the log will continue.</param>
    public sealed record BeginSnapshotInstall(Zxid Zxid) : ZabEffect;

    /// <summary>Writes the next part of that state.</summary>
    /// <param name="Data">The bytes.</param>
    public sealed record SnapshotInstallChunk(ReadOnlyMemory<byte> Data) : ZabEffect;

    /// <summary>Completes the state: the host atomically makes it the state to start from and deletes the whole log before it.</summary>
    /// <param name="Zxid">The same as in <see cref="BeginSnapshotInstall"/>.</param>
    /// <param name="Token">The token to confirm.</param>
    public sealed record CommitSnapshotInstall(Zxid Zxid, long Token) : ZabEffect;

    /// <summary>Deletes the incomplete state, which will not be completed.</summary>
    public sealed record AbandonSnapshotInstall : ZabEffect;

    /// <summary>
    /// Reads durable transactions. The host answers by <see cref="ZabInput.LogRead"/>, with an empty list if the range contains none. The leader also
    /// uses this to check whether a transaction exists.
    /// </summary>
    /// <param name="RequestId">The id for the answer. Negative ids belong to the surrounding replica, not to ZAB.</param>
    /// <param name="After">Read transactions with a greater zxid …</param>
    /// <param name="UpTo">… up to this one.</param>
    /// <param name="MaxBytes">Stop after about this many bytes, but return at least one transaction.</param>
    public sealed record ReadLog(long RequestId, Zxid After, Zxid UpTo, int MaxBytes) : ZabEffect;

    /// <summary>
    /// Rebuilds the core, because its memory is ahead of the truncated log. After all earlier disk effects, the host loads snapshot and log again and
    /// builds a new core from them. The old core accepts no further input.
    /// </summary>
    /// <param name="Reason">The reason, for the server's log.</param>
    public sealed record Restart(string Reason) : ZabEffect;

    /// <summary>
    /// A peer has broken the protocol, and its channel is closed. The host must log and count this: the peer runs other software, or one of the two servers has a defect.
    /// </summary>
    /// <param name="Peer">The peer.</param>
    /// <param name="Problem">What is wrong.</param>
    public sealed record PeerProtocolViolation(ServerId Peer, string Problem) : ZabEffect;

    /// <summary>Reports a change of role or phase. On <see cref="ReplicaRole.Looking"/> the host starts an election with the given history.</summary>
    /// <param name="Role">The role.</param>
    /// <param name="Phase">The phase.</param>
    /// <param name="Leader">The leader, or null while looking.</param>
    /// <param name="CurrentEpoch">The current epoch.</param>
    /// <param name="LastLogged">The last zxid of the log.</param>
    /// <param name="Reason">The reason, for the server's log.</param>
    /// <param name="FailedToLead">
    /// Whether another server should lead: this one is shutting down, or could not synchronize a connected quorum.
    /// </param>
    public sealed record RoleChanged(
        ReplicaRole Role, ZabPhase Phase, ServerId? Leader, Epoch CurrentEpoch, Zxid LastLogged, string Reason,
        bool FailedToLead = false) : ZabEffect
    {
        /// <summary>Whether a leadership has ended while it waited for more voters than a quorum.</summary>
        public bool AwaitedVoters { get; init; }

        /// <summary>Whether a leadership has ended, and a configuration in the log needs this server's vote.</summary>
        public bool IsNeeded { get; init; }

        /// <summary>
        /// Whether this server's history has another origin, or its state has diverged. The server takes no further
        /// part in the tree, and <see cref="Reason"/> has the remedy.
        /// </summary>
        public bool IsExcluded => Condition is ReplicaCondition.Foreign or ReplicaCondition.Diverged;

        /// <summary>The condition of this server's data.</summary>
        public ReplicaCondition Condition { get; init; }

        /// <summary>For a foreign replica: what the host must store as <see cref="RecoveredHistory.Rivals"/>.</summary>
        public IReadOnlyList<StoredRival> Rivals { get; init; } = [];

        /// <summary>
        /// Whether this looking server's disk hangs. It takes no part in elections until a further change reports that
        /// the disk works.
        /// </summary>
        public bool DiskHangs { get; init; }

        /// <summary>The elected server that this server has tried to follow without an answer, or null.</summary>
        public ServerId? UnresponsiveLeader { get; init; }

        /// <summary>The serving leader that has refused this server because it has another history, or null.</summary>
        public ServerId? ForeignLeader { get; init; }
    }
}

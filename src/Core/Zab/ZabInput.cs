using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>An input of <see cref="ZabPeer"/>.</summary>
internal abstract record ZabInput
{
    private ZabInput()
    {
    }

    /// <summary>The election has chosen a leader.</summary>
    /// <param name="Leader">The leader, which may be this server.</param>
    public sealed record Elected(ServerId Leader) : ZabInput;

    /// <summary>The host has found a leader that serves. A server that has lost its history may follow only such a leader, because an election would have relied on that history.</summary>
    /// <param name="Leader">The leader.</param>
    /// <param name="Epoch">Its epoch, in <see cref="ZabPhase.Broadcast"/>.</param>
    public sealed record EstablishedLeaderFound(ServerId Leader, Epoch Epoch) : ZabInput;

    /// <summary>A message from a peer.</summary>
    /// <param name="From">The sender, as identified by the connection.</param>
    /// <param name="Envelope">The message.</param>
    public sealed record MessageReceived(ServerId From, ZabEnvelope Envelope) : ZabInput;

    /// <summary>A part of a large message has arrived. The host reports this repeatedly, because over a slow connection the whole message may take longer than a peer may be silent.</summary>
    /// <param name="From">The sender.</param>
    public sealed record PartialMessageReceived(ServerId From) : ZabInput;

    /// <summary>The connection to the peer broke. Messages in transit may be lost.</summary>
    /// <param name="Peer">The peer.</param>
    public sealed record PeerLost(ServerId Peer) : ZabInput;

    /// <summary>All disk effects with a token up to this one are done and durable, in order.</summary>
    /// <param name="Token">The token.</param>
    /// <param name="LogStart">On a witness: the log has all transactions after this one. Elsewhere <see cref="Zxid.Zero"/>.</param>
    public sealed record Persisted(long Token, Zxid LogStart = default) : ZabInput;

    /// <summary>The answer to <see cref="ZabEffect.ReadLog"/>.</summary>
    /// <param name="RequestId">The id of the request.</param>
    /// <param name="Txns">The transactions, contiguous from the first after the requested position; null if the log begins later.</param>
    public sealed record LogRead(long RequestId, IReadOnlyList<Txn>? Txns) : ZabInput;

    /// <summary>
    /// The application has rejected a peer's message. ZAB closes the channel to the peer. This is for applications that decode messages after the
    /// step; within the step, <see cref="IZabApplication.MessageReceived"/> throws.
    /// </summary>
    /// <param name="Peer">The peer.</param>
    /// <param name="Problem">The problem with the message.</param>
    public sealed record MessageRejected(ServerId Peer, string Problem) : ZabInput;

    /// <summary>Ends the present role for a graceful shutdown. The server then looks for a leader. A leader informs its learners.</summary>
    /// <param name="Reason">The reason, for the server's log.</param>
    public sealed record StepDown(string Reason) : ZabInput
    {
        /// <summary>Whether the server ends soon, so that it should not be elected.</summary>
        public bool IsFinal { get; init; }
    }

    /// <summary>
    /// A peer has reported that a reconfiguration is committed. If the reconfiguration is in this server's log, the previous configuration is no longer in force.
    /// That applies only before <see cref="ZabPhase.Broadcast"/>; from then on ZAB itself reports commits. A leader that does not have the reconfiguration in
    /// its log is out of date and steps down.
    /// </summary>
    /// <param name="Version">The zxid of the reconfiguration.</param>
    public sealed record ConfigurationCommitted(Zxid Version) : ZabInput;

    /// <summary>
    /// In a tree other than the root tree: the root tree has committed a configuration, and the host has stored it. A
    /// newer configuration ends the present role, so each epoch is established and used under one configuration.
    /// </summary>
    /// <param name="Configuration">The configuration.</param>
    public sealed record ConfigurationAdopted(QuorumConfiguration Configuration) : ZabInput;

    /// <summary>The answer to <see cref="ZabEffect.VotersAwaited"/>: the witness runs, but has no history.</summary>
    /// <param name="Witness">The witness.</param>
    /// <param name="Epoch">The epoch of the request.</param>
    public sealed record WitnessIsEmpty(ServerId Witness, Epoch Epoch) : ZabInput;

    /// <summary>
    /// Reports what a peer has of the tree. The host reports <see cref="ReplicaCondition.Unknown"/> when the peer
    /// connects, and then asks it repeatedly while <see cref="ZabPeer.NeedsSurvey"/> is true.
    /// </summary>
    /// <param name="Peer">The peer.</param>
    /// <param name="Summary">Its report; null if it has disconnected.</param>
    public sealed record PeerSurveyed(ServerId Peer, ReplicaSummary? Summary) : ZabInput
    {
        /// <summary>Whether the peer does not answer at its address in this server's list.</summary>
        internal bool IsElsewhere { get; init; }
    }

    /// <summary>
    /// The operator lets a server lead with the voters that run, even if they need a copy. The order is not stored. It
    /// ends when the tree serves, or after the init timeout, so it never covers a later loss.
    /// </summary>
    /// <param name="Leader">The <see cref="RecoveryPlan.Leader"/>.</param>
    public sealed record RecoveryOrdered(ServerId Leader) : ZabInput
    {
        /// <summary>The highest epoch that a lost history is known to have had.</summary>
        public Epoch Lost { get; init; }

        /// <summary>
        /// The kind of loss, if <see cref="Lost"/> already follows from <see cref="LossEpoch"/>. The tree then
        /// continues in the next epoch. Without it, the leader uses its own clock.
        /// </summary>
        internal LossStage? Declares { get; init; }

        /// <summary>With <see cref="LossStage.Restoring"/>: the history of the backup, if it is known.</summary>
        public HistoryId Replaces { get; init; }

        /// <summary>Whether the operator states that the empty voters have never had data.</summary>
        public bool AreEmptyVotersNew { get; init; }
    }

    /// <summary>The process at a listed address has served after a loss. It may have refused this one.</summary>
    /// <param name="Peer">The server.</param>
    /// <param name="Loss">Its record.</param>
    internal sealed record LossReported(ServerId Peer, LossRecord Loss) : ZabInput;

    /// <summary><see cref="ZabPeer.NextDeadline"/> has passed.</summary>
    public sealed record Tick : ZabInput;
}

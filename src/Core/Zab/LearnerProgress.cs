using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>The leader's state for one channel to a learner.</summary>
internal sealed class LearnerProgress(ServerId id, int place, ZabChannel channel, ZabMessage.FollowerInfo info, int attempt, long now)
{
    public enum Stage
    {
        /// <summary>The learner has joined and waits until the epoch is chosen.</summary>
        Joined,

        /// <summary>The leader has sent the epoch.</summary>
        EpochSent,

        /// <summary>The learner has described its history and waits for synchronization.</summary>
        HistoryKnown,

        /// <summary>The leader searches its log for the last transaction that both histories have.</summary>
        Searching,

        /// <summary>The leader sends a snapshot.</summary>
        SendingState,

        /// <summary>The leader reads the transactions that the learner lacks from the log.</summary>
        ReadingLog,

        /// <summary>The leader has sent the whole history and sends new proposals, but the learner has not acknowledged the epoch.</summary>
        NewLeaderSent,

        /// <summary>The learner has acknowledged the epoch: its history and epoch are durable.</summary>
        EpochAcknowledged,

        /// <summary>The learner serves clients.</summary>
        UpToDate,
    }

    public ServerId Id { get; } = id;

    /// <summary>The learner's index in <see cref="DurablePositions"/>.</summary>
    public int ServerIndex { get; } = place;

    public ZabChannel Channel { get; } = channel;

    /// <summary>How often the learner has joined this leader, including this time.</summary>
    public int Attempt { get; } = attempt;

    public bool JoinedAsObserver { get; } = info.Observer;

    /// <summary>Whether the learner keeps only the end of the log.</summary>
    public bool IsWitness { get; } = info.Witness;

    /// <summary>The origin of the learner's data when it joined.</summary>
    public HistoryOrigin Origin { get; } = info.Origin;

    /// <summary>Whether the learner has sent <see cref="ZabMessage.AckHistoryInfo"/>.</summary>
    public bool HasStoredIdentity { get; set; }

    /// <summary>
    /// For an empty voter that joins after discovery: the confirmation round that must end before it is synchronized,
    /// or 0 until that round is requested. Null for a learner that need not wait.
    /// </summary>
    public long? AdmissionRound { get; set; }

    /// <summary>If the learner is a witness: its log has all transactions after this one.</summary>
    public Zxid LogStart { get; set; }

    /// <summary>Whether this server is fetching the learner's history, and cannot lead until it has all of it.</summary>
    public bool IsHistoryNeeded { get; set; }

    public Stage State { get; set; } = Stage.Joined;

    public long LastMessageAt { get; set; } = now;

    /// <summary>The last zxid of the learner's log when it joined.</summary>
    public Zxid LastZxid { get; set; }

    /// <summary>The lowest zxid to which the learner can truncate its log.</summary>
    public Zxid OldestZxid { get; set; }

    /// <summary>The last transaction that was sent to the learner or that it already had.</summary>
    public Zxid Sent { get; set; }

    /// <summary>The last transaction that had been sent at time <c>At</c>. Updated when the learner has that transaction on disk.</summary>
    public (Zxid Sent, long At) BacklogMark { get; set; }

    /// <summary>The number of heartbeats sent to the learner and the number that it has answered.</summary>
    public long Pings { get; set; }

    /// <inheritdoc cref="Pings"/>
    public long Pongs { get; set; }

    /// <summary>The number of heartbeats that had been sent at time <c>At</c>. Updated when the learner has answered them.</summary>
    public (long Pings, long At) HeartbeatMark { get; set; }

    /// <summary>The learner's stage and durable position when they last changed, and the next heartbeat.</summary>
    public (Stage State, long Durable, long Pings) DiskMark { get; set; }

    /// <summary>The monotonic ms since which the learner is known to wait for its disk, or null.</summary>
    public long? DiskOwesSince { get; set; }

    /// <summary>The monotonic ms at which the learner last acknowledged further transactions.</summary>
    public long LastAckAt { get; set; }

    /// <summary>The leader's durable position that was last sent to the learner.</summary>
    public Zxid LeaderDurableSent { get; set; }

    /// <summary>Monotonic ms since which <see cref="ProposalBroadcast"/> defers transactions to the learner; null if it has been sent everything.</summary>
    public long? DeferredSince { get; set; }

    /// <summary>Caches whether the learner and the leader form a quorum, with the committed configuration for which this was computed.</summary>
    public (QuorumConfiguration Of, bool IsQuorum)? QuorumWithLeader { get; set; }

    /// <summary>The last zxid of the history sent before NEWLEADER. The learner's ACK of NEWLEADER must cover this zxid.</summary>
    public Zxid HistoryEnd { get; set; }

    /// <summary>
    /// The monotonic time in ms since which the learner has waited for a snapshot that cannot be
    /// sent before the epoch is established; null if it is not waiting.
    /// </summary>
    public long? SnapshotAwaitedSince { get; set; }

    /// <summary>The id of the log read in progress for the learner, or 0.</summary>
    public long ReadId { get; set; }

    /// <summary>The message that must precede the first transaction read; null once it was sent.</summary>
    public ZabMessage? PendingHeader { get; set; }

    public long BytesRead { get; set; }

    /// <summary>Whether a snapshot was sent on this channel. After that, missing transactions can come only from the log.</summary>
    public bool SnapshotSent { get; set; }

    /// <summary>The search for the last common transaction in the leader's log; null if no search is in progress.</summary>
    public LogSearch? Search { get; set; }

    /// <summary>The last confirmation round that the leader sent to the learner, and the last one that the learner has confirmed.</summary>
    public (long Asked, long Answered) Confirmation { get; set; }

    /// <summary>Whether <see cref="StateComparison"/> has sent a request on this channel.</summary>
    public bool WasAskedForHash { get; set; }

    public IStateReader? Reader { get; set; }

    /// <summary>The chunks of the snapshot that is being sent; null if no snapshot was sent.</summary>
    public SnapshotChunkWindow? Chunks { get; set; }

    public LogBatchWindow Batches { get; } = new();

    public bool IsLive => State >= Stage.NewLeaderSent;

    public bool HasAcknowledgedEpoch => State >= Stage.EpochAcknowledged;

    public bool IsCatchingUp => State is Stage.Searching or Stage.SendingState or Stage.ReadingLog;

    public void SendPing(Zxid committed, List<Effect> effects)
    {
        Channel.Send(new ZabMessage.Ping(committed), effects);
        Pings++;
    }
}

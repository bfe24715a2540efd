using GrainKeeper.Common;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// The behaviour of a server in one role. <see cref="ZabPeer.Leave"/> ends a role. The change takes place at the end of the step, so the calling code
/// can finish.
/// </summary>
internal abstract class PeerRole(ZabPeer peer)
{
    public abstract ReplicaRole Role { get; }

    public abstract ServerId? Leader { get; }

    /// <summary>The monotonic time in ms of the next tick, or null.</summary>
    public abstract long? NextTick { get; }

    /// <summary>If the role ends now: the elected server that has not answered, or null.</summary>
    public virtual ServerId? UnresponsiveLeader => null;

    protected ZabPeer Peer { get; } = peer;

    protected ZabHistory History => Peer.History;

    protected ZabOptions Options => Peer.Options;

    public abstract void Enter(Now now, List<Effect> effects);

    /// <summary>Ends the role: informs the peers, and abandons what is in progress.</summary>
    public abstract void Exit(string reason, List<Effect> effects);

    public abstract void MessageReceived(ServerId from, ZabEnvelope envelope, Now now, List<Effect> effects);

    /// <summary>Called when a part of a large message has arrived. The sender is alive, although the message is incomplete.</summary>
    public virtual void PartialMessageReceived(ServerId from, Now now)
    {
    }

    /// <summary>Called when a peer's message is malformed or out of place. Only the channel to that peer ends.</summary>
    public abstract void MessageRejected(ServerId peer, string problem, Now now, List<Effect> effects);

    public abstract void PeerLost(ServerId peer, Now now, List<Effect> effects);

    /// <summary>Called when further disk effects are durable.</summary>
    public abstract void Persisted(Now now, List<Effect> effects);

    public virtual void LogRead(ZabInput.LogRead answer, Now now, List<Effect> effects)
    {
        // The answer belongs to an earlier leadership.
    }

    /// <summary>Called with the result of this role's request to <see cref="HashProbe"/>.</summary>
    public virtual void StateHashed(ZabMessage.HashReport report, List<Effect> effects)
    {
    }

    public abstract void Tick(Now now, List<Effect> effects);
}

/// <summary>
/// The legal transitions between roles and phases; any other is a defect. A server passes every phase of a role in order and leaves a role only for
/// <see cref="ReplicaRole.Looking"/>. The one exception is a learner that a committed reconfiguration turns from follower to observer or back: its
/// channel and its position in the log stay the same.
/// </summary>
internal static class RoleTransitions
{
    private static readonly HashSet<(ReplicaRole, ZabPhase, ReplicaRole, ZabPhase)> Legal =
    [
        (ReplicaRole.Looking, ZabPhase.Election, ReplicaRole.Looking, ZabPhase.Election), // may not lead, or disk hangs
        (ReplicaRole.Looking, ZabPhase.Election, ReplicaRole.Leading, ZabPhase.Discovery),
        (ReplicaRole.Looking, ZabPhase.Election, ReplicaRole.Following, ZabPhase.Discovery),
        (ReplicaRole.Looking, ZabPhase.Election, ReplicaRole.Observing, ZabPhase.Discovery),

        (ReplicaRole.Leading, ZabPhase.Discovery, ReplicaRole.Leading, ZabPhase.Synchronization),
        (ReplicaRole.Leading, ZabPhase.Synchronization, ReplicaRole.Leading, ZabPhase.Broadcast),
        (ReplicaRole.Leading, ZabPhase.Discovery, ReplicaRole.Looking, ZabPhase.Election),
        (ReplicaRole.Leading, ZabPhase.Synchronization, ReplicaRole.Looking, ZabPhase.Election),
        (ReplicaRole.Leading, ZabPhase.Broadcast, ReplicaRole.Looking, ZabPhase.Election),

        (ReplicaRole.Following, ZabPhase.Discovery, ReplicaRole.Following, ZabPhase.Synchronization),
        (ReplicaRole.Following, ZabPhase.Synchronization, ReplicaRole.Following, ZabPhase.Broadcast),
        (ReplicaRole.Following, ZabPhase.Discovery, ReplicaRole.Looking, ZabPhase.Election),
        (ReplicaRole.Following, ZabPhase.Synchronization, ReplicaRole.Looking, ZabPhase.Election),
        (ReplicaRole.Following, ZabPhase.Broadcast, ReplicaRole.Looking, ZabPhase.Election),
        (ReplicaRole.Following, ZabPhase.Broadcast, ReplicaRole.Observing, ZabPhase.Broadcast),

        (ReplicaRole.Observing, ZabPhase.Discovery, ReplicaRole.Observing, ZabPhase.Synchronization),
        (ReplicaRole.Observing, ZabPhase.Synchronization, ReplicaRole.Observing, ZabPhase.Broadcast),
        (ReplicaRole.Observing, ZabPhase.Discovery, ReplicaRole.Looking, ZabPhase.Election),
        (ReplicaRole.Observing, ZabPhase.Synchronization, ReplicaRole.Looking, ZabPhase.Election),
        (ReplicaRole.Observing, ZabPhase.Broadcast, ReplicaRole.Looking, ZabPhase.Election),
        (ReplicaRole.Observing, ZabPhase.Broadcast, ReplicaRole.Following, ZabPhase.Broadcast),
    ];

    /// <summary>Checks a transition.</summary>
    /// <exception cref="InvariantViolationException">The transition is illegal.</exception>
    public static void Verify(ReplicaRole fromRole, ZabPhase fromPhase, ReplicaRole toRole, ZabPhase toPhase) =>
        Invariant.That(
            Legal.Contains((fromRole, fromPhase, toRole, toPhase)), $"illegal change from {fromRole}/{fromPhase} to {toRole}/{toPhase}");
}

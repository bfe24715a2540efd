using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Server;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Clients;

namespace GrainKeeper.Grains.Replica;

/// <summary>
/// An input of the <see cref="ReplicaEventLoop"/>, other than peers' messages and the inputs that it passes to the core unchanged. A generation is one load of the replica from disk: events of an earlier
/// generation are ignored.
/// </summary>
internal abstract record ReplicaEvent
{
    /// <summary>A client has connected.</summary>
    public sealed record ClientConnected(ReplicaConnection Connection) : ReplicaEvent;

    /// <summary>A client is alive, although the server does not currently read from it.</summary>
    public sealed record ClientActive(ConnectionId Connection) : ReplicaEvent;

    /// <summary>A client has disconnected.</summary>
    public sealed record ClientDisconnected(ReplicaConnection Connection) : ReplicaEvent;

    /// <summary>An input for the <see cref="LeadershipCoordinator"/>: reports a leader, or requests a transfer of the leadership.</summary>
    public sealed record LeadershipInput(QuorumPeerInput Input) : ReplicaEvent;

    /// <summary>An input for the core of one generation: the link to a peer is lost, or a disk operation has completed.</summary>
    public sealed record GenerationInput(ReplicaInput Input, int Generation) : ReplicaEvent
    {
        /// <summary>The link to a peer is lost.</summary>
        public static GenerationInput LinkLost(ServerId peer, int generation) => new(new ReplicaInput.Zab(new ZabInput.PeerLost(peer)), generation);
    }

    /// <summary>Storage, or an operation that runs concurrently with the loop, has failed.</summary>
    public sealed record BackgroundFailure(Exception Error, int Generation) : ReplicaEvent;

    /// <summary>A host of atomic commit sends a request to the tree's log.</summary>
    public sealed record LogRequestReceived(TransactionLogRequest Request, int Generation) : ReplicaEvent;

    /// <summary>Subscribes a host of atomic commit to leadership changes.</summary>
    public sealed record ListenerAdded(ILeadershipListener Host) : ReplicaEvent;

    /// <summary>An administrator's query. The function reads from the core between two steps; its argument is null while no core is loaded.</summary>
    public sealed record InspectionRequested(Action<ReplicaCore?> Look) : ReplicaEvent;

    /// <summary>Transactions have started or finished in another tree of the ensemble.</summary>
    public sealed record TreeUsageChanged : ReplicaEvent;

    /// <summary>A server has joined, possibly with a new address or version, or has left.</summary>
    public sealed record PeersChanged : ReplicaEvent;

    /// <summary>The root tree's replica on this server has reported a new state of the pair of active and standby ensembles.</summary>
    public sealed record RootStandbyChanged : ReplicaEvent;

    /// <summary>A peer has reported what it has of the tree.</summary>
    public sealed record PeerAnswered(PeerQuery Query, ReplicaSummary Summary) : ReplicaEvent;

    /// <summary>The operator has sent an order.</summary>
    public sealed record RecoveryOrdered(RecoveryOrder Order) : ReplicaEvent;

    /// <summary>The server shuts down.</summary>
    public sealed record ShutdownRequested(TaskCompletionSource Done) : ReplicaEvent;
}

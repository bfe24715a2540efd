using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica;

/// <summary>The status of a replica at one moment.</summary>
/// <param name="Tree">The tree's name.</param>
/// <param name="Self">This server.</param>
/// <param name="Role">Its role.</param>
/// <param name="Phase">Its phase within the role.</param>
/// <param name="Leader">The leader, or null while looking.</param>
/// <param name="AcceptedEpoch">The last epoch promised.</param>
/// <param name="CurrentEpoch">The last epoch for which the history is durable here.</param>
/// <param name="LastLogged">The last zxid handed to the log.</param>
/// <param name="LastCommitted">The last zxid known to be committed.</param>
/// <param name="LastApplied">The last zxid applied to the tree.</param>
/// <param name="Nodes">Nodes of the tree, the root included.</param>
/// <param name="Ephemerals">Ephemeral nodes of the tree.</param>
/// <param name="DataBytes">Approximate bytes of data and paths.</param>
/// <param name="Watches">Watches set on this server.</param>
/// <param name="Sessions">Sessions of the whole ensemble.</param>
/// <param name="Connections">Clients connected to this server.</param>
/// <param name="Outstanding">Pending requests of this server's clients.</param>
/// <param name="Proposals">Proposals that no quorum has yet; 0 unless this server leads.</param>
/// <param name="Serving">Whether clients are served with reads and writes.</param>
/// <param name="IsHistoryLost">Whether the server lost transactions that it has acknowledged. It is excluded from quorums until it has a complete history again.</param>
internal sealed record ReplicaStatus(
    string Tree,
    ServerId Self,
    ReplicaRole Role,
    ZabPhase Phase,
    ServerId? Leader,
    Epoch AcceptedEpoch,
    Epoch CurrentEpoch,
    Zxid LastLogged,
    Zxid LastCommitted,
    Zxid LastApplied,
    long Nodes,
    long Ephemerals,
    long DataBytes,
    long Watches,
    long Sessions,
    int Connections,
    int Outstanding,
    int Proposals,
    bool Serving,
    bool IsHistoryLost = false)
{
    /// <summary>
    /// The monotonic time in ms at which this server started, or last stopped serving clients, for example because it lost its leader; null while it
    /// serves.
    /// </summary>
    public long? LeaderlessSince { get; init; }

    /// <summary>Why ClickHouse is not offered the features of ClickHouse Keeper, with the remedy; null if it is.</summary>
    public string? KeeperFeaturesObstacle { get; init; }

    /// <summary>Why this server cannot lead although a quorum may be connected, with the remedy; null if nothing is known to prevent it.</summary>
    public string? LeadershipObstacle { get; init; }

    /// <summary>While it serves: the epoch of its last loss or restore, which all trees must reach.</summary>
    public Epoch CommonEpoch { get; init; }

    /// <inheritdoc cref="ReplicaSummary.IsRestoring"/>
    public bool IsRestoring { get; init; }

    /// <summary>Why only a <see cref="RestoreSession"/> may be opened, with the remedy; otherwise null.</summary>
    internal string? ClientRefusal { get; init; }

    /// <inheritdoc cref="ZabPeer.StateDifference"/>
    public string? StateDifference { get; init; }

    /// <summary>Names a client that has seen a transaction which the servers lack without a known loss.</summary>
    public string? Rollback { get; init; }

    /// <summary>The state of the active/standby pair of ensembles; null if this ensemble belongs to no pair.</summary>
    public StandbyStatus? Standby { get; init; }

    /// <summary>
    /// The number of connections from which this server has stopped reading, because the pending requests of all clients together exceed the limit.
    /// </summary>
    public int PausedConnections { get; init; }
}

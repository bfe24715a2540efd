using GrainKeeper.Common.Recovery;
using GrainKeeper.Common.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Contracts.Servers;

/// <summary>The status of one server in one tree.</summary>
[Immutable, Alias("gk.ServerStatus")]
public sealed record ServerStatus
{
    /// <summary>The tree.</summary>
    public required string Tree { get; init; }

    /// <summary>The server's id.</summary>
    public required int Server { get; init; }

    /// <summary>Its role.</summary>
    public ServerRole Role { get; init; }

    /// <summary>The protocol phase within its role.</summary>
    public ServerPhase Phase { get; init; }

    /// <summary>The leader's id; null if the tree has no leader.</summary>
    public int? Leader { get; init; }

    /// <summary>The last epoch that it promised to a prospective leader.</summary>
    public int AcceptedEpoch { get; init; }

    /// <summary>The last epoch for which the history is durable on this server.</summary>
    public int CurrentEpoch { get; init; }

    /// <summary>The last zxid of the log.</summary>
    public long LastZxid { get; init; }

    /// <summary>The last committed zxid.</summary>
    public long LastCommitted { get; init; }

    /// <summary>The number of nodes in the tree.</summary>
    public long Nodes { get; init; }

    /// <summary>The number of watches of clients connected to this server.</summary>
    public long Watches { get; init; }

    /// <summary>The number of sessions in the ensemble.</summary>
    public long Sessions { get; init; }

    /// <summary>The number of clients connected to this server.</summary>
    public long Connections { get; init; }

    /// <summary>The number of outstanding requests on this server.</summary>
    public long Outstanding { get; init; }

    /// <summary>The incarnation of the server's replica; increases with each start.</summary>
    public long Incarnation { get; init; }

    /// <summary>The election's logical clock.</summary>
    public long Round { get; init; }

    /// <summary>The number of synchronizations in which the leader sent the missing transactions (DIFF), since the process started.</summary>
    public long SyncedByDiff { get; init; }

    /// <summary>The number of synchronizations in which the log was truncated (TRUNC), since the process started.</summary>
    public long SyncedByTruncation { get; init; }

    /// <summary>The number of synchronizations by a full snapshot (SNAP), since the process started.</summary>
    public long SyncedBySnapshot { get; init; }

    /// <summary>The names of all trees of the ensemble that this server knows, sorted; the same in every tree's status.</summary>
    public string[] Trees { get; init; } = [];

    /// <summary>The number of times the replica was reloaded from disk because its log was truncated below the state in memory.</summary>
    public long Reloads { get; init; }

    /// <summary>
    /// A description of the damage to this server's replica; null if the replica is undamaged. A damaged replica is excluded from the quorum until it
    /// has a complete history again.
    /// </summary>
    public string? Damage { get; init; }

    /// <summary>The trees with a damaged replica on this server, sorted; the same in every tree's status.</summary>
    public string[] DamagedTrees { get; init; } = [];

    /// <summary>In the root tree's status: why this server does not offer ClickHouse the features of ClickHouse Keeper, with the remedy; null if it does.</summary>
    public string? KeeperFeaturesObstacle { get; init; }

    /// <summary>Whether the server is a witness: it votes, but has only the end of the log.</summary>
    public bool IsWitness { get; init; }

    /// <summary>
    /// Whether the server is the leader, and losing it would stop the tree even if all other servers were running. This is the case when the other
    /// servers lack transactions that the witness no longer has.
    /// </summary>
    public bool IsIrreplaceable { get; init; }

    /// <summary>Why the server cannot become the leader even if a majority is running, with the remedy; null if no such reason is known.</summary>
    public string? LeadershipObstacle { get; init; }

    /// <summary>A setting that admits more clients than the operator probably expects, with the remedy.</summary>
    public string? SecurityWarning { get; init; }

    /// <summary>The configured addresses that the stored server list overrides, with the remedy; or null.</summary>
    public string? ServerListWarning { get; init; }

    /// <summary>The trees in which this server has set aside writes that may have been acknowledged; or null.</summary>
    public string? SetAsideWarning { get; init; }

    /// <summary>The trees that this server must still load or copy, sorted; the same in every tree.</summary>
    public string[] IncompleteTrees { get; init; } = [];

    /// <summary>The server's version; null in the samples that the dashboard collects.</summary>
    public string? Version { get; init; }

    /// <summary>The approximate memory of the nodes of all its trees, in bytes.</summary>
    public long DataSize { get; init; }

    /// <summary>The <see cref="DataSize"/> at which its memory or disk is full; 0 if it is unknown.</summary>
    public long DataCapacity { get; init; }

    /// <summary>Whether it leads, but refuses clients until the standby permits it to serve.</summary>
    internal bool AwaitsPermission { get; init; }

    /// <summary>The settings that commands check on all servers.</summary>
    internal ReportedSettings Settings { get; init; }

    /// <summary>The encoded <see cref="Problems"/>. A sample has none.</summary>
    internal byte[]? EncodedProblems { get; init; }

    /// <summary>The problems that the server has found itself; the same in every tree's status.</summary>
    internal IEnumerable<ServerProblem> Problems =>
        EncodedProblems is { Length: > 0 } bytes ? ServerProblem.Decode(bytes) : [];

    /// <summary>The encoded <see cref="Summary"/>. A sample has none.</summary>
    internal byte[]? EncodedSummary { get; init; }

    /// <summary>What the server has of the tree. A sample shows only whether the data is foreign.</summary>
    internal ReplicaSummary Summary => EncodedSummary is { Length: > 0 } bytes
        ? ReplicaSummary.Decode(bytes)
        : new(
            new ServerId(Server),
            Damage?.StartsWith(HistoryOrigin.Conflict, StringComparison.Ordinal) == true
                ? ReplicaCondition.Foreign
                : ReplicaCondition.Unknown);
}

/// <summary>The settings of a server that commands check.</summary>
[Flags]
internal enum ReportedSettings
{
    /// <summary>The settings are unknown: servers of 0.10.0 or earlier report none.</summary>
    None = 0,

    /// <summary>The other flags are valid.</summary>
    Known = 1,

    /// <summary><c>enforceQuota=true</c>.</summary>
    EnforcesQuota = 2,

    /// <summary><c>standby.required=true</c>.</summary>
    RequiresPair = 4,
}

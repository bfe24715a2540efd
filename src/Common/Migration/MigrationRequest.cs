using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Common.Migration;

/// <summary>
/// An administrator's action in the migration from a running ZooKeeper ensemble. The server that receives it distributes the resulting decision to all servers of its ensemble.
/// </summary>
internal enum MigrationAction
{
    /// <summary>Only return the status.</summary>
    None = 0,

    /// <summary>Follow a ZooKeeper ensemble: copy its tree and sessions, and every later transaction.</summary>
    Follow = 1,

    /// <summary>Join ZooKeeper's ensemble as followers that acknowledge each transaction, as its <c>reconfig</c> requires.</summary>
    Join = 2,

    /// <summary>Continue without ZooKeeper, whose servers the operator has stopped.</summary>
    Finish = 3,

    /// <summary>Stop following, and restore the previous root tree.</summary>
    Cancel = 4,
}

/// <summary>The progress of a migration on one server.</summary>
internal enum MigrationState
{
    /// <summary>The server follows no ZooKeeper ensemble.</summary>
    None = 0,

    /// <summary>It looks for ZooKeeper's leader.</summary>
    Connecting = 1,

    /// <summary>It receives the first copy, or another one.</summary>
    Copying = 2,

    /// <summary>It has a complete copy and receives each transaction.</summary>
    Following = 3,

    /// <summary>It also acknowledges each transaction as a follower.</summary>
    Joined = 4,

    /// <summary>The migration is complete: the ensemble serves clients without ZooKeeper.</summary>
    Completed = 5,
}

/// <summary>A request about the migration. Only the administrator may send it.</summary>
[Immutable, Alias("gk.MigrationRequest")]
internal sealed record MigrationRequest
{
    /// <summary>The maximum number of addresses in <see cref="Source"/>.</summary>
    public const int MaxServers = 255;

    /// <summary>What to do.</summary>
    public MigrationAction Action { get; init; }

    /// <summary>For <see cref="MigrationAction.Follow"/>: the client addresses of ZooKeeper's servers, <c>host:port</c>.</summary>
    public string[] Source { get; init; } = [];

    /// <summary>For <see cref="MigrationAction.Follow"/>: whether to replace nodes and sessions that this ensemble has.</summary>
    public bool Replace { get; init; }

    /// <summary>For <see cref="MigrationAction.Follow"/>: whether ZooKeeper's servers use TLS between each other. This server then uses its own certificate for quorum connections.</summary>
    public bool UsesTls { get; init; }

    /// <summary>For <see cref="MigrationAction.Follow"/>: the user with which ZooKeeper's servers authenticate to each other by DIGEST-MD5; empty if they do not.</summary>
    public string User { get; init; } = string.Empty;

    /// <summary>The password of <see cref="User"/>. A secret.</summary>
    public string Password { get; init; } = string.Empty;

    /// <summary>For <see cref="MigrationAction.Finish"/>: the last zxid that ZooKeeper reported. A quorum of the new servers must have it.</summary>
    public long LastZxid { get; init; }

    /// <summary>The caller's proofs of identity.</summary>
    public TransactionProof[] Proofs { get; init; } = [];

    /// <summary>Returns the action, without secrets.</summary>
    public override string ToString() => Action.ToString();
}

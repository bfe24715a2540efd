namespace GrainKeeper.Common.Migration;

/// <summary>The answer to a <see cref="MigrationRequest"/>: the progress of the migration on one server.</summary>
[Immutable, Alias("gk.MigrationStatus")]
internal sealed record MigrationStatus
{
    /// <summary>The number of epochs that ZooKeeper may use during a migration. The switch raises the epochs of the new servers by at least this number.</summary>
    public const int EpochsOfMigration = 1_000_000;

    /// <summary>The server that answers.</summary>
    public int Server { get; init; }

    /// <summary>Why the request was refused, and the remedy; empty if it was carried out.</summary>
    public string Refusal { get; init; } = string.Empty;

    /// <summary>The progress.</summary>
    public MigrationState State { get; init; }

    /// <summary>The client addresses of ZooKeeper's servers.</summary>
    public string[] Source { get; init; } = [];

    /// <summary>The quorum address of ZooKeeper's leader that this server follows; empty while it has none.</summary>
    public string SourceLeader { get; init; } = string.Empty;

    /// <summary>The id under which this server joins ZooKeeper's ensemble: 1 to 254, and not used by a ZooKeeper server. <c>reconfig</c> must use it.</summary>
    public int SourceId { get; init; }

    /// <summary>Whether this server will vote after the switch, so that <c>reconfig</c> must name it as a participant.</summary>
    public bool Votes { get; init; }

    /// <summary>The last transaction that this server has applied.</summary>
    public long LastZxid { get; init; }

    /// <summary>The last transaction that ZooKeeper's leader has reported.</summary>
    public long SourceZxid { get; init; }

    /// <summary>The number of nodes in the copy, also while it is received.</summary>
    public long Nodes { get; init; }

    /// <summary>The number of sessions in the copy.</summary>
    public long Sessions { get; init; }

    /// <summary>
    /// The last transaction after which the hash of this server's tree matched the hash that ZooKeeper sent; 0 if no hash has matched yet. ZooKeeper
    /// 3.5 sends no hashes.
    /// </summary>
    public long VerifiedZxid { get; init; }

    /// <summary>The hash of the tree after <see cref="VerifiedZxid"/>.</summary>
    public long VerifiedHash { get; init; }

    /// <summary>The number of times that the hashes differed, and the whole state was copied again.</summary>
    public int Differences { get; init; }

    /// <summary>The last problem, such as a lost connection; empty if no problem exists at present.</summary>
    public string Problem { get; init; } = string.Empty;

    /// <summary>Warnings about data that does not work in this ensemble in the same way as in ZooKeeper.</summary>
    public string[] Warnings { get; init; } = [];

    /// <summary>
    /// The time in ms to wait before sending <c>reconfig</c>, so that clients see the shortest pause. ZooKeeper's leader
    /// disconnects its clients only when it checks its followers, which it does after every second ping.
    /// </summary>
    public int ReconfigDelay { get; init; }

    /// <summary>The port of the answering server for ZooKeeper's clients; 0 if it has none. Other servers know it only if the server list contains it.</summary>
    public int ClientPort { get; init; }

    /// <summary>The longest session timeout in ms that the answering server grants.</summary>
    public int MaxSessionTimeout { get; init; }
}

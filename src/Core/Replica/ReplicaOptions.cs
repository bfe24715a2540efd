using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Sessions;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Replica;

/// <summary>Limits and switches of a replica. All times in milliseconds.</summary>
public sealed record ReplicaOptions
{
    // A transaction is larger than the request that it comes from, so this limit is 64 KiB below 32 MiB. A batch
    // between servers has at most 64 MiB.
    private const int MaxFrameLimit = (32 * 1024 * 1024) - (64 * 1024);

    /// <summary>The smallest <see cref="MaxReplyBytes"/>.</summary>
    public const int MinReplyBytes = 16 * 1024 * 1024;

    /// <summary>The tree's name. <c>root</c> is the tree that lists the others.</summary>
    public string Tree { get; init; } = "root";

    /// <summary>The options of ZAB.</summary>
    public ZabOptions Zab { get; init; } = new();

    /// <summary>ZooKeeper's tickTime: the unit of session timeouts. Default 2,000.</summary>
    public int TickTime { get; init; } = 2_000;

    /// <summary>The smallest session timeout that is granted. Default: 2 ticks.</summary>
    public int? MinSessionTimeout { get; init; }

    /// <summary>The largest session timeout that is granted. Default: 20 ticks.</summary>
    public int? MaxSessionTimeout { get; init; }

    /// <summary>The largest request frame, and the largest data of a node with its path, in bytes (ZooKeeper's jute.maxbuffer). Default 0xfffff.</summary>
    public int MaxFrame { get; init; } = 0xfffff;

    /// <summary>
    /// The largest reply to ClickHouse in bytes, for lists with data and multiReads. ClickHouse reads the metadata of all tables of a database by one request. For other clients the limit is
    /// <see cref="MinReplyBytes"/>. Default 128 MiB.
    /// </summary>
    public int MaxReplyBytes { get; init; } = 128 * 1024 * 1024;

    /// <summary>
    /// The largest transaction in bytes. Default 32 MiB. It must be at least <see cref="MaxFrame"/> plus 64 KiB.
    /// Servers use at most 64 MiB less 47 bytes, and a standalone server 256 MiB. A multi fails if its transaction
    /// would exceed it. If a session's ephemeral nodes do not fit into a quarter of this size, the end of the session is split into several transactions.
    /// </summary>
    public int MaxTxnBytes { get; init; } = 32 * 1024 * 1024;

    /// <summary>The maximum number of pending requests of all connections. Above it, the host is asked to stop reading. Default 10,000.</summary>
    public int MaxOutstandingRequests { get; init; } = 10_000;

    /// <summary>
    /// While more than this number of writes wait at the leader, it refuses those that have waited for longer than <see cref="ThrottleAfter"/>
    /// (<see cref="Jute.ErrorCode.Throttled"/>). Default 0, which disables throttling, because older clients do not know this error.
    /// </summary>
    public int ThrottleAbove { get; init; }

    /// <summary>Milliseconds after which a waiting write may be refused, see <see cref="ThrottleAbove"/>.</summary>
    public int ThrottleAfter { get; init; }

    /// <summary>The maximum number of bytes in pending requests of all connections. Above it, the host is asked to stop reading. The limit is at least four times <see cref="MaxFrame"/>. Default 64 MiB.</summary>
    public long MaxOutstandingBytes { get; init; } = 64L * 1024 * 1024;

    /// <summary>
    /// After this many bytes are sent to one connection, its requests are not processed until the client has received these bytes
    /// (<see cref="ReplicaEffect.NotifyWhenDrained"/>). The limit is needed because a few bytes of requests may ask for gigabytes of replies. Default 256
    /// KiB.
    /// </summary>
    public int MaxUntakenBytes { get; init; } = 256 * 1024;

    /// <summary>
    /// The maximum number and size in bytes of the requests that the host may queue for one connection before the replica processes them. At this limit
    /// the host must stop reading from the connection. Otherwise the queue could grow while the replica is delayed and cannot request a pause, and the
    /// replica would then disconnect the client for having too many pending requests.
    /// </summary>
    public (int Requests, long Bytes) QueuedPerConnection
    {
        get
        {
            var limits = new ClientRequestLimits(this);
            return (limits.QueuedRequestsPerConnection, limits.QueuedBytesPerConnection);
        }
    }

    /// <summary>Whether createTTL is allowed (ZooKeeper's zookeeper.extendedTypesEnabled). Default true: unlike in ZooKeeper, the storage format does not depend on it.</summary>
    public bool TtlNodes { get; init; } = true;

    /// <summary>The interval at which the leader searches for empty containers and expired TTL nodes. Default 60,000.</summary>
    public int ContainerCheckInterval { get; init; } = 60_000;

    /// <summary>The maximum number of nodes deleted after one search. Default 1,000,000: no limit.</summary>
    public int ContainerMaxPerCheck { get; init; } = 1_000_000;

    /// <summary>The ensemble's secret, at least 16 bytes. Session passwords are HMACs with this key.</summary>
    public ReadOnlyMemory<byte> Secret { get; init; }

    /// <summary>If anyone can guess the secret: random bytes for a tree's <see cref="State.SessionKey"/>.</summary>
    internal ReadOnlyMemory<byte> NewSessionKey { get; init; }

    /// <summary>Whether a signature or a password from <see cref="Secret"/> proves nothing.</summary>
    internal bool IsSecretGuessable => !NewSessionKey.IsEmpty;

    /// <summary>The digest (<c>user:base64(sha1(user:password))</c>) that bypasses all ACLs, or null.</summary>
    public string? SuperDigest { get; init; }

    /// <summary>The subject of the client certificate that bypasses all ACLs, in RFC 2253's notation, or null.</summary>
    public string? SuperCertificate { get; init; }

    /// <summary>Whether the host handles <see cref="ReplicaEffect.Authenticate"/>. Default false: clients that try SASL are refused.</summary>
    public bool Sasl { get; init; }

    /// <summary>SASL names that bypass all ACLs (ZooKeeper's superUser).</summary>
    public IReadOnlyList<string> SuperUsers { get; init; } = [];

    /// <summary>Whether a client may continue without a SASL identity after its SASL authentication has failed (ZooKeeper's allowSaslFailedClients). Default false.</summary>
    public bool KeepsUnproven { get; init; }

    /// <summary>A client is served only if it is authenticated by one of these schemes (ZooKeeper's enforce.auth.schemes). Empty to serve every client. A super user is always served.</summary>
    public IReadOnlyList<string> RequiredSchemes { get; init; } = [];

    /// <summary>Whether ACLs are ignored (ZooKeeper's skipACL). Default false.</summary>
    public bool SkipAcl { get; init; }

    /// <summary>Whether <c>exists</c> needs the READ permission, as in ZooKeeper 3.9.2. Default false.</summary>
    public bool ExistsRequiresRead { get; init; }

    /// <summary>Whether the hard limits of quotas are enforced (ZooKeeper's enforceQuota). Default false.</summary>
    public bool EnforceQuota { get; init; }

    /// <summary>Whether changes are reported to the host for an audit log (ZooKeeper's audit.enable). Default false.</summary>
    public bool Audit { get; init; }

    /// <summary>The server list in ZooKeeper's notation, without a version. A leader writes it to <c>/zookeeper/config</c> if the node has a different list. If this option is empty, the node does not change.</summary>
    public ReadOnlyMemory<byte> Membership { get; init; }

    /// <summary>
    /// The host's copy of the last reconfiguration's list, with its version; empty if it has none. An operator may have
    /// changed its addresses. A leader then writes it to <c>/zookeeper/config</c>.
    /// </summary>
    public ReadOnlyMemory<byte> StoredMembership { get; init; }

    /// <summary>Further lines of the <see cref="Common.Tree.SettingsNode"/>, with settings of the host.</summary>
    public string HostSettings { get; init; } = string.Empty;

    /// <summary>Whether clients may change the server list (ZooKeeper's reconfigEnabled). Default false.</summary>
    public bool Reconfiguration { get; init; }

    /// <summary>Whether a server that has lost its leader serves reads to clients that accept a read-only session. Default false.</summary>
    public bool ReadOnlyMode { get; init; }

    /// <summary>
    /// Whether the replica follows a leader outside of this ensemble (a running ZooKeeper, during a migration) until
    /// <see cref="ReplicaInput.StandbyEnded"/>. Such a replica serves only new read-only sessions. It refuses other sessions at once, so that clients try
    /// their next address. Default false.
    /// </summary>
    internal bool FollowsZooKeeper { get; init; }

    /// <summary>
    /// Whether clients are refused until the ensemble has joined a pair (<c>standby.required</c>). So an ensemble that
    /// has lost all its disks does not serve beside the other one of its pair. Default false.
    /// </summary>
    public bool RequiresPair { get; init; }

    /// <summary>The maximum number of atomic commit roles with records in the tree. Default 10,000,000.</summary>
    public int MaxCommits { get; init; } = 10_000_000;

    /// <summary>
    /// The maximum size of all atomic commit records in bytes, in memory and in snapshots. For roles that already have records the limit is twice as high,
    /// so that transactions in progress can finish. Default 1 GiB.
    /// </summary>
    public long MaxCommitBytes { get; init; } = 1024L * 1024 * 1024;

    /// <summary>
    /// The maximum time for which a client's write waits for a path that an atomic commit transaction has locked. It never exceeds a third of the session's timeout. After that the write fails with
    /// OperationTimeout and has changed nothing. Default 5,000.
    /// </summary>
    public int MaxLockWait { get; init; } = 5_000;

    /// <summary>
    /// The number of transactions after which the replica begins a snapshot automatically. Default null: a snapshot begins when replaying the log since
    /// the last snapshot would take as long as loading the tree, but not before about 100,000 small transactions. In the first minutes after a snapshot,
    /// the log may grow to five times that size.
    /// </summary>
    public int? SnapshotEvery { get; init; }

    /// <summary>
    /// The approximate number of bytes of a snapshot that are copied between two requests. Larger slices delay writes for longer. 64 B to 64 MiB; default
    /// 256 KiB.
    /// </summary>
    public int SnapshotSliceBytes { get; init; } = 256 * 1024;

    /// <summary>The size above which a tree is released as soon as another copy of it begins to arrive.</summary>
    internal long MaxBytesBesideCopy { get; init; } = 4 * 1024 * 1024;

    /// <summary>The approximate size of the parts in which a standby ensemble asks for transactions. Default 128 KiB.</summary>
    public int StandbyRangeBytes { get; init; } = 128 * 1024;

    /// <summary>The valid range of each option.</summary>
    internal static OptionRanges<ReplicaOptions> Ranges { get; } = new(
        (nameof(TickTime), o => o.TickTime, 10, 3_600_000),
        (nameof(MaxFrame), o => o.MaxFrame, 1_024, MaxFrameLimit),
        (nameof(MaxReplyBytes), o => o.MaxReplyBytes, MinReplyBytes, 1024 * 1024 * 1024),
        (nameof(MaxTxnBytes), o => o.MaxTxnBytes, 65_536, 1024 * 1024 * 1024),
        (nameof(MaxOutstandingRequests), o => o.MaxOutstandingRequests, 1, 1_000_000),
        (nameof(ThrottleAbove), o => o.ThrottleAbove, 0, 1_000_000),
        (nameof(ThrottleAfter), o => o.ThrottleAfter, 0, 3_600_000),
        (nameof(ContainerCheckInterval), o => o.ContainerCheckInterval, 10, 3_600_000),
        (nameof(ContainerMaxPerCheck), o => o.ContainerMaxPerCheck, 1, 1_000_000),
        (nameof(SnapshotEvery), o => o.SnapshotEvery ?? 2, 2, 1_000_000_000),
        (nameof(SnapshotSliceBytes), o => o.SnapshotSliceBytes, 64, 64 * 1024 * 1024),
        (nameof(StandbyRangeBytes), o => o.StandbyRangeBytes, 64, 1024 * 1024),
        (nameof(MaxCommits), o => o.MaxCommits, 1, 10_000_000),
        (nameof(MaxCommitBytes), o => o.MaxCommitBytes, 65_536, 1L << 40),
        (nameof(MaxLockWait), o => o.MaxLockWait, 1, 3_600_000));
}

/// <summary>Checks options before a replica runs with them.</summary>
internal static class ReplicaOptionsValidator
{
    public static void Check(ReplicaOptions options)
    {
        ReplicaOptions.Ranges.Check(options);
        if (options.MaxFrame > options.MaxTxnBytes - 65_536)
        {
            throw new ArgumentException(
                $"MaxFrame {options.MaxFrame} leaves less than 65536 bytes to MaxTxnBytes {options.MaxTxnBytes}; lower the one or raise the other", nameof(options));
        }

        var min = options.MinSessionTimeout ?? options.TickTime * 2;
        var max = options.MaxSessionTimeout ?? (int)Math.Min(int.MaxValue, options.TickTime * 20L);
        OptionRanges<ReplicaOptions>.Check(nameof(ReplicaOptions.MinSessionTimeout), min, 1, int.MaxValue);
        if (max < min)
        {
            throw new ArgumentException(
                $"MaxSessionTimeout {max} ms is below MinSessionTimeout {min} ms; raise the one or lower the other", nameof(options));
        }

        if (options.Secret.Length < SessionPassword.ShortestSecret)
        {
            throw new ArgumentException(
                $"the ensemble's secret has {options.Secret.Length} bytes; give the same random {SessionPassword.ShortestSecret} bytes or more to every server",
                nameof(options));
        }

        if (string.IsNullOrEmpty(options.Tree))
        {
            throw new ArgumentException("a tree needs a name, for example root", nameof(options));
        }
    }
}

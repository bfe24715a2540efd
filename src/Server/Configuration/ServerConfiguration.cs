using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Storage;

namespace GrainKeeper.Silo.Configuration;

/// <summary>The complete, validated configuration of a server. Immutable. Created by <see cref="ServerConfigurationLoader"/>.</summary>
public sealed record ServerConfiguration
{
    /// <summary>The id of this server.</summary>
    public required ServerId Self { get; init; }

    /// <summary>All servers including this one, ordered by id.</summary>
    public required IReadOnlyList<ServerEntry> Servers { get; init; }

    /// <summary>The ensemble's name, 1 to 64 characters. Servers and data of other ensembles are rejected.</summary>
    public required string ClusterId { get; init; }

    /// <summary>The directory of <c>myid</c> and of the server's small files, as a full path.</summary>
    public required string DataDirectory { get; init; }

    /// <summary>The directory of logs and snapshots, as a full path: <c>dataLogDir</c>, otherwise <see cref="DataDirectory"/>.</summary>
    public required string LogDirectory { get; init; }

    /// <summary>The ensemble's secret, at least 16 bytes. Never logged.</summary>
    public required ReadOnlyMemory<byte> Secret { get; init; }

    /// <summary>The limits of the root tree's replica; other trees differ in <see cref="ReplicaOptions.Tree"/> only.</summary>
    public required ReplicaOptions Replica { get; init; }

    /// <summary>The election algorithm: 0, 2 or 3. Default 3.</summary>
    public int ElectionAlgorithm { get; init; } = 3;

    /// <summary>Intervals and secret of the elections.</summary>
    public ElectionOptions Election { get; init; } = new();

    /// <summary>The maximum number of trees, including the root tree. Default 256.</summary>
    public int MaxTrees { get; init; } = 256;

    /// <summary>Whether this server transfers the leadership of trees to servers that lead fewer trees. Default true.</summary>
    public bool BalanceLeaders { get; init; } = true;

    /// <summary>
    /// The lease duration in ms (<c>standby.lease</c>): how long a server may serve clients after a majority of the standby's servers has permitted
    /// it; 0 for no limit. Applies only to pairs of ensembles that are created later.
    /// </summary>
    public int StandbyLease { get; init; }

    /// <summary>Limits of atomic commit.</summary>
    public TransactionOptions Transactions { get; init; } = new();

    /// <summary>Ports and limits for clients.</summary>
    public ClientSettings Clients { get; init; } = new();

    /// <summary>Settings of the admin port.</summary>
    public AdminSettings Admin { get; init; } = new();

    /// <summary>The storage of Orleans' membership table.</summary>
    public ClusteringOptions Clustering { get; init; } = new(ClusteringKind.Static);

    /// <summary>PostgreSQL databases that take part in transactions (<c>transactions.postgres.NAME</c>).</summary>
    public IReadOnlyList<PostgresOptions> Databases { get; init; } = [];

    /// <summary>The settings of TLS between servers; null without TLS.</summary>
    public PeerTlsOptions? PeerTls { get; init; }

    /// <summary>Whether the silo and gateway ports listen on all addresses of the machine instead of the one of the server line (<c>quorumListenOnAllIPs</c>).</summary>
    public bool ListenOnAllAddresses { get; init; }

    /// <summary>The address that other servers use for this one (<c>advertisedAddress</c>); null for the address of the host in its server line.</summary>
    public IPAddress? AdvertisedAddress { get; init; }

    /// <summary>
    /// The port on which the silo listens if the port of the server line is forwarded to another one
    /// (<c>listen.siloPort</c>); null for the port of the server line.
    /// </summary>
    public int? ListenSiloPort { get; init; }

    /// <summary>Like <see cref="ListenSiloPort"/>, but for the gateway port (<c>listen.gatewayPort</c>).</summary>
    public int? ListenGatewayPort { get; init; }

    /// <summary>The maximum duration of a graceful stop in ms, after which the process ends. Default 10,000.</summary>
    public int ShutdownTimeout { get; init; } = 10_000;

    /// <summary>The number of snapshots to keep. Default 3.</summary>
    public int SnapshotsToRetain { get; init; } = 3;

    /// <summary>The size of a log segment in bytes. Default 64 MiB.</summary>
    public int SegmentBytes { get; init; } = 64 * 1024 * 1024;

    /// <summary>Whether the log is written with direct I/O. Default true.</summary>
    public bool DirectIo { get; init; } = true;

    /// <summary>The size of the log that a witness keeps, in bytes. Default 1 GiB.</summary>
    public long WitnessLogBytes { get; init; } = 1L << 30;

    /// <summary>The rate at which the server reads its files to find damage; 0 = never.</summary>
    public long VerifyBytesPerSecond { get; init; } = StorageOptions.UsualVerifyBytesPerSecond;

    /// <summary>.NET's logging settings by keys such as <c>Logging:LogLevel:Default</c>.</summary>
    public IReadOnlyDictionary<string, string> Logging { get; init; } = new Dictionary<string, string>();

    /// <summary>Warnings about the configuration.</summary>
    public IReadOnlyList<ConfigurationProblem> Warnings { get; init; } = [];

    /// <summary>This server's own line.</summary>
    public ServerEntry SelfEntry => Own ?? Servers.First(s => s.Id == Self);

    /// <summary>The default configuration, from which the keys take their defaults.</summary>
    internal static ServerConfiguration Defaults { get; } = new()
    {
        Self = default,
        Servers = [],
        ClusterId = "grainkeeper",
        DataDirectory = string.Empty,
        LogDirectory = string.Empty,
        Secret = default,
        Replica = new ReplicaOptions { TickTime = 3_000, Zab = ShippedOptions.Zab },
    };

    /// <summary>The files with secrets or private keys from which this configuration was loaded.</summary>
    internal IReadOnlyList<string> SecretFiles { get; init; } = [];

    /// <summary>The address to announce, if a peer has reported it after a conflict.</summary>
    internal IPEndPoint? PublishedAddress { get; init; }

    /// <summary>The value of <c>siloPort.requireSecret</c>; null if this record was constructed in code.</summary>
    internal bool? RequireSecret { get; init; }

    /// <summary>
    /// Whether Orleans' connections must prove the secret. An external table may list silos that are not servers.
    /// </summary>
    internal bool RequiresSecret => RequireSecret ?? Clustering.Kind == ClusteringKind.Static;

    /// <summary>Whether no secret is configured, so that it follows from the cluster id.</summary>
    internal bool HasGuessableSecret => Secret.Span.SequenceEqual(EnsembleSecret.Derive(ClusterId));

    /// <summary>The effective value of <see cref="ClientSettings.AcceptsOrleansClients"/>.</summary>
    internal bool AcceptsOrleansClients => Clients.OrleansClients ?? Replica.RequiredSchemes.Count == 0;

    /// <summary>The time in ms after which a disconnected silo is dead in the static table; 0 for never.</summary>
    internal int EvictAfter { get; init; }

    /// <summary>Whether the configuration has no server lines.</summary>
    internal bool IsStandalone { get; init; }

    /// <summary>The value of <c>gateway.followClientPort</c>.</summary>
    internal bool GatewayFollowsClientPort { get; init; }

    /// <summary>The value of <c>imageVariables</c>.</summary>
    internal bool ReadsImageVariables { get; init; }

    /// <summary>This server's own line if it was removed from <see cref="Servers"/>.</summary>
    internal ServerEntry? Own { get; init; }

    /// <summary>The quorum rules of the server list.</summary>
    internal QuorumConfiguration Quorum => new(Zxid.Zero, Servers.Select(s => new Member(s.Id, s.Role, s.Weight, s.Group)));

    /// <summary>Returns this server's own line, or null while its id is unknown.</summary>
    internal ServerEntry? FindSelf() => Servers.FirstOrDefault(s => s.Id == Self);

    /// <summary>Returns the storage options of a tree's replica.</summary>
    /// <param name="tree">The tree's name.</param>
    internal StorageOptions StorageOf(string tree) => new()
    {
        Directory = Path.Combine(LogDirectory, "trees", tree),
        ClusterId = ClusterId,
        Server = Self,
        Tree = tree,
        SegmentBytes = SegmentBytes,
        FirstSegmentBytes = Math.Min(SegmentBytes, 4 * 1024 * 1024),
        DirectIo = DirectIo,
        SnapshotsToRetain = SnapshotsToRetain,
        IsWitness = Replica.Zab.IsWitness,
        WitnessLogBytes = WitnessLogBytes,
        VerifyBytesPerSecond = VerifyBytesPerSecond,
        RecentTxns = Replica.Zab.RecentTxns,
        RecentBytes = Replica.Zab.RecentBytes,
    };

    /// <summary>Returns a description with the server's id and its ensemble, but without secrets.</summary>
    public override string ToString() => $"server {Self} of {Servers.Count} in {ClusterId}";
}

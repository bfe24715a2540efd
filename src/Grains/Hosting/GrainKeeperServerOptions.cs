using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Storage;

namespace GrainKeeper.Grains.Hosting;

/// <summary>The options of one server's grains. The host creates them from its configuration.</summary>
internal sealed record GrainKeeperServerOptions
{
    /// <summary>The maximum of <see cref="MaxTrees"/>.</summary>
    public const int MostTrees = 10_000;

    /// <summary>This server; must be in <see cref="Configuration"/>.</summary>
    public required ServerId Self { get; init; }

    /// <summary>The ensemble's name, 1 to 128 printable ASCII characters; the same on all servers. Stored in the data directories.</summary>
    public required string ClusterId { get; init; }

    /// <summary>The servers in the configuration files, with their roles and weights.</summary>
    public required QuorumConfiguration Configuration { get; init; }

    /// <summary>Publishes reconfigurations; null disables them, and <see cref="Configuration"/> stays in force.</summary>
    public EnsembleDirectory? Ensemble { get; init; }

    /// <summary>The data directory. Each tree has a subdirectory; the data of deleted trees is moved to <c>.deleted</c>.</summary>
    public required string DataDirectory { get; init; }

    /// <summary>Whether the root tree is loaded before the host is built. This requires exclusive access to the data directory.</summary>
    internal bool LoadsAtOnce { get; init; }

    /// <summary>The checklist for production; null if the host has not configured the server.</summary>
    internal IProductionChecklist? Checklist { get; init; }

    /// <summary>Whether the ensemble's secret is configured. Otherwise any client can derive it.</summary>
    internal bool HasPrivateSecret { get; init; }

    /// <summary>Returns the present <see cref="ServerStatus.ServerListWarning"/>.</summary>
    internal Func<string?>? FindServerListWarning { get; init; }

    /// <summary>Verifies a file that the host keeps. Returns its path if it was repaired.</summary>
    internal Func<string?>? RepairHostFile { get; init; }

    /// <summary>The election algorithm (<c>electionAlg</c>): 0 LeaderElection, 2 AuthFastLeaderElection, 3 FastLeaderElection (default).</summary>
    public int ElectionAlgorithm { get; init; } = 3;

    /// <summary>The timeouts and the secret of the elections.</summary>
    public ElectionOptions Election { get; init; } = new();

    /// <summary>The limits of each tree's replica; <see cref="ReplicaOptions.Tree"/> is replaced by the tree's name.</summary>
    public ReplicaOptions Replica { get; init; } = new();

    /// <summary>Verifies clients' SASL tokens; required with <see cref="ReplicaOptions.Sasl"/>.</summary>
    public ISaslMechanism? Sasl { get; init; }

    /// <summary>The limits of each tree's storage; directory, cluster, server and tree are replaced. Null selects the defaults.</summary>
    public StorageOptions? Storage { get; init; }

    /// <summary>The limits of the links to the other servers.</summary>
    public PeerLinkOptions Peers { get; init; } = new();

    /// <summary>The limits of atomic commit.</summary>
    public TransactionOptions Transactions { get; init; } = new();

    /// <summary>The servers as reported to clients; empty if only ids and roles are known.</summary>
    public IReadOnlyList<ServerDescription> Servers { get; init; } = [];

    /// <summary>The maximum number of trees on this server, including the root tree; further ones are rejected with an error in the log. 1 to 10,000; default 256.</summary>
    public int MaxTrees { get; init; } = 256;

    /// <summary>Returns why no further tree can start at the moment, with the remedy; null if one can.</summary>
    internal Func<string?> Shortage { get; init; } = FileDescriptorLimit.Shortage;

    /// <summary>Measures the disk that holds a directory. If at least the given number of bytes is free, the size of the files is not measured.</summary>
    internal Func<string, long, DiskUsage?> ReadDisk { get; init; } = DiskUsage.Measure;

    /// <summary>The maximum size of a peer's messages queued in one replica, in bytes. Above it, the peer must send its batches again later. 1 MiB to 4 GiB; default 128 MiB.</summary>
    public long MaxQueuedPeerBytes { get; init; } = 128L * 1024 * 1024;

    /// <summary>The maximum number of batches of client frames queued in one replica. Above it, clients must wait. 16 to 1,000,000; default 16,384.</summary>
    public int MaxQueuedClientBatches { get; init; } = 16_384;

    /// <summary>The maximum size of the replies queued for one client, in bytes. Above it, the connection is closed. 64 KiB to 4 GiB; default 64 MiB.</summary>
    public long MaxQueuedOutputBytes { get; init; } = 64L * 1024 * 1024;

    /// <summary>
    /// The maximum memory held for all clients together, in bytes. Above it, the connections that hold the most are
    /// closed. 4 MiB to 1 TiB; null selects a quarter of the memory that the trees leave available, at most 1 GiB.
    /// </summary>
    public long? ClientMemory { get; init; }

    /// <summary>The maximum time for which a leader that shuts down waits for its followers' confirmation, in milliseconds. 0 to 60,000; default 2,000.</summary>
    public int HandOverTimeout { get; init; } = 2_000;

    /// <summary>Whether this server transfers the leadership of trees to other servers while it leads more trees than they do. Default true.</summary>
    public bool BalanceLeaders { get; init; } = true;

    /// <summary>
    /// The lease of the active ensemble (<c>standby.lease</c>), in milliseconds; 0 for no limit. A server serves clients for this long
    /// after a majority of the standby's servers has permitted it. The value applies only to pairs of ensembles that are created later.
    /// </summary>
    public int StandbyLease { get; init; }

    /// <summary>The time for which all servers must have been up, synchronized and unchanged before a tree is transferred, in milliseconds. 100 to 3,600,000; default 30,000.</summary>
    public int BalanceQuiet { get; init; } = 30_000;

    /// <summary>Whether this server is a witness: it votes, but has no trees and serves no clients.</summary>
    public bool IsWitness => Replica.Zab.IsWitness;

    /// <summary>The limits on memory and disk.</summary>
    internal ServerLimits Limits => new() { IsWitness = IsWitness, ClientMemory = ClientMemory, LargestRequest = Replica.MaxFrame, LogSegment = Storage?.SegmentBytes ?? StorageOptions.UsualSegmentBytes };

    /// <summary>Validates all values.</summary>
    /// <exception cref="ArgumentException">A value is invalid; the message names it, its range and the remedy.</exception>
    public void Validate()
    {
        Require(Configuration.Contains(Self), nameof(Self), Self, "a server of the configuration");
        Require(ElectionAlgorithm is 0 or 2 or 3, nameof(ElectionAlgorithm), ElectionAlgorithm, "0, 2 or 3");
        Require(Sasl is not null || !Replica.Sasl, nameof(Sasl), Sasl, "a mechanism, because the replicas' options enable SASL");
        Require(!string.IsNullOrWhiteSpace(DataDirectory), nameof(DataDirectory), DataDirectory, "the path of a directory");
        Require(MaxTrees is >= 1 and <= MostTrees, nameof(MaxTrees), MaxTrees, $"1 to {MostTrees}");
        Require(MaxQueuedPeerBytes is >= 1L << 20 and <= 4L << 30, nameof(MaxQueuedPeerBytes), MaxQueuedPeerBytes, "1 MiB to 4 GiB");
        Require(MaxQueuedClientBatches is >= 16 and <= 1_000_000, nameof(MaxQueuedClientBatches), MaxQueuedClientBatches, "16 to 1,000,000");
        Require(MaxQueuedOutputBytes is >= 64L << 10 and <= 4L << 30, nameof(MaxQueuedOutputBytes), MaxQueuedOutputBytes, "64 KiB to 4 GiB");
        Require(ClientMemory is null or (>= ServerLimits.MinClientMemory and <= ServerLimits.MaxClientMemory), nameof(ClientMemory), ClientMemory, "4 MiB to 1 TiB");
        Require(HandOverTimeout is >= 0 and <= 60_000, nameof(HandOverTimeout), HandOverTimeout, "0 to 60,000");
        Require(BalanceQuiet is >= 100 and <= 3_600_000, nameof(BalanceQuiet), BalanceQuiet, "100 to 3,600,000");
        Election.Validate();
        Peers.Validate();
        Transactions.Validate();
    }

    private static void Require(bool condition, string name, object? value, string allowed)
    {
        if (!condition)
        {
            throw new ArgumentException($"server option {name} = '{value}' is not allowed; set it to {allowed}", name);
        }
    }
}

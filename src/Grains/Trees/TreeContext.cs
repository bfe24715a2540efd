using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Standby;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Trees;

/// <summary>The services and options shared by the parts of one tree on this server.</summary>
/// <param name="Tree">The tree's name.</param>
/// <param name="Created">The tree's identity; <see cref="Zxid.Zero"/> for the root tree.</param>
/// <param name="Options">The server's options.</param>
/// <param name="Ensemble">The servers of the ensemble.</param>
/// <param name="Use">The trees that must not be deleted because transactions use them.</param>
/// <param name="Memory">Limits the memory held for clients.</param>
/// <param name="Liveness">Which peers are up.</param>
/// <param name="Silos">The silos of the servers.</param>
/// <param name="Grains">Creates references to the peers' grains.</param>
/// <param name="Transport">Sends messages directly to the peers' replicas; null if the host only supports grain calls.</param>
/// <param name="Failures">Ends the server.</param>
/// <param name="Loggers">For loggers.</param>
internal sealed record TreeContext(
    string Tree,
    Zxid Created,
    GrainKeeperServerOptions Options,
    EnsembleDirectory Ensemble,
    TreeUsage Use,
    ClientMemoryLimiter Memory,
    IPeerLiveness Liveness,
    ServerSiloMap Silos,
    IGrainFactory Grains,
    PeerTransport? Transport,
    IServerFailureHandler Failures,
    ILoggerFactory Loggers) : TreeLoadContext(Tree, Created, Options, Ensemble, Loggers)
{
    /// <summary>The amount of data by which the trees may still grow.</summary>
    public required DataCapacity Capacity { get; init; }

    /// <summary>Records messages between servers for display to users.</summary>
    public required MessageTrace Trace { get; init; }

    /// <summary>The clock for timestamps of the replica's transactions.</summary>
    public required WallClock Clock { get; init; }

    /// <summary>The proxy that leads the root tree while the ensemble follows ZooKeeper. At other times it is null or no longer active.</summary>
    public LeaderProxyHost? OutsideLeader { get; init; }

    /// <summary>The state of the pair of ensembles.</summary>
    public RootStandby Standby { get; init; } = new();

    /// <summary>Describes the trees other than the root tree that this server leads.</summary>
    public Func<Task<LedTree[]>> LedTrees { get; init; } = static () => Task.FromResult<LedTree[]>([]);

    /// <summary>Creates the signer for the tree's links of one kind.</summary>
    public PeerLinkSigner SignerOf(string kind) => new(Options.Replica.Secret, Options.ClusterId, Tree, kind);

    /// <summary>
    /// Whether to accept messages from a server. The server must belong to the ensemble or have passed the handshake.
    /// The second case covers a server that is about to be added, and a removed server that follows as a learner.
    /// </summary>
    public bool IsPeer(ServerId server) => server != Self && (Ensemble.Quorum.Contains(server) || Liveness.IsUp(server));
}

/// <summary>The information that is needed to load a tree on this server.</summary>
/// <param name="Tree">The tree's name.</param>
/// <param name="Created">The tree's identity; <see cref="Zxid.Zero"/> for the root tree.</param>
/// <param name="Options">The server's options.</param>
/// <param name="Ensemble">The servers of the ensemble.</param>
/// <param name="Loggers">For loggers.</param>
internal record TreeLoadContext(string Tree, Zxid Created, GrainKeeperServerOptions Options, EnsembleDirectory Ensemble, ILoggerFactory Loggers)
{
    /// <summary>The directory of the tree's data.</summary>
    public string Directory { get; } = TreeDirectories.Of(Options.DataDirectory, Tree, Created);

    /// <summary>Whether the tree was created after everything that this server had on disk. If so, an empty directory does not mean that data was lost.</summary>
    public bool IsNew { get; init; }

    /// <summary>Whether this server has started without data, and has then found that the tree exists.</summary>
    public bool JoinedLater { get; init; }

    /// <summary>
    /// Whether this process has found data of the tree before, intact or damaged. If so, an empty directory means that the
    /// replica may have lost writes that it acknowledged and epochs that it promised. Set by one load, and read by the next.
    /// </summary>
    public bool HadData { get; set; }

    public ServerId Self => Options.Self;

    public bool IsRoot => Tree == TreeName.Root;

    /// <summary>Identifies the tree in both ensembles of a pair, and distinguishes it from an earlier one of the same name.</summary>
    public string PairIdentity => IsRoot ? Tree : $"{Tree} {Created}";
}

/// <summary>The wall clock of a server's replicas: that of the machine, unless a test has advanced it. Timeouts, including those of sessions, use a monotonic clock. Thread-safe.</summary>
internal sealed class WallClock
{
    private long _ahead;

    /// <summary>The time in milliseconds since the Unix epoch.</summary>
    public long Now => DateTimeOffset.UtcNow.ToUnixTimeMilliseconds() + Volatile.Read(ref _ahead);

    /// <summary>Advances the clock further.</summary>
    /// <param name="milliseconds">The number of milliseconds.</param>
    public void Advance(long milliseconds) => Interlocked.Add(ref _ahead, milliseconds);
}

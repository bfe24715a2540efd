using System.Diagnostics.CodeAnalysis;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Simulation.Channels;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Network;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation;

/// <summary>The replicas of one tree, with their links, clients and checks.</summary>
internal class SimEnsemble : IClientWorld
{
    private readonly CombinedRun? _combined;
    private long _connections;
    private long _values;

    /// <summary>Creates an ensemble whose servers and clients are not running.</summary>
    public SimEnsemble(SimulationProfile profile, EventLoop loop, Trace trace, SimRandom random)
        : this(profile, loop, trace, random, null)
    {
        for (var i = 1; i <= profile.Servers; i++)
        {
            Servers.Add(new SimServer(profile.IdOf(i), this, random.Fork()));
        }

        for (var i = 0; i < profile.Clients; i++)
        {
            Clients.Add(new SimClient(i, this, random.Fork(), Checks.Clients));
        }
    }

    /// <summary>Creates an ensemble without servers and clients.</summary>
    protected SimEnsemble(
        SimulationProfile profile, EventLoop loop, Trace trace, SimRandom random, CombinedRun? combined)
    {
        (Profile, Loop, Trace, _combined) = (profile, loop, trace, combined);
        Options = ServerSetup.OptionsOf(profile);
        Configuration = ServerSetup.ConfigurationOf(profile);
        Quorum = new QuorumRule(Configuration.Members);
        Network = new SimNetwork(loop, random.Fork(), profile, trace, Servers);
        FalseElections = profile.FalseElections;
        ResetChecks();
    }

    /// <summary>Its quorum configuration before any reconfiguration.</summary>
    public QuorumConfiguration Configuration { get; }

    /// <summary>The options of its replicas.</summary>
    public ReplicaOptions Options { get; protected init; }

    /// <summary>Checks its steps, its states and its replies.</summary>
    public InvariantCheckers Checks { get; private set; }

    /// <summary>The parameters.</summary>
    public SimulationProfile Profile { get; }

    /// <summary>Virtual time.</summary>
    public EventLoop Loop { get; }

    /// <summary>The trace.</summary>
    public Trace Trace { get; }

    /// <summary>The links between servers.</summary>
    public SimNetwork Network { get; }

    /// <summary>The connections for ZAB's messages; null if they use the links.</summary>
    public ChannelNetwork? Channels { get; set; }

    /// <summary>The definition of a quorum.</summary>
    public QuorumRule Quorum { get; }

    /// <summary>The servers, by id.</summary>
    public List<SimServer> Servers { get; } = [];

    /// <inheritdoc/>
    IReadOnlyList<VirtualServer> IClientWorld.Servers => Servers;

    /// <summary>The clients, by number.</summary>
    public List<SimClient> Clients { get; } = [];

    /// <summary>Whether bare replicas create proposals.</summary>
    public bool BareWorkload { get; set; } = true;

    /// <summary>Whether hosts of atomic commit continue to send requests.</summary>
    public bool Committing { get; set; } = true;

    /// <summary>The current probability that a replica receives a wrong result of an election.</summary>
    public double FalseElections { get; set; }

    /// <summary>Returns a new connection number.</summary>
    public ConnectionId NextConnection() => new(++_connections);

    /// <summary>Returns a value that was never written.</summary>
    public long NextValue() => ++_values;

    /// <summary>Makes the checks forget everything.</summary>
    [MemberNotNull(nameof(Checks))]
    protected void ResetChecks()
    {
        Checks = new InvariantCheckers(Loop, Configuration, Trace, bare: Profile.Clients == 0, _combined);
        Checks.Broadcast.Disks = Servers;
    }
}

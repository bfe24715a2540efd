using GrainKeeper.Core.Replica;
using GrainKeeper.Simulation.Channels;
using GrainKeeper.Simulation.Checking;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Network;
using GrainKeeper.Simulation.Servers;

namespace GrainKeeper.Simulation;

/// <summary>The components of one run.</summary>
public sealed class World(SimulationProfile profile, EventLoop loop, Trace trace) : IClientWorld
{
    private long _connections;
    private long _values;

    /// <summary>The parameters.</summary>
    public SimulationProfile Profile { get; } = profile;

    /// <summary>Virtual time.</summary>
    public EventLoop Loop { get; } = loop;

    /// <summary>The trace.</summary>
    public Trace Trace { get; } = trace;

    /// <summary>The links between servers.</summary>
    public required SimNetwork Network { get; init; }

    /// <summary>The connections for ZAB's messages; null if they use the links.</summary>
    public ChannelNetwork? Channels { get; set; }

    /// <summary>The definition of a quorum.</summary>
    public required QuorumRule Quorum { get; init; }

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
    public double FalseElections { get; set; } = profile.FalseElections;

    /// <summary>Returns a new connection number.</summary>
    public ConnectionId NextConnection() => new(++_connections);

    /// <summary>Returns a value that was never written.</summary>
    public long NextValue() => ++_values;
}

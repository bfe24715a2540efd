using GrainKeeper.Core.Replica;

namespace GrainKeeper.Simulation.Clients;

/// <summary>The surroundings of a <see cref="SimClient"/>.</summary>
internal interface IClientWorld
{
    /// <summary>The parameters of the clients.</summary>
    SimulationProfile Profile { get; }

    /// <summary>Virtual time.</summary>
    EventLoop Loop { get; }

    /// <summary>The trace.</summary>
    Trace Trace { get; }

    /// <summary>The servers in the connect string.</summary>
    IReadOnlyList<VirtualServer> Servers { get; }

    /// <summary>Returns a new connection number.</summary>
    ConnectionId NextConnection();

    /// <summary>Returns a value that was never written.</summary>
    long NextValue();
}

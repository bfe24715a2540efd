using GrainKeeper.Core;

namespace GrainKeeper.Simulation.Servers;

/// <summary>Observes the servers and checks them.</summary>
public interface IServerListener
{
    /// <summary>A server has loaded its disk and created its cores.</summary>
    void Started(CheckedServer server);

    /// <summary>A server has lost its memory, because its process has ended or its core is being reloaded.</summary>
    void Stopped(CheckedServer server);

    /// <summary>A server's replica has taken a step. The effects of the step are not executed yet.</summary>
    void Stepped(CheckedServer server, IReadOnlyList<Effect> effects);

    /// <summary>The durable data of a server has changed.</summary>
    void DiskChanged(CheckedServer server);
}

namespace GrainKeeper.Contracts.Servers;

/// <summary>A server in the ensemble's configuration.</summary>
/// <param name="Id">Its id.</param>
/// <param name="Observer">Whether it is an observer, which has no vote.</param>
/// <param name="Host">Its host name or address; empty if unknown.</param>
/// <param name="SiloPort">The port for other silos; 0 if unknown.</param>
/// <param name="GatewayPort">The port for native clients; 0 if unknown.</param>
/// <param name="ClientPort">The port for ZooKeeper clients; 0 if it has none.</param>
[Immutable, Alias("gk.ServerDescription")]
public sealed record ServerDescription(
    int Id,
    bool Observer,
    string Host = "",
    int SiloPort = 0,
    int GatewayPort = 0,
    int ClientPort = 0);

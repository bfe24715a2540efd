using GrainKeeper.Common.Servers;

namespace GrainKeeper.Contracts.Servers;

/// <summary>
/// Identifies the server whose silo receives the call (a stateless worker; key 0). A client asks for the server id of
/// its gateway, and then calls the grains of that server, so that its traffic needs no second hop.
/// </summary>
[Alias("gk.IServerInfoGrain")]
internal interface IServerInfoGrain : IGrainWithIntegerKey
{
    /// <summary>Returns the id of the answering server, and the ensemble as it knows it.</summary>
    [Alias("GetInfo")]
    Task<ServerInfo> GetInfo();
}

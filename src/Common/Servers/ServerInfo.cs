using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Common.Servers;

/// <summary>A server's information about itself and the ensemble.</summary>
/// <param name="Server">Its own id.</param>
/// <param name="Servers">All servers, by id.</param>
/// <param name="Trees">The names of the trees running on it, sorted, including the root tree.</param>
/// <param name="Version">The product's version.</param>
[Immutable, Alias("gk.ServerInfo")]
internal sealed record ServerInfo(
    int Server,
    ServerDescription[] Servers,
    string[] Trees,
    string Version);

/// <summary>
/// Default connection settings that a host registers as a service when it also runs a server. A client in the same host that has no configured
/// servers connects to these gateways, and waits until the host's own server accepts calls.
/// </summary>
/// <param name="ConnectString">The ensemble's gateways, the host's own first.</param>
/// <param name="ClusterId">The ensemble's name.</param>
internal sealed record CohostedClientDefaults(string ConnectString, string ClusterId)
{
    /// <summary>The reason why a client without TLS cannot use these servers; null if it can.</summary>
    internal string? PlaintextProblem { get; init; }
}

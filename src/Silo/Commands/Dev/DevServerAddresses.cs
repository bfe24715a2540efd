using System.Net;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Commands.Dev;

/// <summary>
/// The addresses that a child process has opened. Settings can move or disable its ports, and it runs without its
/// administration port if that is in use.
/// </summary>
/// <param name="ClusterId">The ensemble's name, which clients must know.</param>
/// <param name="Gateway">The address for .NET clients; empty for a witness, which serves none.</param>
/// <param name="Dashboard">The URL of the administration port; empty if it is closed.</param>
/// <param name="Summary">All addresses with their purposes.</param>
internal sealed record DevServerAddresses(string ClusterId, string Gateway, string Dashboard, string Summary)
{
    private const string Prefix = "@addresses";

    public static DevServerAddresses Of(ServerConfiguration configuration, IPEndPoint? admin)
    {
        var (own, clients) = (configuration.SelfEntry, configuration.Clients);
        var scheme = configuration.Admin.Tls is { IsForced: true } ? "https" : "http";
        var dashboard = admin is null ? string.Empty : $"{scheme}://{Format($"{admin.Address}", admin.Port)}";
        var gateway = own.Role == MemberRole.Witness ? string.Empty : Format(own.Host, own.GatewayPort);
        string?[] forClients =
        [
            $".NET clients {(clients.GatewayRequiresTls ? "with TLS " : null)}{gateway}",
            clients.ClientPort is > 0 and var port ? $"ZooKeeper clients {Format(clients.ClientAddress, port)}" : null,
            clients.SecureClientPort is > 0 and var secure
                ? $"ZooKeeper clients with TLS {Format(clients.SecureClientAddress, secure)}"
                : null,
        ];
        string?[] parts = [.. gateway.Length > 0 ? forClients : ["witness"], $"silo port {own.SiloPort}", dashboard];
        return new(configuration.ClusterId, gateway, dashboard, string.Join(", ", parts.Where(p => p?.Length > 0)));
    }

    /// <returns>Null unless the line is a result of <see cref="ToLine"/>.</returns>
    public static DevServerAddresses? Parse(string line) =>
        line.Split('\t') is [Prefix, var cluster, var gateway, var dashboard, var summary]
            ? new(cluster, gateway, dashboard, summary)
            : null;

    public string ToLine() => string.Join('\t', Prefix, ClusterId, Gateway, Dashboard, Summary);

    private static string Format(string? host, int port) => host switch
    {
        null or "0.0.0.0" or "::" or "*" => $"127.0.0.1:{port}",
        [not '[', ..] when host.Contains(':') => $"[{host}]:{port}",
        _ => $"{host}:{port}",
    };
}

namespace Aspire.Hosting.ApplicationModel;

/// <summary>GrainKeeper servers on the developer's machine, all run by one program. Clients with the package <c>GrainKeeper.Client</c> read the resource's connection string.</summary>
public sealed class GrainKeeperResource : ExecutableResource, IResourceWithConnectionString
{
    internal const string ToolRunner = "dotnet";
    internal const int PortsPerServer = 10;

    internal GrainKeeperResource(string name, string directory, int servers, int port)
        : base(name, ToolRunner, directory) => (Servers, Port, DataDirectory) = (servers, port, Path.Combine(directory, ".data", name));

    /// <summary>The number of servers.</summary>
    public int Servers { get; }

    /// <summary>The first port of server 1. Server N uses ten consecutive ports, starting at <see cref="Port"/> + 10 × (N − 1).</summary>
    public int Port { get; }

    /// <summary>The directory in which the servers store their data.</summary>
    public string DataDirectory { get; internal set; }

    /// <summary>The servers' gateways, <c>host:port,host:port</c>.</summary>
    public ReferenceExpression ConnectionStringExpression
    {
        get
        {
            var text = new ReferenceExpressionBuilder();
            for (var server = 1; server <= Servers; server++)
            {
                text.AppendLiteral(server == 1 ? string.Empty : ",");
                text.Append($"{new EndpointReference(this, GatewayOf(server)).Property(EndpointProperty.HostAndPort)}");
            }

            return text.Build();
        }
    }

    /// <summary>Whether the servers run from the .NET tool, which the SDK downloads at the start.</summary>
    internal bool IsTool { get; set; } = true;

    internal List<string> Settings { get; } = [];

    internal static string GatewayOf(int server) => $"gateway-{server}";
}

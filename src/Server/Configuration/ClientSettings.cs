using System.Collections.Frozen;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Ports and limits for clients, and the address of the admin port.</summary>
public sealed record ClientSettings
{
    /// <summary>The ZooKeeper port (<c>clientPort</c>); null if disabled.</summary>
    public int? ClientPort { get; init; }

    /// <summary>The address of that port (<c>clientPortAddress</c>); null for all addresses.</summary>
    public string? ClientAddress { get; init; }

    /// <summary>The ZooKeeper port with TLS (<c>secureClientPort</c>); null if disabled.</summary>
    public int? SecureClientPort { get; init; }

    /// <summary>The address of that port (<c>secureClientPortAddress</c>); null for all addresses.</summary>
    public string? SecureClientAddress { get; init; }

    /// <summary>Certificates of that port (<c>ssl.…</c>); null without the port.</summary>
    public ClientTlsOptions? Tls { get; init; }

    /// <summary>Whether the gateway port closes connections without TLS (<c>gateway.portUnification=false</c>); needs <see cref="Tls"/>. Default false.</summary>
    public bool GatewayRequiresTls { get; init; }

    /// <summary>
    /// Whether the gateway accepts Orleans' protocol (<c>gateway.orleansClients</c>). Unless you set it, a server that
    /// requires authentication does not, because Orleans clients bypass that check.
    /// </summary>
    public bool AcceptsOrleansClients { get => OrleansClients ?? true; init => OrleansClients = value; }

    /// <summary>The chosen value of <see cref="AcceptsOrleansClients"/>, or null.</summary>
    internal bool? OrleansClients { get; init; }

    /// <summary>SASL settings; null if SASL is disabled.</summary>
    public SaslSettings? Sasl { get; init; }

    /// <summary>The maximum time in ms for the TLS handshake of a connection, and then for its first frame (<c>nio.sessionlessCnxnTimeout</c>). Default 10,000.</summary>
    public int HandshakeTimeout { get; init; } = 10_000;

    /// <summary>Connections allowed from one address (<c>maxClientCnxns</c>); 0 = no limit. Default 60.</summary>
    public int MaxConnectionsPerAddress { get; init; } = 60;

    /// <summary>Total number of connections allowed (<c>maxCnxns</c>); 0 = no limit, the default.</summary>
    public int MaxConnections { get; init; }

    /// <summary>The memory limit for all clients together in bytes (<c>clientMemory</c>); null for a quarter of the memory that the trees do not use, at most 1 GiB.</summary>
    public long? Memory { get; init; }

    /// <summary>Enabled four-letter words (<c>4lw.commands.whitelist</c>); <c>*</c> = all. Default <c>srvr</c>.</summary>
    public FrozenSet<string> FourLetterWords { get; init; } = FrozenSet.Create("srvr");

    /// <summary>The admin HTTP port (<c>admin.serverPort</c>), 0 for a free port, or null if it is disabled (<c>admin.enableServer=false</c>). Default 8,080.</summary>
    public int? AdminPort { get; init; } = 8080;

    /// <summary>The address of the admin port (<c>admin.serverAddress</c>), or null for this machine only.</summary>
    public string? AdminAddress { get; init; }
}

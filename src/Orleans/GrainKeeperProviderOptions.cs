using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Orleans;

/// <summary>The options that all providers share: the connection to the servers, and the location and permissions of the nodes.</summary>
public abstract class GrainKeeperProviderOptions
{
    /// <summary>
    /// The servers, TLS and credentials. Providers with the same settings share one session. If
    /// <see cref="GrainKeeperClientSettings.Servers"/> is empty, set nothing else here. The provider then uses the
    /// session of another provider, the host's <see cref="IGrainKeeperClient"/>, or the configuration section
    /// <c>GrainKeeper</c>. The host does not start if these differ in their servers or credentials.
    /// </summary>
    public GrainKeeperClientSettings Client { get; } = new();

    /// <summary>
    /// The key of an <see cref="IGrainKeeperClient"/> among the host's services, which replaces <see cref="Client"/>; null for none. In Orleans' configuration it may also name a connection string, as Aspire does.
    /// </summary>
    public string? ServiceKey { get; set; }

    /// <summary>The node below which all clusters and services store their data. Default <c>/orleans</c>.</summary>
    public string Root { get; set; } = "/orleans";

    /// <summary>
    /// The ACL of new nodes. Null (default): the client's <c>DefaultAcl</c> unless that leaves them open; otherwise
    /// all permissions for the session's authenticated identities. A session without any uses the client's default.
    /// </summary>
    public AclList? Acl { get; set; }

    /// <summary>The provider's name, if it has one.</summary>
    internal string Name { get; set; } = string.Empty;

    /// <summary>Names these options in errors.</summary>
    internal string Label => Name.Length == 0 ? GetType().Name : $"{GetType().Name} '{Name}'";
}

using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Serialization;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Orleans.Clustering;
using GrainKeeper.Orleans.Reminders;

namespace GrainKeeper.Orleans.Nodes;

/// <summary>The nodes of one cluster or service, and the ACL of new nodes.</summary>
/// <remarks>
/// Membership and directories are below clusters/CLUSTER, and reminders and states below services/SERVICE. In their
/// names, "%" escapes special characters.
/// </remarks>
/// <param name="client">The session. It is resolved at the first use.</param>
/// <param name="root">The root of the nodes.</param>
/// <param name="acl">The ACL; null for the default of <see cref="GrainKeeperProviderOptions.Acl"/>.</param>
internal sealed class ProviderNamespace(Lazy<IGrainKeeperClient> client, string root, AclList? acl)
{
    private const int MaxAttempts = 10;

    private AclList? _acl = acl;
    private volatile bool _isAclKnown = acl is not null;

    public ProviderNamespace(IGrainKeeperClient client, string root, AclList? acl)
        : this(new Lazy<IGrainKeeperClient>(client), root, acl)
    {
    }

    public IGrainKeeperClient Client => client.Value;

    /// <summary>Whether this silo is also a server, which serves only when the silo is active.</summary>
    public bool IsBesideServer { get; init; }

    /// <summary>The root of the nodes.</summary>
    public string RootPath => root;

    /// <summary>The maximum size of a request in bytes. The data of a node must be smaller.</summary>
    public int MaxRequestSize { get; init; } = 0xfffff;

    /// <summary>Returns the ACL of new nodes; null for the client's default.</summary>
    public async ValueTask<AclList?> AclAsync(CancellationToken cancellationToken = default)
    {
        if (!_isAclKnown)
        {
            _acl = await FindDefaultAclAsync(cancellationToken)
                ?? ((await Client.WhoAmIAsync(cancellationToken)).Any(i => i.Scheme is not ("ip" or "world"))
                    ? AclList.Creator
                    : null);
            _isAclKnown = true;
        }

        return _acl;
    }

    /// <summary>
    /// Makes a silo wait for the servers when it starts. If they are unavailable, the silo fails to start with a
    /// message that states the reason. Otherwise the failure would appear only in the first grain call.
    /// </summary>
    public void ConnectAtSiloStart(ISiloLifecycle lifecycle, string provider) => lifecycle.Subscribe(
        provider,
        IsBesideServer ? ServiceLifecycleStage.Active : ServiceLifecycleStage.RuntimeInitialize,
        Client.ConnectedAsync);

    /// <summary>Creates a parent node and its ancestors if they are missing.</summary>
    public async Task EnsureAsync(string path, CancellationToken cancellationToken = default)
    {
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            try
            {
                // Ancestors of the root get the client's default, because other clusters and services share them.
                var access = path.Length < root.Length ? null : await AclAsync(cancellationToken);
                await Client.CreateAsync(path, default, CreateMode.Persistent, access, null, cancellationToken);
                return;
            }
            catch (NodeExistsException)
            {
                return;
            }
            catch (NoNodeException) when (path.LastIndexOf('/') > 0)
            {
                await EnsureAsync(path[..path.LastIndexOf('/')], cancellationToken);
            }
        }

        throw new NoNodeException($"{path} cannot be created: its parent is deleted repeatedly", path);
    }

    /// <summary>Returns the client's default ACL, unless the data would be open with it.</summary>
    private async Task<AclList?> FindDefaultAclAsync(CancellationToken cancellationToken)
    {
        var chosen = Client.Unwrap()?.ProtectingAcl;
        for (var path = root; chosen is [{ Scheme: "inherit" }] && path.Length > 0; path = Chroot.Parent(path))
        {
            try
            {
                var nearest = await Client.GetAclAsync(path, ReadConsistency.Linearizable, cancellationToken);
                return nearest.Acl.Contains(AclList.Open[0]) ? null : chosen;
            }
            catch (NoNodeException)
            {
                // It will inherit from its parent.
            }
        }

        return chosen;
    }
}

/// <summary>Converts Orleans' names to node names. Short names of plain characters remain readable.</summary>
internal static class NodeNameEncoder
{
    /// <summary>The maximum length of a name in characters. A longer name is replaced by its beginning and its hash.</summary>
    public const int Longest = 200;

    private const string Hex = "0123456789ABCDEF";

    /// <summary>Encodes a text.</summary>
    public static string Of(string text)
    {
        var name = new StringBuilder(text.Length);
        Append(name, Encoding.UTF8.GetBytes(text));
        return name.ToString() switch
        {
            "" => "%",
            "." => "%2E",
            ".." => "%2E%2E",
            var plain => Shorten(plain),
        };
    }

    /// <summary>Encodes the name of an object that belongs to a grain: the grain's type and key, and the object's name. Different objects get different names.</summary>
    public static string Of(GrainId grain, string? what = null)
    {
        var name = new StringBuilder(64);
        Append(name, grain.Type.AsSpan());
        Append(name.Append('~'), grain.Key.AsSpan());
        if (what is not null)
        {
            Append(name.Append('~'), Encoding.UTF8.GetBytes(what));
        }

        return Shorten(name.ToString());
    }

    private static void Append(StringBuilder name, ReadOnlySpan<byte> text)
    {
        foreach (var b in text)
        {
            if (char.IsAsciiLetterOrDigit((char)b) || b is (byte)'-' or (byte)'_' or (byte)'.' or (byte)':' or (byte)'@' or (byte)'+')
            {
                name.Append((char)b);
            }
            else
            {
                name.Append('%').Append(Hex[b >> 4]).Append(Hex[b & 15]);
            }
        }
    }

    // A shortened name cannot collide with an unshortened one, because only shortened names contain #.
    private static string Shorten(string name) =>
        name.Length <= Longest ? name : $"{name.AsSpan(0, Longest - 65)}#{Convert.ToHexStringLower(SHA256.HashData(Encoding.ASCII.GetBytes(name)))}";
}

/// <summary>The JSON format of stored records.</summary>
[JsonSourceGenerationOptions(DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingDefault, UseStringEnumConverter = true, PropertyNamingPolicy = JsonKnownNamingPolicy.CamelCase)]
[JsonSerializable(typeof(SiloRecord))]
[JsonSerializable(typeof(ReminderRecord))]
internal sealed partial class StoredJsonContext : JsonSerializerContext;

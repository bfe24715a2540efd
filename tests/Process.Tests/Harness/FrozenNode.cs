using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Process.Tests.Harness;

/// <summary>All that a client can know about a node, in a form that compares by value.</summary>
internal sealed record FrozenNode(string Path, string Data, string Acl, NodeKind Kind, long TtlMs, Stat Stat)
{
    private static readonly (char Letter, Permissions Bit)[] Letters =
    [
        ('c', Permissions.Create), ('d', Permissions.Delete), ('r', Permissions.Read), ('w', Permissions.Write),
        ('a', Permissions.Admin),
    ];

    /// <summary>The number of the next sequential child: that of all children that were ever created.</summary>
    public int Sequence => (Stat.CVersion + Stat.NumChildren) / 2;

    /// <summary>Returns the nodes of a tree in the file <c>content.json</c> of a fixture.</summary>
    public static List<FrozenNode> Load(string folder, string tree)
    {
        using var content = JsonDocument.Parse(File.ReadAllBytes(System.IO.Path.Combine(folder, "content.json")));
        return [.. content.RootElement.GetProperty(tree).EnumerateArray().Select(Parse)];
    }

    /// <summary>Returns a node and all below it.</summary>
    public static async Task<List<FrozenNode>> ReadAsync(IGrainKeeperClient client, string path = "/")
    {
        var node = await client.GetNodeAsync(path);
        var acl = node.Acl.Select(entry => $"{entry.Scheme}:{entry.Id}:"
            + string.Concat(Letters.Where(l => entry.Permissions.HasFlag(l.Bit)).Select(l => l.Letter)));
        var (data, ttl) = (Convert.ToBase64String(node.Data.Span), (long)(node.TimeToLive?.TotalMilliseconds ?? 0));
        var names = (await client.GetChildrenAsync(path)).Names;
        var children = await Task.WhenAll(names.Select(name => ReadAsync(client, $"{path.TrimEnd('/')}/{name}")));
        return [new(path, data, string.Join(',', acl), node.Kind, ttl, node.Stat), .. children.SelectMany(c => c)];
    }

    private static FrozenNode Parse(JsonElement node)
    {
        var stat = node.GetProperty("stat").Deserialize<Stat>(JsonSerializerOptions.Web);
        var kind = node.TryGetProperty("kind", out var name) ? Enum.Parse<NodeKind>(name.GetString()!, ignoreCase: true)
            : stat.EphemeralOwner != 0 ? NodeKind.Ephemeral
            : NodeKind.Persistent;
        return new(
            node.GetProperty("path").GetString()!,
            node.GetProperty("data").GetString()!,
            string.Join(',', node.GetProperty("acl").EnumerateArray()),
            kind,
            node.TryGetProperty("ttlMs", out var ttl) ? ttl.GetInt64() : 0,
            stat);
    }
}

using System.Globalization;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Serialization;
using GrainKeeper.Client;
using GrainKeeper.Client.Bulk;
using GrainKeeper.Console.Backups;
using GrainKeeper.Console.Commands;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Transfer;

/// <summary>Reads and writes the lines of an export (docs/use/backup.md).</summary>
internal static class ExportFormat
{
    internal const string Header = "export";
    internal const string End = "end";
    internal const int Version = 3;

    internal static readonly JsonSerializerOptions Options = new()
    {
        PropertyNamingPolicy = JsonNamingPolicy.CamelCase,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
        UnmappedMemberHandling = JsonUnmappedMemberHandling.Disallow,
        RespectNullableAnnotations = true,
        RespectRequiredConstructorParameters = false,
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
        TypeInfoResolver = TransferJsonContext.Default,
    };

    internal static async Task WriteLineAsync<T>(Stream output, T line, CancellationToken token)
    {
        await JsonSerializer.SerializeAsync(output, line, Options, token);
        output.WriteByte((byte)'\n');
    }
}

/// <summary>The first line of an export.</summary>
/// <param name="Gk">The kind of line: <c>export</c>.</param>
/// <param name="Version">The format's version, 3. Version 2 has no sequence numbers, version 1 also no kinds.</param>
/// <param name="Tree">The tree.</param>
/// <param name="From">The root of the exported subtree. The paths of the other lines are relative to it.</param>
/// <param name="Time">The start of the export, UTC.</param>
/// <param name="Zxid">The transaction after which the nodes had this state.</param>
internal sealed record ExportHeader(string Gk, int Version, string Tree, [property: JsonRequired] string From, string Time, string Zxid);

/// <summary>One node of an export.</summary>
/// <param name="Path">The path relative to the exported root, which is <c>/</c>.</param>
/// <param name="Data">The data; omitted when empty.</param>
/// <param name="Acl">The ACL; omitted when it is open, unless an export also has a protected parent.</param>
/// <param name="Kind"><see cref="Container"/> or <see cref="Ttl"/>; omitted for persistent nodes.</param>
/// <param name="TtlMs">For a TTL node: the time after its last change until it is deleted, unless it has children.</param>
internal sealed record ExportNode([property: JsonRequired] string Path, ReadOnlyMemory<byte>? Data, IReadOnlyList<ExportAclEntry>? Acl, string? Kind, long? TtlMs)
{
    private const string Container = "container";
    private const string Ttl = "ttl";
    private const long MaxTtl = (1L << 40) - 1;

    /// <summary>The number of the next sequential child; omitted when 0.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public int Sequence { get; init; }

    /// <summary>Only in a backup: the version of the data; omitted when 0.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public int DataVersion { get; init; }

    /// <summary>Only in a backup: the version of the ACL; omitted when 0.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public int AclVersion { get; init; }

    /// <summary>Whether the data is null instead of empty; omitted when false.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool DataIsNull { get; init; }

    /// <summary>Whether the ACL has a digest that looks hidden, but is stored like that; omitted when false.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool AclIsStored { get; init; }

    /// <summary>An entry of the ACL whose digest the server has hidden; null if there is none.</summary>
    internal ExportAclEntry? HiddenEntry => AclIsStored ? null : Acl?.FirstOrDefault(a => a.IsHidden);

    internal static ExportNode Of(string path, NodeDetails node) => new(
        path,
        node.Data.IsEmpty ? (ReadOnlyMemory<byte>?)null : node.Data,
        node.Acl.Equals(AclList.Open) ? null : [.. node.Acl.Select(ExportAclEntry.Of)],
        node.Kind switch { NodeKind.Container => Container, NodeKind.Ttl => Ttl, _ => null },
        (long?)node.TimeToLive?.TotalMilliseconds)
    {
        Sequence = node.Sequence,
        DataIsNull = node.DataIsNull,
        AclIsStored = node.IsAclStored && node.Acl.Any(e => ExportAclEntry.Of(e).IsHidden),
    };

    /// <summary>Converts the line to a node to create.</summary>
    /// <param name="path">The path of the new node.</param>
    /// <param name="persistent">Whether to create the node as persistent, regardless of its kind.</param>
    /// <exception cref="FormatException">The line has unknown permissions, an unknown kind, or an invalid time to live.</exception>
    internal BulkNode ToNode(string path, bool persistent)
    {
        try
        {
            if (Acl?.Count > AclList.MaxEntries || Acl?.Contains(null) == true)
            {
                throw new FormatException($"its ACL must be a list of at most {AclList.MaxEntries} objects");
            }

            if (DataIsNull && Data is { IsEmpty: false })
            {
                throw new FormatException("it has both data and dataIsNull: omit one of them");
            }

            if (HiddenEntry is { } hidden)
            {
                throw new FormatException($"its ACL has '{hidden.Id}' in place of a digest, which would match no client: export it again with the administrator's credentials");
            }

            var (kind, timeToLive) = ReadKind();
            return new BulkNode(path, Data ?? default, Acl is null ? null : new AclList(Acl.Select(a => a.ToEntry())), persistent ? NodeKind.Persistent : kind, persistent ? null : timeToLive);
        }
        catch (FormatException e)
        {
            throw new FormatException($"node {Path}: {e.Message}");
        }
    }

    private (NodeKind Kind, TimeSpan? TimeToLive) ReadKind() => (Kind, TtlMs) switch
    {
        (null, null) => (NodeKind.Persistent, null),
        (Container, null) => (NodeKind.Container, null),
        (Ttl, > 0 and <= MaxTtl and var ms) => (NodeKind.Ttl, TimeSpan.FromMilliseconds(ms)),
        _ => throw new FormatException($"kind '{Kind}' with ttlMs '{TtlMs}' is not valid: write no kind, '{Container}', or '{Ttl}' with 1 to {MaxTtl} ms"),
    };
}

/// <summary>An entry of an ACL.</summary>
/// <param name="Perms">The permissions as letters, as in ZooKeeper's tools: cdrwa. Other bits follow as +N.</param>
/// <param name="Scheme">The scheme.</param>
/// <param name="Id">The identity; for the scheme <c>digest</c> it contains the hash, never a password.</param>
internal sealed record ExportAclEntry([property: JsonRequired] string Perms, [property: JsonRequired] string Scheme, [property: JsonRequired] string Id)
{
    private static readonly (char Letter, Permissions Permission)[] _letters =
        [('c', Permissions.Create), ('d', Permissions.Delete), ('r', Permissions.Read), ('w', Permissions.Write), ('a', Permissions.Admin)];

    /// <summary>Whether the server has hidden the digest, which it does for clients that may not change the ACL. In a new ACL, such an entry would match no client.</summary>
    internal bool IsHidden => Scheme == "digest" && Id.EndsWith(":x", StringComparison.Ordinal);

    internal static ExportAclEntry Of(AclEntry entry) =>
        new(
            string.Concat(_letters.Where(l => entry.Permissions.HasFlag(l.Permission)).Select(l => l.Letter))
                + ((uint)(entry.Permissions & ~Permissions.All) is > 0 and var other ? $"+{other}" : string.Empty),
            entry.Scheme,
            entry.Id);

    /// <summary>Checks that an ACL can be applied to another node.</summary>
    /// <exception cref="UsageException">The ACL has a hidden digest.</exception>
    internal static void RequireDigests(string path, IEnumerable<ExportAclEntry>? acl)
    {
        if (acl?.Any(e => e.IsHidden) == true)
        {
            throw new UsageException($"the digests in the ACL of {path} are shown only to clients that may change it: give the administrator's credentials in the variable GK_AUTH");
        }
    }

    internal AclEntry ToEntry()
    {
        var (letters, permissions) = Perms.Split('+') is [var first, var second]
            && uint.TryParse(second, NumberStyles.None, CultureInfo.InvariantCulture, out var other)
            ? (first, (Permissions)other)
            : (Perms, Permissions.None);
        foreach (var letter in letters)
        {
            permissions |= Array.Find(_letters, l => l.Letter == letter) is { Permission: not Permissions.None } found
                ? found.Permission
                : throw new FormatException($"'{letter}' is not a permission: use the letters c, d, r, w, a");
        }

        return new AclEntry(permissions, Scheme, Id);
    }
}

/// <summary>The last line of an export. A file without it is truncated.</summary>
/// <param name="Gk">The kind of line: <c>end</c>.</param>
/// <param name="Nodes">The number of exported nodes.</param>
/// <param name="Ephemerals">The number of omitted ephemeral nodes.</param>
/// <param name="Unreadable">The number of nodes that could not be read. All nodes below them are missing too.</param>
internal sealed record ExportFooter(string Gk, long Nodes, long Ephemerals, long Unreadable);

/// <summary>The serialization code for exports and backups, generated at compile time.</summary>
[JsonSerializable(typeof(ExportHeader))]
[JsonSerializable(typeof(ExportNode))]
[JsonSerializable(typeof(ExportFooter))]
[JsonSerializable(typeof(BackupHeader))]
internal sealed partial class TransferJsonContext : JsonSerializerContext;

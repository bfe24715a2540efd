using System.Buffers;
using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Common.Restore;

/// <summary>A node to create, with its full path in UTF-8, and its time to live in ms or 0.</summary>
internal sealed record CopiedNode(
    byte[] Path, ReadOnlyMemory<byte> Data, bool DataIsNull, AclList Acl, CreateMode Mode, long Ttl)
{
    /// <summary>Whether the ACL was stored by a server, so that it is restored even if it is not valid here.</summary>
    public bool IsAclStored { get; init; }

    public OpCode Type => Mode switch
    {
        CreateMode.Container => OpCode.CreateContainer,
        CreateMode.PersistentTtl => OpCode.CreateTtl,
        _ => OpCode.Create2,
    };
}

/// <summary>Encodes the requests that restore nodes, for clients and for the server's own restore.</summary>
/// <remarks>
/// A restore raises each node's counter of sequential children. Without the administrator, that needs the permission to
/// create children of the node, and for a very large value also to change its ACL. If the node has no children, the
/// permissions to create and delete children of its parent suffice. Watchers of the node see a temporary child.
/// </remarks>
internal static class RestoreRequests
{
    /// <summary>The bytes of a multi request besides its operations.</summary>
    public const int MultiOverhead = RequestHeader.Size + MultiHeader.Size;

    /// <summary>
    /// The bytes up to which a restore creates a node by one request, even above jute.maxbuffer. A replica accepts
    /// such a request only if it is shorter than half of the largest transaction, which is 32 MiB.
    /// </summary>
    public const int MaxWholeNode = RestoreFrames.MaxLength - 1;

    private static readonly string[] _schemes = ["world", "auth", "digest", "ip", "x509", "sasl"];
    private static readonly byte[] _temporaryName =
        Encoding.ASCII.GetBytes("/.restore-" + RandomNumberGenerator.GetHexString(8, lowercase: true));

    public static CreateMode ModeOf(NodeKind kind) => kind switch
    {
        NodeKind.Container => CreateMode.Container,
        NodeKind.Ttl => CreateMode.PersistentTtl,
        _ => CreateMode.Persistent,
    };

    /// <summary>Returns the flags of a create that restores a stored ACL.</summary>
    public static int FlagsOf(CreateMode mode, AclList acl) =>
        (int)mode | (acl.Count > 0 && acl.All(e => _schemes.Contains(e.Scheme)) ? 0 : RestoreFlags.AnyAcl);

    public static ReadOnlyMemory<byte> Create(CopiedNode node)
    {
        var body = new ArrayBufferWriter<byte>(64 + node.Path.Length + node.Data.Length);
        var flags = node.IsAclStored ? FlagsOf(node.Mode, node.Acl) : (int)node.Mode;
        var acl = AclJuteConverter.ToVector(node.Acl);
        new CreateRequest(node.Path, node.Data.Span, node.DataIsNull, acl, flags, node.Ttl)
            .Write(new JuteWriter(body), node.Type);
        return body.WrittenMemory;
    }

    public static ReadOnlyMemory<byte> SetData(byte[] path, ReadOnlySpan<byte> data, bool isNull, int version = -1)
    {
        var body = new ArrayBufferWriter<byte>(12 + path.Length + data.Length);
        new SetDataRequest(path, data, isNull, version).Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    public static ReadOnlyMemory<byte> SetAcl(byte[] path, AclList acl)
    {
        var body = new ArrayBufferWriter<byte>(64 + path.Length);
        new SetAclRequest(path, AclJuteConverter.ToVector(acl), -1).Write(new JuteWriter(body));
        return body.WrittenMemory;
    }

    /// <summary>
    /// Returns the requests that create a node within a limit of the request size. Its data and its ACL may each have
    /// filled a whole request, so it can need three. The data comes last, when the ACL protects it.
    /// </summary>
    public static IReadOnlyList<(OpCode Type, ReadOnlyMemory<byte> Body)> CreateInSteps(CopiedNode node, int maxFrame)
    {
        var max = maxFrame - RequestHeader.Size;
        var whole = Create(node);
        if (whole.Length <= max)
        {
            return [(node.Type, whole)];
        }

        var empty = node with { Data = default };
        List<(OpCode Type, ReadOnlyMemory<byte> Body)> steps = [(node.Type, Create(empty))];
        if (steps[0].Body.Length > max)
        {
            steps = [(node.Type, Create(empty with { Acl = AclList.Open }))];
            steps.Add((OpCode.SetAcl, SetAcl(node.Path, node.Acl)));
        }

        if (!node.Data.IsEmpty)
        {
            steps.Add((OpCode.SetData, SetData(node.Path, node.Data.Span, isNull: false)));
        }

        // A node that is too large in any case must be refused before a part of it exists.
        return steps.TrueForAll(s => s.Body.Length <= max) ? steps : [(node.Type, whole)];
    }

    /// <summary>
    /// Writes two operations of a multi, which raise the next sequence number below a node. They create and delete a
    /// child, because only the transaction of a create contains that number.
    /// </summary>
    public static void WriteRaiseSequence(in JuteWriter writer, ReadOnlySpan<byte> parent, int sequence)
    {
        byte[] child = [.. parent.Length == 1 ? default : parent, .. _temporaryName];
        var number = new byte[sizeof(int)];
        BinaryPrimitives.WriteInt32BigEndian(number, sequence);
        MultiHeader.Request(OpCode.Create).Write(writer);
        new CreateRequest(child, number, false, AclJuteConverter.ToVector(AclList.Open), RestoreFlags.RaiseSequence)
            .Write(writer, OpCode.Create);
        MultiHeader.Request(OpCode.Delete).Write(writer);
        new PathVersionRequest(child, -1).Write(writer);
    }

    /// <summary>Whether a sequence number or version comes after another. Negative ones come last.</summary>
    public static bool IsAfter(int sequence, int other) => unchecked((uint)sequence > (uint)other);

    /// <summary>Whether a node is below <c>/zookeeper/quota</c>.</summary>
    public static bool IsQuota(string path) => path.StartsWith("/zookeeper/quota/", StringComparison.Ordinal);

    /// <summary>Whether a node holds a quota's usage, which the servers write.</summary>
    public static bool IsQuotaUsage(string path) =>
        IsQuota(path) && path.EndsWith("/zookeeper_stats", StringComparison.Ordinal);

    /// <summary>Whether a node holds a quota's limits. They are restored last: the nodes may exceed them.</summary>
    public static bool IsQuotaLimit(string path) =>
        IsQuota(path) && (path + "/").Contains("/zookeeper_limits/", StringComparison.Ordinal);
}

using System.Globalization;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <content>
/// The operations that clients request, alone or within a multi. The order of the checks determines which error a
/// client gets. It is the same as in ZooKeeper.
/// </content>
internal sealed partial class RequestPreparer
{
    private ErrorCode Operation(OpCode type, in WriteRequest request, ref JuteReader reader, TxnWriter writer, Zxid zxid, long wall)
    {
        // Every record begins with its path.
        var start = reader.Position;
        switch (type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl:
                var create = CreateRequest.Read(ref reader, type);
                var created = PathAt(request.Body, start, create.Path.Length);
                var isTry = request.IsConditional && IsOfTry(create, reader);
                if (request.IsConditional && HasRivals(created, request.Who, ref reader))
                {
                    return ErrorCode.NotEmpty;
                }

                var isTemporary = IsTemporary(create, request, reader);
                var result = Create(type, created, create, request, writer, zxid, wall, isTemporary);
                if (isTry && result is ErrorCode.QuotaExceeded or ErrorCode.SystemError)
                {
                    ReleaseEmptyParent(created);
                }

                return result;
            case OpCode.Delete:
                var delete = PathVersionRequest.Read(ref reader);
                return Delete(PathAt(request.Body, start, delete.Path.Length), delete.Version, request.Who, writer, zxid);
            case OpCode.SetData:
                var setData = SetDataRequest.Read(ref reader);
                var changed = PathAt(request.Body, start, setData.Path.Length);
                return RaisesVersion(request, reader)
                    ? RaiseVersion(changed, reader.ReadInt(), request, writer, zxid, wall)
                    : SetData(changed, setData, request, writer, zxid, wall);
            case OpCode.SetAcl:
                var setAcl = SetAclRequest.Read(ref reader);
                var guarded = PathAt(request.Body, start, setAcl.Path.Length);
                return RaisesVersion(request, reader)
                    ? RaiseVersion(guarded, reader.ReadInt(), request, writer, zxid, wall)
                    : SetAcl(guarded, setAcl, request.Who, writer, zxid);
            case OpCode.Check:
                var check = PathVersionRequest.Read(ref reader);
                return Check(check.Path, check.Version, request.Who, writer);
            case var _ when WriteRequestFormat.IsKeeperWrite(type):
                return KeeperOperation(type, request, ref reader, writer, zxid, wall);
            default:
                throw new InvariantViolationException($"operation {type} cannot be prepared");
        }
    }

    private ErrorCode Delete(ReadOnlyMemory<byte> path, int version, Credentials caller, TxnWriter writer, Zxid zxid)
    {
        if (!TrySplit(path.Span, out var parentLength) || SystemPaths.IsPermanent(path.Span))
        {
            return ErrorCode.BadArguments;
        }

        if (!changes.TryGet(ParentOf(path, parentLength).Span, out var parent))
        {
            return ErrorCode.NoNode;
        }

        if (!Allows(parent.Acl, Permissions.Delete, caller) && !_temporary.Span.SequenceEqual(path.Span))
        {
            return ErrorCode.NoAuth;
        }

        if (!changes.TryGet(path.Span, out var node))
        {
            return ErrorCode.NoNode;
        }

        if (version != -1 && version != node.Version)
        {
            return ErrorCode.BadVersion;
        }

        if (node.Children > 0 || IsTreeInUse(path.Span, node))
        {
            return ErrorCode.NotEmpty;
        }

        if (node.Kind == NodeKind.Ephemeral && parent.Children > 1)
        {
            LockStep = new LockStep(parent.Czxid, IsRelease: true);
        }

        if (parent.Children == 1 && Placeholder.UsesReserve(parent.Lifetime) && parent.IsUnwritten)
        {
            ReleasedInReserve = ParentOf(path, parentLength);
        }

        writer.Delete(OpCode.Delete, path.Span);
        PutDeleted(path, zxid);
        return ErrorCode.Ok;
    }

    private ErrorCode SetData(
        ReadOnlyMemory<byte> path, SetDataRequest record, in WriteRequest request, TxnWriter writer, Zxid zxid,
        long wall)
    {
        var caller = request.Who;
        var code = Find(path.Span, Permissions.Write, caller, out var node);
        if (code != ErrorCode.Ok && (code != ErrorCode.NoAuth || !MayWriteFloor(path.Span, record.Data, caller, wall)))
        {
            return code;
        }

        record = code == ErrorCode.Ok ? record : new(record.Path, FloorOfClient(record.Data), false, record.Version);
        var growth = record.Data.Length - node.DataLength;
        if (ExceedsQuota(request, path.Span, CreateMode.Persistent, 0, growth))
        {
            return ErrorCode.QuotaExceeded;
        }

        if (record.Version != -1 && record.Version != node.Version)
        {
            return ErrorCode.BadVersion;
        }

        if (CheckMayStay(path.Span, node, caller) is not ErrorCode.Ok and var full)
        {
            return full;
        }

        if (!dataCapacityTracker.TryReserve(growth, passes: record.Data.Length <= DataCapacityTracker.SmallValue || node.Kind == NodeKind.Ephemeral, SizeOf(path.Span, record.Data.Length)))
        {
            return ErrorCode.SystemError;
        }

        NoteUsage(zxid, path.Span, 0, growth);
        node.DataLength = record.Data.Length;
        node.Version = After(node.Version);
        node.Mtime = wall;
        node.Mzxid = zxid.Value;
        node.Zxid = zxid;
        writer.SetData(OpCode.SetData, path.Span, record.Data, record.DataIsNull, node.Version);
        changes.Put(path, node);
        return ErrorCode.Ok;
    }

    private ErrorCode SetAcl(ReadOnlyMemory<byte> path, SetAclRequest record, Credentials caller, TxnWriter writer, Zxid zxid)
    {
        if (!PathValidator.Check(path.Span).IsValid)
        {
            return ErrorCode.BadArguments;
        }

        if (_acls.Resolve(record.Acl, caller) is not { } acl)
        {
            return ErrorCode.InvalidAcl;
        }

        var code = Find(path.Span, Permissions.Admin, caller, out var node);
        if (code != ErrorCode.Ok)
        {
            return code;
        }

        if (record.Version != -1 && record.Version != node.AVersion)
        {
            return ErrorCode.BadVersion;
        }

        node.AVersion = After(node.AVersion);
        node.Acl = acl;
        node.Zxid = zxid;
        writer.SetAcl(path.Span, acl, node.AVersion);
        if (IsTxnTooLarge)
        {
            return ErrorCode.BadArguments;
        }

        changes.Put(path, node);
        return ErrorCode.Ok;
    }

    private ErrorCode Check(ReadOnlySpan<byte> path, int version, Credentials caller, TxnWriter writer)
    {
        var code = Find(path, Permissions.Read, caller, out var node);
        if (code != ErrorCode.Ok)
        {
            return code;
        }

        if (version != -1 && version != node.Version)
        {
            return ErrorCode.BadVersion;
        }

        writer.Check(path, version);
        return ErrorCode.Ok;
    }

    private ErrorCode Find(ReadOnlySpan<byte> path, Permissions permission, Credentials caller, out OutstandingNode node)
    {
        if (!PathValidator.Check(path).IsValid)
        {
            node = default;
            return ErrorCode.BadArguments;
        }

        if (!changes.TryGet(path, out node))
        {
            return ErrorCode.NoNode;
        }

        return Allows(node.Acl, permission, caller) ? ErrorCode.Ok : ErrorCode.NoAuth;
    }

    private bool IsForbiddenTree(ReadOnlySpan<byte> path, NodeKind kind) => rules.ListsTrees && SystemPaths.IsTree(path)
        && (kind != NodeKind.Persistent || !SystemPaths.IsTreeName(path[(SystemPaths.Trees.Length + 1)..]));

    /// <summary>
    /// Whether the node lists a tree (below <c>/zookeeper/trees</c>) that is in use, so that the node must not be deleted. Such a node normally has
    /// no data. A client forces the deletion by writing data to the node first, for example in the multi that deletes it.
    /// </summary>
    private bool IsTreeInUse(ReadOnlySpan<byte> path, in OutstandingNode node) => rules.ListsTrees && node.DataLength == 0 && SystemPaths.IsTree(path)
        && ensemble.IsInUse(path[(SystemPaths.Trees.Length + 1)..]);

    /// <summary>Increments a version. It never becomes −1, which would mean any version (ZOOKEEPER-4743).</summary>
    private static int After(int version) => version == -2 ? 0 : unchecked(version + 1);
}

/// <summary>The number at the end of a sequential node's path: the parent's count of creates, with at least ten characters (Java's <c>%010d</c>).</summary>
internal static class SequentialNodeName
{
    private const int Width = 10;

    public static byte[] Append(ReadOnlySpan<byte> path, int number)
    {
        Span<byte> text = stackalloc byte[16];

        // .NET's D10 counts only digits, but Java's width includes the sign, which appears when a parent's count has overflowed.
        var written = number >= 0
            ? number.TryFormat(text, out var length, "D10", CultureInfo.InvariantCulture)
            : number.TryFormat(text, out length, "D" + (Width - 1), CultureInfo.InvariantCulture);
        Invariant.That(written);
        var result = new byte[path.Length + length];
        path.CopyTo(result);
        text[..length].CopyTo(result.AsSpan(path.Length));
        return result;
    }
}

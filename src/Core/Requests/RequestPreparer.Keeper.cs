using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <content>
/// The operations that ClickHouse Keeper has added to ZooKeeper's protocol. They always reach the leader within a multi. For each operation, the
/// transaction contains the creates and deletes that it causes, possibly none. A check of the root node follows as an end marker. The client's server
/// derives the reply from these entries, also when it repeats a cached reply.
/// </content>
internal sealed partial class RequestPreparer
{
    /// <summary>The maximum number of nodes that one request removes with their subtrees. All servers apply them at once, and other requests wait for that.</summary>
    public const int MaxRemovedNodes = 100_000;

    /// <summary>
    /// The assumed size in bytes of a child's name and of the encoding overhead of its delete. It is used to estimate the size of a transaction.
    /// </summary>
    private const int BytesOfName = 32;

    /// <summary>The maximum number of nodes and outstanding changes that the removals of one request examine.</summary>
    private const int MaxVisitedNodes = 1_000_000;

    /// <summary>A transaction that removes subtrees may always have this size in bytes, even if the disks are full.</summary>
    private const int MinRemovalBytes = 1 << 20;

    private int _removed;
    private long _visitedBefore;

    private ErrorCode KeeperOperation(OpCode type, in WriteRequest request, ref JuteReader reader, TxnWriter writer, Zxid zxid, long wall)
    {
        var start = reader.Position;
        ErrorCode code;
        switch (type)
        {
            case OpCode.CreateIfNotExists:
                var create = CreateRequest.Read(ref reader, type);
                code = (CreateMode)create.Flags is CreateMode.Persistent or CreateMode.Ephemeral
                    ? Create(OpCode.Create, PathAt(request.Body, start, create.Path.Length), create, request, writer, zxid, wall)
                    : ErrorCode.BadArguments;
                code = code == ErrorCode.NodeExists ? ErrorCode.Ok : code;
                break;
            case OpCode.CheckNotExists:
                var check = PathVersionRequest.Read(ref reader);
                code = CheckNotExists(check.Path, check.Version, request.Who);
                break;
            case OpCode.CheckStat:
                code = CheckStat(CheckStatRequest.Read(ref reader), request.Who);
                break;
            case OpCode.TryRemove:
                var delete = PathVersionRequest.Read(ref reader);
                code = Delete(PathAt(request.Body, start, delete.Path.Length), delete.Version, request.Who, writer, zxid);
                code = code is ErrorCode.NoNode or ErrorCode.BadVersion or ErrorCode.NotEmpty ? ErrorCode.Ok : code;
                break;
            default:
                var remove = PathLimitRequest.Read(ref reader);
                code = RemoveRecursive(PathAt(request.Body, start, remove.Path.Length), remove.Limit, request.Who, writer, zxid);
                break;
        }

        if (code == ErrorCode.Ok)
        {
            writer.Check(RootPath.Span, -1);
        }

        return code;
    }

    private ErrorCode CheckNotExists(ReadOnlySpan<byte> path, int version, Credentials caller)
    {
        if (!PathValidator.Check(path).IsValid || !TrySplit(path, out var parentLength))
        {
            return ErrorCode.BadArguments;
        }

        if (changes.TryGet(parentLength == 0 ? RootPath.Span : path[..parentLength], out var parent) && !Allows(parent.Acl, Permissions.Read, caller))
        {
            return ErrorCode.NoAuth;
        }

        return changes.TryGet(path, out var node) && (version == -1 || version == node.Version) ? ErrorCode.NodeExists : ErrorCode.Ok;
    }

    private ErrorCode CheckStat(in CheckStatRequest request, Credentials caller)
    {
        var code = Find(request.Path, Permissions.Read, caller, out var node);
        return code != ErrorCode.Ok ? code : request.Matches(SystemPaths.WithoutHidden(node.Stat, request.Path)) ? ErrorCode.Ok : ErrorCode.BadVersion;
    }

    private ErrorCode RemoveRecursive(ReadOnlyMemory<byte> path, uint limit, Credentials caller, TxnWriter writer, Zxid zxid)
    {
        if (!TrySplit(path.Span, out var parentLength) || SystemPaths.IsPermanent(path.Span))
        {
            return ErrorCode.BadArguments;
        }

        if (!changes.TryGet(ParentOf(path, parentLength).Span, out var parent))
        {
            return ErrorCode.Ok;
        }

        if (!Allows(parent.Acl, Permissions.Delete, caller))
        {
            return ErrorCode.NoAuth;
        }

        if (!changes.TryGet(path.Span, out var node))
        {
            return ErrorCode.Ok;
        }

        if (!Allows(node.Acl, Permissions.Delete, caller))
        {
            return ErrorCode.NoAuth;
        }

        var max = Math.Min(limit, MaxRemovedNodes - _removed);
        if (node.Children >= max || IsTreeInUse(path.Span, node))
        {
            return ErrorCode.NotEmpty;
        }

        var code = node.Children == 0 ? ErrorCode.Ok : RemoveDescendants(path, node.Children, max - 1, caller, writer, zxid);
        if (code == ErrorCode.Ok)
        {
            _removed++;
            writer.Delete(OpCode.Delete, path.Span);
            PutDeleted(path, zxid);
        }

        return code;
    }

    private ErrorCode RemoveDescendants(ReadOnlyMemory<byte> top, int children, long max, Credentials caller, TxnWriter writer, Zxid zxid)
    {
        if (changes.Visited - _visitedBefore > MaxVisitedNodes)
        {
            return ErrorCode.NotEmpty;
        }

        var code = ErrorCode.Ok;
        AclList? allowed = null;
        var start = _scratch.Length;

        // Deletes are accepted even if the disks are full, so a very large removal could overflow the logs and stop all servers. Its size is
        // therefore limited by the remaining log capacity. Clients can still free space by removing the subtree in smaller parts.
        var maxLength = Math.Min(rules.MaxTxnBytes, Math.Max(start + dataCapacityTracker.Available.Log, MinRemovalBytes));

        // Reserves the estimated size at once. A buffer that grows step by step would be copied several times while other requests wait.
        _scratch.GetSpan((int)Math.Min(children * (long)(top.Length + BytesOfName), rules.MaxTxnBytes));
        var hasQuotas = rules.EnforceQuota && changes.Usage.IsNeeded;
        var (count, size, data) = (0, 0L, 0L);
        changes.VisitDescendants(top.Span, (path, acl, dataLength) =>
        {
            if (allowed != acl && !Allows(acl, Permissions.Delete, caller))
            {
                code = ErrorCode.NoAuth;
                return false;
            }

            allowed = acl;
            if (++count > max || _scratch.Length + path.Length > maxLength)
            {
                code = ErrorCode.NotEmpty;
                return false;
            }

            writer.Delete(OpCode.Delete, path);
            size += SizeOf(path, dataLength);
            data += dataLength;
            if (hasQuotas)
            {
                changes.Usage.Clear(zxid, path);
            }

            return true;
        });
        if (code != ErrorCode.Ok)
        {
            return code;
        }

        if (hasQuotas)
        {
            changes.Usage.Add(zxid, top.Span, -count, -data);
        }

        dataCapacityTracker.Release(size, _scratch.Length - start);
        changes.PutDescendantsDeleted(top, zxid);
        _removed += count;
        return ErrorCode.Ok;
    }
}

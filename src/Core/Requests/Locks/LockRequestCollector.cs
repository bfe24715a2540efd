using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Requests.Locks;

/// <summary>
/// Determines which path locks a request needs. The same rules apply to a prepared transaction, which holds its locks, and to other requests, which
/// must not conflict with them. The rules are listed in docs/inside/participants.md.
/// </summary>
/// <remarks>
/// A recursive removal locks like a delete, for the node and all below it, and the end of a session for each of its
/// nodes.
/// </remarks>
internal static class LockRequestCollector
{
    private const LockMode Deletion = LockMode.NodeExclusive | LockMode.ChildrenExclusive | LockMode.BarriersExclusive;

    private static readonly ReadOnlyMemory<byte> _root = "/"u8.ToArray();

    /// <summary>Collects the locks that a write request needs. A malformed request needs none, because it will be refused.</summary>
    public static void Collect(in WriteRequest request, List<LockRequest> needs)
    {
        needs.Clear();
        try
        {
            var reader = new JuteReader(request.Body.Span);
            if (request.Type == OpCode.Multi)
            {
                for (var i = 0; MultiHeader.Read(ref reader) is { Done: false, Type: var type }; i++)
                {
                    Operation(type, i, request.Body, ref reader, needs);
                }
            }
            else if (request.Type == OpCode.DeleteContainer)
            {
                var record = PathRecord.Read(ref reader);
                Delete(Slice(request.Body, 0, record.Path.Length), 0, needs);
            }
            else if (WriteRequestFormat.IsWrite(request.Type) && request.Type != OpCode.Reconfig)
            {
                Operation(request.Type, 0, request.Body, ref reader, needs);
            }
        }
        catch (JuteFormatException)
        {
            needs.Clear();
        }
    }

    /// <summary>Adds the locks that the deletion of a node needs.</summary>
    public static void Delete(ReadOnlyMemory<byte> path, int part, List<LockRequest> needs)
    {
        needs.Add(new LockRequest(path, Deletion, part));
        AddParent(path, LockMode.AclShared, part, needs);
    }

    private static void Operation(OpCode type, int part, ReadOnlyMemory<byte> body, ref JuteReader reader, List<LockRequest> needs)
    {
        var start = reader.Position;
        switch (type)
        {
            case OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl:
                var create = CreateRequest.Read(ref reader, type);
                var mode = (CreateMode)(create.Flags - RequestPreparer.RestoreFlagOf(create));
                Create(Slice(body, start, create.Path.Length), mode, part, needs);
                break;
            case OpCode.CreateIfNotExists:
                Create(Slice(body, start, CreateRequest.Read(ref reader, type).Path.Length), CreateMode.Persistent, part, needs);
                break;
            case OpCode.RemoveRecursive:
                var top = Slice(body, start, PathLimitRequest.Read(ref reader).Path.Length);
                needs.Add(new LockRequest(top, Deletion | LockMode.WithDescendants, part));
                AddParent(top, LockMode.AclShared, part, needs);
                break;
            case OpCode.CheckStat:
                needs.Add(new LockRequest(Slice(body, start, CheckStatRequest.Read(ref reader).Path.Length), LockMode.NodeShared, part));
                break;
            case OpCode.Delete or OpCode.TryRemove:
                Delete(Slice(body, start, PathVersionRequest.Read(ref reader).Path.Length), part, needs);
                break;
            case OpCode.SetData:
                needs.Add(new LockRequest(Slice(body, start, SetDataRequest.Read(ref reader).Path.Length), LockMode.NodeExclusive, part));
                break;
            case OpCode.SetAcl:
                needs.Add(new LockRequest(Slice(body, start, SetAclRequest.Read(ref reader).Path.Length), LockMode.NodeExclusive | LockMode.AclExclusive, part));
                break;
            case OpCode.Check or OpCode.CheckNotExists:
                needs.Add(new LockRequest(Slice(body, start, PathVersionRequest.Read(ref reader).Path.Length), LockMode.NodeShared, part));
                break;
            default:
                throw new JuteFormatException($"operation {(int)type} is not allowed in a multi");
        }
    }

    private static void Create(ReadOnlyMemory<byte> path, CreateMode mode, int part, List<LockRequest> needs)
    {
        var isBarrier = LockQueue.IsBarrierName(path.Span[(path.Span.LastIndexOf((byte)'/') + 1)..]);
        if (mode is CreateMode.PersistentSequential or CreateMode.EphemeralSequential or CreateMode.PersistentSequentialTtl)
        {
            // The name of a sequential node depends on every earlier create under the same parent, and may equal a name that another request uses.
            // A contender's node is never prepared, and cannot get the name of a barrier.
            var barriers = mode == CreateMode.EphemeralSequential && !isBarrier ? 0 : LockMode.BarriersExclusive;
            AddParent(path, LockMode.ChildrenExclusive | LockMode.AclShared | barriers, part, needs);
            return;
        }

        needs.Add(new LockRequest(path, LockMode.NodeExclusive | LockMode.ChildrenExclusive, part));
        var children = isBarrier ? LockMode.BarriersShared : LockMode.ChildrenShared;
        AddParent(path, children | LockMode.AclShared, part, needs);
    }

    private static void AddParent(ReadOnlyMemory<byte> path, LockMode mode, int part, List<LockRequest> needs)
    {
        var slash = path.Span.LastIndexOf((byte)'/');
        if (slash >= 0)
        {
            needs.Add(new LockRequest(slash == 0 ? _root : path[..slash], mode, part));
        }
    }

    private static ReadOnlyMemory<byte> Slice(ReadOnlyMemory<byte> body, int start, int length) => body.Slice(start + sizeof(int), length);
}

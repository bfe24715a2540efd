using System.Buffers.Binary;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>Executes the list operations that ClickHouse Keeper has added to ZooKeeper's protocol.</summary>
internal sealed class ClickHouseListReader(ReplicaState state, ConnectedClients connections, bool skipAcl)
{
    /// <summary>The number of children that <see cref="Children"/> has examined so far.</summary>
    public long VisitedChildren { get; private set; }

    private NodeStore Store => state.Tree.Store;

    /// <summary>Lists the children of a node. With a filter, stats or data, the client must be permitted to read each child.</summary>
    /// <param name="client">The client.</param>
    /// <param name="request">The request.</param>
    /// <param name="type">Whether the reply has lists of stats and data.</param>
    /// <param name="writer">Writes to the output.</param>
    /// <param name="output">The output.</param>
    /// <param name="end">The length that the output may reach.</param>
    public ErrorCode Children(ConnectedClient client, in FilteredListRequest request, OpCode type, JuteWriter writer, ByteBuffer output, int end)
    {
        if (!state.Tree.TryFind(request.Path, out var parent))
        {
            return ErrorCode.NoNode;
        }

        VisitedChildren += parent.Children.Count;
        if (!MayRead(client, parent.Acl) || ((request.Filter != ChildFilter.All || request.WithStat || request.WithData) && !MayReadAll(client, parent.Children)))
        {
            return ErrorCode.NoAuth;
        }

        var (count, size) = Measure(parent.Children, request);
        if (output.Length + size > end)
        {
            return connections.ReplyLimit.RefuseLarge(client);
        }

        // Reserve the whole size at once, because a buffer that grows step by step would need twice the memory.
        output.GetSpan((int)size);
        WriteNames(parent, request, count, writer);
        ReadProcessor.StatOf(parent, request.Path).Write(writer);
        if (type == OpCode.FilteredListWithStatsAndData)
        {
            WriteStats(parent, request, request.WithStat ? count : 0, writer);
            WriteData(parent, request, request.WithData ? count : 0, writer);
        }

        return !request.Watch || connections.Watches.Add(client.Id.Value, request.Path, WatchKind.Child) != WatchAddResult.LimitReached ? ErrorCode.Ok : ErrorCode.Throttled;
    }

    /// <summary>Lists the paths below a node, parents before their children. Nodes that the client may not read are omitted with all below them. The list ends at the request's limit. A larger reply than permitted is an error, because the client could not notice that the list is incomplete.</summary>
    public ErrorCode Descendants(ConnectedClient client, in PathLimitRequest request, JuteWriter writer, ByteBuffer output, int end)
    {
        var top = Store.Find(request.Path);
        if (top < 0)
        {
            return ErrorCode.NoNode;
        }

        if (!MayRead(client, Store.AclOf(top)))
        {
            return ErrorCode.NoAuth;
        }

        var start = output.Length;
        writer.WriteInt(0);
        var count = 0;
        for (var node = Store.FirstChildOf(top); node != NodeStore.None && count < request.Limit;)
        {
            var path = Store.PathOf(node);
            var isListed = MayRead(client, Store.AclOf(node)) && !SystemPaths.IsHidden(path);
            if (isListed)
            {
                count++;
                writer.WriteBuffer(path);
                if (output.Length > end)
                {
                    return connections.ReplyLimit.RefuseLarge(client);
                }
            }

            node = isListed && Store.FirstChildOf(node) is not NodeStore.None and var child ? child : NextAfter(node, top);
        }

        BinaryPrimitives.WriteInt32BigEndian(output.At(start, sizeof(int)), count);
        return ErrorCode.Ok;
    }

    private static bool IsListed(in FilteredListRequest request, NodeRef child) =>
        (request.Filter == ChildFilter.All || (request.Filter == ChildFilter.Ephemeral) == (child.Kind == NodeKind.Ephemeral))
        && !SystemPaths.IsHidden(child.Path);

    /// <summary>Counts the children to list, and the approximate size of their names, stats and data in the reply.</summary>
    private static (int Count, long Size) Measure(NodeList children, in FilteredListRequest request)
    {
        var (count, size) = (0, 0L);
        foreach (var child in children)
        {
            if (IsListed(request, child))
            {
                count++;
                size += sizeof(int) + child.Name.Length + (request.WithStat ? Stat.Size : 0) + (request.WithData ? sizeof(int) + child.Data.Length : 0);
            }
        }

        return (count, size);
    }

    private static void WriteNames(NodeRef parent, in FilteredListRequest request, int count, JuteWriter writer)
    {
        writer.WriteInt(count);
        foreach (var child in parent.Children)
        {
            if (IsListed(request, child))
            {
                writer.WriteBuffer(child.Name);
            }
        }
    }

    private static void WriteStats(NodeRef parent, in FilteredListRequest request, int count, JuteWriter writer)
    {
        writer.WriteInt(count);
        foreach (var child in count > 0 ? parent.Children : default)
        {
            if (IsListed(request, child))
            {
                child.Stat.Write(writer);
            }
        }
    }

    private static void WriteData(NodeRef parent, in FilteredListRequest request, int count, JuteWriter writer)
    {
        writer.WriteInt(count);
        foreach (var child in count > 0 ? parent.Children : default)
        {
            if (IsListed(request, child))
            {
                writer.WriteBuffer(child.Data);
            }
        }
    }

    /// <summary>The next node in the order of <see cref="Descendants"/> that is not below this one.</summary>
    private int NextAfter(int node, int top)
    {
        while (node != top)
        {
            if (Store[node].NextSibling is not NodeStore.None and var sibling)
            {
                return sibling;
            }

            node = Store[node].Parent;
        }

        return NodeStore.None;
    }

    private bool MayReadAll(ConnectedClient client, NodeList children)
    {
        foreach (var child in children)
        {
            if (!MayRead(client, child.Acl) && !SystemPaths.IsHidden(child.Path))
            {
                return false;
            }
        }

        return true;
    }

    private bool MayRead(ConnectedClient client, AclList acl) =>
        new Visibility(client.Credentials, skipAcl).MayRead(acl);
}

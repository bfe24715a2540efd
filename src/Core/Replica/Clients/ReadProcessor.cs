using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Tree;
using GrainKeeper.Common.Watches;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>Answers reads from this server's tree (ZooKeeper's FinalRequestProcessor). A watch is registered in the same step as its read.</summary>
/// <remarks>
/// <para>
/// The request getNode has a path, and needs READ. Its reply has the data (buffer), the ACL as in getACL, the stat, the
/// kind (int: 0 persistent, 1 ephemeral, 2 container, 3 TTL), the time to live in ms or 0 (long), the next sequence
/// number of a child (int), whether the ACL is unmasked (bool), and whether the node exists only for locks (bool).
/// </para>
/// <para>
/// A multiRead has getData and getChildren, each with its own error. The request may have 16 MiB, or a quarter of
/// clientMemory. A reply above 16 MiB closes the connection, as ZooKeeper's client would. The .NET client and
/// ClickHouse get MarshallingError instead. A reply to ClickHouse may have a quarter of clientMemory, up to 128 MiB.
/// </para>
/// </remarks>
internal sealed class ReadProcessor(
    ReplicaState state, ConnectedClients connections, ClickHouseFeatures features, ReplicaOptions options,
    RollbackEvidence evidence)
{
    /// <summary>The maximum number of children that a multiRead visits, even if it does not list them.</summary>
    private const int MaxVisitedChildren = 1_000_000;

    private readonly List<ReadOnlyMemory<byte>> _names = [];
    private readonly NodePrefetcher _prefetcher = new();
    private readonly PagedNodeReader _pages = new(state, options.SkipAcl);
    private readonly ChildSelector _selector = new(state, options.SkipAcl);
    private readonly ClickHouseListReader _keeperLists = new(state, connections, options.SkipAcl);

    /// <summary>The content of the virtual node <see cref="Lineage.Path"/>.</summary>
    public Lineage Lineage { get; set; }

    /// <summary>Whether the operation is answered without the leader.</summary>
    public static bool IsRead(OpCode type) => type is OpCode.Exists or OpCode.GetData or OpCode.GetAcl or OpCode.GetChildren or OpCode.GetChildren2
        or OpCode.CheckWatches or OpCode.RemoveWatches or OpCode.MultiRead or OpCode.SetWatches or OpCode.SetWatches2 or OpCode.AddWatch
        or OpCode.GetEphemerals or OpCode.GetAllChildrenNumber or OpCode.WhoAmI or OpCode.GetChildrenPage or OpCode.GetSubtreePage or OpCode.GetNode
        or OpCode.FilteredList or OpCode.FilteredListWithStatsAndData or OpCode.ListRecursive;

    /// <summary>Performs one step of sorting, if a frame asks for a page of very many unsorted children.</summary>
    /// <returns>Whether the frame must wait for another call.</returns>
    public bool TrySort(ConnectedClient client, ReadOnlySpan<byte> frame)
    {
        try
        {
            var reader = new JuteReader(frame);
            return RequestHeader.Read(ref reader).Type is (OpCode.GetChildrenPage or OpCode.GetSubtreePage) and var type
                && _pages.TrySort(client, type, PageRequest.Read(ref reader));
        }
        catch (JuteFormatException)
        {
            // Processing the frame reports this.
            return false;
        }
    }

    /// <summary>
    /// Loads the nodes of the next requests into the processor's cache. Reads that must wait are skipped, because their nodes would be evicted before they
    /// are used. The frames are not validated yet.
    /// </summary>
    /// <param name="client">The client that has sent them.</param>
    /// <param name="frames">Requests without their length prefixes.</param>
    /// <param name="first">The index of the next one.</param>
    /// <param name="isLeader">Whether this server is the leader, which reads the nodes of writes to validate them.</param>
    public void Prefetch(ConnectedClient client, IReadOnlyList<ReadOnlyMemory<byte>> frames, int first, bool isLeader)
    {
        var readsWait = client.Pipeline.Count > 0;
        for (int i = first, end = Math.Min(frames.Count, first + NodePrefetcher.BatchSize); i < end; i++)
        {
            var frame = frames[i].Span;
            var type = frame.Length > RequestHeader.Size ? (OpCode)BinaryPrimitives.ReadInt32BigEndian(frame[sizeof(int)..]) : OpCode.Notification;
            var isLookup = type is OpCode.GetData or OpCode.Exists;
            if (isLookup ? !readsWait : isLeader && type == OpCode.SetData)
            {
                _prefetcher.AddRequest(frame[RequestHeader.Size..], needsData: type == OpCode.GetData);
            }

            readsWait |= !isLookup && WriteRequestFormat.IsWrite(type);
        }

        _prefetcher.Load(state.Tree);
    }

    /// <summary>Executes a read and sends the reply.</summary>
    /// <exception cref="JuteFormatException">The request is malformed. Nothing was sent.</exception>
    public void Answer(ConnectedClient client, int xid, OpCode type, ref JuteReader reader)
    {
        if (type is OpCode.SetWatches or OpCode.SetWatches2)
        {
            // The events are separate frames, and precede the reply.
            var error = SetWatches(client, type, ref reader);
            connections.Send(client, new ReplyHeader(xid, state.LastApplied.Value, error));
            return;
        }

        var output = connections.BeginFrame(client, out var start);
        var complete = false;
        var body = reader.Position;
        try
        {
            var writer = new JuteWriter(output);
            new ReplyHeader(xid, state.LastApplied.Value, ErrorCode.Ok).Write(writer);

            // FilteredList returns only names, so its reply has no size limit, like the reply to getChildren.
            var end = type == OpCode.FilteredList ? int.MaxValue : start + connections.ReplyLimit.GetBytes(client);

            // Within a multiRead, the next operation follows instead of a selection.
            var error = type == OpCode.GetChildren2
                ? GetChildren(client, PathWatchRequest.Read(ref reader), writer, true, ChildSelection.Read(ref reader))
                : Read(client, type, ref reader, writer, output, end);
            if (type == OpCode.MultiRead && error != ErrorCode.Ok && output.Length > end
                && client is { UsesKeeperDialect: false, IsNative: false, ReplyCacheSize: 0 })
            {
                // ZooKeeper sends such a reply, and its client disconnects. Programs split a batch only after that.
                connections.Close(client, $"the reply to its multiRead exceeds {end - start} bytes: read fewer nodes");
                return;
            }

            if (error != ErrorCode.Ok)
            {
                output.TruncateTo(start + sizeof(int));
                new ReplyHeader(xid, state.LastApplied.Value, error).Write(writer);
            }

            complete = true;
        }
        finally
        {
            if (!complete)
            {
                output.TruncateTo(start);
            }
        }

        ConnectedClients.EndFrame(output, start);
        var bytes = output.Length - start + reader.Position - body;
        if (connections.Traffic.Reads.Selects(bytes))
        {
            connections.Traffic.Reads.Add(client.Description!, TrafficSampler.PathOf(type, reader.Since(body)), bytes);
        }
    }

    /// <param name="client">The client.</param>
    /// <param name="type">The operation.</param>
    /// <param name="reader">Its parameters.</param>
    /// <param name="writer">Writes to the output.</param>
    /// <param name="output">The output.</param>
    /// <param name="end">The length that the output may reach. All operations of a multiRead share this limit.</param>
    private ErrorCode Read(ConnectedClient client, OpCode type, ref JuteReader reader, JuteWriter writer, ByteBuffer output, int end)
    {
        switch (type)
        {
            case OpCode.Exists:
                return Exists(client, PathWatchRequest.Read(ref reader), writer);
            case OpCode.GetData:
                return GetData(client, PathWatchRequest.Read(ref reader), writer);
            case OpCode.GetChildren or OpCode.GetChildren2:
                return GetChildren(client, PathWatchRequest.Read(ref reader), writer, type == OpCode.GetChildren2);
            case OpCode.GetAcl:
                return GetAcl(client, PathRecord.Read(ref reader).Path, writer);
            case OpCode.MultiRead:
                return MultiRead(client, ref reader, writer, output, end);
            case OpCode.AddWatch:
                return AddWatch(client, PathModeRequest.Read(ref reader), writer);
            case OpCode.CheckWatches or OpCode.RemoveWatches:
                return CheckWatches(client, PathModeRequest.Read(ref reader), remove: type == OpCode.RemoveWatches);
            case OpCode.GetEphemerals:
                GetEphemerals(client, PathRecord.Read(ref reader).Path, writer);
                return ErrorCode.Ok;
            case OpCode.GetAllChildrenNumber:
                return CountDescendants(client, PathRecord.Read(ref reader).Path, writer);
            case OpCode.GetChildrenPage:
                return _pages.Children(client, PageRequest.Read(ref reader), writer, output);
            case OpCode.GetSubtreePage:
                return _pages.Subtree(client, PageRequest.Read(ref reader), writer, output);
            case OpCode.GetNode:
                return GetNode(client, PathRecord.Read(ref reader).Path, writer);
            case OpCode.FilteredList or OpCode.FilteredListWithStatsAndData:
                return _keeperLists.Children(client, FilteredListRequest.Read(ref reader, type), type, writer, output, end);
            case OpCode.ListRecursive:
                return _keeperLists.Descendants(client, PathLimitRequest.Read(ref reader), writer, output, end);
            case OpCode.WhoAmI:
                WhoAmI(client, writer);
                return ErrorCode.Ok;
            default:
                throw new InvariantViolationException($"operation {type} is not a read");
        }
    }

    private ErrorCode Exists(ConnectedClient client, PathWatchRequest request, JuteWriter writer)
    {
        if (request.Path.Contains((byte)0))
        {
            return ErrorCode.BadArguments;
        }

        var found = state.Tree.TryFind(request.Path, out var node);
        if (options.ExistsRequiresRead && found && !Allows(client, node.Acl, Permissions.Read))
        {
            return ErrorCode.NoAuth;
        }

        if (request.Watch && !Watch(client, request.Path, WatchKind.Data))
        {
            return ErrorCode.Throttled;
        }

        if (!found)
        {
            return ErrorCode.NoNode;
        }

        StatOf(node, request.Path).Write(writer);
        return ErrorCode.Ok;
    }

    private ErrorCode GetData(ConnectedClient client, PathWatchRequest request, JuteWriter writer)
    {
        var error = Find(client, request.Path, Permissions.Read, out var node);
        if (error == ErrorCode.NoNode && Lineage != default && LineageNode.IsVirtual(request.Path))
        {
            var data = Lineage.Encode();
            new GetDataResponse(data, false, default(Stat) with { DataLength = data.Length }).Write(writer);
            return ErrorCode.Ok;
        }

        if (error == ErrorCode.NoNode && !client.IsReadOnly
            && evidence.ConfirmsLoss(request.Path, client.SessionId, new(client.Credentials, options.SkipAcl)))
        {
            new GetDataResponse([], false, default).Write(writer);
            return ErrorCode.Ok;
        }

        if (error == ErrorCode.NoNode && SettingsNode.IsPath(request.Path))
        {
            var data = SettingsText.Encode(options, state);
            new GetDataResponse(data, false, default(Stat) with { DataLength = data.Length }).Write(writer);
            return ErrorCode.Ok;
        }

        if (error == ErrorCode.NoNode && features.TryRead(request.Path, out var value))
        {
            client.UsesKeeperDialect = true;
            new GetDataResponse(value, false, default(Stat) with { DataLength = value.Length }).Write(writer);
            return ErrorCode.Ok;
        }

        if (error != ErrorCode.Ok)
        {
            return error;
        }

        if (request.Watch && !Watch(client, request.Path, WatchKind.Data))
        {
            return ErrorCode.Throttled;
        }

        client.UsesKeeperDialect |= ClickHouseFeatures.IsPath(request.Path);
        writer.WriteBuffer(node.Data, node.DataIsNull);
        StatOf(node, request.Path).Write(writer);
        return ErrorCode.Ok;
    }

    private ErrorCode GetChildren(
        ConnectedClient client, PathWatchRequest request, JuteWriter writer, bool withStat,
        ChildSelection selection = default)
    {
        var error = Find(client, request.Path, Permissions.Read, out var node);
        if (error != ErrorCode.Ok)
        {
            return error;
        }

        if (request.Watch && !Watch(client, request.Path, WatchKind.Child))
        {
            return ErrorCode.Throttled;
        }

        var hidesChild = SystemPaths.HidesChild(request.Path);
        if (selection.Kind != ChildSelectionKind.All && !hidesChild
            && _selector.TryWrite(client, request.Path, selection, writer))
        {
            ChargeVisits(client, node.NumChildren);
            return ErrorCode.Ok;
        }

        WriteChildren(node, hidesChild, writer);
        if (withStat)
        {
            StatOf(node, request.Path).Write(writer);
        }

        return ErrorCode.Ok;
    }

    private static void WriteChildren(NodeRef node, bool hidesChild, JuteWriter writer)
    {
        var children = node.Children;
        writer.WriteInt(children.Count - (hidesChild ? CountHidden(node) : 0));
        if (!hidesChild && node.FindEncodedChildren() is { IsEmpty: false } encoded)
        {
            writer.WriteRaw(encoded);
            return;
        }

        foreach (var child in children)
        {
            if (!hidesChild || !SystemPaths.IsHidden(child.Path))
            {
                writer.WriteBuffer(child.Name);
            }
        }
    }

    /// <summary>The stat of a node as clients see it: hidden children are not counted.</summary>
    internal static Stat StatOf(NodeRef node, ReadOnlySpan<byte> path) => SystemPaths.HidesChild(path)
        ? node.Stat with { NumChildren = node.Children.Count - CountHidden(node) }
        : node.Stat;

    private static int CountHidden(NodeRef parent)
    {
        var count = 0;
        foreach (var child in parent.Children)
        {
            count += SystemPaths.IsHidden(child.Path) ? 1 : 0;
        }

        return count;
    }

    private int CountIfBelow(ReadOnlySpan<byte> hidden, ReadOnlySpan<byte> path) =>
        (path.Length == 1 || NodeStore.IsBelow(hidden, path)) && state.Tree.TryFind(hidden, out var node)
            ? 1 + state.Tree.CountDescendants(node)
            : 0;

    private ErrorCode GetAcl(ConnectedClient client, ReadOnlySpan<byte> path, JuteWriter writer)
    {
        var error = Find(client, path, Permissions.Read | Permissions.Admin, out var node);
        if (error != ErrorCode.Ok)
        {
            return error;
        }

        WriteAcl(client, node.Acl, writer);
        StatOf(node, path).Write(writer);
        return ErrorCode.Ok;
    }

    private ErrorCode GetNode(ConnectedClient client, ReadOnlySpan<byte> path, JuteWriter writer)
    {
        var error = Find(client, path, Permissions.Read, out var node);
        if (error != ErrorCode.Ok)
        {
            return error;
        }

        writer.WriteBuffer(node.Data, node.DataIsNull);
        WriteAcl(client, node.Acl, writer);
        StatOf(node, path).Write(writer);
        writer.WriteInt((int)node.Kind);
        writer.WriteLong(node.Ttl);
        writer.WriteInt(node.InternalCVersion);
        writer.WriteBool(Allows(client, node.Acl, Permissions.Admin));
        writer.WriteBool(node.IsOnlyForLocks());
        return ErrorCode.Ok;
    }

    private void WriteAcl(ConnectedClient client, AclList acl, JuteWriter writer)
    {
        if (Allows(client, acl, Permissions.Admin))
        {
            AclJuteConverter.Write(writer, acl);
        }
        else
        {
            WriteMasked(acl, writer);
        }
    }

    private static void WriteMasked(AclList acl, JuteWriter writer)
    {
        writer.WriteInt(acl.Count);
        foreach (var entry in acl.Entries)
        {
            writer.WriteInt((int)entry.Permissions);
            writer.WriteString(entry.Scheme);
            writer.WriteString(AclChecker.WithoutHash(entry).Id);
        }
    }

    private ErrorCode MultiRead(ConnectedClient client, ref JuteReader reader, JuteWriter writer, ByteBuffer output, int end)
    {
        var visited = _keeperLists.VisitedChildren;
        var isClickHouse = client.UsesKeeperDialect;
        while (MultiHeader.Read(ref reader) is { Done: false, Type: var type })
        {
            // A request with a few bytes for each operation must not cause a reply of gigabytes, which no client accepts. It also must not occupy the server with reads that examine many nodes but return little.
            if (output.Length > end)
            {
                return connections.ReplyLimit.RefuseLarge(client);
            }

            if (_keeperLists.VisitedChildren - visited > MaxVisitedChildren)
            {
                return connections.ReplyLimit.Refuse(client, $"it examines more than {MaxVisitedChildren} children");
            }

            if (type is not (OpCode.GetData or OpCode.GetChildren) && !(isClickHouse && IsKeeperMultiRead(type)))
            {
                return ErrorCode.MarshallingError;
            }

            var start = output.Length;
            new MultiHeader(type, false, ErrorCode.Ok).Write(writer);
            var error = isClickHouse ? Read(client, type, ref reader, writer, output, end) : ReadWithoutWatch(client, type, ref reader, writer);
            if (error == ErrorCode.Ok)
            {
                continue;
            }

            if (error == ErrorCode.MarshallingError)
            {
                return error;
            }

            output.TruncateTo(start);
            if (isClickHouse)
            {
                new MultiHeader(type, false, error).Write(writer);
            }
            else
            {
                new MultiHeader(OpCode.Error, false, error).Write(writer);
                writer.WriteInt((int)error);
            }
        }

        MultiHeader.End.Write(writer);
        return ErrorCode.Ok;
    }

    /// <summary>Whether ClickHouse may use the operation in a multiRead, besides getData and getChildren.</summary>
    private static bool IsKeeperMultiRead(OpCode type) => type is OpCode.Exists or OpCode.GetChildren2 or OpCode.FilteredList or OpCode.FilteredListWithStatsAndData;

    /// <summary>A read within a multiRead of ZooKeeper, which sets no watches.</summary>
    private ErrorCode ReadWithoutWatch(ConnectedClient client, OpCode type, ref JuteReader reader, JuteWriter writer)
    {
        var request = new PathWatchRequest(PathWatchRequest.Read(ref reader).Path, false);
        return type == OpCode.GetData ? GetData(client, request, writer) : GetChildren(client, request, writer, withStat: false);
    }

    private ErrorCode AddWatch(ConnectedClient client, PathModeRequest request, JuteWriter writer)
    {
        var kind = request.Mode switch
        {
            0 => WatchKind.Persistent,
            1 => WatchKind.PersistentRecursive,
            _ => WatchKind.None,
        };
        if (kind == WatchKind.None)
        {
            return ErrorCode.MarshallingError;
        }

        if (!Watch(client, request.Path, kind))
        {
            return ErrorCode.Throttled;
        }

        writer.WriteInt(0);
        return ErrorCode.Ok;
    }

    private ErrorCode CheckWatches(ConnectedClient client, PathModeRequest request, bool remove)
    {
        var type = (WatcherType)request.Mode;
        if (!Enum.IsDefined(type))
        {
            return ErrorCode.MarshallingError;
        }

        var known = remove
            ? connections.Watches.Remove(client.Id.Value, request.Path, type)
            : connections.Watches.Contains(client.Id.Value, request.Path, type);
        return known ? ErrorCode.Ok : ErrorCode.NoWatcher;
    }

    private ErrorCode SetWatches(ConnectedClient client, OpCode type, ref JuteReader reader)
    {
        var request = SetWatchesRequest.Read(ref reader, type);

        // If the client has seen changes that were lost when a standby ensemble was promoted, any watched node may differ from what the client saw. So all
        // changes since zxid 0 count as missed.
        var since = state.IsCutOff(new Zxid(request.RelativeZxid)) ? Zxid.Zero : new Zxid(request.RelativeZxid);
        return Resume(client, since, request.Data, ResumedWatchKind.Data)
            && Resume(client, since, request.Exist, ResumedWatchKind.Exist)
            && Resume(client, since, request.Child, ResumedWatchKind.Child)
            && Resume(client, since, request.Persistent, ResumedWatchKind.Persistent)
            && Resume(client, since, request.PersistentRecursive, ResumedWatchKind.PersistentRecursive)
            ? ErrorCode.Ok
            : ErrorCode.Throttled;
    }

    private bool Resume(ConnectedClient client, Zxid since, StringVector paths, ResumedWatchKind kind)
    {
        var aclsOf = AclsOf;
        foreach (var path in paths)
        {
            var result = connections.Watches.Resume(state.Tree, client.Id.Value, since, path, kind, aclsOf);
            if (result == WatchAddResult.LimitReached)
            {
                return false;
            }
        }

        return true;

        (AclList, AclList) AclsOf(ReadOnlySpan<byte> path)
        {
            var (then, last, _) = state.AclHistory.Find(state.Tree, path, WatchEventPosition.After(since), out _);
            return (then, last);
        }
    }

    private void GetEphemerals(ConnectedClient client, ReadOnlySpan<byte> prefix, JuteWriter writer)
    {
        _names.Clear();
        var all = prefix.IsEmpty || prefix.SequenceEqual("/"u8);
        ChargeVisits(client, state.Tree.EphemeralsOf(client.SessionId).Count);
        foreach (var node in state.Tree.EphemeralsOf(client.SessionId))
        {
            if (all || node.Path.StartsWith(prefix))
            {
                _names.Add(node.Path.ToArray());
            }
        }

        writer.WriteInt(_names.Count);
        foreach (var name in _names)
        {
            writer.WriteBuffer(name.Span);
        }

        _names.Clear();
    }

    private ErrorCode CountDescendants(ConnectedClient client, ReadOnlySpan<byte> path, JuteWriter writer)
    {
        var error = Find(client, path, Permissions.Read, out var node);
        if (error == ErrorCode.Ok)
        {
            var hidden = CountIfBelow(SystemPaths.Trees, path) + CountIfBelow(SystemPaths.SessionKey, path);
            writer.WriteInt(state.Tree.CountDescendants(node) - hidden);
        }

        return error;
    }

    /// <summary>
    /// Counts the nodes that a read with a small reply has visited like bytes of output. After many of them, the
    /// client's next requests wait for another round of the event loop, which can send heartbeats in between.
    /// </summary>
    private static void ChargeVisits(ConnectedClient client, int nodes) => client.UndrainedBytes += nodes;

    private static void WhoAmI(ConnectedClient client, JuteWriter writer)
    {
        writer.WriteInt(client.Credentials.Identities.Length);
        foreach (ref readonly var identity in client.Credentials.Identities)
        {
            // The digest is a secret; the user name before it is not.
            var user = identity.Scheme == AuthSchemes.Digest ? identity.Id.AsSpan(0, identity.Id.IndexOf(':', StringComparison.Ordinal)) : identity.Id;
            writer.WriteString(identity.Scheme);
            writer.WriteBuffer(Encoding.UTF8.GetBytes(user.ToString()));
        }
    }

    private ErrorCode Find(ConnectedClient client, ReadOnlySpan<byte> path, Permissions any, out NodeRef node)
    {
        if (!state.Tree.TryFind(path, out node))
        {
            return ErrorCode.NoNode;
        }

        return Allows(client, node.Acl, any) ? ErrorCode.Ok : ErrorCode.NoAuth;
    }

    private bool Allows(ConnectedClient client, AclList acl, Permissions any) =>
        new Visibility(client.Credentials, options.SkipAcl).Allows(acl, any);

    private bool Watch(ConnectedClient client, ReadOnlySpan<byte> path, WatchKind kind) =>
        connections.Watches.Add(client.Id.Value, path, kind) != WatchAddResult.LimitReached;
}

/// <summary>Predicts, before a replica core has processed them, whether requests are answered by the server that receives them, without its leader.</summary>
internal static class LocalRequestClassifier
{
    /// <summary>
    /// The maximum length of a multiRead request in bytes. It may be longer than other requests because it never becomes a transaction. ClickHouse needs
    /// this length to read the 65,409 keys of one data block in a single request.
    /// </summary>
    public const int MaxMultiRead = 16 * 1024 * 1024;

    private const int TypeAt = 4;

    /// <summary>Whether a request is a multiRead.</summary>
    /// <param name="start">Its first bytes, at least its header.</param>
    public static bool IsMultiRead(ReadOnlySpan<byte> start)
    {
        var reader = new JuteReader(start);
        return start.Length >= RequestHeader.Size && RequestHeader.Read(ref reader).Type == OpCode.MultiRead;
    }

    /// <summary>
    /// Whether all frames are reads or pings. This is a guess: only the core knows which requests precede them on the connection, and whether the
    /// connection has a session.
    /// </summary>
    /// <param name="frames">Requests without their length prefixes.</param>
    public static bool All(IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        for (var i = 0; i < frames.Count; i++)
        {
            var frame = frames[i].Span;
            if (frame.Length < RequestHeader.Size
                || BinaryPrimitives.ReadInt32BigEndian(frame[TypeAt..]) is var type && type != (int)OpCode.Ping && !ReadProcessor.IsRead((OpCode)type))
            {
                return false;
            }
        }

        return true;
    }
}

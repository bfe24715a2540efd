using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// The operations of recipes on nodes. Reads are sequential, and are retried. A missing node, an existing node and
/// another version give null or false. A watch ends the call's next <see cref="RecipeCall.ChangedAsync"/>.
/// </summary>
internal static class RecipeRequests
{
    /// <summary>Reads a node. A missing node gets no watch.</summary>
    internal static Task<NodeData?> GetAsync(this RecipeCall call, string path, bool watch = false) =>
        call.RetryAsync(() => call.Read<NodeData?>(OpCode.GetData, path, watch, ReplyBodies.Data));

    /// <summary>Reads a node's stat. A missing node gets a watch too.</summary>
    internal static async Task<Stat?> StatAsync(this RecipeCall call, string path, bool watch = false) =>
        (await call.RetryAsync(() => call.Exists(path, watch)))?.Stat;

    /// <summary>Reads the names of a node's children. A missing node gets no watch.</summary>
    internal static async Task<IReadOnlyList<string>?> ListAsync(this RecipeCall call, string path, bool watch = false)
        => (await call.RetryAsync(() => call.List(path, watch)))?.Names;

    /// <summary>Reads a part of a lock's queue; see <see cref="ChildSelectionKind.Entries"/>.</summary>
    internal static async Task<QueueListing> EntriesAsync(
        this RecipeCall call, string path, ZxidRange own, string rivals = "", bool watch = false)
    {
        var listing = call.RetryAsync(() => call.List(path, ChildSelection.Entries(own.From, own.To, rivals), watch));
        return await call.EntriesAsync(path, await listing);
    }

    /// <summary>Selects the entries among the children of a lock.</summary>
    internal static async Task<QueueListing> EntriesAsync(this RecipeCall call, string path, SelectedChildren? children)
    {
        while (true)
        {
            var selection = QueueListing.OfAsync(call, path, children).AsTask();
            try
            {
                await call.WaitAsync(selection);
                return await selection;
            }
            catch (GrainKeeperException e) when (call.MayRetry(e))
            {
                await call.BackOffAsync();
            }
        }
    }

    /// <summary>Waits until a node is missing or has been deleted, even if another one has taken its name.</summary>
    internal static async Task WaitForDeletionAsync(this RecipeCall call, string path)
    {
        // A reconnect reports a replaced node as changed. Its czxid reveals the deletion, but only within one session:
        // a restore gives all nodes other zxids.
        var (czxid, generation) = (0L, default(int?));
        while (await call.GetAsync(path, watch: true) is { } node
            && (node.Stat.Czxid == czxid || call.Session.Generation != generation))
        {
            (czxid, generation) = (node.Stat.Czxid, call.Session.Generation);
            if (await call.DeletedOrChangedAsync())
            {
                return;
            }
        }
    }

    /// <summary>Creates a node if it is missing, and its ancestors with the same mode.</summary>
    /// <param name="call">The call.</param>
    /// <param name="path">The node.</param>
    /// <param name="mode">Its mode.</param>
    /// <param name="data">Its data.</param>
    /// <param name="height">For an ancestor: its number of levels above the node that the caller needs.</param>
    internal static async Task EnsureAsync(
        this RecipeCall call, string path, CreateMode mode = CreateMode.Persistent, ReadOnlyMemory<byte> data = default,
        int height = 0)
    {
        var sent = height > 0 && mode == Placeholder.Mode ? Placeholder.AncestorMode : mode;
        for (PendingRequest<CreatedNode?>? last = null; ;)
        {
            try
            {
                await call.RetryAsync(() => last = call.Ensure(path, sent, data));
            }
            catch (BadArgumentsException e) when (Placeholder.IsMode(sent))
            {
                throw new BadArgumentsException($"{e.Message}. {OldestRelease.Remedy}", e.Path);
            }

            if (last!.Code != ErrorCode.NoNode)
            {
                return;
            }

            var parent = Chroot.Parent(path);
            if (height == MissingAncestors.MinHeight)
            {
                await MissingAncestors.TryCreateAsync(call, parent, sent);
            }

            await (parent.Length <= 1 ? throw call.Session.DescribeMissingChroot(path)
                : call.EnsureAsync(parent, mode, height: height + 1));
        }
    }

    /// <summary>Creates a node that the caller can do without, unless a quota or the servers are full.</summary>
    internal static async Task EnsureUnlessFullAsync(
        this RecipeCall call, string path, CreateMode mode = CreateMode.Persistent)
    {
        (var before, call.WaitsWhileFull) = (call.WaitsWhileFull, false);
        try
        {
            await call.EnsureAsync(path, mode);
        }
        catch (GrainKeeperException e) when (RecipeCall.IsFull(e))
        {
            // A later call creates it.
        }
        finally
        {
            call.WaitsWhileFull = before;
        }
    }

    /// <summary>Creates the node of a stream, during any outage. An observer needs no permission to do so.</summary>
    internal static async Task EnsureObservedAsync(this RecipeCall call, string path, CreateMode mode)
    {
        call.OutlastsOutages = true;
        try
        {
            await call.EnsureUnlessFullAsync(path, mode);
        }
        catch (NoAuthException)
        {
            // The stream reports it if the node cannot be read either.
        }
    }

    /// <summary>Reads a node that has a recipe's value, and first gives it one if it is missing or empty.</summary>
    internal static async Task<NodeData> GetOrInitializeAsync(this RecipeCall call, string path, byte[] initial)
    {
        for (var stays = false; ;)
        {
            var node = await call.GetAsync(path);
            if (node is { Data.IsEmpty: false } or { Stat.Version: not 0 })
            {
                return node;
            }

            // The servers would delete a container with its value. Curator creates such nodes.
            if (node is not null && await call.RetryAsync(() => new PendingRequest<NodeDetails?>(
                OpCode.GetNode, RequestBodies.Path(call.Session.Chroot.ToServer(path)), path, ReplyBodies.Node)
            {
                IsInternal = true,
            }) is { Kind: not NodeKind.Persistent })
            {
                return node;
            }

            // The create keeps a placeholder. Otherwise a new node with a value could take its place and its version.
            await (node is not null && stays
                ? call.RetryAsync(() => call.Replace(path, initial, node.Stat))
                : call.EnsureAsync(path, data: initial));
            stays = true;
        }
    }

    internal static PendingRequest<NodeStat?> Exists(this RecipeCall call, string path, bool watch = false) =>
        call.Read<NodeStat?>(OpCode.Exists, path, watch, ReplyBodies.StatIfAny);

    internal static PendingRequest<NodeChildren?> List(this RecipeCall call, string path, bool watch = false) =>
        call.Read<NodeChildren?>(OpCode.GetChildren2, path, watch, ReplyBodies.Children);

    internal static PendingRequest<SelectedChildren?> List(
        this RecipeCall call, string path, ChildSelection selection, bool watch = false) =>
        call.Read<SelectedChildren?>(OpCode.GetChildren2, path, watch, SelectedChildren.Read, selection);

    internal static PendingRequest<CreatedNode?> Create(
        this RecipeCall call, string path, CreateMode mode, ReadOnlyMemory<byte> data = default) =>
        call.Client.CreateRequest(path, data.Span, mode, isInternal: true);

    /// <summary>Returns the create of a node that may exist, or whose parent may be missing.</summary>
    internal static PendingRequest<CreatedNode?> Ensure(
        this RecipeCall call, string path, CreateMode mode, ReadOnlyMemory<byte> data = default) =>
        call.EnsuresConditionally
            ? call.Create(path, mode, data).Unless(int.MaxValue, string.Empty)
            : call.Create(path, mode, data);

    internal static PendingRequest<bool> Set(this RecipeCall call, string path, ReadOnlySpan<byte> data, int version) =>
        Write(OpCode.SetData, path, RequestBodies.SetData(call.Session.Chroot.ToServer(path), data, version));

    /// <inheritdoc cref="CheckedWrite.Of"/>
    internal static PendingRequest<bool> Replace(
        this RecipeCall call, string path, ReadOnlySpan<byte> data, Stat read) =>
        CheckedWrite.Of(call.Session.Chroot, path, data, read, isInternal: true);

    internal static PendingRequest<bool> Delete(this RecipeCall call, string path, int version = -1) =>
        Write(OpCode.Delete, path, RequestBodies.PathVersion(call.Session.Chroot.ToServer(path), version));

    private static PendingRequest<bool> Write(OpCode type, string path, ReadOnlyMemory<byte> body) =>
        new(type, body, path, ReplyBodies.Nothing) { IsInternal = true };

    private static PendingRequest<T> Read<T>(
        this RecipeCall call, OpCode type, string path, bool watch, ReplyDecoder<T> decoder,
        ChildSelection selection = default)
    {
        var body = RequestBodies.PathWatch(call.Session.Chroot.ToServer(path), watch, selection);
        return new(type, body, path, decoder) { IsInternal = true, Answered = watch ? Register : null };

        void Register(ErrorCode code)
        {
            if (code == ErrorCode.Ok)
            {
                call.Watch(type == OpCode.GetChildren2 ? ClientWatchKind.Child : ClientWatchKind.Data, path);
            }
            else if (type == OpCode.Exists)
            {
                call.Watch(ClientWatchKind.Exist, path);
            }
            else
            {
                call.Deleted?.Invoke();
            }
        }
    }
}

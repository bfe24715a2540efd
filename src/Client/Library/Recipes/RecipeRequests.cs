using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;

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
        (await call.RetryAsync(() => call.Read<NodeStat?>(OpCode.Exists, path, watch, ReplyBodies.StatIfAny)))?.Stat;

    /// <summary>Reads the names of a node's children. A missing node gets no watch.</summary>
    internal static async Task<IReadOnlyList<string>?> ListAsync(this RecipeCall call, string path, bool watch = false)
        => (await call.RetryAsync(() => call.List(path, watch)))?.Names;

    /// <summary>Waits until a node does not exist.</summary>
    internal static async Task WaitForDeletionAsync(this RecipeCall call, string path)
    {
        while (await call.GetAsync(path, watch: true) is not null)
        {
            await call.ChangedAsync();
        }
    }

    /// <summary>Creates a node if it is missing, and its ancestors. Those of a container disappear with it.</summary>
    internal static async Task EnsureAsync(
        this RecipeCall call, string path, CreateMode mode = CreateMode.Persistent, ReadOnlyMemory<byte> data = default,
        bool isLockAncestor = false)
    {
        PendingRequest<CreatedNode?>? last = null;
        while (await call.RetryAsync(() => last = call.Create(path, mode, data)) is null
            && last!.Code == ErrorCode.NoNode)
        {
            var parent = Chroot.Parent(path);
            await (parent.Length <= 1 ? throw call.Session.DescribeMissingChroot(path)
                : call.EnsureAsync(parent, isLockAncestor: isLockAncestor || mode == CreateMode.Container));
        }

        // If the mark is refused, the node only stays.
        if (isLockAncestor && last!.Code == ErrorCode.Ok)
        {
            _ = call.Session.Enqueue(call.Set(path, default, LockAncestor.MarkingVersion));
        }
    }

    /// <summary>Creates the node of a stream, during any outage. An observer needs no permission to do so.</summary>
    internal static async Task EnsureObservedAsync(this RecipeCall call, string path, CreateMode mode)
    {
        call.OutlastsOutages = true;
        try
        {
            await call.EnsureAsync(path, mode);
        }
        catch (NoAuthException)
        {
            // The stream reports it if the node cannot be read either.
        }
    }

    internal static PendingRequest<NodeChildren?> List(this RecipeCall call, string path, bool watch = false) =>
        call.Read<NodeChildren?>(OpCode.GetChildren2, path, watch, ReplyBodies.Children);

    internal static PendingRequest<CreatedNode?> Create(
        this RecipeCall call, string path, CreateMode mode, ReadOnlyMemory<byte> data = default) =>
        call.Client.CreateRequest(path, data.Span, mode, isInternal: true);

    internal static PendingRequest<bool> Set(this RecipeCall call, string path, ReadOnlySpan<byte> data, int version) =>
        Write(OpCode.SetData, path, RequestBodies.SetData(call.Session.Chroot.ToServer(path), data, version));

    internal static PendingRequest<bool> Delete(this RecipeCall call, string path, int version = -1) =>
        Write(OpCode.Delete, path, RequestBodies.PathVersion(call.Session.Chroot.ToServer(path), version));

    private static PendingRequest<bool> Write(OpCode type, string path, ReadOnlyMemory<byte> body) =>
        new(type, body, path, ReplyBodies.Nothing) { IsInternal = true };

    private static PendingRequest<T> Read<T>(
        this RecipeCall call, OpCode type, string path, bool watch, ReplyDecoder<T> decoder)
    {
        var body = RequestBodies.PathWatch(call.Session.Chroot.ToServer(path), watch);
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

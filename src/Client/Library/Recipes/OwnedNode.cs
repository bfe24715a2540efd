using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// An ephemeral node of a recipe, and its removal. The removal continues in the background for as long as the session
/// that may own the node, and never deletes a node of another session. Runs on the session's scheduler.
/// </summary>
/// <param name="client">The client.</param>
/// <param name="path">The node. For a sequential one, a unique path without the number.</param>
/// <param name="mode">Whether it is sequential.</param>
internal sealed class OwnedNode(GrainKeeperClient client, string path, CreateMode mode)
{
    /// <summary>The last session in which a create may have succeeded.</summary>
    private int? _generation;
    private Task? _removal;

    /// <summary>The answer to the create; null without one.</summary>
    internal CreatedNode? Created { get; private set; }

    /// <summary>Whether the node may exist in the present session, and is still wanted.</summary>
    internal bool IsCurrent => MayExist && _removal is null;

    private bool MayExist => _generation == client.Session.Generation && client.Session.EndedBy is null;

    /// <summary>Sends one create, optionally as a <see cref="ConditionalCreate"/>.</summary>
    /// <returns>Ok, NoNode if the parent is missing, NodeExists, or the refusal of a conditional create.</returns>
    internal async Task<ErrorCode> CreateAsync(
        RecipeCall call, ReadOnlyMemory<byte> data, (int Limit, string Rivals)? unless = null)
    {
        var (request, before) = (call.Create(path, mode, data), _generation);
        request = unless is var (limit, rivals) ? request.Unless(limit, rivals) : request;
        _generation = client.Session.Generation;
        try
        {
            Created = await call.SendAsync(request);
            return request.Code;
        }
        finally
        {
            if (request.Sends == 0 || request.Code is ErrorCode.NoNode or ErrorCode.NodeExists or ErrorCode.NoAuth
                or ErrorCode.NotEmpty or ErrorCode.Unimplemented or ErrorCode.QuotaExceeded or ErrorCode.SystemError)
            {
                _generation = before;
            }
        }
    }

    /// <summary>Creates a node that is not sequential, unless one with its name exists, and watches it.</summary>
    /// <returns>The stat of the node, which may belong to another session.</returns>
    internal async Task<Stat> KeepAsync(RecipeCall call, ReadOnlyMemory<byte> data)
    {
        while (true)
        {
            if (await call.GetAsync(path, watch: true) is { } node)
            {
                return node.Stat;
            }

            try
            {
                if (await CreateAsync(call, data) == ErrorCode.NoNode)
                {
                    await call.EnsureAsync(Chroot.Parent(path));
                }
            }
            catch (GrainKeeperException e) when (call.MayRetry(e))
            {
                await call.BackOffAsync(e);
            }
        }
    }

    /// <summary>Deletes the node if it exists. The task never fails.</summary>
    internal Task RemoveAsync() => _removal ??= KeepDeletingAsync();

    /// <summary>Deletes a created node, if another one still exists. The caller must remove it in any case.</summary>
    /// <returns>False if the other node is known to be missing.</returns>
    internal async Task<bool> TryLeaveBehindAsync(RecipeCall call, string other)
    {
        try
        {
            var result = await call.SendAsync(
                client.MultiRequest([new TreeOperation.Check(other, -1), new TreeOperation.Delete(Created!.Path)]));
            _generation = result.Succeeded ? null : _generation;
            return result.Results[0].Error != ErrorCode.NoNode;
        }
        catch (GrainKeeperException)
        {
            return true;
        }
    }

    private async Task KeepDeletingAsync()
    {
        using var call = new RecipeCall(client) { OutlastsOutages = true };
        for (var (isFirst, isReported) = (true, false); MayExist; isFirst = false)
        {
            try
            {
                await (isFirst ? Task.CompletedTask : call.BackOffAsync());
                await (mode == CreateMode.Ephemeral ? DeleteIfOwnAsync(call)
                    : DeleteEntryAsync(call, Created?.Path ?? await FindEntryAsync(call)));
                return;
            }
            catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
            {
                if (!isReported && MayExist && e is GrainKeeperException error && !call.MayRetry(error))
                {
                    isReported = true;
                    SessionLogMessages.NotDeleted(call.Session.Log, call.Session.Id, path, e);
                }
            }
        }
    }

    private async Task<string?> FindEntryAsync(RecipeCall call)
    {
        // A session's reads follow its earlier writes, so a create without an answer is listed or will never apply.
        var parent = Chroot.Parent(path);
        return (await call.SendAsync(call.List(parent)))?.Names
            .Select(name => Chroot.Child(parent, name))
            .FirstOrDefault(child => child.StartsWith(path, StringComparison.Ordinal));
    }

    // The nodes of a session that the administrator has ended outlast its renewal.
    private Task DeleteEntryAsync(RecipeCall call, string? entry) =>
        entry is not null && MayExist ? call.SendAsync(call.Delete(entry)) : Task.CompletedTask;

    private async Task DeleteIfOwnAsync(RecipeCall call)
    {
        if (!MayExist)
        {
            return;
        }

        var owner = call.Session.Id;
        var body = RequestBodies.DeleteOwned(call.Session.Chroot.ToServer(path), owner);
        var isDeleted = await call.SendAsync(new PendingRequest<bool>(
            OpCode.Multi, body, path, static (ref JuteReader r) => MultiHeader.Read(ref r).Type != OpCode.Error)
        {
            IsInternal = true, Paths = [path],
        });

        // The multi also fails for lack of a permission. A plain delete needs fewer, and throws if it is refused.
        if (!isDeleted && (await call.StatAsync(path))?.EphemeralOwner == owner && MayExist)
        {
            await call.SendAsync(call.Delete(path));
        }
    }
}

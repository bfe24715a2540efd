using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// A first-in, first-out queue of items. Consumers line up in a separate queue, and only the first consumer watches the items, so a new item
/// wakes only one consumer. The cost of an item does not depend on the length of the queue.
/// </summary>
/// <param name="client">The client.</param>
/// <param name="path">The queue's node; created if it is missing.</param>
public sealed class DistributedQueue(GrainKeeperClient client, string path)
{
    private const string ItemPrefix = "item-";

    private readonly string _path = Chroot.Node(path);

    /// <summary>Uses the session of an injected client.</summary>
    /// <inheritdoc cref="DistributedQueue(GrainKeeperClient, string)"/>
    public DistributedQueue(IGrainKeeperClient client, string path)
        : this(GrainKeeperClient.Of(client), path)
    {
    }

    /// <summary>
    /// Whether other consumers may take later items while <see cref="ProcessAsync"/> processes one. Items then begin in
    /// order, but may finish in any order. Default false: all consumers wait until the item is processed.
    /// </summary>
    public bool ParallelConsumers { get; init; }

    private string Items => _path + "/items";

    /// <summary>The parent of a lock entry for each item that a parallel consumer processes.</summary>
    private string Claims => _path + "/claims";

    /// <summary>Adds an item at the end.</summary>
    /// <param name="item">The item; its size is limited to that of a node.</param>
    /// <param name="cancellationToken">Cancels the wait; the item may still be added.</param>
    public Task EnqueueAsync(ReadOnlyMemory<byte> item, CancellationToken cancellationToken = default) =>
        RecipeCall.WriteAsync(client, "Queue.Enqueue", _path, call => AddAsync(call, item), cancellationToken);

    /// <summary>
    /// Waits for an item and removes it, so that no other consumer receives it. If the consumer fails afterwards, the
    /// item is lost; see <see cref="ProcessAsync"/>.
    /// </summary>
    /// <param name="cancellationToken">
    /// Cancels the wait. Once the removal of an item has begun, the call returns that item. If no server answers, the
    /// client puts the item back later instead.
    /// </param>
    public Task<ReadOnlyMemory<byte>> DequeueAsync(CancellationToken cancellationToken = default) =>
        RecipeCall.WriteAsync(client, "Queue.Dequeue", _path, TakeAsync, cancellationToken);

    /// <summary>
    /// Waits for an item, processes it, and then removes it. If the consumer fails before that, the next one processes
    /// the item again: delivery is at least once.
    /// </summary>
    /// <param name="process">
    /// Processes an item. It receives the item and a token that is cancelled when another consumer may start to process
    /// it. If it throws, the item remains in the queue, and the caller receives the exception.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    public async Task ProcessAsync(
        Func<ReadOnlyMemory<byte>, CancellationToken, Task> process, CancellationToken cancellationToken = default)
    {
        var caller = CallerScheduler.Capture();
        while (true)
        {
            var (held, item) = await RecipeCall.WriteAsync(client, "Queue.Claim", _path, HoldAsync, cancellationToken)
                .ConfigureAwait(client.KeepsContext);
            await using var heldEnd = held.ConfigureAwait(client.KeepsContext);
            if (await held.TryRunAsync(caller, end => process(item.Node.Data, end), cancellationToken)
                    .ConfigureAwait(client.KeepsContext)
                && await RecipeCall.RunAsync(client, null, _path, call => FinishAsync(call, item), cancellationToken)
                    .ConfigureAwait(client.KeepsContext))
            {
                return;
            }
        }
    }

    private async Task AddAsync(RecipeCall call, ReadOnlyMemory<byte> item)
    {
        // An item that had to wait for its parent could be overtaken by the next call.
        if (client.Recipes.IsNewParent(Items, call.Session.Time))
        {
            for (var end = 0; end < Items.Length;)
            {
                end = (Items + "/").IndexOf('/', end + 1);
                _ = call.Session.Enqueue(call.Create(Items[..end], CreateMode.Persistent));
            }
        }

        while (await call.RetryAsync(
            () => call.Create($"{Items}/{ItemPrefix}", CreateMode.PersistentSequential, item),
            isRepeatable: false) is null)
        {
            await call.EnsureAsync(Items);
        }
    }

    private async Task<ReadOnlyMemory<byte>> TakeAsync(RecipeCall call)
    {
        while (true)
        {
            var (turn, item) = await FirstAsync(call);
            var request = call.Delete(item.Path, item.Node.Stat.Version);
            request.OutlastsOutages = true;
            var removal = call.Session.Enqueue(request);
            call.Abandon(turn);
            try
            {
                await call.WaitAsync(removal);
            }
            catch (GrainKeeperException e) when (call.MayRetry(e) && (request.Sends == 0 || !e.IsOutcomeUnknown))
            {
                await call.BackOffAsync();
                continue;
            }
            catch (Exception)
            {
                // The outcome of the removal takes precedence over the end of the call.
                // This wait has its own limit while a host stops. A closing session could not put the item back.
                await call.Session.WaitWhileAnsweredAsync(removal, ClientSession.MaxCleanupSilence);
                if (!removal.IsCompleted && !call.Session.Closing)
                {
                    call.Session.DueBeforeClose.RemoveAll(static work => work.IsCompleted);
                    call.Session.DueBeforeClose.Add(PutBackAsync(item, removal));
                    throw;
                }
            }

            if (await removal)
            {
                return item.Node.Data;
            }
        }
    }

    /// <summary>Creates an item again, with its old name and so at its old place, if it was removed too late.</summary>
    private async Task PutBackAsync(Item item, Task<bool> removal)
    {
        using var call = new RecipeCall(client) { OutlastsOutages = true };
        try
        {
            if (await removal)
            {
                await call.RetryAsync(
                    () => call.Create(item.Path, CreateMode.Persistent, item.Node.Data), isRepeatable: false);
            }
        }
        catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
        {
            SessionLogMessages.ItemInDoubt(call.Session.Log, item.Path, e);
        }
    }

    private async Task<(Holding Held, Item Item)> HoldAsync(RecipeCall call)
    {
        while (true)
        {
            var (turn, item) = await FirstAsync(call);
            if (!ParallelConsumers)
            {
                return (new Holding(client, turn), item);
            }

            // The claim is a lock of its own, because this consumer may have lost its turn.
            OwnedNode? claim = null;
            NodeData? node = null;
            try
            {
                claim = await new Contender(call, Claims, $"{item.Name}-")
                {
                    Rivals = item.Name, GivesUp = true,
                }.EnterAsync();
                if (claim is not null && turn.IsCurrent && (node = await call.GetAsync(item.Path)) is not null)
                {
                    return (new Holding(client, claim), item with { Node = node });
                }
            }
            finally
            {
                if (claim is not null && node is null)
                {
                    call.Abandon(claim);
                }

                call.Abandon(turn);
            }
        }
    }

    /// <returns>False if another client has removed or changed the item.</returns>
    private static async Task<bool> FinishAsync(RecipeCall call, Item item)
    {
        var attempts = 0;
        call.OutlastsOutages = true;
        return await call.RetryAsync(() =>
        {
            attempts++;
            return call.Delete(item.Path, item.Node.Stat.Version);
        }) || attempts > 1;
    }

    /// <summary>Waits until this consumer is the first, and an item has no claim.</summary>
    private async Task<(OwnedNode Turn, Item Item)> FirstAsync(RecipeCall call)
    {
        call.WaitsWhileFull = true;
        while (true)
        {
            OwnedNode turn;
            try
            {
                turn = (await new Contender(call, _path + "/takers").EnterAsync())!;
            }
            catch (LockLostException)
            {
                // The queue was deleted, perhaps to free its space. A waiting consumer has lost only its place.
                continue;
            }

            try
            {
                while (turn.IsCurrent)
                {
                    if (await FindOrWaitAsync(call) is { } item && turn.IsCurrent)
                    {
                        return (turn, item);
                    }
                }
            }
            catch
            {
                call.Abandon(turn);
                throw;
            }
        }
    }

    /// <returns>The first item without a claim; null if the queue has changed.</returns>
    private async Task<Item?> FindOrWaitAsync(RecipeCall call)
    {
        // Overflowed numbers have a sign, and sort before all digits. Other clients' names sort before or after them.
        var foreign = call.Session.Enqueue(Page(call, ItemPrefix + ":", 1));
        var listed = await ListClaimsAsync(call, watch: false);
        if (listed is { IsSelection: true })
        {
            return await (listed.Names is [var unclaimed] ? ReadAsync(call, unclaimed) : WaitBesideClaimsAsync(call));
        }

        if (await FindAtHeadAsync(call, foreign, listed?.Names ?? []) is { } head)
        {
            return await ReadAsync(call, head);
        }

        if (await call.ListAsync(Items, watch: true) is not { } names)
        {
            await call.EnsureAsync(Items);
            return null;
        }

        var claims = names.Count > 0 ? await call.ListAsync(Claims, watch: true) ?? [] : [];
        if (FirstUnclaimed(names, claims) is { } first)
        {
            return await ReadAsync(call, first);
        }

        await call.ChangedAsync();
        return null;
    }

    /// <summary>Like <see cref="FindOrWaitAsync"/>, after the server has found all items claimed.</summary>
    private async Task<Item?> WaitBesideClaimsAsync(RecipeCall call)
    {
        if (await call.RetryAsync(() => call.List(Items, ChildSelection.Last(to: 0), watch: true)) is null
            || await ListClaimsAsync(call, watch: true) is not { IsSelection: true } listed)
        {
            return null;
        }

        if (listed.Names is [var unclaimed])
        {
            return await ReadAsync(call, unclaimed);
        }

        await call.ChangedAsync();
        return null;
    }

    /// <returns>All claims, or a selection with the first item without a claim, if one exists.</returns>
    private Task<SelectedChildren?> ListClaimsAsync(RecipeCall call, bool watch) => call.RetryAsync(
        () => call.List(Claims, ChildSelection.UnclaimedItem(call.Session.Chroot.ToServer(Items)), watch));

    /// <summary>Finds the first item without a claim, and reads only the lowest names for that.</summary>
    /// <returns>Null if no such item exists, or if the order of the names may not be that of the items.</returns>
    private async Task<string?> FindAtHeadAsync(
        RecipeCall call, Task<ChildrenPage?> foreign, IReadOnlyList<string> claims)
    {
        var page = await call.RetryAsync(() => Page(call, null, claims.Count + 1));
        return page?.Names is [var lowest, ..] names && string.CompareOrdinal(lowest, ItemPrefix + "0") > 0
            && foreign.IsCompletedSuccessfully && await foreign is { Names: [] }
            ? FirstUnclaimed(names, claims)
            : null;
    }

    private PendingRequest<ChildrenPage?> Page(RecipeCall call, string? after, int limit)
    {
        var body = RequestBodies.Page(call.Session.Chroot.ToServer(Items), null, after, limit);
        return new(OpCode.GetChildrenPage, body, Items, ReplyBodies.ChildrenPage) { IsInternal = true };
    }

    private async Task<Item?> ReadAsync(RecipeCall call, string name) =>
        await call.GetAsync($"{Items}/{name}") is { } node ? new($"{Items}/{name}", name, node) : null;

    private static string? FirstUnclaimed(IEnumerable<string> names, IReadOnlyList<string> claims) =>
        QueueListing.Sort(names).Find(name => !claims.Any(claim => IsClaim(claim, name)));

    private static bool IsClaim(string claim, string item) => claim.Contains(item, StringComparison.Ordinal);

    private sealed record Item(string Path, string Name, NodeData Node);
}

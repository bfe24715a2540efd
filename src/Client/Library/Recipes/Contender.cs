using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Waits in a queue of ephemeral sequential nodes below one parent: the base of locks, semaphores, elections and
/// queues. Names have the form of Apache Curator's, so clients of both can share a queue.
/// </summary>
/// <remarks>
/// Sequential reads suffice. A listing that contains the entry contains or counts all earlier entries that still exist,
/// and no entry can overtake. That the entry itself has not expired follows from the <see cref="SessionLease"/>.
/// An event that names the entry as the first one stands for such a listing.
/// A waiter whose timeout has ended deletes its entry in a multi that succeeds only if an earlier entry exists. So a
/// waiter that has just become first takes the lock instead. A free lock takes one round trip. An attempt on a busy
/// lock costs two writes, or none with a timeout of zero.
/// </remarks>
/// <param name="call">The call.</param>
/// <param name="parent">The queue's node; created as a <see cref="Placeholder"/> if it is missing.</param>
/// <param name="kind">The part of the name before the sequence number.</param>
internal sealed class Contender(RecipeCall call, string parent, string kind = "lock-")
{
    /// <summary>Longer timeouts exceed the range of timers, and count as infinite.</summary>
    private static readonly TimeSpan MaxTimeout = TimeSpan.FromDays(49);

    /// <summary>The refusals by a quota. Without cached replies, only conditional creates get a reserve.</summary>
    private int _refusals;

    internal ReadOnlyMemory<byte> Data { get; init; }

    /// <summary>How often to enter again after a quota has refused the entry.</summary>
    internal int MaxRefusals { get; init; } = 5;

    /// <summary>
    /// Only the earlier entries whose names contain this text count. <see cref="LockQueue.Writer"/> stands for every
    /// entry that is no reader, because other libraries have other names for their writers.
    /// </summary>
    internal string Rivals { get; init; } = string.Empty;

    /// <summary>The number of holders. With several, a waiter watches all entries, so only one should wait.</summary>
    internal int Permits { get; init; } = 1;

    /// <summary>Whether the ancestors are few and fixed, so that creating them again would only cost time.</summary>
    internal bool KeepsAncestors { get; set; }

    /// <summary>Whether to leave the queue instead of waiting. After a change, signal the call.</summary>
    internal bool GivesUp { get; set; }

    /// <summary>Waits until no entry blocks this one.</summary>
    internal async Task<Holding> AcquireAsync() => Hold((await EnterAsync())!);

    /// <summary>Waits for other holders for a limited time. Returns null if they remain.</summary>
    /// <param name="timeout">May be zero or infinite.</param>
    /// <param name="queue">A queue to wait in first, so that only one client watches several permits; or null.</param>
    /// <exception cref="ConnectionLossException">No server has answered whether there are other holders.</exception>
    internal async Task<Holding?> TryAcquireAsync(TimeSpan timeout, Contender? queue = null)
    {
        var isLimited = timeout != Timeout.InfiniteTimeSpan && timeout <= MaxTimeout;
        GivesUp = isLimited && timeout <= TimeSpan.Zero;
        using var busy = GivesUp || !isLimited ? null : call.After(timeout, () =>
        {
            GivesUp = true;
            queue?.GivesUp = true;
            call.Signal();
        });
        var limit = (busy is null ? TimeSpan.Zero : timeout) + call.Session.Options.AttemptTimeout;
        using var unreachable = !isLimited ? null : call.After(limit, () => call.Abort(new ConnectionLossException(
            $"no server has answered within {limit.TotalSeconds:0.###} s whether the lock {parent} is free "
                + $"({call.Client.ConnectFailures ?? "the server is silent"}): check the servers, and try again",
            parent)));

        // A permit can be free although the queue is not empty, so the last attempt needs no turn.
        var turn = queue is null || GivesUp ? null : await queue.EnterAsync();
        try
        {
            if (await EnterAsync() is { } entry)
            {
                return Hold(entry);
            }
        }
        finally
        {
            if (turn is not null)
            {
                call.Abandon(turn);
            }
        }

        // Other clients would take the abandoned entry for a holder.
        await call.WaitForCleanupAsync();
        return null;
    }

    /// <summary>Waits until no entry blocks this one. Enters again at the end if the session is renewed.</summary>
    /// <returns>The entry, which the caller must remove; null if the contender no longer waits.</returns>
    /// <exception cref="LockLostException">Another client has deleted the entry.</exception>
    internal async Task<OwnedNode?> EnterAsync()
    {
        while (true)
        {
            // The random part lets the client find the node even if the answer to the create is lost.
            var prefix = Chroot.Child(parent, $"_c_{call.Session.Scheduler.NewId():D}-{kind}");
            var entry = new OwnedNode(call.Client, prefix, CreateMode.EphemeralSequential);
            bool? isFree = null;
            try
            {
                isFree = await ContendAsync(entry);
                if (isFree is not null)
                {
                    return isFree.Value ? entry : null;
                }
            }
            catch (QuotaExceededException) when (_refusals < MaxRefusals)
            {
                // The leader frees the reserve soon after each release.
                await (_refusals++ == 0 ? Task.CompletedTask : call.BackOffAsync());
            }
            catch (GrainKeeperException e)
                when (e.Code == ErrorCode.SystemError && _refusals == 0 && call.Session.Options.MaxWritesInFlight == 0)
            {
                // Without cached replies, only a conditional create shows that this client orders overflowed numbers.
                _refusals++;
            }
            catch (GrainKeeperException e) when (call.MayRetry(e))
            {
                // A try would take its own earlier entry for a holder.
                await call.WaitAsync(GivesUp ? entry.RemoveAsync() : Task.CompletedTask);
                await call.BackOffAsync(e);
            }
            finally
            {
                if (isFree != true)
                {
                    call.Abandon(entry);
                }
            }
        }
    }

    /// <returns>Whether no entry blocks this one; null if a new entry is needed.</returns>
    private async Task<bool?> ContendAsync(OwnedNode entry)
    {
        // The parent, the entry and the listing share one round trip.
        var isNewParent = call.Client.Recipes.IsNewParent(parent, call.Session.Time);
        var limit = GivesUp ? Permits : int.MaxValue;
        var isConditional = GivesUp || _refusals > 0;
        if (isNewParent)
        {
            var node = call.Create(parent, Placeholder.Mode);
            _ = call.SendAsync(isConditional ? node.Unless(int.MaxValue, string.Empty) : node);
        }

        var creating = entry.CreateAsync(call, Data, isConditional ? (limit, Rivals) : null);
        var listing = QueueListing.ReadAsync(call, (parent, Rivals), CzxidOf(entry));
        if (await creating == ErrorCode.NotEmpty)
        {
            var queue = await ListAsync(entry, listing);
            return queue.Barriers is [var barrier, ..]
                && queue.Omitted + queue.Names.Count - queue.Barriers.Count < Permits
                && await TryClearAsync(Chroot.Child(parent, barrier)) ? null : false;
        }

        if (entry.Created is not { Path: var path })
        {
            call.EnsuresConditionally = GivesUp && isConditional;
            await (KeepsAncestors ? call.EnsureUnlessFullAsync(Chroot.Parent(parent)) : Task.CompletedTask);
            await call.EnsureAsync(parent, Placeholder.Mode);
            return null;
        }

        // The listing has usually arrived too, and is processed next. Yielding to it costs less than a wait.
        await Task.Yield();
        return await WaitAsync(entry, path[(path.LastIndexOf('/') + 1)..], listing);
    }

    private async ValueTask<bool?> WaitAsync(OwnedNode entry, string name, Task<QueueListing>? listing)
    {
        for (var leaves = 0; entry.IsCurrent; listing = null)
        {
            var watchesAll = listing is null && Permits > 1;
            var queue = watchesAll
                ? await call.EntriesAsync(parent, CzxidOf(entry), Rivals, watch: true)
                : await ListAsync(entry, listing);
            if (!entry.IsCurrent)
            {
                break;
            }

            var own = queue.PlaceOf(name);
            if (own < 0)
            {
                // The first listing was requested before the czxid was known, perhaps in a history that is now lost.
                if (listing is not null)
                {
                    continue;
                }

                throw new LockLostException($"{entry.Created!.Path} was deleted by another client while it waited");
            }

            var earlier = queue.Omitted + own;
            var blocker = own == 0 || earlier < Permits ? -1 : queue.Names.FindLastIndex(own - 1, Conflicts);
            var barriers = queue.Barriers.Count == 0 ? queue.Barriers : queue.BarriersBefore(own);
            if (blocker < 0)
            {
                if (call.Session.Lease.IsValid)
                {
                    return true;
                }

                await call.UntilAsync(HasLease);
            }
            else if (GivesUp)
            {
                // The first entry must take the lock. Otherwise entries that are leaving could keep it from everyone.
                // The holder is the most likely to stay; but if holders change quickly, the predecessor is.
                var ahead = queue.Names[leaves++ == 0 && Permits == 1 ? queue.Names.FindIndex(Conflicts) : blocker];
                if (barriers.Count < earlier
                    ? QueueListing.IsBarrier(ahead)
                        || await entry.TryLeaveBehindAsync(call, Chroot.Child(parent, ahead))
                    : !await TryClearAsync(Chroot.Child(parent, barriers[0])))
                {
                    return false;
                }
            }
            else if (Permits == 1 || watchesAll)
            {
                call.FirstContender = 0;
                var wait = watchesAll ? call.ChangedAsync() : WaitForAsync(Chroot.Child(parent, queue.Names[blocker]));
                await (barriers.Count > 0 ? ClearDuringAsync(wait, barriers) : wait);
                if (call.FirstContender == entry.Created!.Stat.Czxid && entry.IsCurrent && call.Session.Lease.IsValid)
                {
                    return true;
                }
            }
        }

        return null;
    }

    private async ValueTask<QueueListing> ListAsync(OwnedNode entry, Task<QueueListing>? listing)
    {
        for (; ; listing = null)
        {
            try
            {
                await call.WaitAsync(listing ??= QueueListing.ReadAsync(call, (parent, Rivals), CzxidOf(entry)));
                return await listing;
            }
            catch (GrainKeeperException e) when (call.MayRetry(e))
            {
                await call.BackOffAsync();
            }
        }
    }

    // A create without an answer follows everything that the client has seen.
    private ZxidRange CzxidOf(OwnedNode entry) =>
        entry.Created?.Stat.Czxid is { } czxid ? new(czxid, czxid) : new(call.Session.LastZxid + 1, long.MaxValue);

    // The servers delete the barriers of a crashed holder too, but only this logs a warning about a stuck one.
    private async Task ClearDuringAsync(Task wait, List<string> barriers)
    {
        var (end, scheduler) = (new CancellationTokenSource(), call.Session.Scheduler);
        try
        {
            _ = scheduler.RunOnPoolAsync(
                () => CommitBarrier.ClearWhenFinishedAsync(call.Client, parent, barriers, end.Token));
            await wait;
        }
        finally
        {
            _ = scheduler.RunOnPoolAsync(() => ProgramContext.CancelAsync(end));
        }
    }

    private async Task<bool> TryClearAsync(string barrier)
    {
        var isCleared = false;
        await call.WaitAsync(call.Session.Scheduler.RunOnPoolAsync(
            async () => isCleared = await CommitBarrier.TryClearAsync(call.Client, barrier, default)));
        return isCleared;
    }

    private async Task WaitForAsync(string predecessor)
    {
        if (await call.GetAsync(predecessor, watch: true) is not null)
        {
            await call.ChangedAsync();
        }
    }

    private Holding Hold(OwnedNode entry) =>
        new(call.Client, entry) { IsExclusive = Permits == 1 && Rivals.Length == 0 };

    private bool Conflicts(string name) => name.Contains(Rivals, StringComparison.Ordinal)
        || (Rivals == LockQueue.Writer && !LockQueue.IsReader(Encoding.UTF8.GetBytes(name)));

    private bool HasLease()
    {
        if (call.Session.Lease.IsValid)
        {
            return true;
        }

        call.Session.RequestLease();
        return false;
    }
}

using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Waits in a queue of ephemeral sequential nodes below one parent: the base of locks, semaphores, elections and
/// queues. Names have the form of Apache Curator's, so clients of both can share a queue.
/// </summary>
/// <remarks>
/// Sequential reads suffice. A listing that contains the entry contains all earlier entries that still exist, and no
/// entry can overtake. That the entry itself has not expired follows from the <see cref="SessionLease"/>.
/// </remarks>
/// <param name="call">The call.</param>
/// <param name="parent">The queue's node; created as a container if it is missing.</param>
/// <param name="kind">The part of the name before the sequence number.</param>
internal sealed class Contender(RecipeCall call, string parent, string kind = "lock-")
{
    private const int Digits = 10;

    internal ReadOnlyMemory<byte> Data { get; init; }

    /// <summary>Selects the earlier entries that count; null for all.</summary>
    internal Func<string, bool>? Conflicts { get; init; }

    /// <summary>The number of holders. With several, a waiter watches all entries, so only one should wait.</summary>
    internal int Permits { get; init; } = 1;

    /// <summary>Whether to leave the queue instead of waiting. After a change, signal the call.</summary>
    internal bool GivesUp { get; set; }

    /// <summary>Returns the names that have a sequence number, in its order.</summary>
    internal static List<string> SortBySequence(IEnumerable<string> names)
    {
        // The numbers of a queue that is never empty overflow, so only their differences count.
        var entries = names.Select(name => (Name: name, Number: Number(name))).Where(e => e.Number.HasValue).ToList();
        return [.. entries.OrderBy(e => unchecked((int)(e.Number - entries[0].Number)!.Value)).Select(e => e.Name)];
    }

    /// <summary>Waits until no entry blocks this one.</summary>
    internal async Task<Holding> AcquireAsync() => new(call.Client, (await EnterAsync())!);

    /// <summary>Waits until no entry blocks this one. Enters again at the end if the session is renewed.</summary>
    /// <returns>The entry, which the caller must remove; null if the contender has given up.</returns>
    /// <exception cref="LockLostException">Another client has deleted the entry.</exception>
    internal async Task<OwnedNode?> EnterAsync()
    {
        var lastEntries = call.Client.Recipes.LastEntries;
        while (true)
        {
            // The random part lets the client find the node even if the answer to the create is lost.
            var prefix = Chroot.Child(parent, $"_c_{call.Session.Scheduler.NewId():D}-{kind}");
            var entry = new OwnedNode(call.Client, prefix, CreateMode.EphemeralSequential);
            var previous = Conflicts is null && Permits == 1 && !GivesUp ? lastEntries.GetValueOrDefault(parent) : null;
            lastEntries[parent] = entry;
            bool? isFree = null;
            try
            {
                isFree = await ContendAsync(entry, previous);
                if (isFree is not null)
                {
                    return isFree.Value ? entry : null;
                }
            }
            catch (GrainKeeperException e) when (call.MayRetry(e))
            {
                await call.BackOffAsync();
            }
            finally
            {
                if (lastEntries.GetValueOrDefault(parent) == entry)
                {
                    lastEntries.Remove(parent);
                }

                if (isFree != true)
                {
                    call.Abandon(entry);
                }
            }
        }
    }

    /// <param name="entry">The new entry.</param>
    /// <param name="previous">An earlier entry of the same client that blocks it, or null.</param>
    /// <returns>Whether no entry blocks this one; null if a new entry is needed.</returns>
    private async Task<bool?> ContendAsync(OwnedNode entry, OwnedNode? previous)
    {
        // The parent, the entry and the listing share one round trip.
        if (call.Client.Recipes.IsNewParent(parent))
        {
            _ = call.SendAsync(call.Create(parent, CreateMode.Container));
        }

        var creating = entry.CreateAsync(call, Data);
        var listing = previous is null && !creating.IsCompleted ? call.SendAsync(call.List(parent)) : null;
        await creating;
        if (entry.Created is not { Path: var path })
        {
            await call.EnsureAsync(parent, CreateMode.Container);
            return null;
        }

        // If each of a client's many callers listed the queue at once, the answers would grow with their square.
        if (previous is { IsCurrent: true, Created.Path: var known } && !GivesUp)
        {
            await WaitForAsync(known);
        }

        var names = listing is null ? null : (await listing)?.Names;
        return await WaitAsync(entry, path[(path.LastIndexOf('/') + 1)..], names);
    }

    private async Task<bool?> WaitAsync(OwnedNode entry, string name, IReadOnlyList<string>? names)
    {
        for (; entry.IsCurrent; names = null)
        {
            var watchesAll = names is null && Permits > 1;
            var queue = SortBySequence(names ?? await call.ListAsync(parent, watchesAll) ?? []);
            if (!entry.IsCurrent)
            {
                break;
            }

            var ahead = queue.IndexOf(name) is >= 0 and var own
                ? queue.Take(own).Where(other => Conflicts?.Invoke(other) != false).ToList()
                : throw new LockLostException($"{entry.Created!.Path} was deleted by another client while it waited");
            if (ahead.Count < Permits)
            {
                if (call.Session.Lease.IsValid)
                {
                    return true;
                }

                await call.UntilAsync(HasLease);
            }
            else if (GivesUp)
            {
                if (!await TryClearBarriersAsync(ahead))
                {
                    return false;
                }
            }
            else if (Permits == 1 || watchesAll)
            {
                await ClearBarriersDuringAsync(
                    watchesAll ? call.ChangedAsync() : WaitForAsync(Chroot.Child(parent, ahead[^1])), ahead);
            }
        }

        return null;
    }

    /// <summary>Whether an entry is the <see cref="CommitBarrier"/> of an unfinished commit.</summary>
    internal static bool IsBarrier(string name) => EnlistedTransactionRecord.IsBarrier(name);

    // A crashed holder leaves its barriers behind. Their transactions are looked up on the program's side.
    private async Task ClearBarriersDuringAsync(Task wait, List<string> ahead)
    {
        var end = ahead.Exists(IsBarrier) ? new CancellationTokenSource() : null;
        try
        {
            _ = end is null ? null
                : Task.Run(() => CommitBarrier.ClearWhenFinishedAsync(call.Client, parent, ahead, end.Token));
            await wait;
        }
        finally
        {
            _ = end?.CancelAsync();
        }
    }

    private async Task<bool> TryClearBarriersAsync(List<string> ahead)
    {
        if (!ahead.TrueForAll(IsBarrier))
        {
            return false;
        }

        var barrier = Chroot.Child(parent, ahead[0]);
        var clearing = Task.Run(() => CommitBarrier.TryClearAsync(call.Client, barrier, default));
        await call.WaitAsync(clearing);
        return await clearing;
    }

    private async Task WaitForAsync(string predecessor)
    {
        if (await call.GetAsync(predecessor, watch: true) is not null)
        {
            await call.ChangedAsync();
        }
    }

    private bool HasLease()
    {
        if (call.Session.Lease.IsValid)
        {
            return true;
        }

        call.Session.RequestLease();
        return false;
    }

    /// <summary>Parses the number that the servers append: ten characters, or eleven after an overflow.</summary>
    private static long? Number(string name)
    {
        var length = name is [.., '-' or '_', '-', '1' or '2', _, _, _, _, _, _, _, _, _] ? Digits + 1 : Digits;
        var text = name.Length >= length ? name.AsSpan()[^length..] : default;
        return long.TryParse(text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out var n) ? n : null;
    }
}

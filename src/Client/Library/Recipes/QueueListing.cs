using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Tree;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// The entries of a lock, in the order of their numbers: all of them, or the <see cref="ChildSelectionKind.Entries"/>.
/// </summary>
internal sealed class QueueListing
{
    private const int MaxConcurrentReads = 256;
    private const int MaxStackBytes = 256;

    private Dictionary<string, int>? _places;
    private bool _isShared;

    private QueueListing(List<string> names) => (Names, Barriers) = (names, names.FindAll(IsBarrier));

    internal List<string> Names { get; }

    /// <summary>How many entries before the callers' own ones are not among the names. None is a barrier.</summary>
    internal int Omitted { get; private init; }

    /// <summary>The entries that stand for unfinished commits of holders.</summary>
    internal List<string> Barriers { get; }

    /// <summary>Selects the entries among a lock's children. It reads those whose names do not suffice.</summary>
    internal static ValueTask<QueueListing> OfAsync(RecipeCall call, string parent, SelectedChildren? children) =>
        children switch
        {
            { Omitted: { } omitted } => new(new QueueListing(Sort(children.Names)) { Omitted = omitted }),
            { Names: [var only] } when Number(only, isEphemeral: false) is not null => new(new QueueListing([only])),
            _ => SelectAsync(call, parent, children?.Names),
        };

    private static async ValueTask<QueueListing> SelectAsync(
        RecipeCall call, string parent, IReadOnlyList<string>? names)
    {
        var others = new HashSet<string>(StringComparer.Ordinal);
        var unknown = (names ?? []).Where(name => Number(name, isEphemeral: false) is null && Number(name) is not null);
        foreach (var batch in unknown.Chunk(MaxConcurrentReads))
        {
            var reads = Array.ConvertAll(batch, name => call.Session.Enqueue(call.Exists(Chroot.Child(parent, name))));
            foreach (var (name, read) in batch.Zip(reads))
            {
                try
                {
                    _ = (await read)?.Stat is not { EphemeralOwner: not 0 } && others.Add(name);
                }
                catch (NoAuthException)
                {
                    // It may belong to a holder.
                }
            }
        }

        return new(Sort((names ?? []).Where(name => !others.Contains(name))));
    }

    internal static bool IsBarrier(string name) => EnlistedTransactionRecord.IsBarrier(name);

    /// <summary>Returns the names that have a sequence number, in its order.</summary>
    internal static List<string> Sort(IEnumerable<string> names)
    {
        // The numbers of a queue that is never empty overflow, so only their differences count.
        var entries = names.Select(name => (Name: name, Number: Number(name))).Where(e => e.Number.HasValue).ToList();
        return [.. entries.OrderBy(e => unchecked(e.Number - entries[0].Number)).Select(e => e.Name)];
    }

    /// <summary>
    /// Lists a queue after the client's earlier requests. Callers that arrive during a listing share the next one.
    /// Otherwise the answers would grow with the square of the callers, and delay the pings.
    /// </summary>
    /// <param name="call">The call.</param>
    /// <param name="queue">The queue's node, and the text in the names of the entries that block the caller.</param>
    /// <param name="own">Contains the czxid of the caller's entry.</param>
    internal static Task<QueueListing> ReadAsync(RecipeCall call, (string Parent, string Rivals) queue, ZxidRange own)
    {
        var next = call.Client.Recipes.NextListings;
        var isIdle = next.TryAdd(queue, null);
        var shared = next[queue] ??= new();
        shared.Own = shared.Own.Including(own);
        _ = isIdle ? ReadWhileWantedAsync(call, queue) : null;
        return shared.Task;
    }

    /// <summary>Returns the index of an entry; −1 if it is missing.</summary>
    internal int PlaceOf(string name)
    {
        // Most listings are asked once.
        _places ??= _isShared ? Names.Index().ToDictionary(e => e.Item, e => e.Index, StringComparer.Ordinal) : null;
        _isShared = true;
        return _places?.GetValueOrDefault(name, -1) ?? Names.IndexOf(name);
    }

    internal List<string> BarriersBefore(int place) => Barriers.FindAll(barrier => PlaceOf(barrier) < place);

    private static async Task ReadWhileWantedAsync(RecipeCall first, (string Parent, string Rivals) queue)
    {
        var next = first.Client.Recipes.NextListings;
        while (next[queue] is { } shared)
        {
            next[queue] = null;
            try
            {
                var children = await first.Session.Enqueue(
                    first.List(queue.Parent, ChildSelection.Entries(shared.Own.From, shared.Own.To, queue.Rivals)));
                shared.SetResult(await OfAsync(first, queue.Parent, children));
            }
            catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException or ArgumentException)
            {
                // All callers may have left.
                shared.SetException(e);
                await shared.Task.Ended();
            }
        }

        next.Remove(queue);
    }

    /// <summary>Returns the sequence number of a child; null if it is no entry.</summary>
    private static int? Number(string name, bool isEphemeral = true)
    {
        Span<byte> bytes = stackalloc byte[MaxStackBytes];
        bytes = Encoding.UTF8.TryGetBytes(name, bytes, out var length) ? bytes[..length] : Encoding.UTF8.GetBytes(name);
        return LockQueue.IsEntry(bytes, isEphemeral, out var number) ? number : null;
    }
}

/// <summary>A listing that is not sent yet, and for which several callers may wait.</summary>
internal sealed class SharedListing()
    : TaskCompletionSource<QueueListing>(TaskCreationOptions.RunContinuationsAsynchronously)
{
    /// <summary>Contains the czxids of the entries of all callers.</summary>
    internal ZxidRange Own { get; set; } = ZxidRange.Empty;
}

/// <summary>The zxids between two limits, including these.</summary>
internal readonly record struct ZxidRange(long From, long To)
{
    internal static ZxidRange Empty => new(long.MaxValue, 0);

    internal ZxidRange Including(ZxidRange other) => new(Math.Min(From, other.From), Math.Max(To, other.To));
}

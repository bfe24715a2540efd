using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Recipes;

/// <summary>The sequential children of a node, in the order of their numbers.</summary>
internal sealed class QueueListing
{
    private const int Digits = 10;

    private Dictionary<string, int>? _places;
    private bool _isShared;

    internal QueueListing(IEnumerable<string>? names)
    {
        Names = names is IReadOnlyList<string> and [var only] && Number(only) is not null ? [only] : Sort(names ?? []);
        Barriers = Names.FindAll(IsBarrier);
    }

    internal List<string> Names { get; }

    /// <summary>The entries that stand for unfinished commits of holders.</summary>
    internal List<string> Barriers { get; }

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
    internal static Task<QueueListing> ReadAsync(RecipeCall call, string parent)
    {
        var next = call.Client.Recipes.NextListings;
        var isIdle = next.TryAdd(parent, null);
        var shared = next[parent] ??= new(TaskCreationOptions.RunContinuationsAsynchronously);
        _ = isIdle ? ReadWhileWantedAsync(call, parent) : null;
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

    private static async Task ReadWhileWantedAsync(RecipeCall first, string parent)
    {
        var next = first.Client.Recipes.NextListings;
        while (next[parent] is { } shared)
        {
            next[parent] = null;
            try
            {
                shared.SetResult(new QueueListing((await first.Session.Enqueue(first.List(parent)))?.Names));
            }
            catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException or ArgumentException)
            {
                // All callers may have left.
                shared.SetException(e);
                await shared.Task.Ended();
            }
        }

        next.Remove(parent);
    }

    /// <summary>Parses the number that the servers append. After an overflow, a sign follows the kind.</summary>
    private static int? Number(string name)
    {
        var (length, style) = name switch
        {
            [.., '-' or '_', '-', '1' or '2', _, _, _, _, _, _, _, _, _] => (Digits + 1, NumberStyles.AllowLeadingSign),
            [.., '-' or '_', '-', _, _, _, _, _, _, _, _, _] => (Digits, NumberStyles.AllowLeadingSign),
            _ => (Digits, NumberStyles.None),
        };
        var text = name.Length >= length ? name.AsSpan()[^length..] : default;
        return int.TryParse(text, style, CultureInfo.InvariantCulture, out var number) ? number : null;
    }
}

using GrainKeeper.Common.Inspection;

namespace GrainKeeper.Core.Inspection;

/// <summary>
/// Finds paths that several recipes use. A recipe may ignore the nodes of the others, so each can have a holder. The
/// nodes do not show whether it does.
/// </summary>
internal static class MixedRecipes
{
    private const string Kazoo = "kazoo";
    private const string Medallion = "DistributedLock.ZooKeeper";

    /// <summary>Returns the same locks in the same order, with a warning on those that are mixed.</summary>
    public static LockReport[] Mark(LockReport[] locks)
    {
        // The semaphores of two libraries have different nodes below one path, and so are two reports.
        var warnings = locks.GroupBy(l => l.Path, StringComparer.Ordinal)
            .ToDictionary(g => g.Key, g => Describe([.. g.SelectMany(l => l.Entries)]), StringComparer.Ordinal);
        return Array.ConvertAll(locks, l => warnings[l.Path] is { } warning
            ? l with { Warning = warning, Entries = [.. MarkPossibleHolders(l.Entries)] }
            : l);
    }

    private static string? Describe(LockEntry[] entries)
    {
        var recipes = entries.Select(RecipeOf).ToHashSet();
        return recipes.Count == 1 ? null
            : recipes.Contains(Kazoo) && entries.All(e => e.Mode is not LockEntryMode.Permit)
            ? "kazoo ignores the nodes of other libraries, so there can be two holders. Pass "
                + "extra_lock_patterns=['-lock-', '__READ__', '__WRIT__'] to kazoo's lock. That suffices beside the "
                + ".NET client, but Curator also ignores kazoo's nodes"
            : recipes.Contains(Medallion)
            ? $"{Medallion}, and other libraries that name their nodes lock-NUMBER, may ignore the other nodes, so "
                + "there can be two holders. Use the same library in all programs"
            : "different recipes use this path, so each can have a holder. Use the same recipe in all programs";
    }

    private static IEnumerable<LockEntry> MarkPossibleHolders(LockEntry[] entries)
    {
        var hasOnlyReaders = new Dictionary<string, bool>();
        foreach (var entry in entries)
        {
            var recipe = RecipeOf(entry);
            var isShared = entry.Mode == LockEntryMode.Read && hasOnlyReaders.GetValueOrDefault(recipe, true);
            yield return entry with { MayHold = !entry.Holds && (isShared || !hasOnlyReaders.ContainsKey(recipe)) };
            hasOnlyReaders[recipe] = isShared;
        }
    }

    private static string RecipeOf(LockEntry entry) =>
        entry.Node.Contains("lock__", StringComparison.Ordinal) || entry.Node.All(char.IsAsciiHexDigit) ? Kazoo
        : entry.Mode is LockEntryMode.Read or LockEntryMode.Write ? "read-write lock"
        : entry.Mode is LockEntryMode.Permit ? "semaphore"
        : entry.Node.StartsWith("lock-", StringComparison.Ordinal) ? Medallion
        : entry.Node.Contains("-latch-", StringComparison.Ordinal) ? "latch"
        : entry.Node.Contains("-lock-", StringComparison.Ordinal) ? "lock"
        : "other";
}

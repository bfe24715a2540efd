using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// An ensemble that a promotion has replaced copies its trees one by one. Until it has finished, some trees have its
/// own last writes, and others those of the promoted ensemble. Such trees may serve only if the operator accepts that.
/// </summary>
internal static class MixedHistories
{
    /// <summary>Part of the result of <see cref="DescribeFuzzy"/>.</summary>
    internal const string Fuzzy = "has a full copy, but not all writes that were made during the copy";

    /// <summary>The inconsistency of a server with a <see cref="FullCopyMark"/>.</summary>
    internal const string NewerTree = RefusalCodec.NewerTree;

    /// <summary>The remedy for a tree that waits after a promotion.</summary>
    internal const string Remedy = "To serve these trees, run 'gk standby promote --accept-mixed-trees'";

    /// <summary>The start of <see cref="StandbyStatus.Inconsistency"/> in this case. Part of the protocol.</summary>
    private const string Prefix = RefusalCodec.MixedHistories;

    /// <summary>Whether an inconsistency is of this kind.</summary>
    public static bool IsDescribedBy(string? inconsistency) =>
        RefusalCodec.ReadReport(inconsistency) is RefusalKind.MixedHistories or RefusalKind.NewerTree;

    /// <summary>Returns the first such inconsistency among one server's replicas, or null.</summary>
    public static string? Find(IEnumerable<StandbyStatus?> trees) =>
        trees.Select(t => t?.Inconsistency).FirstOrDefault(text => !string.IsNullOrEmpty(text));

    /// <summary>
    /// Describes a tree that has received a fuzzy copy, but not yet the writes during the copy; otherwise null. A tree
    /// that still receives the copy has its earlier data on disk.
    /// </summary>
    internal static string? DescribeFuzzy(string tree, ReplicaState state, Zxid logged) =>
        !state.IsFuzzyAt(logged) ? null
        : $"{Prefix}tree '{tree}' {Fuzzy}. Any of them may be partially applied, and locks may lack their sessions";

    /// <summary>Compares the record of a tree with that of the root tree. Empty if they have one history.</summary>
    internal static string Describe(string tree, StandbyRecord? own, StandbyRecord root)
    {
        if (own?.Pair != root.Pair)
        {
            return string.Empty;
        }

        return own.LastPromotion > root.LastPromotion && IsRemote(own.LastPromotion, root)
                && (root.IsActive || root.IsDetached) ? Format(tree, "root", root)
            : root.LastPromotion > own.Generation && IsRemote(root.LastPromotion, root) && own.IsActive
                ? Format("root", tree, root)
            : string.Empty;
    }

    /// <summary>The same, when only the root tree has the record of this ensemble's promotion; or null.</summary>
    internal static string? DescribePromoted(string tree, StandbyRecord own, StandbyRecord root)
    {
        var remote = root.Forks.Select(f => f.Generation).LastOrDefault(g => IsRemote(g, root));
        return own.LastPromotion > remote && IsRemote(own.LastPromotion, root) ? Format(tree, "root", root)
            : remote > own.Generation && own.IsActive ? Format("root", tree, root)
            : null;
    }

    private static bool IsRemote(int generation, StandbyRecord root) =>
        root.NextOwnGeneration(generation - 1) != generation;

    private static string Format(string copied, string kept, StandbyRecord root) =>
        $"{Prefix}tree '{copied}' has already copied the data of {root.Remote.Name}, but tree '{kept}' has not. "
        + $"'{copied}' lacks the last writes of {root.Own.Name}, '{kept}' lacks all writes since the promotion of "
        + $"{root.Remote.Name}, and transactions over trees may be partially applied";
}

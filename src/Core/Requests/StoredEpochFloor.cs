using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <summary>Reads the <see cref="EpochFloor"/> of a tree.</summary>
internal static class StoredEpochFloor
{
    /// <summary>Returns the floor of a tree; <see cref="Epoch.None"/> if it has no valid one.</summary>
    public static Epoch Read(DataTree tree) =>
        tree.TryFind(EpochFloor.Utf8Path, out var node) ? EpochFloor.Decode(node.Data) : default;

    /// <summary>Whether the floor of a tree has the mark of <see cref="EpochFloor.KeepLocal"/>.</summary>
    public static bool IsLocal(DataTree tree) =>
        tree.TryFind(EpochFloor.Utf8Path, out var node) && node.Data is [(byte)'0', ..];
}

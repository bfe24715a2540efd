namespace GrainKeeper.Common.Inspection;

/// <summary>The sizes below a node.</summary>
/// <param name="Total">The node itself.</param>
/// <param name="Subtrees">Its largest children, in order.</param>
/// <param name="Children">The number of all its children.</param>
/// <param name="Hidden">The number of those that the caller may not read.</param>
internal sealed record UsageReport(SubtreeUsage Total, SubtreeUsage[] Subtrees, int Children, int Hidden);

/// <summary>The size of a node with all its descendants.</summary>
/// <param name="Path">The node.</param>
/// <param name="Nodes">The number of nodes.</param>
/// <param name="Bytes">The size of their data.</param>
/// <param name="Memory">An estimate that adds the nodes themselves, and the common start of their paths.</param>
/// <param name="Mostly">The deepest subtree that has more than half of this one, or null.</param>
internal sealed record SubtreeUsage(string Path, long Nodes, long Bytes, long Memory, SubtreeUsage? Mostly = null);

namespace GrainKeeper.Client;

/// <summary>A page of the paths below a node: each node before its descendants, siblings in the order of their names' UTF-8 bytes.</summary>
/// <param name="Paths">The paths.</param>
/// <param name="HasMore">Whether more paths follow: the next page starts after the last path.</param>
/// <param name="Zxid">The last transaction that the server had applied when it read them.</param>
public sealed record SubtreePage(IReadOnlyList<string> Paths, bool HasMore, long Zxid);

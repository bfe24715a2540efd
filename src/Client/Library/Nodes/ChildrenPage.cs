using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <summary>A page of a node's children, in the order of their names' UTF-8 bytes.</summary>
/// <param name="Names">The names.</param>
/// <param name="HasMore">Whether more children follow: the next page starts after the last name.</param>
/// <param name="Zxid">The last transaction that the server had applied when it read them.</param>
/// <param name="Stat">The node's stat at that moment. If its <see cref="Core.Jute.Stat.Pzxid"/> differs from the previous page's, children were created or deleted in between.</param>
public sealed record ChildrenPage(IReadOnlyList<string> Names, bool HasMore, long Zxid, Stat Stat);

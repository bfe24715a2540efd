using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <summary>A newly created node.</summary>
/// <param name="Path">Its path, including the number that the server appends to sequential nodes.</param>
/// <param name="Stat">Its stat.</param>
public sealed record CreatedNode(string Path, Stat Stat);

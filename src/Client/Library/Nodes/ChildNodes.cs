using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <summary>A node's children with their values.</summary>
/// <param name="Children">The children, in no particular order.</param>
/// <param name="Stat">The node's stat at that moment.</param>
public sealed record ChildNodes(IReadOnlyList<ChildNode> Children, Stat Stat)
{
    /// <summary>The server and state from which it was read.</summary>
    public ReadSource Source { get; init; }
}

/// <summary>A child of a node.</summary>
/// <param name="Name">Its name, without the node's path.</param>
/// <param name="Stat">Its stat.</param>
/// <param name="Data">Its data; empty if it was not requested.</param>
public sealed record ChildNode(string Name, Stat Stat, ReadOnlyMemory<byte> Data);

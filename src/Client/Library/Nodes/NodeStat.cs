using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client;

/// <summary>The stat of a node that may not exist.</summary>
/// <param name="Stat">Its stat at that moment; null when the node does not exist.</param>
public sealed record NodeStat(Stat? Stat)
{
    /// <summary>The server and state from which it was read.</summary>
    public ReadSource Source { get; init; }
}

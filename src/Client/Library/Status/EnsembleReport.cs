using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Client.Status;

/// <summary>The status of all servers of an ensemble.</summary>
/// <param name="AnsweredBy">The server that queried the others.</param>
/// <param name="Trees">The names of all trees, sorted, the root tree first.</param>
/// <param name="Servers">One report for each requested tree and each server: trees in their order, servers by id.</param>
public sealed record EnsembleReport(int AnsweredBy, IReadOnlyList<string> Trees, IReadOnlyList<ServerReport> Servers)
{
    /// <summary>Whether each requested tree has exactly one leader that serves clients.</summary>
    public bool AllTreesServe => Servers.Count > 0 && Servers.GroupBy(s => s.Tree, StringComparer.Ordinal)
        .All(tree => tree.Count(s => s.Status is { Role: ServerRole.Leading, Phase: ServerPhase.Broadcast }) == 1);
}

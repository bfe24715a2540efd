using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts.Administration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Placement;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Trees;

/// <summary>Transfers the leadership of trees from this server to others, on behalf of an administrator. Callers must check the permission.</summary>
/// <remarks>
/// The leader first waits up to 500 ms for the decisions of its running transactions, and up to 250 ms for its writes
/// and prepared transactions. New ones wait for the next leader. Clients stay connected during the election.
/// </remarks>
internal sealed class TreeLeadershipTransfer(LocalServer local, TreeHosts trees, EnsembleDirectory ensemble, RebalanceCooldown rest, GrainKeeperServerOptions options, ILogger<TreeLeadershipTransfer> logger)
{
    /// <summary>Transfers a tree after its open transactions are decided. Suspends balancing for a while.</summary>
    /// <param name="name">The tree.</param>
    /// <param name="wanted">The new leader; null selects the most suitable server.</param>
    public async Task<LeadershipTransferResponse> TransferAsync(string name, ServerId? wanted)
    {
        if (options.ElectionAlgorithm == 0)
        {
            return Stays("with electionAlg=0 a leader cannot name its successor: stop the server instead");
        }

        var tree = trees.Find(name);
        if (tree is not { Replica: { } replica } || await replica.InspectAsync(ReplicaReportParts.None, 0) is not { Status: { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast } } view)
        {
            return new LeadershipTransferResponse(null, tree?.Replica?.Leader?.Value, $"server {local.Id} does not lead tree '{name}'");
        }

        var learners = view.Report.Leader?.Learners ?? [];
        var problem = $"server {local.Id} already leads it";
        var successor = wanted == local.Id ? null : SuccessorSelector.Choose(wanted, ensemble.Quorum, learners, trees.All.Select(t => t.Replica?.Leader).OfType<ServerId>(), out problem);
        if (successor is not { } next)
        {
            return Stays(problem);
        }

        logger.LogWarning("Tree {Tree}: the administrator transfers the leadership from server {From} to server {To}", name, local.Id, next);
        rest.Start();
        await tree.TransferLeadershipAsync(next);
        return new LeadershipTransferResponse(next.Value, null, string.Empty);
    }

    private static LeadershipTransferResponse Stays(string reason) => new(null, null, reason);
}

/// <summary>Selects the next leader of a tree.</summary>
internal static class SuccessorSelector
{
    /// <summary>Selects a server.</summary>
    /// <param name="wanted">The requested server; null selects the one that leads the fewest trees, and among equals the one with the longest log.</param>
    /// <param name="configuration">The ensemble.</param>
    /// <param name="learners">The servers that follow the leader.</param>
    /// <param name="leaders">The current leaders, one entry for each tree.</param>
    /// <param name="problem">Why no server can be selected.</param>
    public static ServerId? Choose(ServerId? wanted, QuorumConfiguration configuration, IReadOnlyList<LearnerPosition> learners, IEnumerable<ServerId> leaders, out string problem)
    {
        var ready = learners.Where(l => l.IsSynchronized && configuration.CanLead(l.Server)).ToList();
        var names = ready.Count == 0 ? "no other server can lead at the moment" : $"server {string.Join(" or ", ready.Select(l => l.Server.Value).Order())} can";
        if (wanted is { } server)
        {
            problem = ready.Exists(l => l.Server == server) ? string.Empty
                : !configuration.Contains(server) ? $"there is no server {server}: {names}"
                : configuration.IsWitness(server) ? $"server {server} is a witness, so it cannot lead: {names}"
                : configuration.WeightOf(server) == 0 ? $"server {server} does not vote, so it cannot lead: {names}"
                : $"server {server} is not synchronized with the leader, or down: {names}";
            return problem.Length == 0 ? server : null;
        }

        problem = ready.Count == 0 ? "no other voting server is synchronized with the leader: check 'gk status'" : string.Empty;
        var led = leaders.CountBy(l => l).ToDictionary();
        return ready.OrderBy(l => led.GetValueOrDefault(l.Server)).ThenByDescending(l => l.Acknowledged).ThenByDescending(l => l.Server).Select(l => (ServerId?)l.Server).FirstOrDefault();
    }
}

using System.Globalization;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Console.Commands;

/// <summary>
/// Decides whether <c>helm rollback</c> would delete the pod of a voter, or stop a majority that serves. A rollback
/// repairs broken ensembles, so the check needs no leader, and no server at all if every pod stays.
/// </summary>
internal static class RollbackCheck
{
    /// <summary>
    /// The number of pods after the rollback. It is not an option, because the chart also runs older images, which
    /// would refuse an unknown option.
    /// </summary>
    internal const string Variable = "GK_ROLLBACK_SERVERS";

    /// <summary>Returns why the rollback must not run, or null.</summary>
    /// <param name="environment">Has <see cref="Variable"/>, and the server lines of the present pods.</param>
    /// <param name="read">Returns the servers' answers for each tree; null for a silent server.</param>
    internal static async Task<string?> FindObstacleAsync(
        Func<string, string?> environment, Func<Task<ILookup<string, ReplicaSummary?>>> read)
    {
        if (!byte.TryParse(environment(Variable), CultureInfo.InvariantCulture, out var kept))
        {
            throw new UsageException($"{Variable} must be a number of servers up to 255: correct or unset it");
        }

        // Without any line, the ConfigMap is lost, and any pod may exist.
        var all = Enumerable.Range(0, QuorumConfiguration.MaxServers).ToList();
        var pods = all.FindAll(id => environment($"GRAINKEEPER_SERVER_{id}") is not null);
        var dropped = (pods is [] ? all : pods).FindAll(id => id >= kept);
        try
        {
            return (await read()).Select(tree => (tree.Key, Answers: tree.OfType<ReplicaSummary>().ToList()))
                .Select(tree => FindVoter(tree.Key, tree.Answers, dropped) ?? FindOutage(tree.Answers, kept))
                .FirstOrDefault(obstacle => obstacle is not null);
        }
        catch (ConnectionLossException) when (dropped is [])
        {
            return null;
        }
    }

    /// <summary>Kubernetes restarts the highest number first, even if a lower one is down.</summary>
    private static string? FindOutage(List<ReplicaSummary> answers, int kept)
    {
        var serving = answers.Where(a => a.Serves).Select(a => a.Server).ToList();
        var down = Enumerable.Range(0, kept).Select(id => new ServerId(id)).Except(serving).ToList();

        // When a server restarts, those with higher numbers have been repaired.
        return answers.Find(a => a.Serves)?.Configuration is { } list && down is [var first, ..]
            && serving.Any(s => s.Value > first.Value && s.Value < kept
                && !list.IsQuorum([.. serving.Except([s]), .. down.Where(d => d.Value > s.Value)]))
            ? $"a restart would end the majority, because server {first.Value} does not serve: repair it first "
                + "(docs/use/kubernetes.md#undo-a-bad-upgrade)"
            : null;
    }

    private static string? FindVoter(string tree, List<ReplicaSummary> answers, List<int> dropped)
    {
        var lists = answers.SelectMany(a => new[] { a.Configuration, a.Proposed })
            .OfType<QuorumConfiguration>().ToList();
        if (dropped.FindAll(id => lists.Any(list => list.IsParticipant(new(id)))) is [.., var voter])
        {
            return $"server {voter} still votes: first run 'gk reconfig --remove {voter}'";
        }

        // A committed change is in the log of a member of each quorum, unless that member has lost data.
        var intact = answers.Where(a => a.Condition == ReplicaCondition.Complete).Select(a => a.Server).ToList();
        return dropped is [] || (lists.Count > 0 && lists.All(list => list.IsQuorum(intact))) ? null
            : $"the voters of tree {tree} are unknown, because no majority with data answers: start more servers";
    }
}

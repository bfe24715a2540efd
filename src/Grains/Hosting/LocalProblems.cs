using GrainKeeper.Common.Servers;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Replica.Clients;
using GrainKeeper.Core.Tree;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Grains.Hosting;

/// <summary>The one list of this server's problems, for <c>/readyz</c>, <c>gk status</c> and the dashboard.</summary>
internal static class LocalProblems
{
    // A slower write is only logged, because a busy disk can need seconds.
    private const int HungWriteSeconds = 5;

    private static readonly ServerProblem Overload = new(
        nameof(ProblemKind.Overload),
        "clients send more requests than the server can process",
        "Find them with 'gk top' and reduce their load, or find out why the servers are slow "
            + "(docs/use/operations.md#overload)");

    /// <summary>Returns the present problems.</summary>
    public static IEnumerable<ServerProblem> Find(IServiceProvider services)
    {
        var options = services.GetService<GrainKeeperServerOptions>();
        var machine = services.GetService<IMachineMonitor>();
        return (machine?.Problems ?? []).Select(p => new ServerProblem(p.Kind.ToString(), p.Text, p.Remedy))
            .Concat(ServerProblem.OfWarnings(
                options?.FindServerListWarning?.Invoke(),
                services.GetService<TreeHosts>()?.SetAsideWarning))
            .Concat(services.GetService<TreeHosts>() is { } trees
                ? OfDisk(trees.Names.Select(trees.GetUnfinishedWriteTime)).Concat(OfTrees(trees))
                    .Concat(OfUse(trees, options))
                : []);
    }

    /// <summary>Encodes them for the status. It names no client, because it needs no authentication.</summary>
    public static byte[] Encode(IServiceProvider services) =>
        ServerProblem.Encode([.. Find(services).Select(p => p.Kind == Overload.Kind ? Overload : p)]);

    /// <summary>Returns the problem of a hung disk, from the milliseconds that each tree's write has taken.</summary>
    public static IEnumerable<ServerProblem> OfDisk(IEnumerable<long> unfinishedWrites) =>
        unfinishedWrites.Where(time => time >= HungWriteSeconds * 1_000).Take(1).Select(_ => new ServerProblem(
            "HungDisk",
            $"a write to its disk has not finished within {HungWriteSeconds} s, so it confirms no further write",
            "Check the disk. The server's log names the directory"));

    /// <summary>Names no path, because the status needs no authentication.</summary>
    private static IEnumerable<ServerProblem> OfUse(TreeHosts trees, GrainKeeperServerOptions? options)
    {
        foreach (var tree in trees.Names)
        {
            if (trees.GetLatestSample(tree)?.QuotaShare is >= QuotaTracker.NearlyFull and var share)
            {
                yield return new(
                    "Quota",
                    $"a quota of tree {tree} is {(share < 1 ? "nearly " : null)}full",
                    $"Find it with 'gk listquota --tree {tree}'. Delete nodes, or raise it with 'gk setquota'");
            }
        }

        if (trees.GetLatestSample(TreeName.Root)?.Status.Standby is { } pair
            && options?.Checklist?.OfPair(pair.Record) is { } finding)
        {
            yield return new("Standby", finding.Risk, finding.Remedy);
        }
    }

    /// <summary>Names no session, because the status needs no authentication.</summary>
    private static IEnumerable<ServerProblem> OfTrees(TreeHosts trees) => trees.Names
        .Where(tree => trees.GetLatestSample(tree)?.Status.Rollback is not null)
        .Select(tree => new ServerProblem(
            "Rollback",
            $"a client has seen writes that tree {tree} lacks, so its data may have been rolled back",
            RollbackEvidence.Remedy))
        .Concat(trees.Unlisted?.Problem is { } space ? [space] : []);
}

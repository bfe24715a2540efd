using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Checks a committed server list, so that a violation is found even if no fault follows it.</summary>
internal static class ServerListChecker
{
    /// <summary>Checks a list that the first server of an ensemble has just learned.</summary>
    public static void Check(PairSimulation world, PairEnsemble root, QuorumConfiguration list)
    {
        if (world.Has(Features.Trees))
        {
            CheckTree(world.Trees[1][world.IndexOf(root)], list);
        }

        if (world.IsPaired && root.Other.History.Record is { } record)
        {
            // As few as possible of a recorded majority are voters. The other voters must not be able to promote.
            var recorded = record.Remote.Servers.Select(s => s.Id).ToList();
            var permitting = recorded.OrderBy(list.IsParticipant).Take((recorded.Count / 2) + 1).ToList();
            if (list.IsQuorum([.. list.Participants.Except(permitting)]))
            {
                throw new PropertyViolatedException(
                    "a permission and a promotion share a server",
                    $"{root.Other.Name} knows the servers {Text(recorded)}, but {Text(list.Participants)} vote");
            }
        }
    }

    private static void CheckTree(PairEnsemble tree, QuorumConfiguration list)
    {
        // A leader can commit on any quorum of the list that its replica still has.
        if (tree.Leader is not { ReplicaQuorum: { } old } leader)
        {
            return;
        }

        var servers = tree.Servers.Select(s => s.Id).ToList();
        for (var subset = 0; subset < 1 << servers.Count; subset++)
        {
            var chosen = servers.Where((_, i) => ((subset >> i) & 1) != 0).ToList();
            var others = servers.Except(chosen).ToList();
            var epochs = chosen.Select(id => tree.Servers[id.Value - 1].Image.CurrentEpoch);
            if (old.IsQuorum(chosen) && list.IsQuorum(others)
                && epochs.All(epoch => epoch != Epoch.None && epoch <= leader.Status!.CurrentEpoch))
            {
                throw new PropertyViolatedException(
                    "the quorums of a tree overlap",
                    $"{leader.Name} can commit on {Text(chosen)}, while {Text(others)} elect another leader");
            }
        }
    }

    private static string Text(IEnumerable<ServerId> servers) => string.Join(", ", servers);
}

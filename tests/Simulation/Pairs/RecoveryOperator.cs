using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Runs <c>gk init</c> and <c>gk recover</c>: sends the orders of each <see cref="RecoveryPlan"/>.</summary>
public sealed class RecoveryOperator(PairSimulation world, SimRandom random)
{
    private const long Second = EventLoop.Second;

    /// <summary>Checks that empty servers wait, and founds their root tree.</summary>
    public void Found(PairEnsemble root)
    {
        if (root.Servers.FirstOrDefault(s => s.Status?.CurrentEpoch.Value > 0) is { } early)
        {
            throw new PropertyViolatedException("empty servers wait for the operator", $"{early.Name} has an epoch");
        }

        Finish(root, lost: null, plan => plan is { IsFounding: true, Absent.Count: 0 });
    }

    /// <summary>Recovers a tree, and accepts the loss that the plan states. The checks permit no other loss.</summary>
    /// <param name="tree">The tree.</param>
    /// <param name="consent">Called for the plan that the operator confirms.</param>
    public void Recover(PairEnsemble tree, Action<RecoveryPlan>? consent = null)
    {
        RecoveryPlan? confirmed = null;
        Finish(tree, new LostEpochTracker(), plan =>
        {
            if (confirmed is null || !plan.IsCoveredBy(confirmed))
            {
                world.Used |= Features.Recovery;
                consent?.Invoke(plan);
                confirmed = plan;
            }

            return true;
        });
    }

    /// <summary>From time to time, also during faults: carries out the plans that promise to lose nothing.</summary>
    public void Watch()
    {
        foreach (var tree in world.KnownTrees.SelectMany(t => t))
        {
            if (Plan(tree) is { MayLoseWrites: false, NeedsChoice: false } plan)
            {
                Order(tree, plan, new LostEpochTracker().Add(plan));
            }
        }

        world.Loop.After(random.Between(Second / 4, 3 * Second), Watch);
    }

    private static RecoveryPlan? Plan(PairEnsemble tree) => RecoveryPlan.For(
        [.. tree.Servers.Where(s => s.Process is { Running: true, IsAwake: true }).Select(s => s.Summary)]);

    private void Finish(PairEnsemble tree, LostEpochTracker? lost, Func<RecoveryPlan, bool> confirms)
    {
        world.Await("a recovery ends", () =>
        {
            if (Plan(tree) is { NextOrders.Count: > 0 } plan && confirms(plan))
            {
                Order(tree, plan, lost?.Add(plan) ?? Epoch.None);
            }

            return tree.IsHealthy;
        });
    }

    /// <summary>Orders may be late or lost. A replica ignores one that was planned for an earlier state.</summary>
    private void Order(PairEnsemble tree, RecoveryPlan plan, Epoch lost)
    {
        foreach (var (replica, step) in plan.NextOrders.Where(_ => random.Chance(0.9)))
        {
            var server = tree.Servers[replica.Server.Value - 1];
            world.Loop.After(random.Between(0, Second / 20), () =>
            {
                if (server.IsAwake && server.Summary.Stamp == replica.Stamp)
                {
                    world.Trace.Write("op", $"orders {step} at {server.Name}, for server {plan.Leader}");
                    server.CarryOut(step, plan.Leader, lost);
                }
            });
        }
    }
}

using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Runs <c>gk init</c> and <c>gk recover</c>: hosts their <see cref="RecoveryProcedure"/>.</summary>
internal sealed class RecoveryOperator(PairSimulation world, SimRandom random)
{
    private const long Second = EventLoop.Second;

    /// <summary>Checks that empty servers wait, and founds their root tree.</summary>
    public void Found(PairEnsemble root)
    {
        if (root.Servers.FirstOrDefault(s => s.Status?.CurrentEpoch.Value > 0) is { } early)
        {
            throw new PropertyViolatedException("empty servers wait for the operator", $"{early.Name} has an epoch");
        }

        var procedure = new RecoveryProcedure(new());
        world.Await("an ensemble is founded", () =>
        {
            Send([root], procedure.Found(ReportsOf(root)));
            return root.IsHealthy;
        });
    }

    /// <summary>
    /// Recovers the trees of an ensemble, and follows the command's advice literally. The checks permit no other loss
    /// than the plans state.
    /// </summary>
    /// <param name="root">The root tree.</param>
    /// <param name="consent">Called for each plan that the operator has confirmed, before its first order.</param>
    public void Recover(PairEnsemble root, Action<PairEnsemble, RecoveryPlan>? consent = null)
    {
        var (trees, request) = (TreesOf(root), new RecoveryRequest());
        var (procedure, begun) = (new RecoveryProcedure(request), new Dictionary<PairEnsemble, RecoveryPlan>());
        world.Await("a recovery ends", () =>
        {
            switch (Step(procedure, trees))
            {
                case RecoveryAction.Ask question:
                    procedure.Confirm(question);
                    break;
                case RecoveryAction.Refuse refusal:
                    world.Trace.Write("op", $"is refused: {refusal.Reason}");
                    procedure = new RecoveryProcedure(request = refusal.Advice ?? new());
                    break;
                case RecoveryAction.Done when request.Tree is not null:
                    procedure = new RecoveryProcedure(request = new());
                    break;
                case RecoveryAction.Wait { Orders.Count: > 0, Tree: var (name, plan) } wait:
                    var tree = trees.Single(t => t.Options.Tree == name);
                    if (!begun.TryGetValue(tree, out var earlier) || !plan.IsCoveredBy(earlier))
                    {
                        world.Used |= Features.Recovery;
                        begun[tree] = plan;
                        consent?.Invoke(tree, plan);
                    }

                    Send(trees, wait);
                    break;
                default:
                    break;
            }

            return trees.TrueForAll(t => t.IsHealthy);
        });
    }

    /// <summary>From time to time, also during faults: carries out the plans that promise to lose nothing.</summary>
    public void Watch()
    {
        foreach (var trees in world.KnownTrees[0].Select(TreesOf))
        {
            foreach (var procedure in trees.Select(tree => new RecoveryProcedure(new(tree.Options.Tree))))
            {
                if (Step(procedure, trees) is RecoveryAction.Ask { Trees: [{ Plan.MayLoseWrites: false }] } question)
                {
                    procedure.Confirm(question);
                    Send(trees, Step(procedure, trees));
                }
            }
        }

        world.Loop.After(random.Between(Second / 4, 3 * Second), Watch);
    }

    private static TreeReports ReportsOf(PairEnsemble tree) => new(
        tree.Options.Tree,
        [.. tree.Servers.Where(s => s.Process is { Running: true, IsAwake: true }).Select(s => s.Summary)],
        tree.Leader?.Id);

    private List<PairEnsemble> TreesOf(PairEnsemble root) => [.. world.Trees.Select(t => t[world.IndexOf(root)])];

    private RecoveryAction Step(RecoveryProcedure procedure, List<PairEnsemble> trees) =>
        procedure.Recover(trees.ConvertAll(ReportsOf), world.Loop.Now / EventLoop.Millisecond);

    /// <summary>Orders may be late or lost. A replica ignores one that was planned for an earlier state.</summary>
    private void Send(List<PairEnsemble> trees, RecoveryAction action)
    {
        foreach (var order in ((action as RecoveryAction.Wait)?.Orders ?? []).Where(_ => random.Chance(0.9)))
        {
            var server = trees.Single(t => t.Options.Tree == order.Tree).Servers[order.Replica.Server.Value - 1];
            world.Loop.After(random.Between(0, Second / 20), () =>
            {
                if (server.IsAwake && server.Summary.Stamp == order.Replica.Stamp)
                {
                    world.Trace.Write("op", $"orders {order.Step} at {server.Name}: {order.Details}");
                    server.CarryOut(order.Step, order.Details);
                }
            });
        }
    }
}

using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Forms the pair of a run. At the end of the run it exercises the healed pair with interrupted commands, and ends it.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
internal sealed class PairMaintenance(PairSimulation world, SimRandom random)
{
    private const long Second = EventLoop.Second;

    private PairEnsemble? Active => world.Ensembles.FirstOrDefault(e => TreesOf(e).All(Serves));

    /// <summary>Forms the pair. The first attempt may be interrupted after any step.</summary>
    /// <returns>False if the product refuses the pair because of a witness.</returns>
    public bool Form()
    {
        var standby = world.Ensembles[1];
        var left = world.Has(Features.Witness) ? -1 : random.Below(12);
        var end = Run(standby, NewFollow(standby), _ => left-- == 0);
        if (world.Has(Features.Witness))
        {
            RefuseMigration(standby.Other);
            return end!.Failure is null || world.Ensembles.Any(e => RoleOf(e) != PairRole.Alone)
                ? throw new PropertyViolatedException("a pair with a witness is refused", $"{end}")
                : false;
        }

        if (RoleOf(standby) != PairRole.Standby)
        {
            Repeat(standby.Other, () => new DetachProcedure(staysClosed: true), () => IsAlone(standby.Other));
        }

        Follow(standby);
        Array.ForEach([standby, standby.Other], RefuseMigration);
        return true;
    }

    /// <summary>Runs the exercise of a seed, then ends the pair. Afterwards all servers must serve.</summary>
    public void Finish(long seed)
    {
        Action<PairEnsemble>[] exercises = [PromotePartly, LoseQuorumAfterPromotion, Replace, Abandon, Replace];
        exercises[(ulong)seed % (ulong)exercises.Length](AwaitPair());
        if (world.Has(Features.RestoredDisk))
        {
            Restore(AwaitPair());
        }

        if (world.Has(Features.ExplicitFounding) && world.Lease == 0)
        {
            Rebuild(AwaitPair().Other);
        }

        var standby = AwaitPair().Other;
        world.SplitUntil = long.MaxValue;
        var attempts = 0;
        Repeat(
            standby,
            () => new DetachProcedure(staysClosed: false) { AcceptsMixedHistories = ++attempts > 3 },
            () => RoleOf(standby) == PairRole.Alone);
        var servers = world.Trees.SelectMany(t => t).SelectMany(e => e.Servers);
        Await("all servers serve after detach", () => servers.All(s => s.Status is { Serving: true, Standby: null }));
        var (copy, original) = (LineageOf(standby), LineageOf(standby.Other));
        if (copy.Copy == original.Copy
            || TreesOf(standby).Any(t => copy.MayHaveLost(t.Leader!.Status!.CurrentEpoch.Value)))
        {
            throw new PropertyViolatedException("a detached standby has a lineage of its own", $"{copy}, {original}");
        }
    }

    private static void RefuseMigration(PairEnsemble ensemble)
    {
        var ends = ensemble.Servers.Select(s => (s.Id, s.Image.Last.Value));
        if (MigrationRules.FindFollowObstacle(RoleOf(ensemble), ensemble.Servers[0].Quorum) is null
            && (ensemble.Leader is not { } asked
                || MigrationRules.IsCurrent(asked.Status!.LastApplied, ends, asked.Quorum)))
        {
            throw new PropertyViolatedException("a pair or a witness excludes a migration", ensemble.Name);
        }
    }

    private static bool IsAlone(PairEnsemble ensemble) => RoleOf(ensemble) == PairRole.Alone;

    private static bool Serves(PairEnsemble tree) => tree.AcknowledgingLeader is not null;

    private static Lineage LineageOf(PairEnsemble ensemble) => LineageNode.Read(ensemble.Leader!.State!.Tree);

    private static PairRole RoleOf(PairEnsemble ensemble) =>
        ensemble.Leader is { } leader ? leader.Status!.Standby?.Role ?? PairRole.Alone : PairRole.Unknown;

    private FollowProcedure NewFollow(PairEnsemble standby) =>
        new(standby.Description, standby.Other.Description, mayReplace: true, RandomBytes);

    private void Follow(PairEnsemble standby) =>
        Repeat(standby, () => NewFollow(standby), () => RoleOf(standby) == PairRole.Standby);

    /// <summary>A promotion reaches all servers but the leader. Then the lost ensemble returns.</summary>
    private void PromotePartly(PairEnsemble active)
    {
        PairOperator.StopAll(active);
        var left = active.Other.Servers.Count;
        Run(active.Other, NewPromotion(), s => s is PairStep.Send { Command: StandbyCommand.Promote } && --left == 0);
        PairOperator.StartAll(active);
        Await("an ensemble serves after a partial promotion", () => Active is not null);
    }

    /// <summary>All but one server of a promoted ensemble are down for longer than a permission lasts.</summary>
    private void LoseQuorumAfterPromotion(PairEnsemble lost)
    {
        var promoted = lost.Other;
        PairOperator.StopAll(lost);

        // The last renewal of a lease may arrive after the tickets were given. It invalidates them, so the servers
        // refuse the promotion, and the operator repeats it.
        Repeat(promoted, () => NewPromotion(), () => Serves(promoted));
        Await("a promoted ensemble serves", () => TreesOf(promoted).All(t => t.Servers.All(s => s.Status!.Serving)));
        foreach (var server in promoted.Servers.Skip(1))
        {
            world.Restart(server, 14 * Second);
        }

        world.RunUntil(world.Loop.Now + (14 * Second));
        Await("a promoted ensemble does not need the lost one", () => Active == promoted);
        PairOperator.StartAll(lost);
    }

    /// <summary>The procedure for a new server list, interrupted after one step more in each attempt.</summary>
    private void Replace(PairEnsemble active)
    {
        var at = random.Pick(world.Ensembles);
        for (var steps = 0; RoleOf(active) != PairRole.Alone; steps++)
        {
            var left = steps;
            if (Run(at, new DetachProcedure(staysClosed: true), _ => left-- == 0)?.Failure is { } failure && steps > 20)
            {
                throw new PropertyViolatedException("an interrupted command can be repeated", failure);
            }

            if (RoleOf(active.Other) == PairRole.Detached && random.Chance(0.5))
            {
                var restarted = random.Pick(world.Ensembles);
                PairOperator.StopAll(restarted);
                PairOperator.StartAll(restarted);
                Await("the active ensemble serves during detach", () => Active == active && active.Other.IsHealthy);
            }
        }

        PromoteByLease(active.Other);
        Await("detach ends the pair in both ensembles", () => RoleOf(active.Other) == PairRole.Detached);
        FollowAgain(active.Other);
    }

    /// <summary>The active ensemble leaves the pair while the operator cannot reach the standby.</summary>
    private void Abandon(PairEnsemble active)
    {
        Run(active, new DetachProcedure(staysClosed: false), reachesOther: false);
        Await("a standby learns that the pair has ended", () => active.Other.Leader?.Status!.Standby!.Problem
            .Contains("does not know this pair", StringComparison.Ordinal) == true);
        PromoteByLease(active.Other);
        Repeat(active.Other, () => new DetachProcedure(staysClosed: true), () => false);
        FollowAgain(active.Other);
    }

    /// <summary>Only one disk of the active ensemble remains. The standby has nothing newer.</summary>
    private void Restore(PairEnsemble active)
    {
        var voters = active.Description.Servers.Select(s => active.Servers[s.Id.Value - 1]).ToList();
        if (voters.Count < 3 || world.Trees.Any(t => t.SelectMany(e => e.Servers)
            .Any(s => s.Status!.LastLogged != t[0].Servers[0].Status!.LastLogged)))
        {
            return;
        }

        var epoch = TreesOf(active).Max(t => t.Leader!.Status!.CurrentEpoch.Value);
        PairOperator.StopAll(active);
        active.Servers.Where(s => s != voters[0]).ToList().ForEach(s => s.Empty());
        voters[..((voters.Count / 2) + 1)].ForEach(s => s.Start());
        Await("a restored server waits for the others", () => voters[0].Status!.LeadershipObstacle is not null);
        PairOperator.StartAll(active);
        world.Recovery.Recover(active);
        Await("a restored active ensemble serves", () => Active == active);
        var lineage = LineageOf(active);
        if (!lineage.MayHaveLost(epoch)
            || TreesOf(active).Any(t => lineage.MayHaveLost(t.Leader!.Status!.CurrentEpoch.Value)))
        {
            throw new PropertyViolatedException("a restored active ensemble knows of its loss", $"{lineage}");
        }
    }

    /// <summary>The standby returns with empty disks, while clients name it. The operator follows the manual.</summary>
    private void Rebuild(PairEnsemble standby)
    {
        PairOperator.StopAll(standby);
        foreach (var server in standby.Servers)
        {
            server.Empty();
        }

        TreesOf(standby).ToList().ForEach(tree => tree.BeginHistory());
        PairOperator.StartAll(standby);
        world.RunUntil(world.Loop.Now + (8 * Second));
        world.Recovery.Found(standby);
        Await("a rebuilt ensemble is detached", () => RoleOf(standby) == PairRole.Detached);
        Repeat(standby.Other, () => new DetachProcedure(staysClosed: false), () => IsAlone(standby.Other));
        FollowAgain(standby);
    }

    /// <summary>Tries a promotion without a statement. The checker reports it if both ensembles serve then.</summary>
    private void PromoteByLease(PairEnsemble standby)
    {
        var procedure = NewPromotion(isStated: false);
        Run(standby, procedure, s => s is PairStep.Confirm && procedure.LeaseWait is null, reachesOther: false);
        world.RunUntil(world.Loop.Now + (3 * Second));
    }

    private void FollowAgain(PairEnsemble standby)
    {
        world.IsReplacing = true;
        if (world.Lease == 0 || standby.Other.Description.Servers.Count < 3)
        {
            Follow(standby);
            return;
        }

        var late = standby.Other.Servers.First(s => s != standby.Other.Leader);
        late.HasLongSyncLimit = true;
        world.Restart(late, 0);
        Await("a restarted server serves", () => TreesOf(standby.Other).All(t => t.IsHealthy && Serves(t)));
        Follow(standby);
        PromoteEarly(standby, late);
    }

    /// <summary>
    /// A server of the active ensemble misses the record that completes the pair, and so knows of no lease. The standby
    /// is promoted by the lease as early as it permits that.
    /// </summary>
    private void PromoteEarly(PairEnsemble standby, PairServer late)
    {
        late.Home.Network.HoldBack(late, 15 * Second);
        Await("a standby gets a copy", () => standby.Servers.All(s => s.Status!.Standby is { LeaseWait: > 0 } status
            && status.Record.IsComplete));
        (world.Line.IsPartitioned, var accepted) = (true, 0);
        var host = new PairProcedureHost(world, standby, NewPromotion(isStated: false))
        {
            ReachesOther = false,
            Accepted = send =>
            {
                if (send.Command is StandbyCommand.Promote && ++accepted > standby.Servers.Count / 2
                    && standby.Other.Servers.FirstOrDefault(s => s.Status!.Serving) is { } serving)
                {
                    throw new PropertyViolatedException(
                        "no server outlives the lease", $"{serving.Name} serves while {standby.Name} is promoted");
                }
            },
        };
        host.Start();
        Await("a command ends", () => host.End is not null);
        world.PromotedAt = world.Loop.Now;
        world.RunUntil(world.Loop.Now + (3 * Second));
        (world.Line.IsPartitioned, world.PromotedAt) = (false, world.Loop.Now);
    }

    /// <summary>Waits until the standby is complete, and returns the active ensemble.</summary>
    private PairEnsemble AwaitPair()
    {
        Await("the standby catches up", () => Active is { } active && world.Trees.All(t => t.All(e => e.IsHealthy))
            && active.Other.Servers.All(s => s.Status!.Standby is
                { Role: PairRole.Standby, Record: { IsComplete: true, AwaitsReturn: false, IsActive: false } }));
        return Active!;
    }

    private PromoteProcedure NewPromotion(bool isStated = true) => new(random.Between(1, long.MaxValue - 1), isStated);

    private byte[] RandomBytes(int count) => [.. Enumerable.Range(0, count).Select(_ => (byte)random.Below(256))];

    private IEnumerable<PairEnsemble> TreesOf(PairEnsemble root) => world.Trees.Select(t => t[world.IndexOf(root)]);

    /// <summary>Repeats a command until it reports success, or has had its effect.</summary>
    private void Repeat(PairEnsemble own, Func<PairProcedure> create, Func<bool> isDone) =>
        Await("a repeated command succeeds", () => isDone() || Run(own, create()) is { Failure: null });

    /// <returns>The result; null after an interrupt.</returns>
    private PairStep.End? Run(
        PairEnsemble own, PairProcedure procedure, Func<PairStep, bool>? interrupts = null, bool reachesOther = true)
    {
        var isInterrupted = false;
        var host = new PairProcedureHost(world, own, procedure)
        {
            ReachesOther = reachesOther,
            Before = (step, proceed) =>
            {
                isInterrupted = interrupts?.Invoke(step) == true;
                if (!isInterrupted)
                {
                    proceed();
                }
            },
        };
        host.Start();
        Await("a command ends", () => isInterrupted || host.End is not null);
        return host.End;
    }

    private void Await(string property, Func<bool> holds) => world.Await(property, holds);
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Migration;

namespace GrainKeeper.Simulation.Migration;

/// <summary>
/// Carries out the product's <see cref="SwitchProcedure"/> on simulated servers, as <c>gk</c> does. It interrupts the
/// command at any step, follows the remedy after a failure, and repeats the command until it succeeds.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="servers">The new servers.</param>
internal sealed class MigrationOperator(MigrationSimulation world, List<MigratingServer> servers)
{
    private const int MaxAttempts = 20;
    private const int Timeout = 2_000;

    /// <summary>The number of random events, which include faults, that are still to come.</summary>
    private int _events = world.Random.Between(0, 1_000);

    private ZooKeeperEnsemble ZooKeeper => world.ZooKeeper;

    private bool IsCommitting => ZooKeeper is { IsRunning: true, IsEstablished: true, Switch: null };

    private MigrationView View => new(servers.ConvertAll(s => new MigrationServerView(
        s.Id.Value, IsVoter: true, s.Stage, new[] { s.Progress.SourceZxid, s.Status.LastApplied }.Max())));

    /// <summary>Moves the clients to the new servers.</summary>
    public void Switch()
    {
        var (end, isStopped) = (default(SwitchStep.End), false);
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            end = Run(new SwitchProcedure(View, isStopped, Timeout));
            if (end is { Failure: null })
            {
                return;
            }

            // The remedy that the command names.
            ZooKeeper.ForgetSwitch();
            if (end is not null && ZooKeeper.HasEnded)
            {
                ZooKeeper.ChangeLeader();
                isStopped = true;
            }
        }

        throw new PropertyViolatedException("a repeated switch succeeds", $"{end}");
    }

    /// <returns>The result; null after an interrupt.</returns>
    private SwitchStep.End? Run(SwitchProcedure procedure)
    {
        var step = procedure.Next(world.Now.Monotonic);
        while (step is not SwitchStep.End)
        {
            Await(_ => false, world.Random.Below(100));
            if (_events > 0 && world.Random.Chance(0.1))
            {
                return null;
            }

            world.Trace($"operator: {step}");
            var (result, refusal) = CarryOut(step, world.Random.Pick(servers));
            step = refusal is null ? procedure.Next(world.Now.Monotonic, result) : new SwitchStep.End(refusal);
        }

        world.Trace($"operator: {step}");
        return (SwitchStep.End)step;
    }

    private (SwitchResult Result, string? Refusal) CarryOut(SwitchStep step, MigratingServer server) => step switch
    {
        SwitchStep.Await(var condition, var time) => (Await(condition, time), null),
        SwitchStep.Wait(var time) => (Await(_ => false, time), null),
        SwitchStep.FindServing when IsCommitting => (new(Serving: ("zk", new Zxid(ZooKeeper.LastCommitted))), null),
        SwitchStep.Reconfigure => (new(Error: Reconfigure()), null),
        SwitchStep.Join => (default, Join(server)),
        SwitchStep.Finish(var last) => (default, Finish(server, last)),
        SwitchStep.Abandon => (default, Abandon(server)),
        _ => default,
    };

    private SwitchResult Await(Func<MigrationView, bool> condition, long milliseconds)
    {
        for (var end = world.Now.Monotonic + milliseconds; world.Now.Monotonic < end && !condition(View);)
        {
            if (_events-- > 0)
            {
                world.Happen();
            }
            else
            {
                ZooKeeper.Establish();
                world.RunWithoutFaults();
            }
        }

        return new SwitchResult(View);
    }

    private ErrorCode Reconfigure()
    {
        if (IsCommitting && servers.Count(s => s.Stage == MigrationStage.Joined) <= servers.Count / 2)
        {
            return ErrorCode.NewConfigNoQuorum;
        }

        var isFaulty = IsCommitting && world.Random.Chance(0.5);
        ZooKeeper.ProposeSwitch(world.NewServers);
        if (isFaulty)
        {
            // Servers that connect again find a switch that is proposed, but perhaps not committed.
            _events = world.Random.Between(0, 300);
            servers.Where(_ => world.Random.Chance(0.5)).ToList().ForEach(s => s.BreakConnection());
        }

        return ErrorCode.ConnectionLoss;
    }

    private string? Join(MigratingServer server)
    {
        var refusal = MigrationRules.FindJoinObstacle(server.Record, server.Progress.Phase, world.Configuration);
        server.Decide(refusal is null ? server.Record.Join() : null);
        return refusal;
    }

    private string? Finish(MigratingServer server, Zxid last)
    {
        var known = servers.Select(s => (s.Id, s.Status.LastLogged.Value, s.Status.CurrentEpoch.Value));
        var refusal = MigrationRules.FindFinishObstacle(last, known, world.Configuration);
        server.Decide(refusal is null ? server.Record.Complete() : null);
        return refusal;
    }

    private string? Abandon(MigratingServer server)
    {
        var procedure = new LeaveProcedure();
        while (procedure.Step != LeaveStep.End)
        {
            server.Decide(procedure.Step == LeaveStep.Observe ? server.Record.Observe() : null);
            if (procedure.Step == LeaveStep.InformQuorum)
            {
                servers.ForEach(other => other.Adopt(server.Record));
            }

            procedure.Next(procedure.Step != LeaveStep.CheckCommits || IsCommitting);
        }

        if (procedure.IsSourceStalled)
        {
            return procedure.Obstacle;
        }

        server.Decide(server.Record.FollowAgain(procedure.Obstacle is null, null));
        return null;
    }
}

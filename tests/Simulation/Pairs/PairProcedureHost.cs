using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Carries out the steps of one of the product's procedures on simulated servers, as <c>gk</c> does.</summary>
/// <param name="world">The simulation.</param>
/// <param name="own">The ensemble in which the operator runs the command.</param>
/// <param name="procedure">The procedure.</param>
internal sealed class PairProcedureHost(PairSimulation world, PairEnsemble own, PairProcedure procedure)
{
    private const long Timeout = 3 * EventLoop.Second;

    /// <summary>Whether the operator can reach the other ensemble.</summary>
    public bool ReachesOther { get; init; } = true;

    /// <summary>Whether the command sees no mixed trees, as if they had arisen after each of its requests.</summary>
    public bool MissesMixedTrees { get; init; }

    /// <summary>Called before each step with the action that carries it out. Omitting that is an interrupt.</summary>
    public Action<PairStep, Action> Before { get; init; } = (_, proceed) => proceed();

    /// <summary>Called when a server has accepted a request.</summary>
    public Action<PairStep.Send>? Accepted { get; init; }

    /// <summary>The result; null until the procedure has ended.</summary>
    public PairStep.End? End { get; private set; }

    /// <summary>Starts the procedure.</summary>
    public void Start() => Continue();

    private void Continue(string? problem = null, PairView? view = null)
    {
        var step = procedure.Next(problem, view);
        world.Loop.After(world.Random.Between(0, 5 * EventLoop.Millisecond), () => Before(step, () => CarryOut(step)));
    }

    private void CarryOut(PairStep step)
    {
        world.Trace.Write("op", $"in {own.Name}: {step}");
        switch (step)
        {
            case PairStep.Read read:
                var servers = Of(read.Side).Servers;
                var answers = (read.Side == PairSide.Own || ReachesOther) && servers.Any(s => s.Status is not null);
                Continue(view: answers ? new PairView([.. servers.Select(ViewOf)]) : null);
                break;
            case PairStep.Send { Command: not null } send:
                Send(send);
                break;
            case PairStep.Wait wait:
                // The servers' clocks may be 5 % slow.
                world.Loop.After(wait.Milliseconds * EventLoop.Millisecond * 106 / 100, () => Continue());
                break;
            case PairStep.End end:
                End = end;
                break;
            default:
                Continue();
                break;
        }
    }

    private void Send(PairStep.Send send)
    {
        var answers = 0;
        world.Loop.After(Timeout, () => Answer("the server does not answer"));
        var server = Of(send.Side).Servers[send.Server - 1];
        if (send.Command is not StandbyCommand.CheckTrees || MissesMixedTrees)
        {
            server.Command(send.Command!, Answer);
        }
        else
        {
            server.CheckTrees(send.Command, Answer);
        }

        void Answer(string? problem)
        {
            if (problem is null)
            {
                Accepted?.Invoke(send);
            }

            if (++answers == 1)
            {
                Continue(problem);
            }
        }
    }

    private PairEnsemble Of(PairSide side) => side == PairSide.Own ? own : own.Other;

    private string? FindMixture(PairServer server)
    {
        if (server.Status!.Serving)
        {
            return server.OtherTree?.KnownLeader?.Status is { Serving: false, Standby: { IsUnchecked: true } waiting }
                ? waiting.Inconsistency
                : null;
        }

        return MissesMixedTrees ? null : MixedHistories.Find(server.Replicas.Select(r => r.Status?.Standby))
            ?? server.UpdateCopyMark();
    }

    private PairServerView ViewOf(PairServer server)
    {
        var isVoter = server.Home.Description.Servers.Any(s => s.Id == server.Id);
        var view = new PairServerView(server.Id.Value, server.Name, isVoter);
        return !server.IsAwake || server.Status is not { } status ? view with { Problem = "no answer" } : view with
        {
            Leads = status is { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast },
            Serves = status.Serving,
            Role = status.Standby?.Role ?? PairRole.Alone,
            Pair = status.Standby?.Record.Pair ?? 0,
            Name = server.Home.Name,
            RemoteName = server.Home.Other.Name,
            HasData = server.State!.HasNodes,
            HasEqualVotes = !server.Home.Servers[^1].IsWitness,
            HighestEpoch = server.Replicas.Max(r => r.Status?.AcceptedEpoch.Value ?? 0),
            NextGeneration = status.Standby?.FindNextGeneration(server.Replicas.Select(r => r.Status?.Standby)) ?? 0,
            Inconsistency = FindMixture(server) ?? string.Empty,
            Lease = world.Lease,
            LeaseWait = status.Standby?.LeaseWait ?? 0,

            // This operator relies on a lease whenever the servers permit that.
            IsLossKnown = true,
        };
    }
}

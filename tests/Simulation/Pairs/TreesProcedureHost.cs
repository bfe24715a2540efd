using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby.Procedures;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Carries out one of the product's procedures across trees in a server, until that crashes.</summary>
/// <param name="world">The simulation.</param>
/// <param name="server">The server's replica of the root tree.</param>
/// <param name="procedure">The procedure.</param>
internal sealed class TreesProcedureHost(PairSimulation world, PairServer server, TreesProcedure procedure)
{
    private const long CallTimeout = 5 * EventLoop.Second;
    private const long SwitchTimeout = 10 * EventLoop.Second;

    private readonly int _incarnation = server.Incarnation;
    private (bool IsKnown, string? Problem) _decision;
    private bool _awaitsDecision;
    private bool _hasEnded;

    /// <summary>Called before each step with the action that carries it out.</summary>
    public Action<TreesStep, Action> Before { get; init; } = (_, proceed) => proceed();

    /// <summary>Called when the root tree answers a switch, with the problem or null.</summary>
    public Action<string?>? Decided { get; init; }

    /// <summary>Called at the end, with the failure or null.</summary>
    public Action<string?>? Ended { get; init; }

    /// <summary>Whether the procedure and its server still run.</summary>
    public bool IsRunning => !_hasEnded && server.Running && server.Incarnation == _incarnation;

    /// <summary>Returns the other trees. The root tree lists them only in runs that change servers.</summary>
    public static ListedTree[] OtherTrees(PairServer server) => server.ListedTrees.Count > 0 ? [.. server.ListedTrees] :
        [.. server.Replicas.Skip(1).Select(replica => new ListedTree(replica.Home.Options.Tree, Zxid.Zero))];

    /// <summary>Starts the procedure.</summary>
    public TreesProcedureHost Start()
    {
        Continue(null);
        return this;
    }

    private void Continue(string? problem)
    {
        var step = procedure.Next(problem);
        Before(step, () => InServer(() => CarryOut(step)));
    }

    private void CarryOut(TreesStep step)
    {
        switch (step)
        {
            case TreesStep.Begin(var command):
                var decide = Limit(SwitchTimeout, OnDecision);
                server.Command(command, problem =>
                {
                    Decided?.Invoke(problem);
                    decide(problem);
                });
                Continue(null);
                break;
            case TreesStep.AwaitDecision when _decision.IsKnown:
                Continue(_decision.Problem);
                break;
            case TreesStep.AwaitDecision:
                _awaitsDecision = true;
                break;
            case TreesStep.Send(var tree, var command):
                ReplicaOf(tree).Command(command, Limit(CallTimeout, Continue));
                break;
            case TreesStep.SendToLeaders(var trees, var command):
                AskLeader(trees, (leader, answer) => leader.Command(command, answer));
                break;
            case TreesStep.CheckCopies(var trees):
                AskLeader(trees, (leader, answer) => answer(leader.Status?.Standby?.IsCaughtUp == true ? null : "no"));
                break;
            default:
                _hasEnded = true;
                Ended?.Invoke(((TreesStep.End)step).Failure);
                break;
        }
    }

    private void OnDecision(string? problem)
    {
        _decision = (true, problem);
        if (_awaitsDecision)
        {
            Continue(problem);
        }
    }

    /// <summary>Calls the leader of a tree. A run has at most one tree beside the root tree.</summary>
    private void AskLeader(IReadOnlyList<string> trees, Action<PairServer, Action<string?>> ask)
    {
        if (trees.SingleOrDefault() is not { } tree)
        {
            Continue(null);
        }
        else if (ReplicaOf(tree).KnownLeader is { } leader)
        {
            var answer = Limit(CallTimeout, Continue);
            server.Call(leader, () => ask(
                leader, problem => leader.Process.Call(server, () => answer(problem))));
        }
        else
        {
            Continue($"tree {tree} has no leader");
        }
    }

    private PairServer ReplicaOf(string tree) => server.Replicas.Single(replica => replica.Home.Options.Tree == tree);

    /// <summary>Returns a callback that passes on the result, unless the timeout has come first.</summary>
    private Action<string?> Limit(long timeout, Action<string?> done)
    {
        var answers = 0;
        world.Loop.After(timeout, () => Answer("no answer"));
        return Answer;

        void Answer(string? problem)
        {
            if (++answers == 1)
            {
                InServer(() => done(problem));
            }
        }
    }

    private void InServer(Action action)
    {
        if (IsRunning)
        {
            server.Deliver(action);
        }
    }
}

/// <summary>Does a server's periodic work for a pair: reports complete copies, and reopens a closed tree.</summary>
/// <param name="world">The simulation.</param>
/// <param name="server">The server's replica of the root tree.</param>
internal sealed class TreesMonitor(PairSimulation world, PairServer server)
{
    private readonly ClosedTreeMonitor _closed = new();
    private TreesProcedureHost? _host;

    /// <summary>Starts a procedure if one is due, and none runs.</summary>
    public void Poll()
    {
        if (_host?.IsRunning == true || server.RootState.Record is not { } record)
        {
            return;
        }

        var procedure = server.KnownLeader == server
            ? TreesProcedure.ReportCopies(record, TreesProcedureHost.OtherTrees(server))
            : null;
        if (server.OtherTree is { } tree)
        {
            var closedFor = tree.KnownLeader == tree ? tree.ClosedForSwitch : null;
            procedure = _closed.Check(tree.Home.Options.Tree, closedFor, server.Clock.Now.Monotonic) ?? procedure;
        }

        _host = procedure is null ? null : new TreesProcedureHost(world, server, procedure).Start();
    }
}

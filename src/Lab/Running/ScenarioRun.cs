using GrainKeeper.Lab.Clients;
using GrainKeeper.Lab.Ensemble;
using GrainKeeper.Lab.Network;
using GrainKeeper.Lab.Programs;
using GrainKeeper.Lab.Scenarios;
using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.Transactions;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Running;

/// <summary>Runs a scenario step by step.</summary>
internal sealed class ScenarioRun
{
    private readonly Scenario _scenario;
    private readonly long _seed;
    private readonly LabContext _context;
    private readonly Dictionary<string, LabServer> _servers = [];
    private readonly Dictionary<string, LabClient> _clients = [];
    private readonly Dictionary<string, LabTransactionHost> _processes = [];
    private readonly LabTransactionCluster? _cluster;
    private readonly LabPrograms? _programs;
    private readonly ExpectationEvaluator _evaluator;

    internal ScenarioRun(Scenario scenario, long seed)
    {
        (_scenario, _seed) = (scenario, seed);
        _context = new LabContext(seed);
        if (scenario.Servers > 0)
        {
            var setup = new LabCoreFactory(scenario.Servers, scenario.Observers, scenario.Algorithm, scenario.ReadOnlyMode);
            foreach (var member in setup.Configuration.Members)
            {
                var server = new LabServer(_context, setup, member.Id) { Servers = _servers };
                _servers.Add(server.Name, server);
                _context.Network.Attach(server);
            }
        }

        foreach (var name in scenario.Clients)
        {
            _clients.Add(name, new LabClient(_context, name));
            _context.Network.Attach(_clients[name]);
        }

        _cluster = scenario.Participants.Count > 0 ? new LabTransactionCluster(_context, scenario.Participants, scenario.Acceptors) : null;
        foreach (var process in _cluster?.Processes ?? [])
        {
            _processes.Add(process.Name, process);
            process.Start();
        }

        _programs = scenario.Programs.Count > 0 ? new LabPrograms(_context, scenario) : null;
        _evaluator = new ExpectationEvaluator(_servers, _clients, _processes, _cluster, _programs);
    }

    internal ScenarioTrace Run()
    {
        foreach (var step in _scenario.Steps)
        {
            Execute(step);
        }

        foreach (var (line, text) in _context.Crashes.Remaining)
        {
            _context.Trace.Check(line, text, held: false, "this action never occurred: compare its text with the output");
        }

        return new ScenarioTrace(_scenario.Name, _scenario.Title, _scenario.About, _seed, _scenario.Cast, [.. _context.Trace.Events]) { Length = _context.Loop.Now };
    }

    private void Execute(ScenarioStep step)
    {
        if (step.Command is not (ScenarioCommand.Say or ScenarioCommand.Expect or ScenarioCommand.Show))
        {
            _context.Trace.Command(step.Line, step.Text);
        }

        if (_programs?.TryExecute(step) == true)
        {
            return;
        }

        switch (step.Command)
        {
            case ScenarioCommand.Say say:
                _context.Trace.AddNarration(say.Text);
                break;
            case ScenarioCommand.Show { Shown: true }:
                _context.Trace.Show();
                break;
            case ScenarioCommand.Show:
                _context.Trace.Hide();
                break;
            case ScenarioCommand.Start start:
                foreach (var name in start.Names)
                {
                    Start(step, name);
                }

                break;
            case ScenarioCommand.Crash crash:
                foreach (var name in crash.Names)
                {
                    Crash(step, name);
                }

                break;
            case ScenarioCommand.CrashAt crash:
                _context.Crashes.Add(step.Line, step.Text, crash.Name, crash.Before, crash.Action);
                break;
            case ScenarioCommand.Run run:
                Demand(step, run.Time);
                RunUntil(_context.Loop.Now + run.Time);
                break;
            case ScenarioCommand.Await awaited:
                Await(step, awaited);
                break;
            case ScenarioCommand.Expect expect:
                var (held, found) = _evaluator.Evaluate(expect.Expectation);
                _context.Trace.Check(step.Line, step.Text, held, found);
                break;
            case ScenarioCommand.Transaction transaction:
                Begin(step, transaction);
                break;
            default:
                ExecuteExternal(step);
                break;
        }
    }

    /// <summary>Executes commands for clients and the network.</summary>
    private void ExecuteExternal(ScenarioStep step)
    {
        switch (step.Command)
        {
            case ScenarioCommand.Partition partition:
                _context.Network.Partition(partition.Groups);
                break;
            case ScenarioCommand.Heal:
                _context.Network.Heal();
                break;
            case ScenarioCommand.Drop drop:
                _context.Network.Drop(new DropRule(drop.From, drop.To, drop.Word, drop.Count));
                break;
            case ScenarioCommand.Slow slow:
                _context.Network.SetDelay(slow.From, slow.To, slow.Delay);
                break;
            case ScenarioCommand.Connect connect:
                _clients[connect.Client].Connect(_servers[connect.Server], connect.ReadOnly);
                break;
            case ScenarioCommand.Ask ask:
                var client = _clients[ask.Client];
                if (!client.HasServer)
                {
                    throw new ScenarioException(step.Line, $"{ask.Client} is not connected: write 'connect {ask.Client} to 1' before");
                }

                client.SendRequest(new ClientRequest(ask.Type, ask.Path, ask.Data));
                break;
            default:
                throw new InvalidOperationException($"cannot execute {step.Command}");
        }
    }

    private void Start(ScenarioStep step, string name)
    {
        var running = _servers.TryGetValue(name, out var server) ? server.Running : _processes[name].Running;
        if (running)
        {
            throw new ScenarioException(step.Line, server is null
                ? $"{name} is already running, because transaction processes run from the beginning: start it only after a crash"
                : $"server {name} is already running: start it only once, or after a crash");
        }

        server?.Start();
        if (server is null)
        {
            _processes[name].Start();
        }
    }

    private void Crash(ScenarioStep step, string name)
    {
        var running = _servers.TryGetValue(name, out var server) ? server.Running : _processes[name].Running;
        if (!running)
        {
            throw new ScenarioException(step.Line, $"{name} is not running: start it before you crash it");
        }

        server?.Crash("crashes");
        if (server is null)
        {
            _processes[name].Crash("crashes");
        }
    }

    private void Begin(ScenarioStep step, ScenarioCommand.Transaction transaction)
    {
        if (!_cluster!.Coordinator.Running)
        {
            throw new ScenarioException(step.Line, "the coordinator is not running: write 'start coordinator' before");
        }

        _cluster.Begin(transaction.Name, transaction.Protocol, transaction.No);
    }

    private void Await(ScenarioStep step, ScenarioCommand.Await awaited)
    {
        Demand(step, awaited.AtMost);
        var begun = _context.Loop.Now;
        var deadline = begun + awaited.AtMost;
        var (held, found) = _evaluator.Evaluate(awaited.Expectation);
        while (!held && _context.Loop.Now < deadline)
        {
            _context.Loop.RunNext(deadline);
            (held, found) = _evaluator.Evaluate(awaited.Expectation);
        }

        _context.Trace.Check(step.Line, step.Text, held, held ? $"{found}, after {(_context.Loop.Now - begun) / EventLoop.Millisecond} ms" : found);
    }

    private void Demand(ScenarioStep step, long time)
    {
        if (_context.Loop.Now + time > Scenario.MaxSeconds * EventLoop.Second)
        {
            throw new ScenarioException(step.Line, $"the run would take more than {Scenario.MaxSeconds} s of virtual time: shorten it");
        }
    }

    private void RunUntil(long time)
    {
        while (_context.Loop.RunNext(time))
        {
            // Processes record their own events.
        }
    }
}

/// <summary>The crashes that a scenario has planned. Each crash occurs immediately before or after a given action of a process.</summary>
internal sealed class CrashSchedule
{
    private readonly List<PlannedCrash> _plans = [];

    /// <summary>The lines of planned crashes that have not occurred yet.</summary>
    internal IEnumerable<(int Line, string Text)> Remaining => _plans.Select(p => (p.Line, p.Text));

    internal void Add(int line, string text, string process, bool before, string action) => _plans.Add(new PlannedCrash(line, text, process, before, action));

    /// <summary>Whether a process must crash now. Each planned crash occurs once.</summary>
    /// <param name="process">The process.</param>
    /// <param name="before">Whether the action has not been executed yet.</param>
    /// <param name="action">The action's text in the trace.</param>
    internal bool ShouldCrash(string process, bool before, string action) =>
        _plans.RemoveAll(p => p.Who == process && p.Before == before && action.Contains(p.Action, StringComparison.OrdinalIgnoreCase)) > 0;

    private sealed record PlannedCrash(int Line, string Text, string Who, bool Before, string Action);
}

/// <summary>Runs scenarios: the product's own cores on one thread, in virtual time, with a simulated network and simulated disks.</summary>
internal static class ScenarioRunner
{
    /// <summary>Runs a scenario. The same scenario and seed always produce the same trace.</summary>
    /// <param name="scenario">The scenario.</param>
    /// <param name="seed">Determines the latencies of messages and disk writes.</param>
    /// <exception cref="ScenarioException">A command is impossible; the message names the line and the remedy.</exception>
    /// <exception cref="TraceTooLongException">The trace has too many events.</exception>
    public static ScenarioTrace Run(Scenario scenario, long seed) => new ScenarioRun(scenario, seed).Run();
}

/// <summary>The objects shared by all parts of a run.</summary>
internal sealed class LabContext
{
    private readonly SimRandom _random;

    internal LabContext(long seed)
    {
        _random = new SimRandom((ulong)seed);
        Loop = new EventLoop();
        Clock = new VirtualClock(Loop);
        Trace = new TraceRecorder(Loop);
        Network = new LabNetwork(Loop, _random.Fork(), Trace);
    }

    internal EventLoop Loop { get; }

    internal TraceRecorder Trace { get; }

    internal LabNetwork Network { get; }

    internal CrashSchedule Crashes { get; } = new();

    /// <summary>Creates a separate random generator for one part, so that its calls do not change the numbers of other parts.</summary>
    internal SimRandom ForkRandom() => _random.Fork();

    /// <summary>The clock, which all processes of a scenario share.</summary>
    internal VirtualClock Clock { get; }
}

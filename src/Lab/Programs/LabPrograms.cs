using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Scenarios;
using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Programs;

/// <summary>Runs the programs and databases of a scenario, and records their events in the trace.</summary>
internal sealed class LabPrograms : IProgramEnvironment
{
    private readonly LabContext _context;
    private readonly ProgramWorld _world;
    private string? _violation;

    public LabPrograms(LabContext context, Scenario scenario)
    {
        _context = context;
        _world = new ProgramWorld(this, scenario.Programs, scenario.Databases, grains: null);
        foreach (var process in _world.Processes)
        {
            context.Network.Attach(process);
        }

        _world.Start();
    }

    public EventLoop Loop => _context.Loop;

    public long MaxTransit => 5 * EventLoop.Millisecond;

    /// <summary>Executes a command. Returns false if it is one that any scenario has.</summary>
    public bool TryExecute(ScenarioStep step)
    {
        switch (step.Command)
        {
            case ScenarioCommand.Start start:
                foreach (var name in start.Names)
                {
                    Require(step, name, isRunning: false).Start();
                    _context.Trace.Start(name, "restarts");
                }

                return true;
            case ScenarioCommand.Crash crash:
                foreach (var name in crash.Names)
                {
                    Crash(Require(step, name, isRunning: true), "crashes");
                }

                return true;
            case ScenarioCommand.Commit commit:
                var program = (ModelProgram)Require(step, commit.Work.Program, isRunning: true);
                _ = program.RunAsync(commit.Name, PlanOf(commit.Work));
                return true;
            default:
                return false;
        }
    }

    /// <inheritdoc cref="ExpectationEvaluator.Evaluate"/>
    public (bool Held, string Found) Evaluate(Expectation expectation)
    {
        switch (expectation)
        {
            case Expectation.State state:
                var word = StateOf(Find(state.Name));
                return (word == state.Word, $"{state.Name} is {word}");
            case Expectation.Locked locked:
                var holder = ((ModelDatabase)Find(locked.Name)).Parts.Find(p => p.HoldsLocks)?.Transaction.Id;
                var found = holder is null ? $"{locked.Name} is not locked" : $"{locked.Name} is locked by {holder}";
                return (holder is not null == locked.Held, found);
            case Expectation.CallerOutcome caller:
                var reported = _world[caller.Transaction].Reported ?? "nothing";
                return (reported == caller.Word, $"the program of {caller.Transaction} has learned: {reported}");
            case Expectation.SplitDecision split:
                return (_violation is not null == split.IsSplit, _violation ?? "all decisions are equal");
            default:
                return (false, "the scenario has no servers");
        }
    }

    // The worker polls, so a trace only counts its reads. It shows their consequences.
    public void Send(ModelMessage message, Action deliver) => _context.Network.Send(
        message.From,
        message.To,
        MessageFamily.Commit,
        message.Label,
        routine: message.IsRead && (message.From is ModelWorker || message.To is ModelWorker),
        deliver);

    public void Step(ModelMessage message, bool isBefore)
    {
        var action = $"{message.Label} to {message.To.Name}";
        if (_context.Crashes.ShouldCrash(message.From.Name, isBefore, action))
        {
            Crash(message.From, $"crashes {(isBefore ? "before" : "after")} {action}");
        }
    }

    public bool Refuses(ModelDatabase database) => false;

    public void Note(ModelProcess process, NoteKind kind, string text) => _context.Trace.Note(process.Name, kind, text);

    public void ShowState(ModelProcess process, string state, string detail, StateMood mood) =>
        _context.Trace.State(process.Name, state, detail, mood);

    public void Violate(string property, string message)
    {
        _violation ??= $"'{property}' is violated: {message}";
        _context.Trace.Note(ProgramWorld.TreeName, NoteKind.Alarm, _violation);
    }

    private static string StateOf(ModelProcess process) => process switch
    {
        { Running: false } => "down",
        ModelDatabase { Parts: [.., var part] } => part.State switch
        {
            PartState.Open => "preparing",
            PartState.Prepared => "in-doubt",
            PartState.Committed => "committed",
            _ => "aborted",
        },
        ModelProgram { Newest: { } commit } => commit switch
        {
            { Outcome: Decision.Commit } => "committed",
            { Outcome: Decision.Abort } => "aborted",
            { State: < ProgramCommitState.Deciding } => "preparing",
            _ => "in-doubt",
        },
        _ => "initial",
    };

    private TransactionPlan PlanOf(ProgramWork work) => new(
        [.. work.Databases.Select(name => (ModelDatabase)Find(name))],
        work.Call is { } call ? [new PlannedCall((ModelProgram)Find(call.Program), PlanOf(call))] : []);

    private ModelProcess Find(string name) => _world.Processes.First(p => p.Name == name);

    private ModelProcess Require(ScenarioStep step, string name, bool isRunning) => Find(name).Running == isRunning
        ? Find(name)
        : throw new ScenarioException(step.Line, isRunning
            ? $"{name} is not running: write 'start {name}' before"
            : $"{name} is already running, because it runs from the beginning: start it only after a crash");

    private void Crash(ModelProcess process, string text)
    {
        _context.Trace.Crash(process.Name, text);
        process.Crash();
    }
}

using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Lab.Programs;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Simulation.Exploration;

/// <summary>One transaction of a program, until workers and the operator have nothing left to do.</summary>
/// <remarks>
/// <para>
/// A program or the worker crashes, or is suspended. Requests and answers are lost or late. A session expires, a
/// standby is promoted without the last writes, or the servers return to a copy without the record. A database is down,
/// is restored, or refuses to prepare. The operator acts only when all is quiet, and aborts unless a part has
/// committed. A backup from before the preparation lacks its part of a commit, and only that part is excused.
/// </para>
/// <para>
/// These worlds omit ServerDecider, scopes, MySQL, stale reads, cancelled waits, elections without a loss, a second
/// worker, and calls of a branch to further services. Programs use DetectRollbacks, and their ids have the exact zxid
/// of the record's creation. They ask only once more for an outcome in doubt. Direct tests cover ServerCommit and
/// VoteDelivery.
/// </para>
/// </remarks>
internal sealed partial class ProgramRun : IProgramEnvironment
{
    /// <summary>A worker finishes a transaction in this time, and the request does not fail.</summary>
    private const long LateAnswer = ModelProcess.RequestTimeout - EventLoop.Second;

    /// <summary>The request has failed by then, and its sender has acted on that.</summary>
    private const long LateRequest = 2 * ModelProcess.RequestTimeout;

    private const long MaxTime = 4 * 3600 * EventLoop.Second;

    /// <summary>Workers delete a record in this time.</summary>
    private static readonly long Hibernation = (long)(1.5 * RecordLifetime.OfOutcome.TotalMicroseconds);

    private readonly Schedule _schedule;
    private readonly Trace _trace;
    private readonly ProgramWorld _world;

    private ProgramRun(
        Schedule schedule,
        Action<string>? listener,
        string[] programs,
        string[] databases,
        string? grains,
        string[]? last = null)
    {
        (_schedule, _trace) = (schedule, new Trace(Loop, listener));
        _world = new ProgramWorld(this, programs, databases, grains, last);
        _world.Start();
    }

    public EventLoop Loop { get; } = new();

    /// <summary>The deviations that this world never offers.</summary>
    private Deviations Omitted { get; set; }

    /// <summary>The deviations that this world begins with.</summary>
    private Deviations Given { get; set; }

    public long MaxTransit => LateRequest + EventLoop.Second;

    /// <summary>A program commits in two databases and in grains, under a lock.</summary>
    public static void OfProgram(Schedule schedule, Action<string>? listener)
    {
        var run = new ProgramRun(schedule, listener, ["shop"], ["orders", "items"], "grains");
        run.Run(new TransactionPlan(run._world.Databases, [], RequiresLock: true));
    }

    /// <summary>A program commits in its database, and calls a service that has another one.</summary>
    public static void OfService(Schedule schedule, Action<string>? listener)
    {
        var run = new ProgramRun(schedule, listener, ["shop", "stock"], ["orders", "items"], null);
        var (programs, databases) = (run._world.Programs, run._world.Databases);
        run.Run(new TransactionPlan([databases[0]], [new PlannedCall(programs[1], new([databases[1]], []))]));
    }

    /// <summary>The same with a record that its client has created ahead, so that the call leaves at once.</summary>
    public static void OfRecordAhead(Schedule schedule, Action<string>? listener)
    {
        // Such a record differs only in the tree.
        var run = new ProgramRun(schedule, listener, ["shop", "stock"], ["orders", "items"], null)
        {
            Omitted = Deviations.Restore,
        };
        var (programs, databases) = (run._world.Programs, run._world.Databases);
        run.Run(new([databases[0]], [new PlannedCall(programs[1], new([databases[1]], []))]) { IsAhead = true });
    }

    /// <summary>The same has committed without a fault. Then both databases are restored with it prepared.</summary>
    public static void OfRestore(Schedule schedule, Action<string>? listener)
    {
        var run = new ProgramRun(schedule, listener, ["shop", "stock"], ["orders", "items"], null);
        var (programs, databases) = (run._world.Programs, run._world.Databases);
        run.Run(
            new TransactionPlan([databases[0]], [new PlannedCall(programs[1], new([databases[1]], []))]),
            isRestored: true);
    }

    /// <summary>A program makes two calls to a service with two instances, which continues its branch.</summary>
    public static void OfCart(Schedule schedule, Action<string>? listener)
    {
        // After its vote, the branch is like that of the world Service, except for an operator.
        var run = new ProgramRun(schedule, listener, ["shop", "stock", "stock2"], ["orders", "items"], null)
        {
            Omitted = Deviations.Restore | Deviations.Rollback | Deviations.Hibernation,
        };
        var (programs, databases) = (run._world.Programs, run._world.Databases);
        var call = new PlannedCall(programs[1], new([databases[1]], [])) { Other = programs[2] };
        run.Run(new TransactionPlan([databases[0]], [call, call]));
    }

    /// <summary>Whether docs/use/guarantees.md names the violation.</summary>
    public static bool IsKnown(string property, Deviations taken) =>
        property is ProgramChecker.LostPart && taken.HasFlag(Deviations.Restore);

    public void Send(ModelMessage message, Action deliver) => Loop.After(EventLoop.Millisecond, () =>
    {
        // A fault of a server can only be noticed by a request. The loss of a read equals that of its answer.
        _ = !message.IsAnswer && _world.IsBusy && Fails(message.To);
        var offered = Deviations.Loss | Deviations.Delay | (message.IsRepeatable ? Deviations.Repetition : 0);
        var deviation = message.To.Running && (message.IsAnswer || !message.IsRead) && Matters(message)
            ? Choose(offered, message.From, message.Label)
            : Deviations.None;
        if (deviation == Deviations.None)
        {
            Arrive();
        }
        else if (deviation == Deviations.Repetition)
        {
            Arrive();
            Loop.After(5 * EventLoop.Millisecond, Arrive);
        }
        else if (deviation == Deviations.Delay)
        {
            Loop.After(message.IsAnswer ? LateAnswer : LateRequest, Arrive);
        }

        void Arrive()
        {
            _trace.Write(message.From.Name, $"→ {message.To.Name}: {message.Label}");
            deliver();
        }
    });

    public void Step(ModelMessage message, bool isBefore)
    {
        var process = message.From;
        if (!isBefore || process is not (ModelProgram or ModelWorker) || !Matters(message))
        {
            return;
        }

        // A late answer is a short suspension, and a worker has no session that a longer one would end.
        var commit = process == _world.Programs[0] ? _world.Programs[0].Newest : null;
        var offered = Deviations.Restart | Deviations.Hibernation
            | (process is ModelProgram ? Deviations.Suspension : Deviations.None)
            | (commit is { Outcome: null, State: not ProgramCommitState.Working } ? Deviations.Disposal : 0);
        switch (Choose(offered, process, message.Label))
        {
            case Deviations.Restart:
                Restart(process, EventLoop.Second);
                break;
            case Deviations.Suspension:
                process.Suspend(Schedule.LongTime);
                break;
            case Deviations.Hibernation:
                process.Suspend(Hibernation);
                CallOperatorMeanwhile(process);
                break;
            case Deviations.Disposal:
                _ = commit!.DisposeAsync();
                break;
        }
    }

    public bool Refuses(ModelDatabase database) => Takes(Deviations.Refusal, database, "its vote or commit");

    public bool Has(CallFault fault, ModelProcess process) => Takes(Deviations.Call, process, $"a call: {fault}");

    public void Note(ModelProcess process, NoteKind kind, string text) => _trace.Write(process.Name, $"{text}");

    public void ShowState(ModelProcess process, string state, string detail, StateMood mood) =>
        _trace.Write(process.Name, $"is {state}: {detail}");

    public void Violate(string property, string message) => throw new PropertyViolatedException(property, message);

    private void Run(TransactionPlan plan, bool isRestored = false)
    {
        (Omitted, var omitted) = (isRestored ? ~Deviations.None : Omitted, Omitted);
        _ = _world.Programs[0].RunAsync("t", plan);
        if (isRestored)
        {
            Settle();
            (Omitted, Given) = (omitted, Deviations.Restore);
            _world.Databases.ToList().ForEach(database => database.Restore(backup: 1));
        }

        do
        {
            Settle();
        }
        while (Fails(_world.Tree) || _world.Databases.Any(IsRestored) || CallsOperator());

        if (_schedule.Taken == Deviations.None && _world.Transactions.Exists(t => t.Reported != "committed"))
        {
            Violate("without a fault it commits", "it has not");
        }

        _world.Checker.OnEnded();
    }

    private void Settle()
    {
        while (Loop.ScheduledEvents > 0)
        {
            if (!Loop.RunNext(MaxTime))
            {
                Violate(ProgramChecker.Ends, "processes are still busy after four hours");
            }
        }
    }

    private bool CallsOperator()
    {
        var done = ModelOperator.Act(_world);
        done.ForEach(command => _trace.Write("operator", $"{command}"));
        const Deviations Losses = Deviations.Restore | Deviations.Promotion | Deviations.Rollback;
        var hasLost = ((_schedule.Taken | Given) & Losses) != 0;

        // A program that prepares after its record was deleted, in a database that then restarts, looks like a restore.
        if (done.Count > 0 && !hasLost && !_schedule.Taken.HasFlag(Deviations.Hibernation | Deviations.Outage))
        {
            Violate("only a loss needs an operator", done[0]);
        }

        return done.Count > 0;
    }

    // A worker that finds nothing has nothing to get wrong.
    private bool Matters(ModelMessage message) =>
        _world.IsBusy || message.From is ModelProgram || message.To is ModelProgram;

    private bool Fails(ModelProcess server) => server.Running && server switch
    {
        ModelTree tree => Expires(tree) || Loses(tree),
        ModelDatabase database => Crashes(database) || IsRestored(database),
        _ => false,
    };

    private bool Expires(ModelTree tree)
    {
        var node = tree.Records
            .FirstOrDefault(r => r.Owner is { IsOpen: true } && Takes(Deviations.Expiry, tree, r.Id));
        if (node is not null)
        {
            tree.Expire(node.Owner!);
        }

        return node is not null;
    }

    private bool Loses(ModelTree tree)
    {
        for (var lost = 0; lost <= tree.Writes; lost++)
        {
            // Nothing can detect a silent rollback to a copy that has the record with its content.
            var isAll = tree.WasUnused(lost) && lost > 0 && !tree.HasCopiedWrites;
            var offered = Deviations.Promotion | (isAll ? Deviations.Rollback : 0);
            if (_schedule.Choose(offered & ~Omitted) is not Deviations.None and var deviation)
            {
                _trace.Write(tree.Name, $"DEVIATION {deviation} without the last {lost} writes");
                tree.Lose(lost, isRecorded: deviation == Deviations.Promotion);
                return true;
            }
        }

        return false;
    }

    private bool Crashes(ModelDatabase database)
    {
        var deviation = Choose(Deviations.Outage, database, "a request");
        if (deviation != Deviations.None)
        {
            Restart(database, Schedule.LongTime);
        }

        return deviation != Deviations.None;
    }

    private bool IsRestored(ModelDatabase database)
    {
        for (var backup = 0; database.Backups > 1 && backup < database.Backups; backup++)
        {
            if (_schedule.Choose(Deviations.Restore & ~Omitted) != Deviations.None)
            {
                _trace.Write(database.Name, $"DEVIATION Restore of a backup after {backup} preparations");
                database.Restore(backup);
                return true;
            }
        }

        return false;
    }

    private void Restart(ModelProcess process, long after)
    {
        process.Crash();
        Loop.After(after, process.Start);
    }

    private bool Takes(Deviations offered, ModelProcess process, string at) =>
        Choose(offered, process, at) != Deviations.None;

    private Deviations Choose(Deviations offered, ModelProcess process, string at)
    {
        var deviation = _schedule.Choose(offered & ~Omitted);
        if (deviation != Deviations.None)
        {
            _trace.Write(process.Name, $"DEVIATION {deviation} at {at}");
        }

        return deviation;
    }
}

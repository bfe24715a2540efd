using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans;
using GrainKeeper.Orleans.Enlistment;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Serialization;
using Orleans.Transactions;
using TransactionInfo = Orleans.Transactions.TransactionInfo;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Works read and change grains with calls that join by themselves, and catch their failures. The shipped
/// <see cref="ClusterResource"/> releases and repeats their reads, while other transactions change the same states.
/// </summary>
/// <remarks>
/// A failed call has no effect, and a work that has read its change aborts. A change commits only if the work's reads
/// are still valid, except those that it has released for its own separate transaction. Without other transactions, a
/// work never waits for its own read, and commits after a failed call. These works have no crashes, and await all their
/// calls. The call filter and the grain's side need Orleans' runtime, so only Orleans.Tests runs them.
/// </remarks>
public sealed class ReadSimulation
{
    private const long Millisecond = EventLoop.Millisecond;

    private static readonly ServiceProvider Services = new ServiceCollection().AddSerializer().AddOptions()
        .AddSingleton<ITransactionAgent, Agent>().AddSingleton(all => new GrainTransactions(all))
        .BuildServiceProvider();

    private readonly EventLoop _loop = new();
    private readonly SimRandom _random;
    private readonly Trace _trace;
    private readonly LibraryChecker _checker;
    private readonly ProgramRunner _runner;
    private readonly TransactionTree _root;
    private readonly List<LibraryProgram> _programs = [];
    private readonly LockedState[] _states;
    private readonly HashSet<string> _committed = [];
    private int _names;
    private int _repeated;

    private ReadSimulation(long seed, Action<string>? listener)
    {
        _random = new SimRandom((ulong)seed);
        (_checker, _trace) = (new LibraryChecker(_loop), new Trace(_loop, listener));
        _runner = new ProgramRunner(_loop, _random, _checker, _programs);
        var profile = new SimulationProfile { Participants = 1, Observers = 0, Clients = 0 };
        _root = new TransactionTree("root", new(_loop, _random.Fork()), profile, _loop, _trace, _random.Fork());
        _root.Servers.ForEach(s => s.Start());
        _states = [.. Enumerable.Range(0, 3).Select(key => new LockedState(key, _loop, _random.Fork()))];
    }

    private enum Step
    {
        Read,
        ExclusiveRead,
        Change,

        /// <summary>A call that changes the state, and then throws.</summary>
        FailedChange,

        /// <summary>A call that changes the state, and whose response is lost.</summary>
        LostChange,

        /// <summary>A separate transaction that the work awaits.</summary>
        Separate,

        /// <summary>The same in a called service, which does not mark its calls.</summary>
        Service,
    }

    /// <summary>Runs one seed, and throws if a property is violated.</summary>
    /// <returns>The number of works that have committed a change after a repeated read.</returns>
    public static int Run(long seed, Action<string>? listener = null)
    {
        var simulation = new ReadSimulation(seed, listener);
        VirtualThread.RunIn(null, simulation.Run);
        return simulation._repeated;
    }

    private void Run()
    {
        _runner.Await("the server starts", () => from s in _root.Servers where s.Status?.Serving != true select s.Name);
        _programs.Add(new LibraryProgram("p", _root, _random.Fork(), _checker, expectsFailures: false));

        // Without other transactions, a work never waits for its own read, and a failed call does not abort it.
        foreach (var step in (Step[])[Step.FailedChange, Step.Separate, Step.Service])
        {
            (Step, int) last = (step == Step.Service ? Step.Read : Step.Change, _random.Below(2));
            Start(isAlone: true, [[(Step.Read, 0)], [(step, 0)], [last]]);
            AwaitWorks();
        }

        Array.ForEach(_states, state => state.IsFaulty = true);
        for (var round = 0; round < 30; round++)
        {
            for (var works = _random.Between(1, 2); works > 0; works--)
            {
                Start(isAlone: false, [.. Enumerable.Range(0, _random.Pick([2, 3, 4])).Select(DrawSteps)]);
            }

            for (var others = _random.Below(3); others > 0; others--)
            {
                var state = _random.Pick(_states);
                _loop.After(_random.Between(0, 40 * Millisecond), () => state.ChangeAsync($"other{++_names}", null));
            }

            AwaitWorks();
        }

        var stored = _states.SelectMany(state => state.Committed).Where(name => name.StartsWith('w')).ToHashSet();
        Require(stored.IsSubsetOf(_committed), "a failed call has no effect", stored.Except(_committed));
        Require(_committed.IsSubsetOf(stored), "all calls that have returned commit", _committed.Except(stored));
        _runner.Run(Millisecond);
    }

    private void AwaitWorks() => _runner.Await("all works end", () => _programs[0].Pending(CallKind.Finite));

    /// <summary>Returns one step, or two concurrent ones. Most works begin with a read.</summary>
    private (Step, int)[] DrawSteps(int index)
    {
        Step[] usual = [Step.Read, Step.Change, Step.Change, Step.FailedChange, Step.FailedChange];
        var step = index == 0 && _random.Chance(0.7) ? Step.Read
            : _random.Pick(_random.Chance(0.8) ? usual : Enum.GetValues<Step>());
        var state = _random.Pick([0, 0, 0, 1, 2]);
        return step < Step.Separate && _random.Chance(0.15)
            ? [(step, state), (_random.Pick(usual), _random.Pick([state, 1]))]
            : [(step, state)];
    }

    private void Start(bool isAlone, (Step, int)[][] steps) =>
        _programs[0].Start("work", CallKind.Finite, _ => RunAsync(isAlone, steps), mayCancel: false);

    private async Task RunAsync(bool isAlone, (Step Step, int State)[][] steps)
    {
        await using var transaction = await _programs[0].Client.Transactions.BeginAsync();
        var work = new Work(transaction, isAlone);
        await new AmbientWork(transaction).RunAsync(async () =>
        {
            foreach (var concurrent in steps)
            {
                await Task.WhenAll(concurrent.Select(each => TryAsync(work, each.Step, _states[each.State])));
            }

            return true;
        });

        // The commit would wait for the release of a read on a real thread.
        while (Array.Exists(_states, state => state.AbortsEndAt > _loop.Now))
        {
            await ProgramContext.DelayAsync(10, default);
        }

        var stale = work.Reads.Where(read => read.State.Committed != read.Base).Select(read => read.Name).ToList();
        var outcome = transaction.IsEmpty ? null : await transaction.TryCommitAsync();
        _trace.Write(transaction.Id, $"ends with {outcome?.GetType().Name}");
        var hasCommitted = outcome is TransactionOutcome.Committed;
        Require(!isAlone || hasCommitted, "a work commits without conflicts", [$"{outcome}"]);
        if (hasCommitted)
        {
            _committed.UnionWith(work.Changes);
            _repeated += work.HasRepeated && work.Changes is not [] ? 1 : 0;
            var dirty = work.Seen.Except(work.Changes).ToList();
            Require(dirty is [], "a work that has read the change of a failed call aborts", dirty);
            Require(stale is [] || work.Changes is [], "a change rests on reads that are still valid", stale);
        }
    }

    private async Task TryAsync(Work work, Step step, LockedState state)
    {
        var name = $"{(step < Step.Separate ? "work" : "other")}{++_names}";
        _trace.Write(work.Transaction.Id, $"{name}: {step} of state {Array.IndexOf(_states, state)}");
        try
        {
            await RunStepAsync(work, step, state, name);
        }
        catch (Exception e) when (e is IOException or TimeoutException or InvalidOperationException)
        {
            _trace.Write(work.Transaction.Id, $"{name} fails: {e.Message}");
            Require(!work.IsAlone || e is IOException, "a work does not wait for its own read", [e.Message]);
        }
    }

    private static async Task RunStepAsync(Work work, Step step, LockedState state, string name)
    {
        if (step == Step.Separate)
        {
            // The manual exempts these reads from the check.
            work.Reads.RemoveAll(read => read.State == state);
            await work.Transaction.GrainCalls.Add(state.ChangeAsync(name, work.Transaction.Id));
        }
        else if (step == Step.Service)
        {
            await work.Transaction.ServiceCalls.Add(state.ChangeAsync(name, null));
        }
        else
        {
            await JoinAsync(work, step, state, name);
        }
    }

    private static async Task JoinAsync(Work work, Step step, LockedState state, string name)
    {
        var (isExclusive, change) = (step == Step.ExclusiveRead, step >= Step.Change ? name : null);
        (List<string> Seen, List<string> Base) result = ([], []);
        work.HasRepeated |= step == Step.FailedChange && work.Reads.Exists(read => read.State == state);
        await ClusterResource.TryJoin(Services, new JoiningCall(CallAsync, isExclusive))!;
        work.Seen.AddRange(result.Seen.Except(result.Base));
        work.Changes.AddRange(change is null ? [] : [change]);
        work.Reads.AddRange(change is null ? [(name, state, result.Base)] : []);

        async Task<bool> CallAsync()
        {
            result = await state.UseAsync(change, isExclusive, isReported: step != Step.LostChange);
            return step == Step.FailedChange ? throw new IOException("the grain refuses")
                : step == Step.LostChange ? throw new TimeoutException("the response is lost")
                : true;
        }
    }

    private void Require(bool holds, string property, IEnumerable<string> details) =>
        _checker.Require(holds, property, string.Join(", ", details));

    /// <summary>What the successful calls of a work have done.</summary>
    private sealed record Work(TransactionBuilder Transaction, bool IsAlone)
    {
        public List<(string Name, LockedState State, List<string> Base)> Reads { get; } = [];

        public List<string> Changes { get; } = [];

        /// <summary>The uncommitted changes that they have seen.</summary>
        public List<string> Seen { get; } = [];

        public bool HasRepeated { get; set; }
    }

    /// <summary>Only names transactions. The record decides them.</summary>
    private sealed class Agent : ITransactionAgent
    {
        public Task<TransactionInfo> StartTransaction(bool readOnly, TimeSpan timeout) =>
            Task.FromResult(new TransactionInfo(ProgramContext.Active!.Scheduler.NewId(), default, default));

        public Task<(TransactionalStatus Status, Exception? exception)> Resolve(TransactionInfo transactionInfo) =>
            Task.FromResult((TransactionalStatus.Ok, (Exception?)null));

        public Task Abort(TransactionInfo transactionInfo) => throw new NotSupportedException();
    }
}

using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Telemetry;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Simulation.Library;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Runs <see cref="Carts"/> under the faults of a pair. After a promotion the operator decides each caller in doubt by
/// its data. It names branches only if the command asks for them.
/// </summary>
internal sealed class PairCarts : IDisposable
{
    private const long Second = EventLoop.Second;

    private readonly PairSimulation _world;
    private readonly SimRandom _random;
    private readonly int _tree;
    private readonly List<ProgramProcess> _processes = [];
    private readonly ProgramProcess[] _running = new ProgramProcess[3];
    private readonly ProgramProcess _operator;
    private readonly RecoveryWorker _worker;
    private readonly Carts _carts;
    private EnlistedTransactionIds? _ids;

    public PairCarts(PairSimulation world, SimRandom random)
    {
        (_world, _random, _tree) = (world, random, random.Below(world.Trees.Count));
        _processes.Add(_operator = new ProgramProcess(_tree, world, random.Fork(), renewsSession: true));
        _worker = new RecoveryWorker(_operator.Client, _operator.Client.Time, NullLogger.Instance);
        _carts = new Carts(world.Loop, world.Trace, random.Fork(), IsReachable)
        {
            Instance = number => _running[number % _running.Length],
            IsFaulty = () => world.IsFaulty,
            Committing = AwaitDisasterAsync,

            // The library relies on the operator's statement that the replaced ensemble commits nothing.
            IsExcused = cart => cart.BeganAt < world.SplitUntil,
        };
    }

    /// <summary>Whether the callers begin carts.</summary>
    public bool IsWorking { get; set; } = true;

    /// <summary>The number of the operator's attempts to commit a caller with branches.</summary>
    public int Resolved { get; private set; }

    private bool MayHaveLost => (_world.Used & (Features.Promotion | Features.RestoredDisk | Features.Recovery)) != 0;

    private IEnumerable<(string Name, CartSession Session)> Prepared =>
        _carts.Databases.Values.SelectMany(database => database.Prepared);

    public void Start()
    {
        for (var i = 0; i < _running.Length; i++)
        {
            Start(i);
        }

        foreach (var (database, known) in _carts.Databases.Values.Select(each => (each, new HashSet<string>())))
        {
            Repeat(_operator, () => _worker.RecoverAsync(database, known, CancellationToken.None));
        }

        Repeat(_operator, DecideByHandAsync);
    }

    /// <inheritdoc cref="PairPrograms.FindUnfinished"/>
    public string? FindUnfinished() => Prepared.Where(each => !MayHaveLost || _ids?.Contains(each.Name[..36]) != false)
        .Select(each => $"{each.Name} of {each.Session.Cart.Name} is prepared").FirstOrDefault();

    /// <summary>Checks the clients of all processes, and the rows of all carts that have ended.</summary>
    public void Check()
    {
        _processes.ForEach(p => p.Check());
        _carts.All.Except(Prepared.Select(each => each.Session.Cart)).ToList().ForEach(cart => cart.CheckEnd());
    }

    /// <inheritdoc cref="PairPrograms.Dispose"/>
    public void Dispose() => ClientTelemetry.RecordUnfinished(_worker, null);

    private void Start(int index)
    {
        var process = _running[index] = new ProgramProcess(_tree, _world, _random.Fork(), renewsSession: true)
        {
            Died = () => Start(index),
        };
        _processes.Add(process);
        Repeat(process, () => FillAsync(process));
    }

    // The worst moment: some databases have the outcome, and the standby lacks the decision.
    private bool IsReachable() => !_world.Line.IsPartitioned || _random.Chance(0.25);

    private Task FillAsync(ProgramProcess process) => Task.WhenAll(
        Enumerable.Range(0, !IsWorking ? 0 : _world.Operator.IsDisasterNear ? 10 : 1)
            .Select(_ => _carts.RunAsync(process, isMild: false)));

    /// <summary>Lets many carts commit just when the line between the ensembles fails.</summary>
    private async Task AwaitDisasterAsync()
    {
        while (_world is { IsFaulty: true, Operator.IsDisasterNear: true })
        {
            await ProgramContext.DelayAsync(50, default);
        }
    }

    private void Repeat(ProgramProcess process, Func<Task> work) => process.Run(async () =>
    {
        while (true)
        {
            await ProgramContext.DelayAsync(100 + _random.Below(1_500), default);
            try
            {
                await work();
            }
            catch (Exception e) when (e is GrainKeeperException or IOException)
            {
                _world.Trace.Write("carts", $"{e.Message}");
            }
            catch (Exception e)
            {
                _world.Loop.After(0, () => throw new InvalidOperationException($"a program has failed: {e}", e));
            }
        }
    });

    private async Task DecideByHandAsync()
    {
        if (!MayHaveLost || _world.Loop.Now < _world.PromotedAt + (3 * Second) || !Prepared.Any())
        {
            return;
        }

        var store = _operator.Client.EnlistedTransactions;
        _ids = await store.ReadIdsAsync(CancellationToken.None);
        await foreach (var listed in store.ListAsync())
        {
            if (listed.State == EnlistedTransactionState.InDoubt && SessionsOf(listed.Id) is [var first, ..])
            {
                // A record that a worker has created again names no caller, so only its own rows decide it.
                var commits = (first.Cart.HasRows || first.Cart.Outcome == true)
                    && (listed.Record.Caller is not null || Counts(listed.Id));
                Resolved += commits && listed.Record.Caller is not null ? 1 : 0;
                await new PairDecisions(_world, _tree, _operator).DecideAsync(
                    new(listed.Record.Caller ?? listed.Id, commits ? Decision.Commit : Decision.Abort), Counts);
            }
        }
    }

    private bool Counts(string record) =>
        SessionsOf(record) is [_, ..] own && own.TrueForAll(each => each.Rows.TrueForAll(each.Cart.Counts));

    private List<CartSession> SessionsOf(string record) =>
        [.. _carts.Databases.Values.SelectMany(database => database.SessionsOf(record))];
}

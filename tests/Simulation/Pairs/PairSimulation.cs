using System.Text;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Clients;
using GrainKeeper.Simulation.Disk;
using GrainKeeper.Simulation.Migration;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// One run of two ensembles with the <see cref="Features"/> that its seed chooses. The first ensemble runs alone, and
/// may then get the second one as its standby. Clients write, hold locks, watch nodes and run transactions, while
/// servers, links and disks fail and an operator works. The run checks that acknowledged writes stay, except as a
/// promotion has announced; that a lock has one holder; that participants and callers agree; and that service resumes.
/// </summary>
/// <remarks>
/// <para>
/// Each tree of each ensemble has the checks of ZAB and a TreeModel. Its committed sequence may shrink only by a
/// restored copy, by the loss that a RecoveryPlan states, or when it copies the other ensemble. Only one ensemble may
/// acknowledge. A recovery must keep the longest readable history of a server that can lead. A promotion's loss bound
/// may be wrong by the difference of the standby's clocks. Outcomes may differ after a manual decision, a restore that
/// cuts a commit, or a promotion that has warned of inconsistent trees.
/// </para>
/// <para>
/// In every fifth seed with programs, services also call each other; another fifth of those with a pair runs carts.
/// Only two clients of each tree have all replies and events compared with the model, and the search for a linear order
/// does not run. Runs omit the combinations of features that servers refuse, but check the refusals during a migration.
/// </para>
/// </remarks>
internal sealed class PairSimulation
{
    private const long FaultyTime = 40 * EventLoop.Second;
    private const long HealingTime = 60 * EventLoop.Second;
    private const int Clients = 6;

    /// <summary>Half of the time after which a promotion expires, so that no wait ends because of that.</summary>
    private const long WaitLimit = 30 * EventLoop.Second;

    /// <summary>The time within which an ensemble without faults must serve after a promotion or a switch.</summary>
    private const long ServiceTime = 15 * EventLoop.Second;

    private static readonly PairDisaster[] _disasters =
    [
        PairDisaster.CutOff, PairDisaster.FalseStatement, PairDisaster.OlderBackup, PairDisaster.EarlyReturn,
        PairDisaster.BothLost, PairDisaster.UnseenCopy, PairDisaster.None, PairDisaster.None,
    ];

    private readonly Dictionary<long, Action<string?>> _commands = [];
    private readonly List<PairClient> _clients = [];
    private readonly List<PairWatcher> _watchers = [];
    private readonly List<PairLocker> _lockers = [];
    private readonly List<ModelClients> _modelled = [];
    private readonly HashSet<string> _saved = [];
    private readonly long _seed;
    private readonly PairOperator _operator;
    private readonly Features _features;
    private readonly int[] _faults;
    private readonly PairReconfigurer _reconfigurer;
    private readonly List<PairSession> _sessions = [];
    private IReadOnlyDictionary<string, byte[]> _migrated = new Dictionary<string, byte[]>();
    private PairPrograms? _programs;
    private PairServices? _services;
    private PairCarts? _carts;
    private long _tickets;
    private long _connections;

    private PairSimulation(long seed, Features required, Action<string>? listener)
    {
        Random = new SimRandom((ulong)seed);
        Trace = new Trace(Loop, listener);
        Line = new PairLine(Random.Fork(), this);

        // A run with a snapshot after every 30 transactions takes several times as long as the others.
        var snapshots = Random.Pick([30, 200, 200, 200, 1_000, 1_000, 1_000, 10_000, 10_000, 10_000]);

        // Consecutive seeds cycle through the disasters, so a few seeds cover all of them.
        var disaster = _disasters[(ulong)(seed - 1) % (ulong)_disasters.Length];
        (_seed, _features) = (seed, FeatureChoice.Make(Random, required));
        disaster = disaster is PairDisaster.OlderBackup or PairDisaster.UnseenCopy && !Has(Features.Trees)
            ? PairDisaster.None
            : disaster;
        snapshots = disaster == PairDisaster.UnseenCopy && Has(Features.Pair) ? Math.Min(snapshots, 200) : snapshots;
        _faults = [.. Enumerable.Range(0, 13).Where(kind => kind == 9 || Random.Chance(0.8))];
        Lease = disaster switch
        {
            PairDisaster.CutOff => 2_000,
            PairDisaster.FalseStatement => 0,
            _ => Has(Features.Lease) ? 2_000 : 0,
        };
        ClockDrift = Random.Pick([0, 0, 50_000]);
        Runs = [new(ClockDrift, () => Loop.Now <= SplitUntil), new(ClockDrift, () => Loop.Now <= SplitUntil)];
        var standbys = seed % 3 == 2 ? 1 : 3;
        var servers = Has(Features.Witness) ? Random.Pick([3, 5]) : 3;
        var spares = Has(Features.Reconfiguration) && !Has(Features.Witness) ? Random.Pick([0, 1, 1, 2]) : 0;
        Ensembles = [new("a", null, this, servers, snapshots, spares), new("b", null, this, standbys, snapshots)];
        Trees = !Has(Features.Trees) ? [Ensembles]
            : [Ensembles, [.. Ensembles.Select(e => new PairEnsemble(
                e.Name, e, this, e.List.Count, snapshots, e.Servers.Count - e.List.Count))]];
        KnownTrees = [.. Trees.Select(tree => new[] { tree[0] })];
        foreach (var tree in Trees)
        {
            (tree[0].Other, tree[1].Other) = (tree[1], tree[0]);
            tree[1].BeginHistory();
        }

        _operator = new PairOperator(this, Random.Fork(), Lease, disaster);
        Checker = new PairChecker(this);
        Transfers = new PairTransfers(this, Random.Fork());
        Recovery = new RecoveryOperator(this, Random.Fork());
        Disks = new PairDisks(this, Random.Fork());
        _reconfigurer = new PairReconfigurer(this, Random.Fork());
        TreeAdministrator = new TreeAdministrator(this, new SimRandom((ulong)seed));
        Used = _features & (Features.Trees | Features.Witness | Features.Migration | Features.ExplicitFounding);
        Trace.Write("all", $"{_features}; lease {Lease}, {disaster}, {servers} and {standbys} servers");
    }

    /// <summary>For each tree: what its checks must know about this run.</summary>
    public IReadOnlyList<CombinedRun> Runs { get; }

    /// <summary>The number of replies that were compared with the model of a tree.</summary>
    public int CheckedReplies => _modelled.Sum(m => m.Replies);

    /// <summary>Founds and recovers trees.</summary>
    public RecoveryOperator Recovery { get; }

    /// <summary>Replaces disks.</summary>
    public PairDisks Disks { get; }

    /// <summary>The features that have had an effect so far, for example a protocol that has committed.</summary>
    public Features Used { get; set; }

    /// <summary>The features that have met the migration while it was running.</summary>
    public Features MetMigration { get; private set; }

    /// <summary>Whether the pair was formed, and clients know the servers of both ensembles.</summary>
    public bool IsPaired => KnownTrees == Trees;

    /// <summary>For each tree: its replicas in the ensembles that clients know.</summary>
    public IReadOnlyList<IReadOnlyList<PairEnsemble>> KnownTrees { get; private set; }

    /// <summary>Virtual time.</summary>
    public EventLoop Loop { get; } = new();

    /// <summary>The configured lease in ms; 0 for none.</summary>
    public int Lease { get; }

    /// <summary>Whether the operator has replaced a standby's data, which the standby saves first.</summary>
    public bool IsReplacing { get; set; }

    /// <summary>The random numbers.</summary>
    public SimRandom Random { get; }

    /// <summary>The trace.</summary>
    public Trace Trace { get; }

    /// <summary>The link between the ensembles.</summary>
    public PairLine Line { get; }

    /// <summary>Virtual time until which messages within an ensemble are lost, duplicated and reordered.</summary>
    public long MessageFaultsUntil { get; private set; }

    /// <summary>Checks each step.</summary>
    public PairChecker Checker { get; }

    /// <summary>The maximum error of the servers' monotonic clocks, in millionths.</summary>
    public int ClockDrift { get; }

    /// <summary>For each tree: its replicas in both ensembles.</summary>
    public IReadOnlyList<IReadOnlyList<PairEnsemble>> Trees { get; }

    /// <summary>Both ensembles, with their replicas of the root tree.</summary>
    public IReadOnlyList<PairEnsemble> Ensembles { get; }

    /// <summary>Virtual time of the last promotion or restore. Both may lose changes, and so end sessions.</summary>
    public long PromotedAt { get; set; }

    /// <summary>Virtual time until which nothing fails, because an operator's command is checked.</summary>
    public long CalmUntil { get; set; }

    /// <summary>Virtual time of the last check that <see cref="ExpectService"/> has scheduled.</summary>
    public long ServiceCheckAt { get; private set; }

    /// <summary>Virtual time until which both ensembles may serve, because the operator has made a false statement.</summary>
    public long SplitUntil { get; set; }

    /// <summary>Virtual time after which nothing fails.</summary>
    public long EndsAt { get; set; }

    /// <summary>Whether the time of faults has not ended yet.</summary>
    public bool IsFaulty { get; private set; } = true;

    /// <summary>The number of acknowledged writes.</summary>
    public int Acknowledged => _clients.Sum(c => c.Acknowledged.Count);

    /// <summary>What the operator has done.</summary>
    public PairOperator Operator => _operator;

    /// <summary>The transactions that the servers coordinate.</summary>
    public PairTransfers Transfers { get; }

    /// <summary>The number of commits that programs have coordinated and seen.</summary>
    public int ProgramCommits => _programs?.Committed ?? 0;

    /// <summary>The number of branches that called services have committed.</summary>
    public int BranchCommits => _services?.Committed ?? 0;

    /// <inheritdoc cref="PairServices.GrainCommits"/>
    public int BranchGrainCommits => _services?.GrainCommits ?? 0;

    /// <inheritdoc cref="PairCarts.Resolved"/>
    public int ResolvedCarts => _carts?.Resolved ?? 0;

    /// <summary>How often clients have had a lock.</summary>
    public int Locks => _lockers.Sum(l => l.Acquired);

    /// <summary>The number of acknowledged writes that promotions have lost.</summary>
    public int Lost { get; private set; }

    /// <summary>Creates trees without replicas, which would block a switch or a change of servers.</summary>
    internal TreeAdministrator TreeAdministrator { get; }

    /// <summary>Runs a seed.</summary>
    /// <returns>What happened, and the failure or null.</returns>
    public static (PairSimulation Run, Exception? Failure) Run(
        long seed, Features required, Action<string>? listener = null)
    {
        var run = new PairSimulation(seed, required, listener);
        try
        {
            run.Run();
            run._programs?.Check();
            run._services?.Check();
            run._carts?.Check();
            return (run, null);
        }
        catch (Exception e)
        {
            foreach (var server in run.Trees.SelectMany(t => t).SelectMany(t => t.Servers))
            {
                run.Trace.Write(server.Name, $"{server.Describe()}");
            }

            return (run, e);
        }
        finally
        {
            run._programs?.Dispose();
            run._services?.Dispose();
            run._carts?.Dispose();
        }
    }

    /// <summary>Whether the seed has chosen a feature.</summary>
    public bool Has(Features feature) => (_features & feature) != 0;

    /// <summary>Runs until a condition holds, and fails if that takes too long.</summary>
    public void Await(string property, Func<bool> holds, long limit = WaitLimit)
    {
        for (var deadline = Loop.Now + limit; !holds(); RunUntil(Loop.Now + (EventLoop.Second / 10)))
        {
            if (Loop.Now > deadline)
            {
                var leaders = KnownTrees.SelectMany(t => t).Select(e => $"{e.Leader?.Name}: {e.Leader?.Describe()}");
                throw new PropertyViolatedException(property, string.Join(" | ", leaders));
            }
        }
    }

    /// <summary>Registers a handler for the answer to a command.</summary>
    /// <returns>The ticket.</returns>
    public long Expect(Action<string?> completed)
    {
        _commands.Add(++_tickets, completed);
        return _tickets;
    }

    /// <summary>A command is complete.</summary>
    public void Completed(ReplicaEffect.StandbyCommandCompleted completed)
    {
        if (_commands.Remove(completed.Ticket, out var handler))
        {
            handler(completed.Problem);
        }
    }

    /// <summary>Returns a new connection number.</summary>
    public ConnectionId NextConnection() => new(++_connections);

    /// <summary>Records that a replaced ensemble has saved a node that the promoted ensemble lacks.</summary>
    public void Saved(string path, long value) => _saved.Add($"{path} = {value}");

    /// <summary>Returns the index of an ensemble in <see cref="Ensembles"/>, and in each of <see cref="Trees"/>.</summary>
    public int IndexOf(PairEnsemble ensemble) => Ensembles[0] == ensemble ? 0 : 1;

    /// <summary>Injects a fault within the next 400 ms, so that it hits a switch or a promotion in progress.</summary>
    public void Disturb() => Loop.After(Random.Between(0, 400 * EventLoop.Millisecond), () =>
    {
        if (!MayFail)
        {
            return;
        }

        var tree = Random.Pick(Random.Pick(Trees));
        var duration = Random.Between(100 * EventLoop.Millisecond, 7 * EventLoop.Second);
        switch (Random.Below(6))
        {
            case 0 or 1:
                Line.Stall(tree, duration);
                break;
            case 2:
                tree.Leader?.Post(new ReplicaInput.Zab(new ZabInput.StepDown("a fault")));
                break;
            case 3:
                Restart((tree.Leader ?? Random.Pick(tree.Servers)).Process, duration);
                break;
            default:
                FailNow(tree.Servers[0].Process.Home);
                break;
        }
    });

    /// <summary>Called before a server executes an effect after which a crash is worth testing. Sometimes crashes the server within a few milliseconds.</summary>
    public void AtStep(PairServer server)
    {
        if (MayFail && Random.Chance(0.04))
        {
            var process = server.Process;
            Loop.After(Random.Between(0, 5 * EventLoop.Millisecond), () => Restart(process, Random.Between(50 * EventLoop.Millisecond, 5 * EventLoop.Second)));
        }
    }

    /// <summary>
    /// Checks that no other client assumes that it holds the lock. Called when a client has acquired the lock, or has confirmed the
    /// session with which it holds it.
    /// </summary>
    public void CheckLocks(PairLocker holder)
    {
        foreach (var other in _lockers.Where(l => l != holder && l.Tree == holder.Tree && l.BelievesToHold))
        {
            if (Loop.Now > SplitUntil && PromotedAt < other.LastReceivedAt && PromotedAt < holder.LastReceivedAt)
            {
                throw new PropertyViolatedException("one client holds a lock", $"two clients assume that they hold the lock of tree {holder.Tree}; one received its last reply {(Loop.Now - other.LastReceivedAt) / EventLoop.Millisecond} ms ago");
            }
        }
    }

    /// <summary>Ends a server's process, and starts it again.</summary>
    public void Restart(PairServer server, long after)
    {
        server.Crash();
        if (Has(Features.DamagedFiles) && MayFail && !server.IsWitness && Random.Chance(0.3))
        {
            FileFaults.DamageRedundant(Random.Pick(server.Replicas).Disk.Image, Random);
        }

        Loop.After(after, server.Start);
    }

    private void Run()
    {
        StartServers();
        StartClients();
        Fail();
        var isPlanned = Has(Features.Pair) && !Has(Features.Witness);
        var isShort = isPlanned && !Has(Features.Reconfiguration) && Random.Chance(0.5);
        RunUntil(Loop.Now + (isShort ? EventLoop.Second : FaultyTime / 4));
        var maintenance = new PairMaintenance(this, Random.Fork());
        if (Has(Features.RestoredDisk))
        {
            Settle();
            Disks.Restore();
        }
        else if (Has(Features.Recovery))
        {
            Settle();
            Disks.DamageMajority(sparesRoot: Has(Features.Trees) && _seed % 4 == 0);
        }
        else if (Has(Features.ExplicitFounding) && Has(Features.EmptiedDisk))
        {
            Settle();
            Disks.MountLate();
        }

        if (Has(Features.TrialDisk) && Ensembles[0].List.Count >= 3)
        {
            Settle();
            new TrialDisk(this, Random.Fork()).Run();
        }

        if (Has(Features.Pair))
        {
            Settle();
            FormPair(maintenance);
        }

        if (!IsPaired)
        {
            PairOperator.StopAll(Ensembles[1]);
        }

        (CalmUntil, EndsAt, _reconfigurer.IsWorking) = (0, Loop.Now + FaultyTime, true);
        while (Loop.Now < EndsAt)
        {
            // A disaster postpones the end.
            RunUntil(EndsAt);
        }

        (IsFaulty, _operator.IsWorking, _reconfigurer.IsWorking) = (false, false, false);
        Heal();
        Judge();
        if (IsPaired)
        {
            maintenance.Finish(_seed);
        }
        else if (Has(Features.Witness))
        {
            LoseSite();
        }
    }

    private void StartServers()
    {
        if (Has(Features.Migration))
        {
            (var disks, _migrated, MetMigration) = MigrationSimulation.Run(_seed);
            foreach (var (server, disk) in Ensembles[0].Servers.Zip(disks))
            {
                server.Image.Restore(disk);
            }

            var state = Runs[0].Inherited = new ReplicaState();
            DiskImageRecovery.Load(disks.MaxBy(d => (d.CurrentEpoch, d.Last))!, state.BeginRestore, state.Replay);
            Ensembles[0].Checks.Broadcast.Inherit(state.LastApplied);
        }

        foreach (var server in Ensembles.SelectMany(e => e.Servers))
        {
            Loop.After(Random.Between(0, 200 * EventLoop.Millisecond), server.Start);
        }

        Poll();
        Disks.AlignEpochs();
        if (Has(Features.ExplicitFounding))
        {
            RunUntil(EventLoop.Second);
            Ensembles.Skip(Has(Features.Migration) ? 1 : 0).ToList().ForEach(Recovery.Found);
        }

        // With two voters, one that needs a copy leaves no quorum. Only the operator can end that.
        if (Has(Features.Recovery)
            || (Has(Features.Reconfiguration) && Has(Features.ExplicitFounding | Features.DamagedFiles)))
        {
            Recovery.Watch();
        }

        Await("new ensembles serve", () => Trees.All(t => t.All(e => e.IsHealthy)));
        RunUntil(Loop.Now + (EventLoop.Second / 10));
        Disks.CopyForeignDisk();
    }

    private void StartClients()
    {
        for (var i = 0; i < Clients; i++)
        {
            _clients.Add(new PairClient(i, i % Trees.Count, this, Random.Fork()));
        }

        for (var tree = 0; tree < Trees.Count; tree++)
        {
            _modelled.Add(new ModelClients(tree, this, Random.Fork()));
            _modelled[tree].Start();
            _watchers.Add(new PairWatcher(tree, this, Random.Fork()));
            _lockers.Add(new PairLocker(2 * tree, tree, this, Random.Fork()));
            _lockers.Add(new PairLocker((2 * tree) + 1, tree, this, Random.Fork()));
        }

        _programs = Has(Features.Programs) ? new PairPrograms(this, Random.Fork(), _seed % 4 == 3) : null;
        _services = Has(Features.Programs) && _seed % 5 == 2 ? new PairServices(this, Random.Fork()) : null;
        _carts = Has(Features.Programs) && Has(Features.Pair) && _seed % 5 == 1
            ? new PairCarts(this, Random.Fork())
            : null;
        _sessions.AddRange([.. _clients, .. _watchers, .. _lockers]);
        _sessions.AddRange(Has(Features.Reconfiguration) ? [_reconfigurer] : []);
        _sessions.AddRange(Has(Features.Reconfiguration | Features.Pair) ? [] : [TreeAdministrator]);
        _sessions.ForEach(s => s.Start());
        _programs?.Start();
        _services?.Start();
        _carts?.Start();
        Transfers.Work();
        CalmUntil = Loop.Now + EventLoop.Second;
    }

    /// <summary>Pauses the faults, and waits until all servers of the first ensemble work. Clients continue.</summary>
    private void Settle()
    {
        (CalmUntil, _reconfigurer.IsWorking) = (long.MaxValue, false);
        Await(
            "service resumes after faults",
            () => !Disks.IsBusy && !_reconfigurer.IsPending && Ensembles[0].HasOriginalList
                && KnownTrees.All(t => t[0].IsHealthy),
            HealingTime);
    }

    private void FormPair(PairMaintenance maintenance)
    {
        if (!maintenance.Form())
        {
            return;
        }

        // Clients learn of the second ensemble only now, because sessions that were opened there would be lost.
        Await("a standby stops serving", () => Trees.All(t => t[1].Servers.All(s => s.Status?.Serving == false)));
        KnownTrees = Trees;
        Used |= Features.Pair | (Lease > 0 ? Features.Lease : Features.None);
        RunUntil(Loop.Now + Random.Between(0, 3 * EventLoop.Second));
        _operator.Start();
    }

    /// <summary>Loses one of the two sites beside the witness while transactions are being decided.</summary>
    private void LoseSite()
    {
        for (var i = 0; i < 8; i++)
        {
            Transfers.Begin(CommitProtocol.PaxosCommit);
            RunUntil(Loop.Now + (2 * EventLoop.Millisecond));
        }

        foreach (var server in Ensembles[0].Servers.Take(Ensembles[0].Servers.Count / 2))
        {
            server.Hold();
        }

        RunUntil(Loop.Now + EventLoop.Second);
        Await(
            "locks do not outlive the loss of a site",
            () => KnownTrees.All(t => t[0].AcknowledgingLeader is not null) && Transfers.FindUnfinished() is null);
    }

    /// <summary>Whether a fault may be injected now.</summary>
    public bool MayFail => IsFaulty && Loop.Now > CalmUntil && !_operator.IsDisasterDue;

    /// <summary>Runs all events up to a virtual time.</summary>
    public void RunUntil(long time)
    {
        while (Loop.RunNext(time))
        {
            // Each event is checked when it happens.
        }
    }

    /// <summary>Makes all servers do their periodic work.</summary>
    private void Poll()
    {
        foreach (var server in Ensembles.SelectMany(e => e.Servers))
        {
            server.Poll();
        }

        Loop.After(200 * EventLoop.Millisecond, Poll);
    }

    private void Fail()
    {
        if (!IsFaulty)
        {
            return;
        }

        if (MayFail)
        {
            var compared = Random.Pick(Random.Pick(KnownTrees));
            compared.CompareState(compared.Leader);
            Random.Pick(_modelled).Disturb();
            var ensemble = Random.Pick(KnownTrees[0]);
            if (!Random.Chance(0.4) || !Disks.TryFail(ensemble))
            {
                FailNow(ensemble);
            }
        }

        Loop.After(Random.Between(500 * EventLoop.Millisecond, (IsPaired ? 8 : 5) * EventLoop.Second), Fail);
    }

    private void FailNow(PairEnsemble ensemble)
    {
        switch (Random.Pick(_faults))
        {
            case 0:
                Line.IsPartitioned = true;
                Loop.After(
                    Random.Between(100 * EventLoop.Millisecond, 8 * EventLoop.Second),
                    () => Line.IsPartitioned = Loop.Now < SplitUntil && Line.IsPartitioned);
                break;
            case 1:
                Random.Pick(ensemble.Servers)
                    .Isolate(Random.Between(100 * EventLoop.Millisecond, 5 * EventLoop.Second));
                break;
            case 6 or 7 when Random.Pick(Trees)[IndexOf(ensemble)].Leader is { } leader:
                leader.Process.Isolate(Random.Between(EventLoop.Second, 5 * EventLoop.Second));
                break;
            case 2:
                var outage = Random.Between(EventLoop.Second, 8 * EventLoop.Second);
                foreach (var server in ensemble.Servers)
                {
                    Restart(server, outage + Random.Between(0, 4 * EventLoop.Second));
                }

                break;
            case 3:
                Random.Pick(ensemble.Servers).Suspend(Random.Between(100 * EventLoop.Millisecond, 15 * EventLoop.Second));
                break;
            case 4 when Random.Below(3) == 0:
                var duration = Random.Between(5 * EventLoop.Second, 25 * EventLoop.Second);
                foreach (var server in ensemble.Servers)
                {
                    server.Suspend(duration + Random.Between(0, EventLoop.Second));
                }

                break;
            case 5:
                Random.Pick(ensemble.Servers).SetClock(Random.Between(-3_000L, 3_000L));
                break;
            case 10:
                MessageFaultsUntil = Loop.Now + Random.Between(0, 2 * EventLoop.Second);
                break;
            case 11 or 12:
                var disk = Random.Pick(Random.Pick(ensemble.Servers).Replicas).Disk;
                (disk.Fails, disk.Slowness) = (Random.Chance(0.5), 50);
                Loop.After(EventLoop.Second / (disk.Fails ? 5 : 1), () => (disk.Fails, disk.Slowness) = (false, 1));
                break;
            default:
                Restart(Random.Pick(ensemble.Servers), Random.Between(50 * EventLoop.Millisecond, 5 * EventLoop.Second));
                break;
        }
    }

    /// <summary>Checks later that an ensemble serves in all trees. Until then nothing fails.</summary>
    public void ExpectService(PairEnsemble ensemble, string after)
    {
        ServiceCheckAt = Loop.Now + ServiceTime;
        CalmUntil = Math.Max(CalmUntil, ServiceCheckAt);
        var starts = ensemble.Servers.Sum(s => s.Incarnation);
        Loop.After(ServiceTime, () =>
        {
            if (ensemble.Servers.Any(s => s.IsStopped) || ensemble.Servers.Sum(s => s.Incarnation) != starts)
            {
                // A fault that was injected earlier has stopped or restarted a server, so the check does not apply.
                return;
            }

            var index = IndexOf(ensemble);
            if (Trees.FirstOrDefault(t => t[index].AcknowledgingLeader is null) is { } tree)
            {
                throw new PropertyViolatedException($"an ensemble serves after {after}", $"{string.Join(" | ", tree[index].Servers.Select(s => $"{s.Name}: {s.Status?.Role} {s.Status?.Phase} {s.Status?.Standby}"))}");
            }
        });
    }

    private void Heal()
    {
        Line.IsPartitioned = false;
        Trees.SelectMany(t => t).ToList().ForEach(e => e.Network.Heal());
        _modelled.ForEach(m => m.Finish());

        // Suspensions and outages that have begun last at most this long.
        var repairedAt = Loop.Now + (26 * EventLoop.Second);
        Await("faults end", () => Loop.Now >= repairedAt
            || KnownTrees.All(t => t.All(e => e.IsHealthy) && t.Any(e => e.AcknowledgingLeader is not null)));
        foreach (var server in KnownTrees[0].SelectMany(e => e.Servers))
        {
            server.Start();
        }

        var deadline = repairedAt + HealingTime;
        RunUntil(Loop.Now + (15 * EventLoop.Second));
        _modelled.ForEach(m => m.Leave());
        var before = _clients.ConvertAll(c => c.Acknowledged.Count);
        RunUntil(Loop.Now + (10 * EventLoop.Second));
        for (var i = 0; i < _clients.Count; i++)
        {
            if (_clients[i].Acknowledged.Count == before[i])
            {
                throw new PropertyViolatedException("clients can write after healing", $"client {i} of tree {_clients[i].Tree} cannot: {_clients[i].Describe()}; {WhatIsMissing()}");
            }
        }

        _sessions.ForEach(c => c.IsWorking = false);
        _programs?.IsWorking = false;
        _services?.IsWorking = false;
        _carts?.IsWorking = false;
        Transfers.IsWorking = false;
        RunUntil(Loop.Now + (7 * EventLoop.Second));
        while (WhatIsMissing() is { } missing)
        {
            if (Loop.Now > deadline)
            {
                throw new PropertyViolatedException("progress after healing", missing);
            }

            RunUntil(Loop.Now + (100 * EventLoop.Millisecond));
        }
    }

    private string? WhatIsMissing()
    {
        foreach (var tree in KnownTrees)
        {
            var active = tree.Where(e => e.AcknowledgingLeader is not null).ToList();
            if (active.Count != 1)
            {
                return $"{active.Count} ensembles serve: {string.Join(" | ", tree.Select(e => $"{e.Name}: {e.Leader?.Status!.Standby}"))}";
            }

            var last = active[0].Leader!.Status!.LastCommitted;
            foreach (var server in tree.SelectMany(e => e.Servers))
            {
                if (server.Status is not { Phase: ZabPhase.Broadcast } status || status.LastApplied != last)
                {
                    return $"{server.Name} has not everything up to {last}: {server.Status}";
                }
            }
        }

        return Transfers.FindUnfinished() ?? _programs?.FindUnfinished() ?? _services?.FindUnfinished()
            ?? _carts?.FindUnfinished()
            ?? (_modelled.Exists(m => m.HasSession()) ? "an abandoned session has not expired" : null);
    }

    private void Judge()
    {
        for (var i = 0; i < Trees.Count; i++)
        {
            KnownTrees[i].SelectMany(e => e.FullServers).ToList().ForEach(s => s.Home.CompareState(s));
            var states = KnownTrees[i].SelectMany(e => e.FullServers).Select(NodesOf).ToList();
            if (states.Exists(s => s.Count != states[0].Count || !s.All(states[0].Contains)))
            {
                throw new PropertyViolatedException("equal states", "servers have different nodes after the same transaction");
            }

            if (_watchers[i].Value != states[0].GetValueOrDefault(PairWatcher.Path, -1))
            {
                throw new PropertyViolatedException("watches miss no change", $"the client of tree {i} has read {_watchers[i].Value}, but there is {states[0].GetValueOrDefault(PairWatcher.Path, -1)}");
            }

            foreach (var node in _clients.Where(c => c.Tree == i).SelectMany(c => c.Acknowledged).Where(n => states[0].GetValueOrDefault(n.Path, -1) != n.Value))
            {
                JudgeLost(i, node, states[0].TryGetValue(node.Path, out var other) ? $"there is {other}" : "the node is missing");
            }
        }

        Transfers.Judge([.. KnownTrees.Select(t => NodesOf(t[0].Servers[0]))]);
        foreach (var (path, data) in _migrated)
        {
            if (KnownTrees[0].SelectMany(e => e.Servers).Any(s => s.Read(path)?.SequenceEqual(data) != true))
            {
                throw new PropertyViolatedException("migrated nodes survive", $"{path} is missing or has changed");
            }
        }
    }

    private void JudgeLost(int tree, AcknowledgedNode node, string found)
    {
        if (Disks.HasLost(tree, node))
        {
            return;
        }

        if (tree == 1 && _operator.Destroyed is { } destroyed && node.By == destroyed.Ensemble && node.Zxid > destroyed.After)
        {
            return;
        }

        var promotion = _operator.FindPromotion(node);
        if (promotion is null || node.At <= promotion.CompleteUntil)
        {
            throw new PropertyViolatedException("acknowledged writes survive", $"{node} of tree {tree} is lost, {found}; promotions: {string.Join("; ", _operator.Promotions)}");
        }

        if (!_saved.Contains($"{node.Path} = {node.Value}"))
        {
            throw new PropertyViolatedException("what only the replaced ensemble has is saved", $"{node} of tree {tree} is in no tree and in no file, {found}; promotions: {string.Join("; ", _operator.Promotions)}");
        }

        Lost++;
    }

    private static Dictionary<string, long> NodesOf(PairServer server)
    {
        var found = new Dictionary<string, long>();
        foreach (var child in server.State!.Tree.Root.Children)
        {
            found.Add(Encoding.UTF8.GetString(child.Path), Frames.Value(child.Data));
        }

        return found;
    }
}

using System.Text;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Standby;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// One run of a pair: an active ensemble and its standby, with two trees each. Clients write, hold locks and watch nodes, while servers and links
/// fail and an operator switches and promotes. The run checks that the two ensembles can never acknowledge writes at the same time, that a planned
/// switch loses no acknowledged write, that a promotion loses at most what was announced, that a command does what it reports, and that clients keep
/// their sessions, locks and watches.
/// </summary>
public sealed class PairSimulation
{
    private const long FaultyTime = 60 * EventLoop.Second;
    private const long HealingTime = 60 * EventLoop.Second;
    private const int Clients = 8;

    /// <summary>The time within which an ensemble without faults must serve after a promotion or a switch.</summary>
    private const long ServiceTime = 15 * EventLoop.Second;

    private static readonly PairDisaster[] _disasters =
        [PairDisaster.CutOff, PairDisaster.FalseStatement, PairDisaster.OlderBackup, PairDisaster.EarlyReturn, PairDisaster.BothLost, PairDisaster.None, PairDisaster.None, PairDisaster.None];

    private readonly Dictionary<long, Action<string?>> _commands = [];
    private readonly List<PairClient> _clients = [];
    private readonly List<PairWatcher> _watchers = [];
    private readonly List<PairLocker> _lockers = [];
    private readonly HashSet<string> _saved = [];
    private readonly long _seed;
    private readonly PairOperator _operator;
    private long _tickets;
    private long _connections;

    private PairSimulation(long seed, Action<string>? listener)
    {
        Random = new SimRandom((ulong)seed);
        Trace = new Trace(Loop, listener);
        Network = new PairNetwork(Loop, Random.Fork(), this);
        var snapshots = Random.Pick([30, 200, 10_000]);

        // Consecutive seeds cycle through the disasters, so a few seeds cover all of them.
        var disaster = _disasters[(ulong)(seed - 1) % (ulong)_disasters.Length];
        _seed = seed;
        Lease = disaster switch
        {
            PairDisaster.CutOff => 2_000,
            PairDisaster.FalseStatement => 0,
            _ => Random.Pick([0, 0, 2_000]),
        };
        ClockDrift = Random.Pick([0, 0, 50_000]);
        var standbys = seed % 3 == 2 ? 1 : 3;
        Ensembles = [new PairEnsemble("a", null, this, 3, snapshots), new PairEnsemble("b", null, this, standbys, snapshots)];
        Trees = [Ensembles, [new PairEnsemble("a", Ensembles[0], this, 3, snapshots), new PairEnsemble("b", Ensembles[1], this, standbys, snapshots)]];
        foreach (var tree in Trees)
        {
            (tree[0].Other, tree[1].Other) = (tree[1], tree[0]);
        }

        _operator = new PairOperator(this, Random.Fork(), Lease, disaster);
        Checker = new PairChecker(this);
        Transfers = new PairTransfers(this, Random.Fork());
    }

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

    /// <summary>The network.</summary>
    public PairNetwork Network { get; }

    /// <summary>Checks each step.</summary>
    public PairChecker Checker { get; }

    /// <summary>The maximum error of the servers' monotonic clocks, in millionths.</summary>
    public int ClockDrift { get; }

    /// <summary>For each tree: its replicas in both ensembles.</summary>
    public IReadOnlyList<IReadOnlyList<PairEnsemble>> Trees { get; }

    /// <summary>Both ensembles, with their replicas of the root tree.</summary>
    public IReadOnlyList<PairEnsemble> Ensembles { get; }

    /// <summary>Virtual time of the last promotion. A promotion may lose changes, so sessions may end because of it.</summary>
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

    /// <summary>Transactions over both trees.</summary>
    public PairTransfers Transfers { get; }

    /// <summary>How often clients have had a lock.</summary>
    public int Locks => _lockers.Sum(l => l.Acquired);

    /// <summary>The number of acknowledged writes that promotions have lost.</summary>
    public int Lost { get; private set; }

    /// <summary>Runs a seed.</summary>
    /// <returns>What happened, and the failure or null.</returns>
    public static (PairSimulation Run, Exception? Failure) Run(long seed, Action<string>? listener = null)
    {
        var run = new PairSimulation(seed, listener);
        try
        {
            run.Run();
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
                Network.Stall(tree, duration);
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
        Loop.After(after, server.Start);
    }

    private void Run()
    {
        foreach (var server in Ensembles.SelectMany(e => e.Servers))
        {
            Loop.After(Random.Between(0, 200 * EventLoop.Millisecond), server.Start);
        }

        RunUntil(2 * EventLoop.Second);
        while (Loop.Now < 10 * EventLoop.Second && Ensembles.Any(e => e.Leader is null))
        {
            RunUntil(Loop.Now + (EventLoop.Second / 2));
        }

        for (var i = 0; i < Clients; i++)
        {
            _clients.Add(new PairClient(i, i % Trees.Count, this, Random.Fork()));
        }

        for (var tree = 0; tree < Trees.Count; tree++)
        {
            _watchers.Add(new PairWatcher(tree, this, Random.Fork()));
            _lockers.AddRange([new PairLocker(2 * tree, tree, this, Random.Fork()), new PairLocker((2 * tree) + 1, tree, this, Random.Fork())]);
        }

        var maintenance = new PairMaintenance(this, Random.Fork());
        maintenance.Follow(Ensembles[1]);
        UpdateRootTrees();

        // Clients start only when the second ensemble has stopped serving, because sessions opened there would be lost.
        do
        {
            RunUntil(Loop.Now + (EventLoop.Second / 2));
        }
        while (Loop.Now < 10 * EventLoop.Second && Trees.Any(t => t[1].Servers.Any(s => s.Status?.Serving != false)));
        AllSessions.ForEach(c => c.Start());
        Transfers.Work();
        RunUntil(Loop.Now + (5 * EventLoop.Second));
        EndsAt = Loop.Now + FaultyTime;
        Loop.After(Random.Between(0, 3 * EventLoop.Second), Fail);
        Loop.After(Random.Between(0, 3 * EventLoop.Second), _operator.Work);
        while (Loop.Now < EndsAt)
        {
            // A disaster postpones the end.
            RunUntil(EndsAt);
        }

        (IsFaulty, _operator.IsWorking) = (false, false);
        Heal();
        Judge();
        JudgeTransfers();
        maintenance.Finish(_seed);
    }

    private bool MayFail => IsFaulty && Loop.Now > CalmUntil && !_operator.IsDisasterDue;

    private List<PairSession> AllSessions => [.. _clients, .. _watchers, .. _lockers];

    /// <summary>Runs all events up to a virtual time.</summary>
    public void RunUntil(long time)
    {
        while (Loop.RunNext(time))
        {
            // Each event is checked when it happens.
        }
    }

    /// <summary>Periodically reports the state of the second tree to the leader of each root tree, as the real servers do.</summary>
    private void UpdateRootTrees()
    {
        for (var i = 0; i < Ensembles.Count; i++)
        {
            var (root, leader) = (Ensembles[i].Leader, Trees[1][i].Leader);
            root?.Command(new StandbyCommand.SetTreesCopied(leader?.Status!.Standby?.IsCaughtUp == true), _ => { });
            if (leader?.ClosedForSwitch is { } number)
            {
                Reopen(root, leader, number);
            }
        }

        Loop.After(200 * EventLoop.Millisecond, UpdateRootTrees);
    }

    private static void Reopen(PairServer? root, PairServer leader, long number) => root?.Command(new StandbyCommand.ConfirmFailed(number), problem =>
    {
        if (problem is null)
        {
            leader.Command(new StandbyCommand.Reopen(number), _ => { });
        }
    });

    private void Fail()
    {
        if (!IsFaulty)
        {
            return;
        }

        if (MayFail)
        {
            FailNow(Random.Pick(Ensembles));
        }

        Loop.After(Random.Between(500 * EventLoop.Millisecond, 8 * EventLoop.Second), Fail);
    }

    private void FailNow(PairEnsemble ensemble)
    {
        switch (Random.Below(10))
        {
            case 0:
                Network.IsPartitioned = true;
                Loop.After(Random.Between(100 * EventLoop.Millisecond, 8 * EventLoop.Second), () => Network.IsPartitioned = Loop.Now < SplitUntil && Network.IsPartitioned);
                break;
            case 1:
                Network.Isolate(Random.Pick(ensemble.Servers), Random.Between(100 * EventLoop.Millisecond, 5 * EventLoop.Second));
                break;
            case 6 or 7 when Random.Pick(Trees)[IndexOf(ensemble)].Leader is { } leader:
                Network.Isolate(leader.Process, Random.Between(EventLoop.Second, 5 * EventLoop.Second));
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
        Network.IsPartitioned = false;
        Network.Heal();
        RunUntil(Loop.Now + (26 * EventLoop.Second));
        foreach (var server in Ensembles.SelectMany(e => e.Servers))
        {
            server.Start();
        }

        var deadline = Loop.Now + HealingTime;
        RunUntil(Loop.Now + (15 * EventLoop.Second));
        var before = _clients.ConvertAll(c => c.Acknowledged.Count);
        RunUntil(Loop.Now + (10 * EventLoop.Second));
        for (var i = 0; i < _clients.Count; i++)
        {
            if (_clients[i].Acknowledged.Count == before[i])
            {
                throw new PropertyViolatedException("clients can write after healing", $"client {i} of tree {_clients[i].Tree} cannot: {_clients[i].Describe()}; {WhatIsMissing()}");
            }
        }

        AllSessions.ForEach(c => c.IsWorking = false);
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
        foreach (var tree in Trees)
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

        return Transfers.FindUnfinished();
    }

    private void Judge()
    {
        for (var i = 0; i < Trees.Count; i++)
        {
            var states = Trees[i].SelectMany(e => e.Servers).Select(NodesOf).ToList();
            if (states.Exists(s => s.Count != states[0].Count || s.Except(states[0]).Any()))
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
    }

    /// <summary>Checks that each transaction over both trees was applied in both or in neither.</summary>
    private void JudgeTransfers()
    {
        var trees = Trees.Select(t => NodesOf(t[0].Servers[0]).Keys.Where(p => p.StartsWith(PairTransfers.Prefix, StringComparison.Ordinal)).ToHashSet()).ToList();
        if (_operator.Destroyed is null && !_operator.AcceptsInconsistency && !trees[0].SetEquals(trees[1]))
        {
            trees[0].SymmetricExceptWith(trees[1]);
            throw new PropertyViolatedException("transactions over several trees are atomic", $"only one tree has {string.Join(", ", trees[0])}; promotions: {string.Join("; ", _operator.Promotions)}");
        }
    }

    private void JudgeLost(int tree, AcknowledgedNode node, string found)
    {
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

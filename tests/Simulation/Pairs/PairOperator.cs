using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Standby.Procedures;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// Simulates the operator of a pair, who performs planned switches, and promotes the standby when the active ensemble is lost. Before some promotions the
/// operator makes a statement: a confirmation that the active ensemble is stopped. Some runs also contain a <see cref="PairDisaster"/>.
/// </summary>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
/// <param name="lease">The lease of the pair in ms; 0 for none.</param>
/// <param name="disaster">The disaster of this run.</param>
internal sealed class PairOperator(PairSimulation world, SimRandom random, int lease, PairDisaster disaster)
{
    private const long Second = EventLoop.Second;

    private readonly List<Promotion> _promotions = [];
    private long _disasterAt = long.MaxValue;
    private bool _inDisaster;
    private bool _hasSwitchedSlowly;
    private long _busyUntil;

    /// <summary>Whether the disaster is due. It then begins as soon as both ensembles are healthy, and no other fault is injected while it waits.</summary>
    public bool IsDisasterDue => disaster != PairDisaster.None && Disasters == 0 && Loop.Now >= _disasterAt;

    /// <summary>Whether the disaster is due, or will be within two seconds.</summary>
    public bool IsDisasterNear =>
        disaster != PairDisaster.None && Disasters == 0 && Loop.Now >= _disasterAt - (2 * Second);

    /// <summary>Whether the operator still starts new commands.</summary>
    public bool IsWorking { get; set; } = true;

    /// <summary>The accepted promotions.</summary>
    public IReadOnlyList<Promotion> Promotions => _promotions;

    /// <summary>The number of completed planned switches.</summary>
    public int Switches { get; private set; }

    /// <summary>Whether it has promoted a standby although transactions over several trees might be half done.</summary>
    public bool AcceptsInconsistency { get; private set; }

    /// <summary>The number of disasters of several steps.</summary>
    public int Disasters { get; private set; }

    private EventLoop Loop => world.Loop;

    /// <summary>Starts to work on a pair that was just formed.</summary>
    public void Start()
    {
        _disasterAt = Loop.Now + random.Between(0, 20 * Second);
        Loop.After(random.Between(0, 3 * Second), Work);
        AcceptWaitingTrees();
    }

    /// <summary>Whether a promotion may have lost records of a transaction, by the bound that it announced.</summary>
    public bool MayHaveLost(CheckedTransaction transaction) => _promotions.Exists(p =>
        transaction.BeganAt / EventLoop.Millisecond <= p.At + (p.IsFalse ? 30_000 : 0)
        && (transaction.Outcome != Decision.Commit || transaction.DecidedAt / EventLoop.Millisecond > p.CompleteUntil)
        && p.TookEffect(world));

    /// <summary>Follows the advice of a tree that has failed its check after a promotion.</summary>
    private void AcceptWaitingTrees()
    {
        Loop.After(2 * Second, AcceptWaitingTrees);
        foreach (var tree in world.Trees.Skip(1).SelectMany(t => t))
        {
            if (tree.Leader is { Status.Standby.Problem: var problem, Process.Home: var home }
                && problem.EndsWith(MixedHistories.Remedy, StringComparison.Ordinal))
            {
                AcceptsInconsistency = true;
                new PairProcedureHost(world, home, new PromoteProcedure(1, true) { AcceptsMixedHistories = true })
                {
                    Before = (step, proceed) =>
                    {
                        if (step is not PairStep.Read { Side: PairSide.Other })
                        {
                            proceed();
                        }
                    },
                }.Start();
            }
        }
    }

    /// <summary>Starts the next command unless one is in progress, and schedules itself again.</summary>
    private void Work()
    {
        if (!IsWorking)
        {
            return;
        }

        if (Loop.Now >= _busyUntil && !_inDisaster && Loop.Now >= world.CalmUntil)
        {
            Act();
        }

        Loop.After(random.Between(200 * EventLoop.Millisecond, 5 * Second), Work);
    }

    /// <summary>Returns the promotion that explains the loss of a write: the first one that replaced the acknowledging ensemble after the acknowledgement.</summary>
    /// <param name="node">The write.</param>
    public Promotion? FindPromotion(AcknowledgedNode node) => _promotions
        .Where(p => p.Replaced == node.By && node.At <= p.At + (p.IsFalse ? 30_000 : 0) && p.TookEffect(world))
        .MinBy(p => p.At);

    private void Act()
    {
        var active = world.Ensembles.FirstOrDefault(e => e.Leader is { IsAwake: true, Status.Serving: true });
        if (IsDisasterDue)
        {
            if (disaster == PairDisaster.FalseStatement && active is { Servers.Count: 1, Leader: { } single })
            {
                // Switches first, so that the ensemble with one server is the standby that gets promoted. Then only its leader can reveal the promotion.
                Switch(single);
            }
            else if (active is not null && IsReady(active) && !_hasSwitchedSlowly)
            {
                // No other fault is injected while a disaster is due, so this switch reaches its decision.
                _hasSwitchedSlowly = true;
                SwitchSlowly(active);
            }
            else if (active is not null && IsReady(active))
            {
                Disasters++;
                Action<PairEnsemble> begin = disaster switch
                {
                    PairDisaster.CutOff => CutOff,
                    PairDisaster.FalseStatement => StateFalsely,
                    PairDisaster.OlderBackup => RestoreBackup,
                    PairDisaster.EarlyReturn => ReturnEarly,
                    PairDisaster.UnseenCopy => LoseAfterCopy,
                    _ => LoseBothInTurn,
                };
                begin(active);
            }

            return;
        }

        var dead = world.Ensembles.FirstOrDefault(e => e.Servers.All(s => s.IsStopped)) ?? (lease > 0 && random.Below(8) == 0 ? active : null);
        if (dead is not null)
        {
            Promote(dead.Other, dead);
        }
        else if (active is not null && IsReady(active) && random.Below(4) == 0)
        {
            SwitchSlowly(active);
        }
        else if (active?.Leader is { } leader)
        {
            Switch(leader);
        }
    }

    /// <summary>Whether both ensembles work, and the standby has everything.</summary>
    private bool IsReady(PairEnsemble active) => !world.Line.IsPartitioned
        && world.Trees.All(t => t.All(e => e.IsHealthy))
        && active.Leader?.Status!.Standby is { Record: { IsComplete: true, AwaitsReturn: false } }
        && world.Trees.All(t => t[world.IndexOf(active.Other)].Leader?.Status!.Standby is { IsCaughtUp: true });

    /// <summary>
    /// Starts a switch while the standby's root tree is behind. While the switch waits for the root tree, the second tree, which is
    /// already closed, gets a new leader.
    /// </summary>
    private void SwitchSlowly(PairEnsemble active)
    {
        _busyUntil = Loop.Now + Second;
        world.Line.Stall(active.Other, random.Between(Second, 2 * Second));
        Loop.After(Second / 4, () =>
        {
            if (active.Leader is { IsAwake: true } leader)
            {
                Switch(leader, isSlow: true);
            }
        });
    }

    private void Switch(PairServer leader, bool isSlow = false)
    {
        _busyUntil = Loop.Now + (8 * Second);
        var isCalm = !isSlow && IsReady(leader.Home) && random.Below(3) == 0;
        if (!isCalm && !isSlow)
        {
            world.Disturb();
        }

        world.CalmUntil = isCalm ? Loop.Now + (9 * Second) : world.CalmUntil;
        var number = random.Between(1, long.MaxValue - 1);
        world.Trace.Write("op", $"switches from {leader.Name}");
        world.Checker.Hold = new PairHold(leader.Home.Name, leader.Status!.CurrentEpoch, Loop.Now);
        var procedure = TreesProcedure.Switch(number, TreesProcedureHost.OtherTrees(leader));
        new TreesProcedureHost(world, leader, procedure) { Before = Before, Decided = Decided }.Start();

        void Decided(string? problem)
        {
            world.Checker.Hold = null;
            world.Trace.Write("op", $"the switch has ended: {problem ?? "done"}");
            Switches += problem is null ? 1 : 0;
            world.Used |= problem is null ? Features.Switch : Features.None;
            _busyUntil = 0;
            if (isCalm && problem?.Contains("or not", StringComparison.Ordinal) != true)
            {
                world.ExpectService(problem is null ? leader.Home.Other : leader.Home, problem is null ? "a switch" : "a failed switch");
            }
        }

        void Before(TreesStep step, Action proceed)
        {
            if (step is not TreesStep.Send || leader.OtherTree is not { } tree)
            {
                proceed();
                return;
            }

            if (isSlow)
            {
                tree.Home.Leader?.Post(new ReplicaInput.Zab(new ZabInput.StepDown("a fault")));
            }

            // The answer of the closed tree's leader may be slow.
            Loop.After(random.Below(3) == 0 ? random.Between(0, 2 * Second) : 0, proceed);
        }
    }

    /// <summary>
    /// Promotes a standby. First requests a ticket from each of its servers. Then either waits until all leases have expired, or states that the other ensemble
    /// is stopped. Unless <paramref name="isFalse"/> is set, the promotion is abandoned if that statement would be false.
    /// </summary>
    /// <param name="standby">The standby.</param>
    /// <param name="dead">The other ensemble.</param>
    /// <param name="isFalse">Whether the operator makes the statement although the other ensemble is running.</param>
    /// <param name="needsWord">Whether the operator makes the statement even if the pair has a lease, as after the loss of both ensembles.</param>
    /// <param name="stated">Is called after the statement, and returns the time until the servers receive the command.</param>
    private void Promote(PairEnsemble standby, PairEnsemble dead, bool isFalse = false, bool needsWord = false, Func<long>? stated = null)
    {
        _busyUntil = Loop.Now + (8 * Second);
        var isBlind = _inDisaster ? disaster == PairDisaster.UnseenCopy : random.Chance(0.3);
        var procedure = new PromoteProcedure(random.Between(1, long.MaxValue - 1), isStated: needsWord)
        {
            // After an older backup, only a promotion brings the service back.
            AcceptsMixedHistories = !isBlind && (random.Chance(0.5) || (_inDisaster && Destroyed is not null)),
        };
        var until = standby.Leader?.Status!.Standby is { Record.IsActive: false } ? world.Trees.Min(t => t[world.IndexOf(standby)].Leader?.CompleteUntil ?? 0) : 0;
        var (isWarned, isCalm, sent, accepted) = (IsWarned(), false, 0, 0);
        new PairProcedureHost(world, standby, procedure)
        {
            ReachesOther = false, Before = Before, Accepted = Accepted,
            MissesMixedTrees = isBlind,
        }.Start();

        void Before(PairStep step, Action proceed)
        {
            if (step is PairStep.Confirm)
            {
                Loop.After(random.Between(10 * EventLoop.Millisecond, 2 * Second), () => Confirm(proceed));
            }
            else if (step is PairStep.Send { Command: StandbyCommand.Promote } && ++sent == 1)
            {
                // As the manual advises, the operator never accepts a fuzzy tree. No promise holds for one.
                if (procedure.AcceptsMixedHistories && standby.Servers.SelectMany(s => s.Replicas).Any(r =>
                    r.Status?.Standby?.Inconsistency.Contains(MixedHistories.Fuzzy, StringComparison.Ordinal) == true))
                {
                    return;
                }

                isWarned |= IsWarned();
                isCalm = world.Trees.All(t => t[world.IndexOf(standby)].IsHealthy)
                    && (_inDisaster || random.Chance(0.5));
                if (!isCalm)
                {
                    world.Disturb();
                }

                proceed();
            }
            else if (_inDisaster || !random.Chance(0.02))
            {
                proceed();
            }
        }

        void Confirm(Action proceed)
        {
            if (procedure.LeaseWait is not null || isFalse || dead.Servers.All(s => s.IsStopped))
            {
                // The administrator's statement is true now. The stopped servers may start at any later time.
                var isSlow = !_inDisaster && random.Below(4) == 0;
                Loop.After(stated?.Invoke() ?? (isSlow ? random.Between(0, 3 * Second) : 0), proceed);
            }
        }

        bool IsWarned()
        {
            // A restart makes a server forget that a tree was copied as a whole. It also forgets the loss bound, so an unknown bound causes a warning. A
            // warning disables the check of atomicity, so it counts here only if the recorded history shows that the trees really may be inconsistent.
            var trees = world.Trees.Select(t => t[world.IndexOf(standby)]).ToList();
            return until < trees.Max(t => t.Servers.Max(s => s.InconsistentUntil ?? 0)) || (until == 0 && trees.Min(t => t.History.CompleteUntil) < trees.Max(t => t.History.InconsistentUntil));
        }

        void Accepted(PairStep.Send send)
        {
            if (send.Command is not StandbyCommand.Promote { Generation: var generation })
            {
                return;
            }

            if (++accepted == 1)
            {
                _promotions.Add(new Promotion(dead.Name, generation, until, Loop.Now / EventLoop.Millisecond, isFalse));
                AcceptsInconsistency |= isWarned && procedure.AcceptsMixedHistories && world.Has(Features.Trees);
                world.Used |= Features.Promotion;
            }

            world.PromotedAt = Loop.Now;
            if (accepted == standby.Servers.Count && isCalm
                && (procedure.AcceptsMixedHistories || !standby.Servers.Any(s => s.RootState.HasCopyMark)))
            {
                world.ExpectService(standby, "a promotion");
            }
        }
    }

    /// <summary>
    /// The link between the ensembles fails while the active ensemble has clients. The operator promotes the standby after the leases
    /// have expired, without a statement.
    /// </summary>
    private void CutOff(PairEnsemble active)
    {
        Begin(22 * Second);
        world.Line.IsPartitioned = true;
        Loop.After(Second / 10, () => Promote(active.Other, active));
        Loop.After(random.Between(8 * Second, 15 * Second), () => world.Line.IsPartitioned = false);
        Loop.After(22 * Second, End);
    }

    /// <summary>
    /// The operator's statement is true, but the stopped ensemble starts again before the standby receives the command. Either the promotion or the return of
    /// the stopped ensemble may succeed, but not both.
    /// </summary>
    private void ReturnEarly(PairEnsemble active)
    {
        Begin(22 * Second);
        StopAll(active);
        Loop.After(Second / 2, () => Promote(active.Other, active, needsWord: true, stated: () =>
        {
            StartAll(active);
            return random.Between(0, 3 * Second);
        }));
        Loop.After(4 * Second, () => StartAll(active));
        Loop.After(22 * Second, End);
    }

    /// <summary>
    /// The active ensemble is lost, and the second one is promoted. Then the second one is lost, and the first one is restarted and promoted,
    /// without any contact between the two.
    /// </summary>
    private void LoseBothInTurn(PairEnsemble first)
    {
        var second = first.Other;
        world.Trace.Write("op", $"{first.Name} is lost, then {second.Name}");
        Begin(45 * Second);
        StopAll(first);
        var pause = random.Between(18 * Second, 20 * Second);
        Loop.After(Second / 2, () => Promote(second, first, needsWord: true));
        Loop.After(pause, () =>
        {
            StopAll(second);
            StartAll(first);
        });
        Loop.After(pause + (4 * Second), () => Promote(first, second, needsWord: true));
        Loop.After(pause + (21 * Second), () => StartAll(second));
        Loop.After(pause + (23 * Second), End);
    }

    /// <summary>
    /// One tree of a lagging standby gets a full copy, and then the active ensemble is lost. The command does not see
    /// that copy, so only the servers can refuse the promotion.
    /// </summary>
    private void LoseAfterCopy(PairEnsemble active)
    {
        Begin(50 * Second);
        var copied = random.Pick(world.Trees);
        foreach (var tree in world.Trees)
        {
            world.Line.Stall(tree[world.IndexOf(active.Other)], (tree == copied ? 25 : 32) * Second);
        }

        // A new leader keeps no log for the standby.
        Loop.After(Second, () => copied[world.IndexOf(active)].Leader
            ?.Post(new ReplicaInput.Zab(new ZabInput.StepDown("a fault"))));
        Loop.After(random.Between(26 * Second, 30 * Second), () => StopAll(active));
        Loop.After(30 * Second, () => Promote(active.Other, active, needsWord: true));
        Loop.After(48 * Second, () => StartAll(active));
        Loop.After(50 * Second, End);
    }

    /// <summary>All servers of the active ensemble get an older backup of one tree. They must not serve it, and the operator promotes the other ensemble.</summary>
    private void RestoreBackup(PairEnsemble active)
    {
        var tree = world.Trees[1];
        Begin(40 * Second);
        StopAll(active);
        var servers = tree[world.IndexOf(active)].Servers;
        var standby = tree[world.IndexOf(active.Other)];
        var oldest = servers.Max(s => s.BackupRange.Oldest);
        var last = servers.Min(s => s.BackupRange.Last);
        var had = standby.Leader?.Status!.LastCommitted ?? Zxid.Zero;
        var backup = new Zxid(Math.Min(last.Value, had.Value) - random.Between(1, 20));
        if (backup <= oldest || backup.Epoch != last.Epoch || backup.Counter == 0 || backup >= had)
        {
            Loop.After(Second, () => StartAll(active));
            Loop.After(3 * Second, End);
            return;
        }

        foreach (var server in servers)
        {
            server.Restore(backup);
        }

        standby.Other.Checks.Broadcast.DeclareLoss(backup);
        Destroyed = (active.Name, had);
        world.Used |= Features.RestoredDisk;
        Loop.After(Second, () => StartAll(active));
        ReplaceRestored(active, had, attempts: 5);
    }

    /// <summary>
    /// Stops the restored ensemble, and promotes the other one. If that is refused, because the stop has interrupted a
    /// full copy, the operator lets the copy finish, and tries again.
    /// </summary>
    private void ReplaceRestored(PairEnsemble restored, Zxid had, int attempts)
    {
        var before = _promotions.Count;
        Loop.After(9 * Second, () =>
        {
            if (world.Trees[1][world.IndexOf(restored)].AcknowledgingLeader is { } leader)
            {
                throw new PropertyViolatedException(
                    "an older backup is not served",
                    $"{leader.Name} serves after its restore, but the other ensemble has everything up to {had}");
            }

            StopAll(restored);
        });
        Loop.After(10 * Second, () => Promote(restored.Other, restored, needsWord: true));
        Loop.After(28 * Second, () => StartAll(restored));
        Loop.After(30 * Second, () =>
        {
            if (_promotions.Count > before || attempts == 1)
            {
                End();
                return;
            }

            Begin(40 * Second);
            ReplaceRestored(restored, had, attempts - 1);
        });
    }

    /// <summary>The operator promotes the standby although the active ensemble still serves clients. Both serve until they have contact.</summary>
    private void StateFalsely(PairEnsemble active)
    {
        Begin(40 * Second);
        world.SplitUntil = Loop.Now + (35 * Second);
        world.Line.IsPartitioned = true;
        Promote(active.Other, active, isFalse: true);
        Loop.After(18 * Second, () => world.Line.IsPartitioned = false);
        Loop.After(35 * Second, () =>
        {
            world.PromotedAt = Loop.Now;
            End();
        });
    }

    /// <summary>
    /// After the restore of an older backup: the restored ensemble, and the standby's last transaction in the second tree. Later writes to that tree are lost,
    /// because the disks were replaced before the standby had copied them.
    /// </summary>
    public (string Ensemble, Zxid After)? Destroyed { get; private set; }

    private void Begin(long duration)
    {
        _inDisaster = true;
        world.CalmUntil = Loop.Now + duration;
        world.EndsAt = Math.Max(world.EndsAt, world.CalmUntil + (15 * Second));
    }

    private void End()
    {
        _inDisaster = false;
        world.CalmUntil = Math.Max(Loop.Now, world.ServiceCheckAt);
    }

    /// <summary>Ends the processes of an ensemble.</summary>
    public static void StopAll(PairEnsemble ensemble)
    {
        foreach (var server in ensemble.Servers)
        {
            server.Crash();
        }
    }

    /// <summary>Starts the processes of an ensemble.</summary>
    public static void StartAll(PairEnsemble ensemble)
    {
        foreach (var server in ensemble.Servers)
        {
            server.Start();
        }
    }
}

/// <summary>A failure of several steps, during which nothing else fails.</summary>
public enum PairDisaster
{
    /// <summary>The run has only random faults.</summary>
    None,

    /// <summary>The link between the ensembles fails, and the standby is promoted after the leases have expired.</summary>
    CutOff,

    /// <summary>The standby is promoted although the active ensemble serves.</summary>
    FalseStatement,

    /// <summary>One tree of the active ensemble is restored from an older backup.</summary>
    OlderBackup,

    /// <summary>The lost ensemble returns between the operator's statement and the promotion.</summary>
    EarlyReturn,

    /// <summary>Both ensembles are lost and promoted in turn.</summary>
    BothLost,

    /// <summary>The standby is promoted after a full copy of one tree, which the command does not notice.</summary>
    UnseenCopy,
}

/// <summary>A promotion that at least one server has accepted.</summary>
/// <param name="Replaced">The replaced ensemble.</param>
/// <param name="Generation">The generation that it begins.</param>
/// <param name="CompleteUntil">The announced bound: everything acknowledged before this time, in ms, is kept. 0 if it was unknown.</param>
/// <param name="At">The time of the command, in ms.</param>
/// <param name="IsFalse">Whether the replaced ensemble continued to serve.</param>
internal sealed record Promotion(string Replaced, int Generation, long CompleteUntil, long At, bool IsFalse)
{
    /// <summary>Whether the promotion is part of the history of a tree in the end.</summary>
    public bool TookEffect(PairSimulation world) =>
        world.Trees.Any(t => t[0].Servers[0].State!.Standby?.Forks.Any(f => f.Generation == Generation) == true);
}

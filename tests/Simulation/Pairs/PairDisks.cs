using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Damages servers' disks, or replaces them by empty ones, a foreign one, or an older copy.</summary>
/// <param name="world">The simulation.</param>
/// <param name="random">Random numbers.</param>
internal sealed class PairDisks(PairSimulation world, SimRandom random)
{
    private const long Second = EventLoop.Second;

    /// <summary>Only one server of an ensemble loses disks, so a majority of the acceptors keeps its logs.</summary>
    private readonly int _victim = random.Below(2);

    private ServerData? _foreign;
    private (long CopiedAt, long At, Zxid[] Last)? _restored;

    /// <summary>When the root tree has reached the epochs of a tree that was recovered alone; otherwise 0.</summary>
    public long AlignedAt { get; private set; }

    /// <summary>Whether a fault of several steps is in progress.</summary>
    public bool IsBusy { get; private set; }

    /// <summary>Whether old disks may have outvoted a recovered server, which then stops too.</summary>
    public bool HasOldMajority { get; private set; }

    /// <summary>Whether the restored copy is a plain one, whose trees are not of exactly the same moment.</summary>
    public bool HasTornCopy { get; private set; }

    /// <summary>Whether a write was acknowledged after the restored copy was made, and before the restore.</summary>
    public bool HasLost(int tree, AcknowledgedNode node) =>
        _restored is { } restored && node.At * EventLoop.Millisecond <= restored.At && node.Zxid > restored.Last[tree];

    /// <summary>Whether the restored copy may lack records of a transaction.</summary>
    public bool MayHaveLost(CheckedTransaction transaction) => _restored is { } restored
        && transaction.BeganAt <= (transaction.Outcome is null ? Math.Max(restored.At, AlignedAt) : restored.At)
        && (transaction.Outcome != Decision.Commit || transaction.DecidedAt > restored.CopiedAt - (Second / 10));

    /// <summary>Copies a disk of the second ensemble, while that has its own history.</summary>
    public void CopyForeignDisk() => _foreign = world.Ensembles[1].Servers[0].Data;

    /// <summary>Replaces the disk of a server, if the run includes that and the other servers have the data.</summary>
    public bool TryFail(PairEnsemble ensemble)
    {
        if (IsBusy || ensemble.Servers.Count == 1 || !MayLose(ensemble.Servers[_victim]))
        {
            return false;
        }

        var victim = ensemble.Servers[_victim];
        if (world.Has(Features.ForeignDisk) && ensemble == world.Ensembles[0] && random.Chance(0.5))
        {
            InsertForeign(victim);
            return true;
        }

        if (!world.Has(Features.EmptiedDisk | Features.DamagedFiles))
        {
            return false;
        }

        Action<PairServer> empty = world.Has(Features.Witness) || random.Chance(0.5) ? Empty : EmptyAfterWrites;
        empty(victim);
        return true;
    }

    /// <summary>Copies a server, lets clients continue, and restores the copy as the manual describes.</summary>
    public void Restore()
    {
        var ensemble = world.Ensembles[0];
        var source = ensemble.Servers[random.Below(2)];
        HasTornCopy = random.Chance(0.5);
        var (copy, copiedAt) = (HasTornCopy ? source.Data : CopyAtOneMoment(source), world.Loop.Now);
        world.RunUntil(world.Loop.Now + random.Between(0, 3 * Second));
        world.Trace.Write("op", $"restores {source.Name} to {copy.Trees[0].Last}");
        var lost = ensemble.Servers[_victim].Data;
        var majority = ensemble.Servers.Take(ensemble.List.Count).Where(s => s != source)
            .Select(s => (s, s.Image.Copy())).ToList();
        foreach (var server in ensemble.Servers)
        {
            server.Hold();
            server.Empty();
        }

        source.Data = copy;

        // The last replies of the lost history are still in transit.
        world.PromotedAt = world.Loop.Now + EventLoop.Millisecond;
        _restored = (copiedAt, world.PromotedAt, [.. copy.Trees.Select(t => t.Last)]);
        world.Used |= Features.RestoredDisk;
        world.RunUntil(world.PromotedAt + EventLoop.Millisecond);
        foreach (var replica in source.Replicas)
        {
            replica.Home.Checks.Broadcast.DeclareLoss(replica.Image.Last);
        }

        source.Release();
        foreach (var server in ensemble.Servers.Where(s => s != source).Take(ensemble.List.Count / 2))
        {
            server.Release();
        }

        world.Await("a restored server waits for the others", () => source.Status!.LeadershipObstacle is not null);
        foreach (var server in ensemble.Servers)
        {
            server.Release();
        }

        world.Recovery.Recover(ensemble);
        world.Await("a restored ensemble serves", () => world.KnownTrees.All(t => t[0].IsHealthy));
        AwaitCommonEpoch();
        Return(ensemble.Servers[_victim], lost);
        RestartWithOldMajority(source, majority);
    }

    /// <summary>A majority starts without its volumes, and gets them later. Nothing may serve or be lost.</summary>
    public void MountLate()
    {
        var ensemble = world.Ensembles[0];
        var late = StopAll(ensemble).Skip(random.Below(2)).Select(s => (Server: s, s.Data)).ToList();
        late.ForEach(l => l.Server.Empty());
        if (!world.Has(Features.ExplicitFounding))
        {
            // An empty majority that reaches no data founds an ensemble.
            ensemble.Servers.Except(late.Select(l => l.Server)).ToList().ForEach(s => s.Release());
            world.RunUntil(world.Loop.Now + EventLoop.Second);
        }

        StartInAnyOrder(ensemble);
        world.RunUntil(world.Loop.Now + (2 * Second));
        foreach (var (server, data) in late)
        {
            server.Hold();
            server.Data = data;
        }

        StartInAnyOrder(ensemble);
    }

    /// <summary>Damages the files of a majority, or of all servers. The operator recovers each tree.</summary>
    public void DamageMajority(bool sparesRoot)
    {
        var ensemble = world.Ensembles[0];
        ensemble.Servers[random.Below(2)].Hold();
        world.RunUntil(world.Loop.Now + random.Between(0, Second));
        var damaged = StopAll(ensemble)
            .Where((s, i) => i > 0 || s.Id.Value > ensemble.List.Count || random.Chance(0.3));
        damaged.SelectMany(s => s.Replicas.Skip(sparesRoot ? 1 : 0)).ToList().ForEach(r => r.Damage(random));
        (HasTornCopy, world.PromotedAt) = (true, long.MaxValue);
        var (lostSince, kept) = (world.Loop.Now, Array.ConvertAll([.. world.Trees], _ => new Zxid(long.MaxValue)));
        _restored = (0, world.Loop.Now + EventLoop.Millisecond, kept);
        world.RunUntil(world.Loop.Now + (2 * EventLoop.Millisecond));
        StartInAnyOrder(ensemble);
        world.Recovery.Recover(ensemble, (tree, plan) =>
        {
            var (index, broadcast) = (tree == ensemble ? 0 : 1, tree.Checks.Broadcast);
            RequireBestCopy(tree, plan);
            if (plan.MayLoseWrites)
            {
                kept[index] = plan.Source.LastZxid;
                lostSince = broadcast.Sequence.Where(c => c.Txn.Zxid > kept[index]).Select(c => c.Time)
                    .Append(lostSince).Min();
                broadcast.DeclareLoss(kept[index]);
            }
        });
        (_restored, world.PromotedAt) = ((lostSince, _restored.Value.At, kept), _restored.Value.At);
        AwaitCommonEpoch();
    }

    /// <summary>Does the hosts' part of <see cref="EpochAlignment"/>, from now on.</summary>
    public void AlignEpochs()
    {
        foreach (var server in world.Ensembles.SelectMany(e => e.Servers).Where(s => s.IsAwake))
        {
            var highest = server.Replicas.Max(r => r.Status?.CommonEpoch) ?? default;
            foreach (var replica in server.Replicas)
            {
                if (EpochAlignment.Check(replica.Status, highest) is { } input)
                {
                    replica.Post(input);
                }
            }
        }

        world.Loop.After(Second / 2, AlignEpochs);
    }

    private static void RequireBestCopy(PairEnsemble tree, RecoveryPlan plan)
    {
        if (plan.Replicas.FirstOrDefault(r => r.LastZxid > plan.Source.LastZxid && tree.Configuration.CanLead(r.Server)
            && tree.Checks.Broadcast.IsCommitted(r.LastZxid)) is { } better)
        {
            throw new PropertyViolatedException("a recovery keeps the best copy", $"{plan.Source}, not {better}");
        }
    }

    /// <summary>Until all trees have its epoch, a recovered tree takes new transactions for possibly lost.</summary>
    private void AwaitCommonEpoch()
    {
        if (!AreAligned())
        {
            world.Await("epochs are aligned", () => world.Trees.All(t => t[0].IsHealthy) && AreAligned());
            AlignedAt = world.Loop.Now;
        }

        bool AreAligned() => world.Trees.Min(t => t[0].Servers.Max(s => s.Status?.CurrentEpoch))
            >= world.Trees.Max(t => t[0].Servers.Max(s => s.Image.Loss.Epoch));
    }

    /// <summary>A lost machine takes the place of its replacement. It must not vote as it is.</summary>
    private void Return(PairServer server, ServerData lost)
    {
        world.RunUntil(world.Loop.Now + (Second / 2));
        if (!MayLose(server) || lost.Trees.Any(t => t.HistoryId == default)
            || !server.Replicas.All(r => r.Home.FullServers.All(s => s.Image.Loss.IsFinal)))
        {
            return;
        }

        server.Hold();
        server.Return(lost);
        server.Release();
        world.Await("a lost server stops", () => server.Summary.Condition == ReplicaCondition.Foreign);
        world.Recovery.Recover(server.Home);
        world.Await("a lost server joins", () => world.KnownTrees.All(t => t[0].IsHealthy));
        if (server.Replicas.FirstOrDefault(r => r.HasOtherDisk) is { } kept)
        {
            throw new PropertyViolatedException("a lost server sets its files aside", $"{kept.Name} has kept them");
        }
    }

    /// <summary>All servers restart, and all but one have their root trees from before the recovery again.</summary>
    private void RestartWithOldMajority(PairServer recovered, List<(PairServer Server, DiskImage Disk)> old)
    {
        const string Property = "a recovery stops older data after a restart";
        if (!recovered.Image.Loss.IsFinal || old.Exists(o => o.Disk.HistoryId == default || o.Disk.Last == Zxid.Zero))
        {
            return;
        }

        StopAll(recovered.Home);
        HasOldMajority = true;
        recovered.Release();
        world.Await(Property, () => recovered.IsAwake);
        foreach (var (server, disk) in old)
        {
            server.Mount(disk);
            server.Release();
        }

        world.Await(Property, () => old.TrueForAll(o => o.Server.Summary.Condition == ReplicaCondition.Foreign));
        StopAll(recovered.Home).ForEach(s => s.Unmount());
        StartInAnyOrder(recovered.Home);
        world.Await("the recovered disks serve again", () => world.KnownTrees.All(t => t[0].IsHealthy));
        HasOldMajority = false;
    }

    /// <returns>The servers in a random order.</returns>
    private List<PairServer> StopAll(PairEnsemble ensemble)
    {
        var servers = ensemble.Servers.OrderBy(_ => random.Below(1_000)).ToList();
        servers.ForEach(s => s.Hold());
        return servers;
    }

    private void StartInAnyOrder(PairEnsemble ensemble)
    {
        foreach (var server in ensemble.Servers)
        {
            world.Loop.After(random.Between(0, Second), server.Release);
        }

        world.RunUntil(world.Loop.Now + Second);
    }

    /// <summary>The result of <c>gk copy-data</c>: all that any server has logged now, and no acceptor's log.</summary>
    private static ServerData CopyAtOneMoment(PairServer source) => source.Data with
    {
        Trees = [.. source.Replicas.Select(r => r.Home.FullServers.Select(s => s.Image).MaxBy(i => i.Last)!.Copy())],
        Votes = [],
        Horizon = AcceptorHorizon.Unknown,
    };

    private bool MayLose(PairServer victim)
    {
        // A witness may have dropped what only the leader has, so the disk of such a leader must stay.
        var isSpare = !world.Has(Features.Witness)
            || victim.Replicas.All(r => r.Home.IsHealthy && r.Home.AcknowledgingLeader is { } leader && leader != r);
        var hasVoters = !world.Has(Features.Witness) || victim.Home.HasOriginalList;
        return isSpare && hasVoters && victim.Replicas.All(replica => replica.Home.Servers.All(s => s == replica
            || (s.Image.Lost is null && s.Image.HistoryId != default && s.Image.CurrentEpoch != Epoch.None)));
    }

    private void Empty(PairServer victim)
    {
        victim.Crash();
        if (world.Has(Features.DamagedFiles) && (!world.Has(Features.EmptiedDisk) || random.Chance(0.5)))
        {
            random.Pick(victim.Replicas).Damage(random);
            world.Used |= Features.DamagedFiles;
            if (random.Chance(0.3))
            {
                (victim.Acceptor.Log, victim.Acceptor.Horizon) = ([], AcceptorHorizon.Unknown);
            }
        }
        else
        {
            victim.Empty();
            world.Used |= Features.EmptiedDisk;
        }

        world.Loop.After(random.Between(0, Second), victim.Start);
    }

    /// <summary>Two of three servers acknowledge writes. Then one loses its disk while the other is down.</summary>
    private void EmptyAfterWrites(PairServer victim)
    {
        var others = victim.Home.Servers.Where(s => s != victim).ToList();
        var behind = random.Pick(others);
        Begin(2 * Second, () =>
        {
            if (MayLose(victim))
            {
                world.Restart(others.Find(s => s != behind)!, random.Between(Second, 4 * Second));
                Empty(victim);
            }
        });
        world.Restart(behind, 2 * Second);
    }

    /// <summary>The server must keep the foreign data until the operator removes it.</summary>
    private void InsertForeign(PairServer victim)
    {
        var foreign = _foreign!.Trees[0];
        if (foreign.HistoryId == default || foreign.Last == Zxid.Zero)
        {
            return;
        }

        victim.Crash();
        victim.Insert(foreign);
        world.Trace.Write(victim.Name, $"gets the disk of another ensemble");
        world.Used |= Features.ForeignDisk;
        victim.Start();
        Begin(3 * Second, () =>
        {
            var image = victim.Disk.Image;
            if (image.HistoryId != foreign.HistoryId || !image.Log.SequenceEqual(foreign.Log))
            {
                throw new PropertyViolatedException(
                    "a server keeps data of another origin", $"{victim.Name} now ends with {image.Last}");
            }

            world.Restart(victim, 0);
            victim.Empty();
        });
    }

    /// <summary>Blocks other changes of disks, and the operator's commands, until the last step of a fault.</summary>
    private void Begin(long duration, Action lastStep)
    {
        IsBusy = true;
        world.CalmUntil = Math.Max(world.CalmUntil, world.Loop.Now + duration);
        world.Loop.After(duration, () =>
        {
            IsBusy = false;
            lastStep();
        });
    }
}

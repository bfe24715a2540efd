using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>Mounts the disk of a trial in one server of a healthy ensemble, and later its own disk again.</summary>
internal sealed class TrialDisk(PairSimulation world, SimRandom random)
{
    private const string Property = "a trial's disk neither stops nor changes a quorum";

    public void Run()
    {
        var tree = random.Pick(world.Trees)[0];
        var victim = tree.Servers[random.Below(tree.List.Count)];
        var others = tree.Servers.Where(s => s != victim).ToList();
        var trial = Recover(victim);
        world.RunUntil(world.Loop.Now + random.Between(0, EventLoop.Second));
        world.Used |= Features.TrialDisk;
        victim.Process.Hold();
        victim.Mount(trial);
        victim.Process.Release();
        if (random.Chance(0.5))
        {
            // The trial has the latest epoch, so it would win this election.
            others.ForEach(s => world.Restart(s.Process, random.Between(0, EventLoop.Second)));
        }

        world.RunUntil(world.Loop.Now + (2 * EventLoop.Second));
        world.Await(Property, () => victim.Summary.Condition == ReplicaCondition.Foreign
            && others.Exists(s => s.Summary.Serves || s.Summary.IsBehindWitness));
        if (others.Exists(s => s.Image.AcceptedEpoch >= trial.Loss.Epoch) || victim.Disk.Image.Last != trial.Last)
        {
            throw new PropertyViolatedException(Property, $"the disk of {victim.Name} has mixed with the others");
        }

        victim.Process.Hold();
        victim.Unmount();
        victim.Process.Release();
    }

    /// <summary>Returns what a recovery or restore elsewhere makes of a copy. It may have been interrupted.</summary>
    private DiskImage Recover(PairServer server)
    {
        var disk = server.Image.Copy();
        var epoch = new Epoch(disk.AcceptedEpoch.Value + random.Pick([1_000, 100_000_000]));
        (disk.AcceptedEpoch, disk.CurrentEpoch) = (epoch, epoch);
        disk.Loss = new(disk.HistoryId, epoch, LossStage.Declared) { Tag = new(99) };
        disk.Site = LossSite.Of(disk.Loss, server.Id, [.. server.Home.List.Select(s => s with { Host = "spare" })]);
        if (random.Chance(0.7))
        {
            var state = new ReplicaState();
            DiskImageRecovery.Load(server.IsWitness ? new DiskImage() : disk, state.BeginRestore, state.Replay);
            var lineage = LineageNode.Read(state.Tree).WithLossBefore(epoch);
            var first = LineageNode.Write(state.Tree, lineage, [new(disk.Last, epoch)], time: 0);
            disk.Append(new Txn(Zxid.Of(epoch, 1), TxnKind.Application, first));
            disk.Loss = server.IsWitness ? disk.Loss : disk.Loss with { Stage = LossStage.Recorded };
            disk.HistoryId = random.Chance(0.3) ? new HistoryId(disk.HistoryId.Value ^ 2) : disk.HistoryId;
        }

        return disk;
    }
}

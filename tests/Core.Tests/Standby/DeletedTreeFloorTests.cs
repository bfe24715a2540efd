using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Tests the epochs that need no clock: those of recreated trees, and of copies ahead of it.</summary>
public class DeletedTreeFloorTests
{
    private const string Jobs = "/zookeeper/trees/jobs";

    private readonly TestServer _root = new TestEnsemble(1, new ReplicaOptions { SkipAcl = true }).Leader;

    [Theory]
    [InlineData(5_000, 5_010)]
    [InlineData(null, 1_001)]
    public void New_tree_begins_above_a_deleted_one_also_after_a_restart(int? known, int first)
    {
        Recreate(known);
        Assert.Equal((first, 1), (FirstEpoch(), _root.Peer.CurrentEpoch.Value));

        _root.Restart();
        _root.Run(new ReplicaInput.Tick());

        Assert.Equal(first, FirstEpoch());
    }

    [Theory]
    [InlineData(100, 110, false)]
    [InlineData(70_000, 48_128, true)]
    public void New_tree_of_a_pair_stays_below_the_next_promotion(int deleted, int first, bool movesPair)
    {
        var record = _root.CreateRecord();
        var start = record.ActiveEpoch(1).Value;
        _root.Join(record);

        Recreate(start + deleted);

        Assert.Equal((start + first, movesPair), (FirstEpoch(), StoredEpochFloor.Read(_root.State.Tree) != Epoch.None));
    }

    [Theory]
    [InlineData(-5, 0)]
    [InlineData(60, 61)]
    [InlineData(61, 100_061)]
    public void Copy_that_is_ahead_of_the_clock_gets_a_margin(int ahead, int chosen)
    {
        var time = LossEpoch.TimeOf(new Epoch(200_000_000));

        Assert.Equal(200_000_000 + chosen, LossEpoch.Choose(time, new Epoch(200_000_000 + ahead)).Value);
    }

    [Theory]
    [InlineData(true, 15)]
    [InlineData(false, 1_005)]
    public void Server_without_a_leader_allows_for_more_unseen_elections(bool hasLeader, int bound) =>
        Assert.Equal(bound, DeletedTreeFloor.BoundOf(new Epoch(5), hasLeader).Value);

    private void Recreate(int? epoch)
    {
        var client = new TestClient(_root).Connect();
        client.Create(Jobs);
        var bounds = _root.Trees!.Where(_ => epoch is not null)
            .ToDictionary(t => t.Created, _ => DeletedTreeFloor.BoundOf(new Epoch(epoch!.Value), hasLeader: true));
        _root.Run(new ReplicaInput.TreesInUse([]) { Epochs = bounds });
        var both = Frames.Multi((OpCode.Delete, Frames.PathVersion(Jobs)), (OpCode.Create, Frames.Create(Jobs)));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Multi, both));
    }

    private int FirstEpoch()
    {
        var tree = new TestEnsemble(1, new ReplicaOptions { Tree = "jobs" }, elect: false)[1];
        tree.Run(new ReplicaInput.RootStandbyChanged(
            _root.StandbyEffects.OfType<ReplicaEffect.StandbyChanged>().Last().State));
        return tree.Peer.CurrentEpoch.Value;
    }
}

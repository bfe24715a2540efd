using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;

namespace GrainKeeper.Core.Tests.Standby;

public class PairFloorTests
{
    [Fact]
    public void Active_leader_serves_in_its_epoch_until_the_standby_has_passed_the_floor()
    {
        var leader = new TestEnsemble(1, new ReplicaOptions { SkipAcl = true }).Leader;
        leader.Join(leader.CreateRecord());
        var before = leader.Peer.CurrentEpoch;
        var client = new TestClient(leader).Connect();
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create(EpochFloor.Path, "500000")));

        leader.Answer(leader.LastAsked<StandbyQuestion.Permission>(), new StandbyAnswer.Refused(1, null, "not yet"));
        leader.Ensemble.Advance(300);
        client.Create("/served");
        Assert.Equal(before, leader.Peer.CurrentEpoch);

        var asked = leader.StandbyEffects.OfType<ReplicaEffect.AskRemote>()
            .Select(ask => StandbyQuestion.Decode(ask.Question.Span)).OfType<StandbyQuestion.Permission>().Last().Epoch;
        leader.Permit();
        Assert.True(asked >= new Epoch(500_000));
        Assert.Equal((asked, true), (leader.Peer.CurrentEpoch, leader.Core.Status.Serving));
        Assert.False(leader.State.IsCutOff(new Zxid(leader.State.LastApplied.Value + 1)));
    }

    [Theory]
    [InlineData(499_999, true, false)]
    [InlineData(500_000, true, true)]
    [InlineData(500_000, false, false)]
    public void Other_tree_passes_its_floor_only_after_the_root_tree(int rootEpoch, bool isComplete, bool passes)
    {
        var shop = new TestEnsemble(1, new ReplicaOptions { Tree = "shop", SkipAcl = true }).Leader;
        var root = new RootStandbyState(shop.CreateRecord() with { IsComplete = isComplete }, 1, long.MaxValue);
        shop.Run(new ReplicaInput.RootStandbyChanged(root));
        var before = shop.Peer.CurrentEpoch.Value;
        new TestClient(shop).Connect().Create(EpochFloor.Path, "500000");

        shop.Run(new ReplicaInput.RootStandbyChanged(root with { Epoch = new Epoch(rootEpoch) }));

        Assert.Equal(passes ? rootEpoch : before, shop.Peer.CurrentEpoch.Value);
        Assert.Empty(shop.Asked<StandbyQuestion.Permission>());
    }
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests when a learner makes a declared loss final, and when it drops the declaration.</summary>
public sealed class LossExchangeTests
{
    private static readonly LossRecord Declared =
        new(TestOptions.Shipped.NewHistoryId, new Epoch(5), LossStage.Declared) { Tag = new HistoryId(9) };

    private static readonly LossRecord Recorded = Declared with { Stage = LossStage.Recorded };

    [Fact]
    public void Loss_in_a_replayed_log_becomes_final_only_with_a_quorum()
    {
        var follower = StartWithLoss(new ZabProbe(1, 3).Seed(5, T(1, 1), T(5, 1)));
        follower.Application.RecordedLoss = Declared.Epoch;

        Synchronize(follower.Elect(2).Receive(2, new ZabMessage.LossInfo(Declared)), epoch: 6);
        Assert.Equal(Declared, follower.Disk.Image.Loss);

        follower.Receive(2, new ZabMessage.UpToDate(Z(5, 1))).FlushAll();
        Assert.Equal(Recorded, follower.Disk.Image.Loss);
    }

    [Fact]
    public void Witness_makes_a_loss_final_with_the_first_commit_of_its_epoch()
    {
        var members = ZabNetwork.Majority(2).Members.Append(new Member(new ServerId(3), MemberRole.Witness));
        var witness = new ZabProbe(3, new QuorumConfiguration(Zxid.Zero, members), new ZabOptions { IsWitness = true });
        witness.Seed(1, T(1, 1)).Start().Elect(2).Receive(2, new ZabMessage.LossInfo(Declared));

        Synchronize(witness, epoch: 5);
        witness.Receive(2, new ZabMessage.UpToDate(Z(1, 1)), new ZabMessage.Proposals([T(5, 1)], Z(1, 1))).FlushAll();
        Assert.Equal(Declared, witness.Disk.Image.Loss);

        witness.Receive(2, new ZabMessage.Commit(Z(5, 1))).FlushAll();
        Assert.Equal(Recorded, witness.Disk.Image.Loss);
    }

    [Theory]
    [InlineData(4, true)]
    [InlineData(5, false)]
    public void Declaration_ends_when_a_leader_without_a_loss_reaches_its_epoch(int epoch, bool stays)
    {
        var follower = StartWithLoss(new ZabProbe(1, 3).Seed(1, T(1, 1)));

        Synchronize(follower.Elect(2), epoch);

        Assert.Equal(stays ? Declared : default, follower.Disk.Image.Loss);
    }

    private static ZabProbe StartWithLoss(ZabProbe server)
    {
        server.Disk.Image.Loss = Declared;
        return server.Start();
    }

    private static void Synchronize(ZabProbe learner, int epoch)
    {
        var last = learner.Peer.LastLogged;
        learner.Receive(2, new ZabMessage.LeaderInfo(new Epoch(epoch))).FlushAll();
        learner.Receive(2, new ZabMessage.SyncDiff(last), new ZabMessage.NewLeader(new Epoch(epoch), last)).FlushAll();
        Assert.Equal(new Epoch(epoch), learner.Disk.Image.CurrentEpoch);
    }
}

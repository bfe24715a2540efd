using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests that a server that has lost acknowledged transactions is excluded from every quorum until it has the whole history again.</summary>
public sealed class LostHistoryRecoveryTests
{
    [Fact]
    public void Server_with_lost_history_does_not_count_toward_a_quorum_until_it_has_recovered()
    {
        var net = new ZabNetwork(3).StartAll();
        net.Lead(3);
        net.Crash(2);
        net[3].Propose("reported as committed");
        net.Settle();
        net.Crash(1);
        net.Crash(3);
        net[1].Disk.Image.Lose();
        net[1].Start();
        net[2].Start();

        // Servers 1 and 2 are a majority, and neither has the transaction.
        net.Elect(2, 1, 2);
        net.Elect(1, 1, 2);
        net.Settle();
        net.Advance(20_000);
        Assert.Equal((ReplicaRole.Looking, ReplicaRole.Looking), (net[1].Peer.Role, net[2].Peer.Role));

        net[3].Start();
        var leader = net.Lead(3, 2, 3);
        Assert.True(net[1].Peer.IsHistoryLost);
        net[1].Step(new ZabInput.EstablishedLeaderFound(leader.Id, leader.Peer.CurrentEpoch));
        net.Settle();
        Assert.False(net[1].Peer.IsHistoryLost);
        Assert.Null(net[1].Disk.Image.Lost);
        Assert.Equal(["reported as committed"], net[1].Application.Applied.Select(Text));
        net.AssertAgreement();

        // The recovered server counts again: it forms a quorum with the leader when server 2 is down.
        net.Crash(2);
        leader.Propose("with the one that was lost");
        net.Settle();
        Assert.Equal(leader.Peer.LastLogged, leader.Peer.LastCommitted);
    }

    [Fact]
    public void Server_with_lost_history_promises_no_epoch_newer_than_the_one_it_found_serving()
    {
        var lost = Lost(accepted: 4);
        lost.Step(new ZabInput.EstablishedLeaderFound(new ServerId(3), new Epoch(5)));
        Assert.Equal(["3: FOLLOWERINFO 4"], lost.TakeSent());
        lost.Receive(3, new ZabMessage.LeaderInfo(new Epoch(6)));
        Assert.Empty(lost.Writes);
        Assert.Equal("Looking/Election", lost.State);
        Assert.Equal(["3: LEAVING"], lost.TakeSent());
    }

    [Fact]
    public void Server_with_lost_history_rejects_epochs_below_its_accepted_one()
    {
        var lost = Lost(accepted: 4);
        lost.Step(new ZabInput.EstablishedLeaderFound(new ServerId(3), new Epoch(3)));
        lost.Receive(3, new ZabMessage.LeaderInfo(new Epoch(3)));
        Assert.Equal(("Looking/Election", 4), (lost.State, lost.Peer.AcceptedEpoch.Value));
    }

    [Fact]
    public void Server_with_lost_history_ignores_election_results()
    {
        var lost = Lost(accepted: 4);
        Assert.Equal("Looking/Election", lost.Elect(3).State);
        Assert.Equal("Looking/Election", lost.Elect(1).State);
        Assert.Equal("Looking/Election", lost.Step(new ZabInput.EstablishedLeaderFound(new ServerId(1), new Epoch(4))).State);
        Assert.Empty(lost.TakeSent());
    }

    [Fact]
    public void Crash_during_recovery_leaves_the_history_either_marked_as_lost_or_complete()
    {
        var net = new ZabNetwork(3, options: new ZabOptions { MaxDiffBytes = 0 }).StartAll();
        var leader = net.Lead(3);
        leader.Propose("a");
        leader.Propose("b");
        net.Settle();
        for (var survivors = 0; survivors < 8; survivors++)
        {
            net.Crash(1);
            net[1].Disk.Image.Lose();
            net[1].Start();
            net[1].Step(new ZabInput.EstablishedLeaderFound(leader.Id, leader.Peer.CurrentEpoch));
            net.Settle(disks: n => n != net[1]);
            net[1].FlushDisk(survivors);
            net.Settle(disks: n => n != net[1]);
            net.Crash(1, net[1].Disk.Waiting);
            net[1].Start();
            Assert.Equal(net[1].Disk.Image.Lost is not null, net[1].Peer.IsHistoryLost);
            Assert.True(net[1].Peer.IsHistoryLost ? net[1].Peer.LastLogged == Zxid.Zero : net[1].Peer.LastLogged == leader.Peer.LastLogged);
        }
    }

    private static ZabProbe Lost(int accepted)
    {
        var lost = new ZabProbe(1, 3).Seed(accepted, Ts(1, 1, 3));
        lost.Disk.Image.Lose();
        return lost.Start();
    }
}

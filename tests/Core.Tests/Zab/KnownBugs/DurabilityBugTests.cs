using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab.KnownBugs;

/// <summary>Tests for bugs in ZooKeeper's synchronization that made a server acknowledge data before it was durable. The comment on each test names the mutations of the code that made it fail.</summary>
public sealed class DurabilityBugTests
{
    // Mutation: NEWLEADER acknowledged immediately, and the epoch written without waiting. The acknowledgement was sent before the first flush.
    [Fact]
    public void ZOOKEEPER_3911_NEWLEADER_is_acknowledged_only_when_the_history_before_it_is_durable()
    {
        var follower = Synchronizing().Receive(3, new ZabMessage.NewLeader(new Epoch(2), Z(1, 4)));
        Assert.Empty(follower.TakeSent());
        Assert.Equal((0, Z(1, 1)), (follower.Disk.Image.CurrentEpoch.Value, follower.Disk.Last));

        // The follower writes the history first, then the epoch, and only then sends the acknowledgement.
        follower.Flush();
        Assert.Equal(Z(1, 4), follower.Disk.Last);
        Assert.Equal(["enter 2"], follower.Writes);
        Assert.Empty(follower.TakeSent());

        follower.Flush();
        Assert.Equal(2, follower.Disk.Image.CurrentEpoch.Value);
        Assert.Equal(["3: ACK NEWLEADER at 1.4"], follower.TakeSent());
    }

    // Mutation: as above. The leader reached Broadcast through a follower with nothing on its disk.
    [Fact]
    public void ZOOKEEPER_3911_leader_commits_its_history_only_after_a_quorum_has_it_on_disk()
    {
        var net = new ZabNetwork(3);
        net[1].Disk.Seed(new Epoch(1));
        net[2].Disk.Seed(new Epoch(1));
        net[3].Disk.Seed(new Epoch(1), Ts(1, 1, 3));
        net.StartAll();
        net.Crash(1);
        net.Elect(3);
        SettleWithout(net, disk: 2, until: n => n[2].Disk.Waiting > 0 && n[2].Effects.OfType<ZabEffect.Append>().Any());
        net.Settle(disks: n => n.Id.Value != 2);

        Assert.Equal(ZabPhase.Synchronization, net[3].Peer.Phase);
        Assert.Equal(Zxid.Zero, net[3].Peer.LastCommitted);

        // Both lose power. Unacknowledged transactions may be lost, and no client has received a reply for them.
        net.Crash(2);
        net.Crash(3);
        Assert.Empty(net.Committed);
    }

    // Mutation: currentEpoch written when DIFF arrived. A crash then left epoch 2 with only 1.1.
    [Fact]
    public void ZOOKEEPER_4643_a_crash_at_any_moment_never_leaves_the_new_epoch_without_its_history()
    {
        var reached = 0;
        for (var survivors = 0; survivors <= 4; survivors++)
        {
            var follower = Synchronizing();
            follower.Receive(3, new ZabMessage.NewLeader(new Epoch(2), Z(1, 4)));
            for (var i = 0; i < survivors; i++)
            {
                follower.Flush(1);
            }

            follower.Disk.Crash(0);
            if (follower.Disk.Image.CurrentEpoch == new Epoch(2))
            {
                reached++;
                Assert.Equal(Ts(1, 1, 4).Select(t => t.Zxid), follower.Disk.Log.Select(t => t.Zxid));
            }
        }

        Assert.Equal(3, reached);
    }

    // Mutation: the acknowledgement sent when the history was durable, but the epoch still in progress. The follower restarted in epoch 0.
    [Fact]
    public void ZOOKEEPER_4646_follower_keeps_epoch_and_history_if_it_crashes_after_acking_NEWLEADER()
    {
        var follower = Synchronizing().Receive(3, new ZabMessage.NewLeader(new Epoch(2), Z(1, 4)));
        var acknowledged = false;
        while (!acknowledged)
        {
            follower.Flush(1);
            acknowledged = follower.TakeSent().Contains("3: ACK NEWLEADER at 1.4");
        }

        follower.Disk.Crash(0);
        follower.Start();
        Assert.Equal((2, Z(1, 4)), (follower.Peer.CurrentEpoch.Value, follower.Peer.LastLogged));
    }

    // Mutations: appends acknowledged in any stage (the leader never established its epoch); and UPTODATE without its commit (the new leader and the
    // other servers disagreed on what is committed).
    [Fact]
    public void ZOOKEEPER_4646_synchronized_history_survives_on_the_only_follower_that_acked_it()
    {
        var net = new ZabNetwork(3);
        net[1].Disk.Seed(new Epoch(1));
        net[2].Disk.Seed(new Epoch(1));
        net[3].Disk.Seed(new Epoch(1), Ts(1, 1, 5));
        net.StartAll();
        net.Cut(1, 3);
        net.Elect(3, 3, 2);
        SettleWithout(net, disk: 0, until: n => n[3].Peer.Phase == ZabPhase.Broadcast);
        net.Crash(3);
        net.Crash(2);

        net[2].Start();
        net.Heal();
        net.Lead(2, 2, 1);
        net.AssertAgreement(1, 2);
        Assert.Equal(Ts(1, 1, 5).Select(Text), net[1].Application.Applied.Select(Text));
    }

    // Mutation: every confirmed append acknowledged, in any stage. The acknowledgement of 2.1 was sent before that of NEWLEADER.
    [Fact]
    public void ZOOKEEPER_4685_proposal_received_before_the_ack_of_NEWLEADER_is_acked_after_it()
    {
        var follower = Synchronizing().Receive(3, new ZabMessage.NewLeader(new Epoch(2), Z(1, 4)), new ZabMessage.Proposals([T(2, 1)], Z(1, 4)));

        // The follower's own append is durable immediately, with the history; the epoch is not.
        follower.Flush();
        Assert.Equal(Z(2, 1), follower.Disk.Last);
        Assert.Empty(follower.TakeSent());

        follower.Flush();
        Assert.Equal(["3: ACK NEWLEADER at 2.1"], follower.TakeSent());

        follower.Receive(3, new ZabMessage.Proposals([T(2, 2)], Z(1, 4))).Flush();
        Assert.Equal(["3: ACK 2.2"], follower.TakeSent());
    }

    // Mutation: as above. The leader considered the follower faulty, and the follower never served clients.
    [Fact]
    public void ZOOKEEPER_4685_joining_follower_does_not_stall_a_continuously_proposing_leader()
    {
        var net = new ZabNetwork(3).StartAll();
        var leader = net.Lead(3, 2, 3);
        net[1].Step(new ZabInput.Elected(new ServerId(3)));
        for (var i = 0; i < 200; i++)
        {
            leader.Propose($"p{i}");
            foreach (var (from, to) in net.BusyLinks.ToList())
            {
                net.Deliver(from, to);
            }

            foreach (var node in net.Nodes.Values)
            {
                node.FlushDisk(1);
            }
        }

        net.Settle();
        net.AssertAgreement();
        Assert.Equal(200, leader.Application.Applied.Count);
        Assert.All(net.Nodes.Values, n => Assert.Empty(n.Faults));
    }

    // Mutation: ACKEPOCH sent without waiting for the disk's queue. It was sent while 2.1 and 2.2 were in progress.
    [Fact]
    public void ZOOKEEPER_4712_follower_reports_its_history_only_after_pending_appends_are_durable()
    {
        var follower = Serving();
        follower.Receive(3, new ZabMessage.Proposals([T(2, 1), T(2, 2)], Z(1, 4)));
        Assert.Equal(1, follower.Disk.Waiting);
        follower.Disconnect(3).Elect(2);
        follower.TakeSent();

        // The follower does not report its history while it is uncertain whether a part of it reaches the disk.
        follower.Receive(2, new ZabMessage.LeaderInfo(new Epoch(3)));
        Assert.Empty(follower.TakeSent());
        follower.Flush(1);
        Assert.Empty(follower.TakeSent());
        follower.Flush();
        Assert.Equal(["2: ACKEPOCH 2 0.0..2.2"], follower.TakeSent());

        follower.Receive(2, new ZabMessage.SyncTruncate(Z(2, 1), Z(2, 1)), new ZabMessage.NewLeader(new Epoch(3), Z(2, 1))).FlushAll();
        Assert.Equal(["2: ACK NEWLEADER at 2.1"], follower.TakeSent());
        Assert.Equal(Z(2, 1), follower.Disk.Last);
    }

    // Mutation: the leader counted its own proposals when it appended them. 1.1 was committed with nothing on its disk.
    [Fact]
    public void ZOOKEEPER_4882_transactions_not_yet_on_disk_are_neither_acked_nor_committed()
    {
        // The disk accepts no more writes. If the server continued, others would rely on data that it does not have.
        var follower = Serving();
        follower.Receive(3, new ZabMessage.Proposals([T(2, 1)], Z(1, 4)), new ZabMessage.Ping(Z(1, 4)));
        Assert.Equal(["3: PONG"], follower.TakeSent());

        var leader = new ZabProbe(3, 3).Start().Elect(3).Join(2, accepted: 0);
        leader.FlushAll().Receive(2, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true)).FlushAll();
        leader.Receive(2, new ZabMessage.AckNewLeader(Zxid.Zero));
        Assert.Equal("Leading/Broadcast", leader.State);
        leader.Propose("a");
        Assert.Equal(Zxid.Zero, leader.Peer.LastCommitted);
        leader.Receive(2, new ZabMessage.Ack(Z(1, 1)));
        Assert.Equal(Zxid.Zero, leader.Peer.LastCommitted);

        // The leader's own vote counts like any other: only when its own disk has the transaction.
        leader.FlushAll();
        Assert.Equal(Z(1, 1), leader.Peer.LastCommitted);
    }

    /// <summary>A follower of server 3 that has 1.1 and was sent 1.2 to 1.4, which wait for its disk.</summary>
    private static ZabProbe Synchronizing()
    {
        var follower = new ZabProbe(1, 3);
        follower.Seed(1, T(1, 1)).Disk.Image.CurrentEpoch = Epoch.None;
        follower.Start().Elect(3);
        follower.Receive(3, new ZabMessage.LeaderInfo(new Epoch(2))).Flush();
        Assert.Equal(["3: FOLLOWERINFO 1", "3: ACKEPOCH 0 0.0..1.1"], follower.TakeSent());
        return follower.Receive(3, new ZabMessage.SyncDiff(Z(1, 4)), new ZabMessage.Proposals(Ts(1, 2, 4), Zxid.Zero));
    }

    private static ZabProbe Serving()
    {
        var follower = Synchronizing().Receive(3, new ZabMessage.NewLeader(new Epoch(2), Z(1, 4))).FlushAll();
        follower.Receive(3, new ZabMessage.UpToDate(Z(1, 4)));
        Assert.Equal("Following/Broadcast", follower.State);
        follower.TakeSent();
        return follower;
    }

    /// <summary>Delivers everything and flushes all disks except one, until a condition holds.</summary>
    private static void SettleWithout(ZabNetwork net, int disk, Func<ZabNetwork, bool> until)
    {
        for (var i = 0; i < 1_000 && !until(net); i++)
        {
            foreach (var (from, to) in net.BusyLinks.ToList())
            {
                net.Deliver(from, to);
            }

            foreach (var node in net.Nodes.Values.Where(n => n.IsUp))
            {
                // The epochs may be written. Only the history waits for the slow disk.
                if (node.Id.Value != disk || !node.Effects.OfType<ZabEffect.Append>().Any())
                {
                    node.FlushDisk(1);
                }
            }
        }

        Assert.True(until(net), "the ensemble did not reach the expected state");
    }
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests phase 3 of ZAB, broadcast: when a transaction is committed, when a leader steps down, and when a follower abandons its leader.</summary>
public sealed class BroadcastTests
{
    [Fact]
    public void Pipelined_proposals_are_committed_in_order_by_one_cumulative_COMMIT()
    {
        var leader = Leading(5, with: [1, 2]);
        leader.Propose("a", "b").Propose("c").FlushAll();
        Assert.Equal(
            ["1: PROPOSAL 1.1..1.2", "2: PROPOSAL 1.1..1.2", "1: PROPOSAL 1.3", "2: PROPOSAL 1.3"], leader.TakeSent());
        leader.Receive(1, new ZabMessage.Ack(Z(1, 3)));
        Assert.Empty(leader.TakeSent());
        leader.Receive(2, new ZabMessage.Ack(Z(1, 2)));
        Assert.Equal(["1: COMMIT 1.2", "2: COMMIT 1.2"], leader.TakeSent());
        Assert.Equal(["a", "b"], leader.Application.Delivered.Select(Text));
        Assert.Equal(1, leader.Peer.OutstandingCount);
    }

    [Fact]
    public void Commit_requires_weighted_quorums_in_a_majority_of_groups()
    {
        // Two groups of three. Server 3 outweighs the others of its group, and server 5 has weight 0.
        var configuration = new QuorumConfiguration(
            Zxid.Zero,
            [Member(1, 1, 1), Member(2, 1, 1), Member(3, 3, 1), Member(4, 1, 2), Member(5, 0, 2), Member(6, 1, 2), Member(7, 1, 3), Member(8, 1, 3), Member(9, 1, 3)]);
        var leader = new ZabProbe(3, configuration).Lead(1, 4, 5, 6, 7);
        leader.Propose("a").FlushAll();
        leader.Receive(1, new ZabMessage.Ack(Z(1, 1))).Receive(5, new ZabMessage.Ack(Z(1, 1)));
        leader.Receive(4, new ZabMessage.Ack(Z(1, 1))).Receive(7, new ZabMessage.Ack(Z(1, 1)));
        Assert.Equal(Zxid.Zero, leader.Peer.LastCommitted);
        leader.Receive(6, new ZabMessage.Ack(Z(1, 1)));
        Assert.Equal(Z(1, 1), leader.Peer.LastCommitted);

        // The server with weight 0 does not count towards the leader's quorum either.
        leader.Disconnect(4);
        Assert.Equal("Looking/Election", leader.State);
    }

    [Fact]
    public void Reconfiguration_and_later_proposals_require_quorums_of_both_configurations()
    {
        var leader = Leading(3, with: [2]);
        leader.Propose("before");
        var next = new QuorumConfiguration(Zxid.Zero, [Member(3), Member(4), Member(5)]);
        leader.Peer.Propose(TxnKind.Reconfiguration, Bytes(next));
        leader.Propose("after").FlushAll();
        leader.Receive(2, new ZabMessage.Ack(Z(1, 3)));
        Assert.Equal((Z(1, 1), Zxid.Zero), (leader.Peer.LastCommitted, leader.Peer.Configuration.Version));

        leader.Join(4, accepted: 0, observer: true).Receive(4, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true));
        leader.Receive(4, new ZabMessage.AckNewLeader(Z(1, 3)));
        Assert.Equal((Z(1, 3), Z(1, 2)), (leader.Peer.LastCommitted, leader.Peer.Configuration.Version));
        Assert.Equal([3, 4, 5], leader.Peer.Configuration.Participants.Select(p => p.Value));

        // From now on the former voter is excluded from the quorum.
        leader.Propose("more").FlushAll().Receive(2, new ZabMessage.Ack(Z(1, 4)));
        Assert.Equal(Z(1, 3), leader.Peer.LastCommitted);
        leader.Receive(4, new ZabMessage.Ack(Z(1, 4)));
        Assert.Equal(Z(1, 4), leader.Peer.LastCommitted);
    }

    [Fact]
    public void Leader_drops_a_follower_that_answers_ten_seconds_late_unless_the_quorum_needs_it()
    {
        // The follower answers only half as fast as the leader sends heartbeats, so it falls further and further behind. After 26 s, the heartbeat sent at
        // 16 s has been unanswered for 10 s.
        Assert.Equal(26_000, TimeUntilSlowFollowerIsDropped(with: [1, 2], answersEvery: 2));
        Assert.Null(TimeUntilSlowFollowerIsDropped(with: [1], answersEvery: 2));
        Assert.Null(TimeUntilSlowFollowerIsDropped(with: [1, 2], answersEvery: 1));
    }

    [Fact]
    public void Leader_steps_down_after_committing_the_last_counter_of_its_epoch()
    {
        var leader = new ZabProbe(3, 3, new ZabOptions { LastCounter = 3 }).Lead(2);
        leader.Propose("a", "b", "c").FlushAll();
        Assert.False(leader.Peer.CanPropose);
        leader.Receive(2, new ZabMessage.Ack(Z(1, 2)));
        Assert.Equal("Leading/Broadcast", leader.State);
        leader.Receive(2, new ZabMessage.Ack(Z(1, 3)));
        Assert.Equal(("Looking/Election", Z(1, 3)), (leader.State, leader.Peer.LastCommitted));
        Assert.Equal("2: LEAVING", leader.TakeSent()[^1]);

        // The next epoch starts with counter 1.
        leader.Elect(3).Join(2, accepted: 1).FlushAll();
        leader.Receive(2, new ZabMessage.AckEpoch(new Epoch(1), Z(1, 3), Zxid.Zero, true)).FlushAll().Receive(2, new ZabMessage.AckNewLeader(Z(1, 3)));
        Assert.Equal(Z(2, 1), leader.Peer.NextZxid);
    }

    [Fact]
    public void Zxid_counter_uses_all_32_bits_before_the_next_epoch()
    {
        Assert.Equal(0xffffffffu, new ZabOptions().LastCounter);
        var leader = new ZabProbe(1, 1).Seed(1);
        leader.Disk.Image.Install(new SnapshotFile(Zxid.Of(new Epoch(1), uint.MaxValue), []));
        leader.Start().Elect(1).FlushAll();
        Assert.Equal(("Leading/Broadcast", Z(2, 1)), (leader.State, leader.Peer.NextZxid));
    }

    [Fact]
    public void Leader_without_quorum_steps_down_on_connection_loss_or_after_the_sync_timeout()
    {
        var broken = Leading(3, with: [2]).Disconnect(2);
        Assert.Equal("Looking/Election", broken.State);

        var silent = Leading(3, with: [1, 2]);
        silent.Wait(1_900).Receive(1, new ZabMessage.Pong()).Wait(400);
        Assert.Equal("Leading/Broadcast", silent.State);
        Assert.Contains("2: LEAVING", silent.TakeSent());
        silent.Wait(2_000);
        Assert.Equal("Looking/Election", silent.State);
    }

    [Fact]
    public void Peer_that_is_sending_a_large_message_does_not_time_out()
    {
        var (follower, leader) = (Following(), Leading(3, with: [1]));
        for (var i = 0; i < 10; i++)
        {
            follower.Wait(1_500).Step(new ZabInput.PartialMessageReceived(new ServerId(3)));
            leader.Wait(1_500).Step(new ZabInput.PartialMessageReceived(new ServerId(1)));
        }

        Assert.Equal(("Following/Broadcast", "Leading/Broadcast"), (follower.State, leader.State));
        follower.Step(new ZabInput.PartialMessageReceived(new ServerId(2))).Wait(2_300);
        leader.Step(new ZabInput.PartialMessageReceived(new ServerId(2))).Wait(2_300);
        Assert.Equal(("Looking/Election", "Looking/Election"), (follower.State, leader.State));
    }

    [Fact]
    public void Follower_abandons_its_leader_on_connection_loss_or_after_the_sync_timeout()
    {
        var follower = Following();
        follower.Wait(1_900).Receive(3, new ZabMessage.Ping(Zxid.Zero)).Wait(1_900);
        Assert.Equal("Following/Broadcast", follower.State);
        follower.Wait(300);
        Assert.Equal("Looking/Election", follower.State);
        Assert.Equal("Looking/Election", Following().Disconnect(3).State);
        Assert.Equal("Following/Broadcast", Following().Disconnect(2).State);
    }

    [Fact]
    public void Leader_without_learners_ticks_once_per_second_until_a_learner_joins()
    {
        var leader = new ZabProbe(1, 1).Lead().Wait(250);
        Assert.Equal(1_000, leader.Peer.NextDeadline - leader.Time);

        leader.Join(2, accepted: 0, observer: true).TakeSent();
        Assert.DoesNotContain("2: PING", leader.Wait(249).TakeSent());
        Assert.Contains("2: PING", leader.Wait(1).TakeSent());
        Assert.Equal(250, leader.Peer.NextDeadline - leader.Time);
    }

    [Fact]
    public void Rejoined_learner_counts_only_for_acknowledgements_on_its_new_channel()
    {
        var leader = Leading(5, with: [1, 2, 4]);
        leader.Propose("a").FlushAll().Receive(1, new ZabMessage.Ack(Z(1, 1)));

        // The server has lost its disk, and with it the transactions that it acknowledged.
        leader.Disconnect(1).Join(1, accepted: 0).Receive(1, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true));
        leader.Receive(2, new ZabMessage.Ack(Z(1, 1)));
        Assert.Equal(Zxid.Zero, leader.Peer.LastCommitted);
        leader.Receive(1, new ZabMessage.AckNewLeader(Z(1, 1)));
        Assert.Equal(Z(1, 1), leader.Peer.LastCommitted);
    }

    [Fact]
    public void Observer_accepts_committed_proposals_split_into_several_messages()
    {
        var net = new ZabNetwork(3, observers: 1, new ZabOptions { MaxBatchBytes = 1 }).StartAll();
        var leader = net.Lead(3);
        foreach (var text in new[] { "a", "b", "c" })
        {
            leader.Queue(TxnKind.Application, System.Text.Encoding.UTF8.GetBytes(text));
        }

        leader.Flush();
        net.Settle();
        net.AssertAgreement();
        Assert.Equal(ReplicaRole.Observing, net[4].Peer.Role);
        Assert.Empty(net[4].Faults);
    }

    [Fact]
    public void Duplicate_message_is_ignored_and_a_lost_message_closes_the_channel()
    {
        var net = new ZabNetwork(3).StartAll();
        var leader = net.Lead(3);
        leader.Propose("a");
        net.Deliver(3, 1, twice: true);
        net.Deliver(3, 2, twice: true);
        net.Settle();
        net.AssertAgreement();

        leader.Propose("b");
        leader.Propose("c");
        net.DropNext(3, 1);
        net.Settle();
        Assert.Equal(ReplicaRole.Looking, net[1].Peer.Role);
        Assert.Equal(["a"], net[1].Application.Applied.Select(Text));
        net.AssertAgreement(2, 3);
        Assert.Empty(net[1].Faults);
    }

    private static Member Member(int id, int weight = 1, int? group = null) => new(new ServerId(id), MemberRole.Participant, weight, group);

    private static ZabProbe Leading(int servers, int[] with) => new ZabProbe(3, servers).Lead(with);

    /// <summary>Server 1 answers every heartbeat or every second one, while other clients write.</summary>
    /// <returns>The time in ms after which the leader drops it, or null if it has not done so after a minute.</returns>
    private static long? TimeUntilSlowFollowerIsDropped(int[] with, int answersEvery)
    {
        var leader = Leading(3, with);
        var pings = 0;
        for (var begun = leader.Time; leader.Time < begun + 60_000;)
        {
            leader.Propose("more").FlushAll().Wait(250);
            var sent = leader.TakeSent();
            if (sent.Contains("1: LEAVING"))
            {
                Assert.Equal("Leading/Broadcast", leader.State);
                Assert.True(leader.Peer.CutOffServesUntil(new ServerId(1), 0, leader.Time) > leader.Time + 10_000, "the follower learns of this as late as of everything else");
                return leader.Time - begun;
            }

            foreach (var ping in sent.Where(s => s.EndsWith("PING", StringComparison.Ordinal)))
            {
                if (ping.StartsWith('2'))
                {
                    leader.Receive(2, new ZabMessage.Pong(), new ZabMessage.Ack(leader.Peer.LastLogged));
                }
                else if (++pings % answersEvery == 0)
                {
                    leader.Receive(1, new ZabMessage.Pong());
                    if (with.Length == 1)
                    {
                        leader.Receive(1, new ZabMessage.Ack(leader.Peer.LastLogged));
                    }
                }
            }
        }

        return null;
    }

    private static ZabProbe Following()
    {
        var follower = new ZabProbe(1, 3).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(1))).FlushAll();
        follower.Receive(3, new ZabMessage.SyncDiff(Zxid.Zero), new ZabMessage.NewLeader(new Epoch(1), Zxid.Zero)).FlushAll();
        follower.Receive(3, new ZabMessage.UpToDate(Zxid.Zero));
        Assert.Equal("Following/Broadcast", follower.State);
        follower.TakeSent();
        return follower;
    }
}

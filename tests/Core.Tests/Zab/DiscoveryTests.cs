using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests phase 1 of ZAB, discovery: how learners join, how the leader chooses the epoch, and the timeouts.</summary>
public sealed class DiscoveryTests
{
    [Fact]
    public void New_epoch_exceeds_all_accepted_epochs_and_is_sent_only_after_it_is_durable()
    {
        var leader = new ZabProbe(3, 5).Seed(4).Start().Elect(3).Join(1, accepted: 9);
        Assert.Empty(leader.Writes);
        leader.Join(2, accepted: 6);
        Assert.Equal(["accept 10"], leader.Writes);
        Assert.Empty(leader.TakeSent());

        leader.Flush();
        Assert.Equal(["1: LEADERINFO 10", "2: LEADERINFO 10"], leader.TakeSent());
        leader.Join(4, accepted: 0);
        Assert.Equal(["4: LEADERINFO 10"], leader.TakeSent());
    }

    [Fact]
    public void Leader_enters_the_epoch_only_after_a_quorum_has_newly_promised_it()
    {
        var leader = new ZabProbe(3, 5).Seed(1, Ts(1, 1, 3)).Start().Elect(3).Join(1, accepted: 1).Join(2, accepted: 1).Flush();
        leader.Receive(1, AckEpoch(1, 1, 3));
        leader.Receive(2, AckEpoch(1, 1, 3, again: true));
        Assert.Equal("Leading/Discovery", leader.State);

        leader.Join(4, accepted: 1).Receive(4, AckEpoch(1, 1, 3));
        Assert.Equal("Leading/Synchronization", leader.State);
        Assert.Equal(["enter 2"], leader.Writes);
    }

    [Fact]
    public void Leader_steps_down_when_repeated_promises_prevent_a_quorum_for_its_epoch()
    {
        var leader = new ZabProbe(3, 3).Start().Elect(3).Join(1, accepted: 0).Join(2, accepted: 0).Flush();
        leader.Receive(1, AckEpoch(0, 0, 0, again: true));
        Assert.Equal("Leading/Discovery", leader.State);
        leader.Receive(2, AckEpoch(0, 0, 0, again: true));
        Assert.Equal("Looking/Election", leader.State);
    }

    [Theory]
    [InlineData(2, 0, true)]
    [InlineData(1, 4, true)]
    [InlineData(1, 3, false)]
    [InlineData(0, 9, false)]
    public void Leader_steps_down_for_a_participant_with_a_higher_epoch_or_zxid(int epoch, uint counter, bool givesWay)
    {
        var leader = new ZabProbe(3, 3).Seed(1, Ts(1, 1, 3)).Start().Elect(3).Join(2, accepted: 2).Flush();
        leader.Receive(2, AckEpoch(epoch, counter == 0 ? 0 : 1, counter));
        Assert.Equal(givesWay ? "Looking/Election" : "Leading/Synchronization", leader.State);
    }

    [Fact]
    public void Learner_rejects_epochs_below_its_accepted_one_and_promises_each_epoch_once()
    {
        var low = new ZabProbe(1, 3).Seed(5).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(4)));
        Assert.Equal("Looking/Election", low.State);
        Assert.Empty(low.Writes);

        var equal = new ZabProbe(1, 3).Seed(5).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(5)));
        Assert.Equal(["3: FOLLOWERINFO 5", "3: ACKEPOCH 5 0.0..0.0 again"], equal.TakeSent());

        var greater = new ZabProbe(1, 3).Seed(5).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(6)));
        Assert.Equal(["3: FOLLOWERINFO 5"], greater.TakeSent());
        Assert.Equal(["3: ACKEPOCH 5 0.0..0.0"], greater.Flush().TakeSent());
    }

    [Fact]
    public void Leader_that_no_quorum_joins_steps_down_after_the_join_timeout()
    {
        var leader = new ZabProbe(3, 5).Start().Elect(3).Join(1, accepted: 0).Wait(1_900);
        Assert.Equal("Leading/Discovery", leader.State);
        leader.TakeSent();

        leader.Wait(400);
        Assert.Equal(("Looking/Election", false), (leader.State, leader.FailedToLead));
        Assert.Equal(["1: PING", "1: PING", "1: LEAVING"], leader.TakeSent());
    }

    [Fact]
    public void Each_new_learner_restarts_the_join_timeout_but_a_rejoining_one_does_not()
    {
        var leader = new ZabProbe(3, 5).Start().Elect(3).Wait(1_500).Join(1, accepted: 0).Wait(1_500);
        Assert.Equal("Leading/Discovery", leader.State);
        leader.Join(1, accepted: 0).Wait(800);
        Assert.Equal("Looking/Election", leader.State);
    }

    [Fact]
    public void Leader_whose_disk_hangs_steps_down_and_withdraws_until_the_disk_works()
    {
        var leader = new ZabProbe(3, 3).Start().Elect(3).Join(1, accepted: 0).Wait(1_900);
        Assert.Equal(("Leading/Discovery", null), (leader.State, leader.Peer.DiskHangsSince));

        leader.Wait(400);
        Assert.Equal("the disk of server 3 has confirmed no write for 2000 ms", leader.LastReason);
        Assert.Equal(("Looking/Election", leader.Time - 2_300), (leader.State, leader.Peer.DiskHangsSince));

        leader.FlushAll();
        Assert.Equal(("its disk works again", null), (leader.LastReason, leader.Peer.DiskHangsSince));
    }

    [Fact]
    public void Learner_whose_disk_stops_leaves_its_new_leader_but_stays_once_the_disk_has_proved_slow()
    {
        var learner = new ZabProbe(1, 3).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(1)));
        Assert.Equal("Following/Discovery", learner.Wait(1_999).Receive(3, new ZabMessage.Ping(Zxid.Zero)).State);
        Assert.Equal(("Looking/Election", "its disk hangs"), (learner.Wait(1).State, learner.LastReason));

        learner.FlushAll().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(2)));
        learner.Wait(1_500).Receive(3, new ZabMessage.Ping(Zxid.Zero)).Wait(1_500);
        Assert.Equal("Following/Synchronization", learner.FlushAll().State);
    }

    [Fact]
    public void Learner_leaves_a_leader_that_falls_silent_during_a_snapshot_and_waits_longer_the_next_time()
    {
        var learner = new ZabProbe(1, 3).Start();
        for (var attempt = 1; attempt <= 3; attempt++)
        {
            learner.Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(attempt))).FlushAll();
            learner.Receive(3, new ZabMessage.SyncSnapshot(Z(1, 9), Z(1, 9)));
            Assert.Equal("Following/Synchronization", learner.Wait(attempt * 2_000).State);
            Assert.Equal("Looking/Election", learner.Wait(250).State);
        }
    }

    [Fact]
    public void Leader_that_a_quorum_has_joined_and_needs_steps_down_only_after_the_init_timeout()
    {
        var leader = new ZabProbe(2, 2).Start().Elect(2).Join(1, accepted: 0).Wait(9_700);
        Assert.Equal("Leading/Discovery", leader.State);
        leader.Wait(600);
        Assert.Equal(("Looking/Election", true), (leader.State, leader.FailedToLead));
    }

    [Fact]
    public void Leader_steps_down_immediately_when_too_few_servers_remain_for_a_quorum()
    {
        var leader = new ZabProbe(3, 5).Start().Elect(3).Join(1, accepted: 0);
        leader.Disconnect(2).Disconnect(4);
        Assert.Equal("Leading/Discovery", leader.State);
        leader.Receive(1, new ZabMessage.Leaving("it follows another server"));
        Assert.Equal("Looking/Election", leader.State);
        Assert.Equal("servers 1, 2, 4 have disconnected: no quorum can join in Discovery", leader.LastReason);
    }

    [Fact]
    public void Lost_learner_that_rejoins_counts_toward_a_possible_quorum_again()
    {
        var leader = new ZabProbe(3, 5).Start().Elect(3).Join(1, accepted: 0).Disconnect(2).Disconnect(4).Join(2, accepted: 0).Disconnect(1);
        Assert.Equal("Leading/Discovery", leader.State);

        // A learner also counts as rejoined if it opens a second channel, which replaces its first one.
        leader.Join(1, accepted: 0).Join(1, accepted: 0);
        Assert.Equal("Leading/Discovery", leader.State);
    }

    [Fact]
    public void Leader_in_synchronization_steps_down_when_too_few_servers_remain_for_a_quorum()
    {
        var leader = new ZabProbe(3, 3).Start().Elect(3).Disconnect(1).Join(2, accepted: 0).Flush().Receive(2, AckEpoch(0, 0, 0));
        Assert.Equal("Leading/Synchronization", leader.State);
        leader.Disconnect(2);
        Assert.Equal("Looking/Election", leader.State);
    }

    [Fact]
    public void Leader_whose_only_learner_leaves_during_synchronization_waits_one_join_timeout()
    {
        var leader = new ZabProbe(3, 3).Start().Elect(3).Join(2, accepted: 0).Flush().Receive(2, AckEpoch(0, 0, 0));
        leader.Receive(2, new ZabMessage.Leaving("it loads from disk again")).Wait(1_900);
        Assert.Equal("Leading/Synchronization", leader.State);
        leader.Wait(400);
        Assert.Equal(("Looking/Election", false), (leader.State, leader.FailedToLead));
    }

    [Fact]
    public void Looking_server_rejects_waiting_learners_after_the_join_timeout()
    {
        var looking = new ZabProbe(3, 3).Start().Join(1, accepted: 0).Wait(1_900);
        Assert.Empty(looking.TakeSent());
        looking.Wait(200);
        Assert.Equal(["1: LEAVING"], looking.TakeSent());
        Assert.Null(looking.Peer.NextDeadline);

        // The next learner waits for the full time again, and is accepted if this server leads before that.
        looking.Join(2, accepted: 0).Wait(1_000).Elect(3);
        Assert.Equal(["accept 1"], looking.Writes);
        Assert.Equal(["2: LEADERINFO 1"], looking.Flush().TakeSent());
    }

    [Fact]
    public void Server_that_follows_another_leader_immediately_rejects_its_own_learners()
    {
        var looking = new ZabProbe(2, 3).Start().Join(1, accepted: 0).Elect(3);
        Assert.Equal(["3: FOLLOWERINFO 0", "1: LEAVING"], looking.TakeSent());
    }

    [Fact]
    public void The_join_timeout_lies_between_a_second_and_the_init_timeout()
    {
        Assert.Equal(2_000, new ZabOptions().JoinTimeout);
        Assert.Equal(1_000, new ZabOptions { SyncTimeout = 500 }.JoinTimeout);
        Assert.Equal(700, new ZabOptions { SyncTimeout = 5_000, InitTimeout = 700 }.JoinTimeout);
    }

    private static ZabMessage.AckEpoch AckEpoch(int current, int epoch, uint counter, bool again = false) =>
        new(new Epoch(current), Z(epoch, counter), Zxid.Zero, !again);
}

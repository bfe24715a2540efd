using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests how long a leader waits for its learners and for disks.</summary>
public sealed class LeaderTimeoutTests
{
    [Theory]
    [InlineData("ppp", 2_249, Leading)]
    [InlineData("ppp", 2_250, Looking)]
    [InlineData("po", 2_250, Leading)]
    public void Stalled_leader_blames_no_learner_and_steps_down_if_they_have_abandoned_it(
        string roles, int stall, string state)
    {
        var leader = Started(roles).Establish(2).Stall(stall).Wait(1);

        Assert.Equal(state, leader.State);
        Assert.DoesNotContain("lost 2", leader.Application.Events);
        Assert.Equal(Discovering, Started().Discover(2).Stall(stall).Wait(1).State);
    }

    [Fact]
    public void Synchronizing_learner_may_be_silent_until_the_init_timeout()
    {
        var leader = Started("po").Establish().Join(2, 1);

        Assert.Single(leader.Wait(10_000).Peer.Learners);
        Assert.Empty(leader.Wait(250).Peer.Learners);
    }

    [Theory]
    [InlineData(2, 2)]
    [InlineData(3, 1)]
    public void Learner_is_dropped_when_it_is_far_behind_for_a_sync_timeout(uint writes, int learners)
    {
        var leader = Started(options: new() { MaxOutstanding = 1 }).Establish(2, 3);
        for (var i = 1u; i <= writes; i++)
        {
            leader.Propose("a").FlushAll().Receive(2, new Ack(Z(2, i)));
        }

        Assert.Equal(writes, leader.WaitWith(2_000, 2, 3).Peer.LargestBacklog(new(leader.Time, 0)));
        Assert.Equal(2, leader.WaitWith(250, 2, 3).Peer.Learners.Count);
        Assert.Equal(0, leader.Peer.LargestBacklog(new(leader.Time, 0)));
        Assert.Equal(learners, leader.Wait(250).Peer.Learners.Count);
    }

    [Fact]
    public void Backlog_counts_only_serving_voters_from_their_last_acknowledgement()
    {
        var leader = Started("pppo").Establish(2, 4).Join(3, 1).Promise(3, Z(1, 3)).Propose("a", "b", "c").FlushAll();

        Assert.Equal(1, leader.Receive(2, new Ack(Z(2, 2))).Peer.LargestBacklog(new(leader.Time, 0)));
    }

    [Fact]
    public void Silent_learner_may_serve_until_both_sides_have_noticed_the_silence()
    {
        var leader = Started("poo").Establish(2).Join(3, 1);

        Assert.Null(leader.Peer.CutOffServesUntil(new(2), 0, 1_500));
        Assert.Equal(5_500, leader.Peer.CutOffServesUntil(new(2), 0, 1_501));
        Assert.Null(leader.Peer.CutOffServesUntil(new(3), 0, 1_501));
        Assert.Equal(1_000, leader.Receive(2, new Leaving("")).Peer.CutOffServesUntil(new(2), 0, 1_501));
    }

    [Theory]
    [InlineData(2, 3, Synchronizing)]
    [InlineData(2, 0, Looking)]
    [InlineData(3, 3, Looking)]
    public void Writing_a_history_is_progress_on_the_first_three_channels(int rejoins, uint last, string state)
    {
        var leader = Started("pp").Discover(2);
        for (var i = 0; i < rejoins; i++)
        {
            leader.Join(2, 1);
        }

        // The empty learner waits for a read of the log, which never ends.
        leader.Promise(2, last == 0 ? default : Z(1, last)).FlushAll().WaitWith(10_250, 2);

        Assert.Equal(
            (state, state == Looking, state == Looking),
            (leader.State, leader.FailedToLead, leader.Changed.IsNeeded));
        Assert.True(leader.Elect(2).Disconnect(3).Changed is { FailedToLead: false, IsNeeded: false });
    }

    [Fact]
    public void Each_step_towards_an_epoch_restarts_the_init_timeout()
    {
        var leader = Started("pp").Elect(1).Join(2, 1);

        leader.WaitWith(9_000, 2).FlushAll().WaitWith(9_000, 2).Promise(2, default);
        leader.WaitWith(9_000, 2).FlushAll().WaitWith(9_000, 2).CompleteAllReads().Wait(9_000);

        Assert.Equal(Leading, leader.Receive(2, new AckNewLeader(Z(1, 3))).State);
    }

    [Fact]
    public void Patience_with_a_hanging_disk_doubles_and_is_reset_after_a_quiet_time()
    {
        var leader = Started();

        leader.Discover(2).WaitWith(3_000, 2).AssertLeft("disk of server 2 has confirmed no write for 2000 ms");
        Assert.Equal(Discovering, leader.Discover(2).WaitWith(4_000, 2).State);
        leader.WaitWith(1_000, 2).AssertLeft("for 4000 ms");
        leader.Wait(40_000).Discover(2).WaitWith(3_000, 2).AssertLeft("for 2000 ms");
        Assert.False(leader.Changed.IsNeeded);
    }

    [Theory]
    [InlineData(3, 2_000)]
    [InlineData(4, 10_000)]
    public void Each_write_of_a_learner_has_its_own_time_and_a_snapshot_has_more(uint oldest, int limit)
    {
        var leader = Started(disk: d => d.AcceptedEpoch = d.CurrentEpoch = new(2)).Discover(2).WaitWith(1_500, 2);

        Assert.Equal(Synchronizing, leader.Promise(2, Z(1, 4), Z(1, oldest)).FlushAll().WaitWith(limit, 2).State);
        leader.WaitWith(500, 2).AssertLeft("disk of server 2");
    }

    [Fact]
    public void Silent_learner_in_discovery_gives_no_quorum()
    {
        Started("ppppp").Discover(2, 3).Promise(2, Z(1, 3)).Wait(2_250).AssertLeft("only server 1 has answered");
    }

    [Fact]
    public void Only_an_established_leader_continues_without_its_own_disk()
    {
        var leader = Started().Establish(2, 3).Propose("a");
        leader.Receive(2, new Ack(Z(2, 1))).Receive(3, new Ack(Z(2, 1))).WaitWith(3_000, 2, 3);
        Assert.Equal((Leading, 1_000), (leader.State, leader.Peer.DiskHangsSince));

        leader = Started().Elect(1).Join(2, 1).Join(3, 1).WaitWith(2_000, 2, 3);
        leader.AssertLeft("disk of server 1");
        Assert.Equal(["2: LEAVING"], leader.Drain().Join(2, 1).TakeSent());
    }

    [Fact]
    public void Looking_server_wakes_when_its_disk_hangs()
    {
        var server = Started().Establish(2).Propose("a").Stall(100).Disconnect(2);

        Assert.Equal(3_000, server.Peer.NextDeadline);
        server.Wait(1_900).AssertLeft("its disk hangs");
    }

    [Theory]
    [InlineData(1, 2_000, 2_000)]
    [InlineData(250, 499, 500)]
    [InlineData(250, 500, 499)]
    public void Timeouts_below_two_heartbeats_are_refused(int heartbeat, int sync, int init)
    {
        var options = new ZabOptions { HeartbeatInterval = heartbeat, SyncTimeout = sync, InitTimeout = init };

        Assert.Throws<ArgumentOutOfRangeException>(options.Validate);
    }

    [Fact]
    public void Leader_that_has_lost_its_quorum_waits_only_for_the_join_timeout()
    {
        Started().Discover(2).Disconnect(2).Wait(2_250).AssertLeft("no quorum joined");
    }

    [Fact]
    public void Only_progress_restarts_the_time_of_a_discovery()
    {
        var leader = Started("pp").Discover(2).WaitWith(9_000, 2);

        leader.Receive(2, new AckHistoryInfo()).Survey(Report(2)).Step(new ZabInput.Persisted(1));

        leader.WaitWith(1_250, 2).AssertLeft("no quorum joined");
    }

    [Fact]
    public void Acknowledgement_is_progress_and_an_early_learner_is_not_silent_when_the_epoch_begins()
    {
        var leader = Started("pppp").Discover(2, 3).Promise(2, Z(1, 3)).Promise(3, Z(1, 3)).FlushAll();

        leader.Wait(9_000).Receive(2, new AckNewLeader(Z(1, 3))).Wait(9_000).Receive(3, new AckNewLeader(Z(1, 3)));

        Assert.Equal(Leading, leader.Wait(2_000).State);
    }

    [Fact]
    public void Disk_of_a_learner_has_the_short_limit_again_after_its_snapshot()
    {
        var leader = Started().Seed(2).Start().Discover(2).Promise(2, Z(1, 4), Z(1, 4)).FlushAll();

        leader.Receive(2, new AckNewLeader(Z(1, 3))).Propose("a").FlushAll().WaitWith(3_000, 2).AssertLeft("disk of");
    }

    [Fact]
    public void Synchronizing_learner_is_dropped_neither_for_its_backlog_nor_for_late_answers()
    {
        var leader = Started("po", new() { MaxOutstanding = 1 }).Establish().Join(2, 1).Promise(2, Z(1, 3));

        leader.Wait(9_000).Receive(2, new Pong()).Wait(9_000).Step(new ZabInput.PartialMessageReceived(new(2)));

        Assert.Single(leader.Wait(9_000).Peer.Learners);
    }

    [Fact]
    public void Follower_is_never_reported_as_a_needed_leader()
    {
        Assert.False(Started("pop").Follow().Disconnect(3).Changed.IsNeeded);
    }
}

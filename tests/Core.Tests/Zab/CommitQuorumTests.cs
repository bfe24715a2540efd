using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests whose disks a leader counts for a commit, and what it then sends.</summary>
public sealed class CommitQuorumTests
{
    [Fact]
    public void Leader_counts_its_own_disk_only_when_its_epoch_is_durable()
    {
        var leader = Started(disk: d => d.HistoryId = default).Elect(1);
        leader.Join(2, 1, origin: new(Other, true, default)).FlushAll().Promise(2, Z(1, 3));
        Assert.Equal([$"identity {Other}", "enter 2"], leader.Writes);

        Assert.Empty(leader.Answer(2, new AckNewLeader(Z(1, 3))));
        Assert.Empty(leader.Flush(1).TakeSent());
        Assert.Equal(Zxid.Zero, leader.Peer.LastCommitted);
        Assert.Equal((false, 0), (leader.Peer.CanPropose, leader.Peer.OutstandingCount));
        Assert.Equal(["2: UPTODATE at 1.3"], leader.Flush(1).TakeSent());
        Assert.Equal("joined 2", leader.Application.Events[^1]);
    }

    [Fact]
    public void Follower_stops_committing_by_itself_when_the_ensemble_has_grown()
    {
        var leader = Started().Establish(2, 3).Propose("a").Drain();
        Assert.Equal(["2: ACK 2.1", "3: ACK 2.1"], leader.FlushAll().TakeSent());
        Assert.Equal((true, false), (leader.Peer.IsQuorumWith(new(2)), leader.Peer.IsReconfiguring));

        leader.Reconfigure("ppppp").FlushAll();
        Assert.Equal((false, true), (leader.Peer.IsQuorumWith(new(2)), leader.Peer.IsReconfiguring));
        leader.Receive(2, new Ack(Z(2, 2))).Receive(3, new Ack(Z(2, 2)));

        Assert.False(leader.Peer.IsReconfiguring);
        Assert.Empty(leader.Propose("b").Drain().FlushAll().TakeSent());
    }

    [Fact]
    public void Queued_list_counts_as_a_reconfiguration_unless_it_is_malformed()
    {
        var peer = Started("p").Establish().Peer;

        Assert.Throws<FormatException>(() => peer.Propose(TxnKind.Reconfiguration, new byte[1]));
        peer.Propose(TxnKind.Reconfiguration, Bytes(Servers("pp")));
        Assert.Equal((true, Z(2, 1)), (peer.IsReconfiguring, peer.LastProposed));
        Assert.False(peer.IsQuorumWith(peer.Self));
    }

    [Fact]
    public void Confirmation_of_one_write_does_not_cover_the_next()
    {
        var leader = Started("p").Establish().Propose("a").Propose("b");

        Assert.Equal(Z(2, 1), leader.Flush(1).Peer.LastCommitted);
        Assert.Equal(["b"], leader.Peer.GetUnappliedTransactions().Select(Text));
    }

    [Fact]
    public void Leader_acknowledges_only_what_its_own_disk_has()
    {
        var leader = Started().Establish(2).Propose("a").Propose("b").Drain();

        Assert.Equal(["2: ACK 2.1"], leader.Flush(1).TakeSent());
        Assert.Equal(Z(2, 1), leader.Peer.CommitUpperBound);
        Assert.Equal(Z(2, 2), leader.Receive(2, new Ack(Z(2, 2)), new Ack(Z(2, 1))).Flush().Peer.LastCommitted);
    }

    [Fact]
    public void Learner_serves_only_when_all_of_its_history_is_committed()
    {
        var leader = Started().Establish(2).Propose("a").Join(3, 1).Promise(3, Z(1, 3));

        Assert.Empty(leader.Answer(3, new AckNewLeader(Z(2, 1))));
        Assert.Empty(leader.Call(e => leader.Peer.SendApplication(new(3), default, e)).TakeSent());
        Assert.Empty(leader.Call(e => leader.Peer.SendApplication(new(4), default, e)).TakeSent());
        Assert.Equal([new LearnerPosition(new(2), true, Z(1, 3)), new(new(3), false, Z(2, 1))], leader.Peer.Learners);
        Assert.Equal(["2: COMMIT 2.1", "3: COMMIT 2.1", "3: UPTODATE at 2.1"], leader.FlushAll().TakeSent());
    }

    [Theory]
    [InlineData(2)]
    [InlineData(4)]
    public void Acknowledgement_of_NEWLEADER_must_match_the_sent_history(uint counter)
    {
        var leader = Started().Discover(2).Promise(2, Z(1, 2)).FlushAll();

        Assert.Equal(["2: LEAVING"], leader.Answer(2, new AckNewLeader(Z(1, counter))));
        Assert.Equal((1, Zxid.Zero), (leader.Faults.Count, leader.Peer.LastCommitted));
    }

    [Fact]
    public void Leader_steps_down_after_it_commits_a_list_in_which_it_cannot_lead()
    {
        var leader = Started().Establish(2, 3).Reconfigure("opp").FlushAll().Receive(2, new Ack(Z(2, 1)));

        Assert.Equal(
            ["2: COMMIT 2.1", "3: COMMIT 2.1", "2: LEAVING", "3: LEAVING"],
            leader.Answer(3, new Ack(Z(2, 1))));
        leader.AssertLeft("does not let this server lead");
        leader.Elect(1).AssertLeft("may not lead");
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(9)]
    public void Logged_list_needs_its_own_quorum_after_a_restart(int recent)
    {
        var leader = Started(disk: d => d.Append(TxnText.Reconfiguration(1, 4, Servers("opp")))).Start(recent);
        Assert.Equal(Z(1, 4), leader.Peer.Summary.Proposed!.Version);

        Assert.Equal(Discovering, leader.Discover(2, 3).Promise(2, Z(1, 4)).State);
        Assert.Equal(Synchronizing, leader.Promise(3, Z(1, 4)).FlushAll().Receive(2, new AckNewLeader(Z(1, 4))).State);
        leader.Receive(3, new AckNewLeader(Z(1, 4))).AssertLeft("does not let this server lead");
    }

    [Fact]
    public void Leader_whose_log_lacks_a_committed_list_steps_down()
    {
        var leader = Started().Establish(2).Reconfigure("pppp");

        Assert.True(leader.Step(new ZabInput.ConfigurationCommitted(Z(2, 1))).Peer.IsReconfiguring);
        leader.Step(new ZabInput.ConfigurationCommitted(Z(3, 1))).AssertLeft("out of date");
        Assert.Equal(Following, leader.Follow().Step(new ZabInput.ConfigurationCommitted(Z(3, 1))).State);
    }

    [Fact]
    public void Reported_list_commits_only_itself_even_if_it_is_logged_after_the_report()
    {
        var server = Started().Follow().Step(new ZabInput.ConfigurationCommitted(Z(2, 1)));
        server.Receive(3, new Proposals([TxnText.Reconfiguration(2, 1, Servers("pp"))], default)).FlushAll();

        Assert.False(server.Peer.History.Configurations.CommitVersion(Z(2, 2)));
        Assert.Equal(Z(2, 1), server.Disconnect(3).Elect(1).Peer.Configuration.Version);
    }

    [Theory]
    [InlineData(2, 99)]
    [InlineData(99, 4)]
    public void Uncommitted_proposals_are_limited_by_number_and_size(int count, int bytes)
    {
        var leader = Started("p", new() { MaxOutstanding = count, MaxOutstandingBytes = bytes }).Establish();

        Assert.True(leader.Propose("aa").Peer.CanPropose);
        Assert.False(leader.Propose("bb").Peer.CanPropose);
        Assert.True(leader.Flush(1).Peer.CanPropose);
        Assert.False(leader.Propose("cc").Peer.CanPropose);
    }

    [Fact]
    public void Leaving_leader_neither_proposes_nor_confirms_nor_sends()
    {
        var leader = Started().Establish(2);
        var peer = leader.Peer;
        peer.RequestConfirmation();
        leader.BeginConfirmation().Receive(2, new LeadershipConfirmed(1)).Drain();
        peer.RequestConfirmation();
        peer.Propose(TxnKind.Application, default);

        peer.Leave("test");

        Assert.Equal((false, 0, false), (peer.CanPropose, peer.ConfirmedRound, peer.IsQuorumWith(new(2))));
        Assert.Empty(
            leader.Propose().BeginConfirmation().Call(e => peer.SendApplication(new(2), default, e)).TakeSent());
        Assert.Equal(["2: LEAVING"], leader.Stall(250).Step(new ZabInput.Tick()).BeginConfirmation().TakeSent());
        Assert.Equal((Z(1, 3), Z(1, 3), false), (peer.LastProposed, peer.CommitUpperBound, peer.IsIrreplaceable));
        Assert.Equal(
            (0, 0, null),
            (peer.Learners.Count, peer.LargestBacklog(default), peer.CutOffServesUntil(new(2), 0, 0)));
    }

    [Fact]
    public void Voter_is_asked_once_in_a_round_and_may_answer_once()
    {
        var leader = Started("ppppp").Establish(2, 3);
        leader.Peer.RequestConfirmation();

        Assert.Equal(["2: PING", "3: PING"], leader.BeginConfirmation().Drain().Wait(250).TakeSent());
        Assert.Single(leader.Receive(2, new LeadershipConfirmed(1), new LeadershipConfirmed(1)).Faults);
    }

    [Fact]
    public void Single_voter_confirms_itself()
    {
        var leader = Started("p").Establish();

        Assert.Equal(leader.Peer.RequestConfirmation(), leader.BeginConfirmation().Peer.ConfirmedRound);
    }

    [Fact]
    public void Learner_that_has_not_acknowledged_the_epoch_keeps_no_leadership()
    {
        Started().Establish(2).Join(3, 1).Promise(3, Z(1, 3)).Disconnect(2).AssertLeft("no quorum");
        Started().Establish(2).Reconfigure("ppppp").Wait(250).AssertLeft("no quorum");
    }

    [Fact]
    public void Groups_without_weight_do_not_count_and_the_best_groups_decide()
    {
        var members = Servers("ppp0").Members.Select(m => m with { Group = m.Id.Value });
        var leader = new ZabProbe(1, new QuorumConfiguration(default, members)).Lead(2, 3).Propose("a");

        Assert.Equal(Zxid.Zero, leader.Receive(2, new Ack(Z(1, 1))).Peer.LastCommitted);
        Assert.Equal(Z(1, 1), leader.FlushAll().Peer.LastCommitted);
        Assert.Equal([1, 2, 3], leader.Peer.History.Configurations.Voters.Select(v => v.Value));
    }

    [Fact]
    public void Nothing_is_deferred_for_new_clients_or_during_a_reconfiguration()
    {
        var leader = Started().Establish(2, 3);
        leader.Application.ClientsAt = [];
        Assert.Equal(["2: PROPOSAL 2.1"], leader.Propose("a").TakeSent());

        leader.Application.ClientsAt = [3];
        Assert.Equal(["3: PROPOSAL 2.1..2.2"], leader.Propose("b").TakeSent());
        Assert.Equal(["2: PROPOSAL 2.2..2.3", "3: PROPOSAL 2.3"], leader.Reconfigure("pppp").TakeSent());
        Assert.Equal(leader.Time + 250, leader.Peer.NextDeadline);
    }

    [Fact]
    public void Each_deferred_learner_keeps_its_transactions_in_memory_and_its_deadline()
    {
        var leader = Started("ppppp", new() { RecentTxns = 1 }).Establish(2, 3, 4, 5);
        leader.Application.ClientsAt = [];
        leader.Propose("a").Call(e => leader.Peer.SendApplication(new(4), default, e));
        Assert.Equal(leader.Time + 16, leader.Peer.NextDeadline);

        leader.Propose("b").FlushAll().Receive(2, new Ack(Z(2, 2))).Receive(3, new Ack(Z(2, 2)));

        Assert.Equal(["4: PROPOSAL 2.2", "5: PROPOSAL 2.1..2.2"], leader.Drain().Wait(16).TakeSent());
    }

    [Fact]
    public void Upper_bound_of_commits_never_falls_for_a_deferred_learner()
    {
        var leader = Started().Establish(2, 3).Propose("a");
        leader.Application.ClientsAt = [];

        Assert.Equal(["2: ACK 2.2", "3: ACK 2.1"], leader.Propose("b").Drain().FlushAll().TakeSent());
        Assert.Equal(Z(2, 2), leader.Peer.CommitUpperBound);
        Assert.Empty(leader.Receive(2, new Ack(Z(2, 1)), new Ack(Z(2, 2))).Wait(9).TakeSent());
        Assert.Equal(["3: COMMIT 2.1"], leader.Wait(1).TakeSent());
    }

    [Fact]
    public void Delayed_COMMIT_goes_only_to_a_learner_that_lacks_it_and_not_with_an_earlier_heartbeat()
    {
        var leader = Started("pppo").Establish(2, 3).Join(4, 1).Wait(245).Propose("a").FlushAll();

        Assert.Empty(leader.Answer(2, new Ack(Z(2, 1))));
        Assert.Equal(["2: PING", "3: PING", "4: PING"], leader.Wait(9).TakeSent());
        Assert.Equal(["3: COMMIT 2.1"], leader.Wait(1).TakeSent());
    }

    [Fact]
    public void Added_voter_does_not_count_for_an_empty_history_before_it_has_answered()
    {
        var positions = new DurablePositions { [2] = 0 };

        Assert.Equal((DurablePositions.None, DurablePositions.None, 0), (positions[0], positions[1], positions[2]));
    }

    [Theory]
    [InlineData(32, 0, false)]
    [InlineData(33, 0, true)]
    [InlineData(1, 32_704, false)]
    [InlineData(1, 32_705, true)]
    public void Only_a_small_backlog_is_deferred(int count, int bytes, bool isSent)
    {
        var leader = Started().Establish(2, 3);
        leader.Application.ClientsAt = [];

        Assert.Equal(
            isSent ? 2 : 1,
            leader.Propose([.. Enumerable.Repeat(new string('x', bytes), count)]).TakeSent().Length);
    }

    [Fact]
    public void Proposals_fill_their_messages_and_are_not_deferred_for_a_joining_learner()
    {
        var leader = Started(options: new() { MaxBatchBytes = 130 }).Establish(2).Join(3, 1).Promise(3, Z(1, 3));
        leader.Drain().Application.ClientsAt = [];

        Assert.Equal(
            ["2: PROPOSAL 2.1..2.2", "2: PROPOSAL 2.3", "3: PROPOSAL 2.1..2.2", "3: PROPOSAL 2.3"],
            leader.Propose("a", "b", "c").TakeSent());
    }

    [Fact]
    public void Quorum_for_deferral_is_kept_until_the_list_changes()
    {
        var leader = Started().Establish(2, 3);
        leader.Application.ClientsAt = [];
        leader.Propose("a").Call(e => leader.Peer.SendApplication(new(3), default, e)).Receive(3, new Ack(Z(2, 1)));
        Assert.Equal(["2: PROPOSAL 2.2"], leader.Drain().Propose("b").TakeSent());

        leader.Reconfigure("pop").FlushAll().Receive(3, new Ack(Z(2, 3)));

        Assert.Equal(["3: PROPOSAL 2.4"], leader.Drain().Propose("c").TakeSent());
        Assert.Equal(leader.Time + 250, leader.Disconnect(2).Peer.NextDeadline);
    }
}

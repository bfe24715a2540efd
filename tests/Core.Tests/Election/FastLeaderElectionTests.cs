using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Election.Polling;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Tests.Election.ElectionProbe;

namespace GrainKeeper.Core.Tests.Election;

public sealed class FastLeaderElectionTests
{
    private static readonly QuorumConfiguration Three = ElectionNetwork.Ensemble(3);
    private static readonly QuorumConfiguration Five = ElectionNetwork.Ensemble(5);

    [Fact]
    public void Looking_server_starts_a_round_and_sends_a_vote_for_itself_to_all_participants()
    {
        var probe = new ElectionProbe(2, ElectionNetwork.Ensemble(3, observers: 1)).StartLooking(zxid: 7, epoch: 1);

        var notification = new VoteNotification(VoteFor(2, 7, 1), 1, ReplicaRole.Looking);
        Assert.Equal([(1, notification), (3, notification)], probe.Sent);
        Assert.Equal((ReplicaRole.Looking, 1L, VoteFor(2, 7, 1)), (probe.Election.State, probe.Election.Round, probe.Election.CurrentVote));
        Assert.Null(probe.Elected);
    }

    [Fact]
    public void Leader_of_another_history_is_ignored_until_it_reconnects()
    {
        var probe = new ElectionProbe(3, Three);
        probe.Step(new ElectionInput.StartLooking(Zxid.Zero, new Epoch(1)) { ForeignLeader = new ServerId(2) });
        Assert.Equal(ReplicaRole.Looking, ReportLeader());
        probe.Step(new ElectionInput.PeerConnected(new ServerId(2)));
        Assert.Equal(ReplicaRole.Following, ReportLeader());

        ReplicaRole ReportLeader()
        {
            var vote = new VoteNotification(VoteFor(2, 8, 1), 1, ReplicaRole.Leading);
            probe.Step(new ElectionInput.MessageReceived(new ServerId(2), vote));
            probe.Step(new ElectionInput.MessageReceived(new ServerId(1), vote with { State = ReplicaRole.Following }));
            return probe.Election.State;
        }
    }

    [Theory]
    [InlineData(8, ReplicaRole.Leading)]
    [InlineData(7, ReplicaRole.Looking)]
    internal void Only_a_named_successor_leads_without_waiting_for_the_other_votes(int zxidOfVote, ReplicaRole state)
    {
        var probe = new ElectionProbe(2, Three).StartLooking(zxid: 7, epoch: 1);

        probe.Receive(1, VoteFor(2, zxidOfVote, 1), 1);

        Assert.Equal(state, probe.Election.State);
    }

    [Fact]
    public void Server_follows_a_leader_that_has_just_won_an_earlier_round()
    {
        var probe = new ElectionProbe(3, Three).StartLooking(zxid: 7, epoch: 1);
        probe.Receive(1, VoteFor(1, 7, 1), 2);
        probe.Receive(2, VoteFor(2, 8, 1), 1);

        var victory = new VoteNotification(VoteFor(2, 8, 1), 1, ReplicaRole.Leading);
        probe.Step(new ElectionInput.MessageReceived(new ServerId(2), victory));

        Assert.Equal((ReplicaRole.Following, 2), (probe.Election.State, probe.Election.CurrentVote.Leader.Value));
    }

    [Fact]
    public void Election_sends_nothing_and_has_no_deadline_before_its_first_start()
    {
        var probe = new ElectionProbe(1, Three);
        Assert.Empty(probe.Receive(2, VoteFor(2), 1).Sent);
        Assert.Empty(probe.Step(new ElectionInput.PeerConnected(new ServerId(2))).Sent);
        Assert.Null(probe.Election.NextDeadline);
    }

    [Fact]
    public void Server_that_found_a_leader_without_election_reports_its_vote_to_looking_peers()
    {
        var probe = new ElectionProbe(1, Three);
        Assert.Empty(probe.Receive(2, VoteFor(2, 9, 1), 5).Sent);

        var notification = new VoteNotification(VoteFor(3, 7, 2), 4, ReplicaRole.Following);
        Assert.Equal([(2, notification)], probe.Step(new ElectionInput.FollowEstablishedLeader(VoteFor(3, 7, 2), 4)).Sent);
        Assert.Null(probe.Elected);

        // With the leader's own notification, the looking server finds a quorum for the leader.
        var looking = new ElectionProbe(2, Three).StartLooking();
        Assert.Null(looking.Receive(3, VoteFor(3, 7, 2), 4, ReplicaRole.Leading).Elected);
        Assert.Equal((3, 4L), looking.Receive(1, notification).Elected);
    }

    [Fact]
    public void Server_joins_a_higher_round_with_the_better_of_the_received_and_its_initial_vote()
    {
        var probe = new ElectionProbe(3, Five).StartLooking(zxid: 5);
        probe.Receive(2, VoteFor(2, 9), 1);
        Assert.Equal(VoteFor(2, 9), probe.Election.CurrentVote);

        // The vote that it adopted in round 1 is not valid in round 3.
        probe.Receive(1, VoteFor(1), 3);

        Assert.Equal((3L, VoteFor(3, 5)), (probe.Election.Round, probe.Election.CurrentVote));
        Assert.Equal([1, 2, 4, 5], probe.Sent.Select(s => s.To).Distinct());
    }

    [Fact]
    public void Votes_of_the_previous_round_do_not_count_toward_the_quorum()
    {
        var probe = new ElectionProbe(3, Three).StartLooking();
        probe.Receive(1, VoteFor(3), 1);
        Assert.NotNull(probe.Wait(50).Elected);

        probe.StartLooking();
        Assert.Equal(2, probe.Election.Round);
        Assert.Null(probe.Receive(1, VoteFor(3), 1).Elected);
        Assert.Null(probe.Wait(100).Elected);
        probe.Receive(1, VoteFor(3), 2);
        Assert.Equal((3, 2L), probe.Wait(50).Elected);
    }

    [Fact]
    public void Better_vote_of_the_previous_round_does_not_hide_the_current_vote_of_a_peer()
    {
        var joins = new ElectionProbe(1, Five).StartLooking();
        joins.Receive(2, VoteFor(5), 1).Receive(3, VoteFor(3), 2).Receive(2, VoteFor(3), 2);
        Assert.Equal((3, 2L), joins.Wait(50).Elected);

        var begins = new ElectionProbe(1, Five).StartLooking();
        begins.Receive(2, VoteFor(5), 1).StartLooking().Receive(3, VoteFor(3), 2).Receive(2, VoteFor(3), 2);
        Assert.Equal((3, 2L), begins.Wait(50).Elected);
    }

    [Fact]
    public void A_vote_of_a_lower_round_is_answered_and_not_counted()
    {
        var probe = new ElectionProbe(3, Three).StartLooking().StartLooking();

        probe.Receive(1, VoteFor(1, 99, 9), 1);

        Assert.Equal([(1, new VoteNotification(VoteFor(3), 2, ReplicaRole.Looking))], probe.Sent);
        Assert.Equal((2L, VoteFor(3)), (probe.Election.Round, probe.Election.CurrentVote));
    }

    [Fact]
    public void Better_vote_is_adopted_and_broadcast_and_a_worse_vote_is_answered()
    {
        var probe = new ElectionProbe(2, Five).StartLooking();

        probe.Receive(4, VoteFor(4), 1);
        Assert.Equal([1, 3, 4, 5], probe.Sent.Select(s => s.To));
        Assert.All(probe.Sent, sent => Assert.Equal(new VoteNotification(VoteFor(4), 1, ReplicaRole.Looking), sent.Message));

        probe.Receive(3, VoteFor(3), 1);
        Assert.Equal([(3, new VoteNotification(VoteFor(4), 1, ReplicaRole.Looking))], probe.Sent);

        Assert.Empty(probe.Receive(5, VoteFor(4), 1).Sent);
    }

    [Fact]
    public void A_quorum_decides_after_the_finalize_wait()
    {
        var probe = new ElectionProbe(1, Three).StartLooking();
        probe.Receive(2, VoteFor(2), 1);

        Assert.Equal(50, probe.Election.NextDeadline);
        Assert.Null(probe.Wait(49).Elected);
        Assert.Equal((2, 1L), probe.Wait(1).Elected);
        Assert.Equal((ReplicaRole.Following, VoteFor(2)), (probe.Election.State, probe.Election.CurrentVote));
        Assert.Null(probe.Election.NextDeadline);
    }

    [Fact]
    public void Better_vote_restarts_the_finalize_wait()
    {
        var probe = new ElectionProbe(1, Five).StartLooking();
        probe.Receive(2, VoteFor(2), 1).Receive(3, VoteFor(2), 1);
        probe.Wait(40).Receive(4, VoteFor(4), 1).Wait(40);
        Assert.Equal(ReplicaRole.Looking, probe.Election.State);

        probe.Receive(2, VoteFor(4), 1);
        Assert.Null(probe.Wait(49).Elected);
        Assert.Equal((4, 1L), probe.Wait(1).Elected);
    }

    [Fact]
    public void Resent_vote_does_not_extend_the_finalize_wait()
    {
        var probe = new ElectionProbe(1, Three).StartLooking().Wait(180);
        probe.Receive(2, VoteFor(2), 1).Receive(2, VoteFor(2), 1);
        Assert.Null(probe.Wait(49).Elected);
        Assert.Equal((2, 1L), probe.Wait(1).Elected);
    }

    [Fact]
    public void Finalize_wait_ends_once_all_reachable_servers_have_voted()
    {
        var all = new ElectionProbe(1, Three).StartLooking();
        all.Receive(3, VoteFor(3), 1);
        Assert.Null(all.Elected);
        Assert.Equal((3, 1L), all.Receive(2, VoteFor(3), 1).Elected);

        var lost = new ElectionProbe(1, Three).StartLooking();
        lost.Step(new ElectionInput.PeerLost(new ServerId(3)));
        Assert.Equal((2, 1L), lost.Receive(2, VoteFor(2), 1).Elected);
    }

    [Fact]
    public void Older_vote_that_arrives_late_does_not_replace_the_newer_vote()
    {
        var probe = new ElectionProbe(1, Five).StartLooking();
        probe.Receive(2, VoteFor(3), 1).Receive(2, VoteFor(2), 1).Receive(3, VoteFor(3), 1);
        Assert.Equal((3, 1L), probe.Wait(50).Elected);
    }

    [Fact]
    public void Late_server_follows_a_leader_confirmed_by_a_quorum_and_by_the_leader_itself()
    {
        var probe = new ElectionProbe(5, Five).StartLooking(zxid: 100);
        Assert.Null(probe.Receive(1, VoteFor(3, 4, 2), 7, ReplicaRole.Following).Elected);
        Assert.Null(probe.Receive(2, VoteFor(3, 4, 2), 7, ReplicaRole.Following).Elected);
        Assert.Null(probe.Receive(4, VoteFor(3, 4, 2), 7, ReplicaRole.Following).Elected);

        Assert.Equal((3, 7L), probe.Receive(3, VoteFor(3, 4, 2), 7, ReplicaRole.Leading).Elected);
        Assert.Equal((ReplicaRole.Following, 7L, VoteFor(3, 4, 2)), (probe.Election.State, probe.Election.Round, probe.Election.CurrentVote));
    }

    [Fact]
    public void Votes_of_followers_do_not_elect_a_leader_that_no_longer_leads()
    {
        var probe = new ElectionProbe(5, Five).StartLooking();
        foreach (var follower in new[] { 1, 2, 4 })
        {
            Assert.Null(probe.Receive(follower, VoteFor(3, 4, 2), 7, ReplicaRole.Following).Elected);
        }

        // The leader no longer leads, so its earlier notifications do not count either.
        probe = new ElectionProbe(5, Five).StartLooking();
        probe.Receive(3, VoteFor(3, 4, 2), 7, ReplicaRole.Leading).Receive(3, VoteFor(3, 4, 2), 8);
        foreach (var follower in new[] { 1, 2, 4 })
        {
            Assert.Null(probe.Receive(follower, VoteFor(3, 4, 2), 7, ReplicaRole.Following).Elected);
        }
    }

    [Fact]
    public void Server_completes_the_quorum_of_a_leader_only_in_its_first_election_after_startup()
    {
        Assert.Equal((2, 7L), new ElectionProbe(3, Three).StartLooking(zxid: 100, isAfterLoad: true).Receive(2, VoteFor(2, 4, 2), 7, ReplicaRole.Leading).Elected);
        Assert.Null(new ElectionProbe(3, Three).StartLooking(zxid: 100, isAfterLoad: true).Receive(2, VoteFor(1, 4, 2), 7, ReplicaRole.Following).Elected);
        Assert.Null(new ElectionProbe(3, Five).StartLooking(zxid: 100, isAfterLoad: true).Receive(2, VoteFor(2, 4, 2), 7, ReplicaRole.Leading).Elected);

        // Unless the server has just loaded its data, the leader's notification alone is not enough. The server may have just abandoned this leader, and
        // the others may have lost it too.
        Assert.Null(new ElectionProbe(3, Three).StartLooking(zxid: 100).Receive(2, VoteFor(2, 4, 2), 7, ReplicaRole.Leading).Elected);
        Assert.Null(new ElectionProbe(3, Three).StartLooking(isAfterLoad: true).StartLooking().Receive(2, VoteFor(2, 4, 2), 7, ReplicaRole.Leading).Elected);
    }

    [Fact]
    public void Votes_of_followers_elect_this_server_only_in_its_current_round()
    {
        var other = new ElectionProbe(3, Three).StartLooking();
        other.Receive(1, VoteFor(3), 6, ReplicaRole.Following);
        Assert.Null(other.Receive(2, VoteFor(3), 6, ReplicaRole.Following).Elected);

        var same = new ElectionProbe(3, Three).StartLooking();
        same.Receive(1, VoteFor(3), 1, ReplicaRole.Following);
        Assert.Equal((3, 1L), same.Receive(2, VoteFor(3), 1, ReplicaRole.Following).Elected);
        Assert.Equal(ReplicaRole.Leading, same.Election.State);
    }

    [Fact]
    public void Server_with_a_leader_answers_only_looking_servers()
    {
        var probe = Following();
        Assert.Equal([(3, new VoteNotification(VoteFor(2), 1, ReplicaRole.Following))], probe.Receive(3, VoteFor(3, 50, 5), 9).Sent);
        Assert.Empty(probe.Receive(3, VoteFor(2), 1, ReplicaRole.Following).Sent);
        Assert.Equal((ReplicaRole.Following, 1L), (probe.Election.State, probe.Election.Round));
    }

    [Fact]
    public void Server_that_decides_notifies_the_servers_that_are_still_looking()
    {
        var probe = new ElectionProbe(3, Five).StartLooking();
        probe.Receive(1, VoteFor(3), 1).Receive(2, VoteFor(3), 1);
        probe.Wait(50);
        Assert.Equal((3, 1L), probe.Elected);
        var notification = new VoteNotification(VoteFor(3), 1, ReplicaRole.Leading);
        Assert.Equal([(1, notification), (2, notification)], probe.Sent);
    }

    [Fact]
    public void Votes_sent_after_the_epoch_is_established_contain_that_epoch()
    {
        var probe = Following();
        probe.Step(new ElectionInput.EpochEstablished(new Epoch(4)));
        Assert.Equal(VoteFor(2, 0, 4), probe.Election.CurrentVote);
        Assert.Equal([(3, new VoteNotification(VoteFor(2, 0, 4), 1, ReplicaRole.Following))], probe.Receive(3, VoteFor(3), 1).Sent);

        // The epoch arrives too late: the server is looking again, and its vote describes its own history.
        probe.StartLooking(zxid: 1, epoch: 1).Step(new ElectionInput.EpochEstablished(new Epoch(5)));
        Assert.Equal(VoteFor(1, 1, 1), probe.Election.CurrentVote);
    }

    [Fact]
    public void Unanswered_vote_is_resent_with_exponential_backoff_from_200_ms_to_60_s()
    {
        var probe = new ElectionProbe(1, Three).StartLooking();
        var intervals = new List<long>();
        for (var time = 0L; intervals.Count < 12;)
        {
            var interval = probe.Election.NextDeadline!.Value - time;
            intervals.Add(interval);
            Assert.Empty(probe.Wait(interval - 1).Sent);
            Assert.Equal([2, 3], probe.Wait(1).Sent.Select(s => s.To));
            time += interval;
        }

        Assert.Equal([200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 51_200, 60_000, 60_000, 60_000], intervals);
        probe.Receive(2, VoteFor(2, 1), 1);
        Assert.Equal(50, probe.Election.NextDeadline - probe.Wait(0).Time);
    }

    [Fact]
    public void Newly_connected_peer_immediately_receives_the_current_vote()
    {
        var probe = new ElectionProbe(1, Three).StartLooking();
        Assert.Equal(
            [(3, new VoteNotification(VoteFor(1), 1, ReplicaRole.Looking))],
            probe.Step(new ElectionInput.PeerConnected(new ServerId(3))).Sent);
        Assert.Equal(
            [(3, new VoteNotification(VoteFor(2), 1, ReplicaRole.Following))],
            Following().Step(new ElectionInput.PeerConnected(new ServerId(3))).Sent);
    }

    [Fact]
    public void Lost_connection_to_the_candidate_starts_a_new_round_without_it()
    {
        var probe = new ElectionProbe(1, Five).StartLooking();
        probe.Receive(5, VoteFor(5), 1).Receive(2, VoteFor(5), 1);

        probe.Step(new ElectionInput.PeerLost(new ServerId(5)));

        Assert.Equal((2L, VoteFor(1)), (probe.Election.Round, probe.Election.CurrentVote));
        Assert.Equal([2, 3, 4, 5], probe.Sent.Select(s => s.To));
    }

    [Fact]
    public void Unreachable_candidate_is_not_elected_and_the_next_round_drops_its_vote()
    {
        var probe = new ElectionProbe(1, Five).StartLooking();
        probe.Step(new ElectionInput.PeerLost(new ServerId(5)));
        probe.Receive(2, VoteFor(5), 1).Receive(3, VoteFor(5), 1);
        Assert.Null(probe.Wait(60).Elected);

        probe.Wait(140);
        Assert.Equal((2L, VoteFor(1)), (probe.Election.Round, probe.Election.CurrentVote));

        // Server 5 is connected again, so it may win.
        probe.Receive(5, VoteFor(5), 2).Receive(3, VoteFor(5), 2);
        Assert.Equal((5, 2L), probe.Wait(50).Elected);
    }

    [Fact]
    public void Observers_votes_are_answered_and_not_counted_and_an_observer_does_not_lead()
    {
        var configuration = ElectionNetwork.Ensemble(3, observers: 2);
        var probe = new ElectionProbe(1, configuration).StartLooking();
        Assert.Equal([4], probe.Receive(4, VoteFor(1, 1), 9).Sent.Select(s => s.To));
        Assert.Equal([5], probe.Receive(5, VoteFor(5, 99, 9), 9).Sent.Select(s => s.To));
        Assert.Null(probe.Wait(50).Elected);
        Assert.Equal((1L, VoteFor(1)), (probe.Election.Round, probe.Election.CurrentVote));

        var observer = new ElectionProbe(4, configuration).StartLooking(zxid: 99, epoch: 9);
        Assert.Equal(default, observer.Election.CurrentVote);
        observer.Receive(1, VoteFor(2), 3).Receive(2, VoteFor(2), 3);
        Assert.Equal((2, 3L), observer.Wait(50).Elected);
        Assert.Equal(ReplicaRole.Observing, observer.Election.State);
    }

    [Fact]
    public void Messages_that_are_malformed_or_from_unknown_servers_or_algorithms_are_ignored()
    {
        var probe = new ElectionProbe(1, ElectionNetwork.Ensemble(3, observers: 1)).StartLooking();
        probe.Receive(9, VoteFor(3, 9, 9), 5).Receive(1, VoteFor(3, 9, 9), 5);
        probe.Receive(2, VoteFor(9, 9, 9), 5).Receive(2, VoteFor(4, 9, 9), 5).Receive(2, VoteFor(3, -1, 9), 5).Receive(2, VoteFor(3, 9, -1), 5);
        probe.Receive(2, VoteFor(3, 9, 9), 0).Receive(2, VoteFor(3, 9, 9), long.MaxValue).Receive(2, VoteFor(3, 9, 9), 5, (ReplicaRole)9);
        probe.Receive(2, VoteFor(3, 9, 9), 5, ReplicaRole.Leading).Receive(2, VoteFor(3, 9, 9), 5, ReplicaRole.Observing);
        probe.Receive(2, new VoteRequest(1));

        Assert.Equal(new ElectionCounters(UnknownSenders: 2, Malformed: 9, OtherAlgorithm: 1, 0, 0, 0, 0), probe.Election.Counters);
        Assert.Equal((1L, VoteFor(1)), (probe.Election.Round, probe.Election.CurrentVote));
    }

    [Fact]
    public void Unknown_server_that_looks_is_notified_of_the_leader_but_its_vote_does_not_count()
    {
        var probe = new ElectionProbe(1, Three).StartLooking();
        probe.Receive(9, VoteFor(9, 99, 9), 1);
        Assert.Equal([(9, new VoteNotification(VoteFor(1), 1, ReplicaRole.Looking))], probe.Sent);
        Assert.Equal((1L, VoteFor(1)), (probe.Election.Round, probe.Election.CurrentVote));

        // The sender is still looking, so it receives a notification when there is a leader.
        probe.Receive(2, VoteFor(1), 1);
        Assert.Equal((1, 1L), probe.Wait(50).Elected);
        Assert.Contains((9, new VoteNotification(VoteFor(1), 1, ReplicaRole.Leading)), probe.Sent);
    }

    [Fact]
    public void Observer_that_becomes_a_participant_changes_its_state_to_following()
    {
        var probe = new ElectionProbe(4, ElectionNetwork.Ensemble(3, observers: 1)).StartLooking();
        probe.Receive(1, VoteFor(3), 1, ReplicaRole.Following).Receive(3, VoteFor(3), 1, ReplicaRole.Leading);
        Assert.Equal(ReplicaRole.Observing, probe.Election.State);
        probe.Step(new ElectionInput.ConfigurationChanged(ElectionNetwork.Ensemble(4)));
        Assert.Equal((ReplicaRole.Following, VoteFor(3)), (probe.Election.State, probe.Election.CurrentVote));
    }

    [Fact]
    public void Reconfiguration_that_removes_the_candidate_starts_a_new_round()
    {
        var probe = new ElectionProbe(1, Five).StartLooking();
        probe.Receive(5, VoteFor(5), 1).Receive(2, VoteFor(5), 1);
        probe.Step(new ElectionInput.ConfigurationChanged(Three));
        Assert.Equal((2L, VoteFor(1)), (probe.Election.Round, probe.Election.CurrentVote));

        probe.Receive(2, VoteFor(2), 2);
        Assert.Equal((2, 2L), probe.Wait(50).Elected);
    }

    [Fact]
    public void A_smaller_configuration_may_complete_the_quorum()
    {
        var probe = new ElectionProbe(1, Five).StartLooking();
        probe.Receive(2, VoteFor(2), 1);
        Assert.Null(probe.Wait(60).Elected);
        probe.Step(new ElectionInput.ConfigurationChanged(Three));
        Assert.Equal((2, 1L), probe.Wait(50).Elected);
    }

    [Fact]
    public void Server_after_failed_leadership_only_asks_for_an_existing_leader_for_ten_seconds()
    {
        var asks = new VoteNotification(VoteFor(3), 1, ReplicaRole.Looking);
        var probe = new ElectionProbe(3, Three).StartLooking(zxid: 9, epoch: 4).StartLooking(zxid: 9, epoch: 4, failedToLead: true);
        Assert.Equal([(1, asks), (2, asks)], probe.Sent);
        Assert.Empty(probe.Receive(2, VoteFor(2, 5, 3), 2).Sent);
        Assert.Empty(probe.Receive(1, VoteFor(2, 5, 3), 2).Sent);
        Assert.Null(probe.Wait(100).Elected);
        Assert.Equal([(1, asks), (2, asks)], probe.Wait(100).Sent);

        // Joining before the leader has its epoch would end that leadership, because this server has more history.
        Assert.Null(probe.Receive(1, VoteFor(2, 5, 3), 2, ReplicaRole.Following).Elected);
        Assert.Null(probe.Receive(2, VoteFor(2, 5, 3), 2, ReplicaRole.Leading).Elected);
        Assert.Null(probe.Receive(1, VoteFor(2, 5, 5), 2, ReplicaRole.Following).Elected);
        Assert.Equal((2, 2L), probe.Receive(2, VoteFor(2, 5, 5), 2, ReplicaRole.Leading).Elected);
        Assert.Equal([(1, new VoteNotification(VoteFor(2, 5, 5), 2, ReplicaRole.Following))], probe.Receive(1, VoteFor(1), 3).Sent);
    }

    [Fact]
    public void Server_after_failed_leadership_is_a_candidate_again_after_ten_seconds_or_peer_loss()
    {
        var probe = new ElectionProbe(3, Three).StartLooking(zxid: 9).StartLooking(zxid: 9, failedToLead: true).Wait(9_999);
        var candidate = new VoteNotification(VoteFor(3, 9), 2, ReplicaRole.Looking);
        Assert.DoesNotContain((1, candidate), probe.Sent);
        Assert.Equal([(1, candidate), (2, candidate)], probe.Wait(1).Sent);

        probe = new ElectionProbe(3, Three).StartLooking(zxid: 9).Step(new ElectionInput.PeerLost(new ServerId(1))).StartLooking(zxid: 9, failedToLead: true);
        Assert.Equal([(1, candidate), (2, candidate)], probe.Sent);
        probe = new ElectionProbe(3, Three).StartLooking(zxid: 9).StartLooking(zxid: 9, failedToLead: true).Step(new ElectionInput.PeerLost(new ServerId(1)));
        Assert.Equal([(1, candidate), (2, candidate)], probe.Sent);
    }

    [Fact]
    public void Abstention_ends_at_its_own_deadline_between_two_resends()
    {
        var probe = new ElectionProbe(3, Three).StartLooking(zxid: 9).StartLooking(zxid: 9, failedToLead: true);
        while (probe.Election.Round == 1)
        {
            probe.Wait(probe.Election.NextDeadline!.Value - probe.Time);
        }

        Assert.Equal(10_000, probe.Time);
    }

    [Fact]
    public void Abstaining_server_is_not_elected_by_late_answers_of_its_former_followers()
    {
        var probe = new ElectionProbe(3, Three).StartLooking(zxid: 9).Receive(1, VoteFor(3, 9), 1).Receive(2, VoteFor(3, 9), 1);
        Assert.Equal((3, 1L), probe.Elected);

        probe.StartLooking(zxid: 9, failedToLead: true).Receive(1, VoteFor(3, 9), 1, ReplicaRole.Following).Receive(2, VoteFor(3, 9), 1, ReplicaRole.Following);

        Assert.Equal((null, ReplicaRole.Looking), (probe.Elected, probe.Election.State));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void Exchange_with_a_server_that_wrongly_believes_it_has_a_vote_ends(int observers)
    {
        var member = new ElectionProbe(1, ElectionNetwork.Ensemble(3, observers)).StartLooking();
        var outsider = new ElectionProbe(4, ElectionNetwork.Ensemble(4)).StartLooking();
        var answers = 0;

        while (answers < 10 && member.Receive(4, outsider.Sent.Single(s => s.To == 1).Message).Sent is [var answer])
        {
            answers++;
            outsider.Receive(1, answer.Message);
        }

        Assert.Equal(1, answers);
    }

    [Theory]
    [InlineData(2, 1)]
    [InlineData(4, 0)]
    public void Only_a_server_without_a_vote_may_report_that_it_observes(int sender, long malformed)
    {
        var server = new ElectionProbe(1, ElectionNetwork.Ensemble(3, observers: 1)).StartLooking();

        server.Receive(sender, ElectionProbe.VoteFor(3), round: 1, ReplicaRole.Observing);

        Assert.Equal(malformed, server.Election.Counters.Malformed);
    }

    private static ElectionProbe Following()
    {
        var probe = new ElectionProbe(1, Three).StartLooking();
        probe.Receive(2, VoteFor(2), 1);
        Assert.Equal((2, 1L), probe.Wait(50).Elected);
        return probe;
    }
}

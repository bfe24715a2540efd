using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Election.Polling;
using GrainKeeper.Core.Quorum;
using static GrainKeeper.Core.Tests.Election.ElectionProbe;

namespace GrainKeeper.Core.Tests.Election;

public sealed class PollingElectionTests
{
    private static readonly QuorumConfiguration Three = ElectionNetwork.Ensemble(3);
    private static readonly QuorumConfiguration Five = ElectionNetwork.Ensemble(5);

    [Fact]
    public void Looking_server_polls_all_participants()
    {
        var probe = Probe(1, ElectionNetwork.Ensemble(3, observers: 1)).StartLooking();
        Assert.Equal([(2, new VoteRequest(1)), (3, new VoteRequest(1))], probe.Sent);
        Assert.Equal(200, probe.Election.NextDeadline);
    }

    [Fact]
    public void Server_that_found_a_leader_without_election_reports_it_when_polled()
    {
        var probe = Probe(1, Three);
        Assert.Empty(probe.Receive(2, new VoteRequest(7)).Sent);
        probe.Step(new ElectionInput.FollowEstablishedLeader(VoteFor(3, 7, 2), 4));
        Assert.Equal([(2, new VoteReply(8, VoteFor(3, 7, 2), ReplicaRole.Following))], probe.Receive(2, new VoteRequest(8)).Sent);
    }

    [Fact]
    public void Leader_of_another_history_is_ignored_until_it_reconnects()
    {
        var probe = Probe(3, Three);
        probe.Step(new ElectionInput.StartLooking(Zxid.Zero, new Epoch(1)) { ForeignLeader = new ServerId(2) });
        Assert.Equal((ReplicaRole.Looking, 3), ReportLeader(poll: 1));
        probe.Step(new ElectionInput.PeerConnected(new ServerId(2)));
        Assert.Equal((ReplicaRole.Following, 2), ReportLeader(poll: 2));

        (ReplicaRole, int) ReportLeader(long poll)
        {
            var reply = new VoteReply(poll, VoteFor(2, 8, 1), ReplicaRole.Leading);
            probe.Receive(2, reply).Receive(1, reply with { State = ReplicaRole.Following });
            return (probe.Election.State, probe.Election.CurrentVote.Leader.Value);
        }
    }

    [Fact]
    public void Poll_without_a_quorum_adopts_the_best_vote_and_polls_again()
    {
        var probe = Probe(1, Three).StartLooking();
        probe.Receive(2, new VoteReply(1, VoteFor(2), ReplicaRole.Looking)).Receive(3, new VoteReply(1, VoteFor(3), ReplicaRole.Looking));
        Assert.Equal((ReplicaRole.Looking, VoteFor(3)), (probe.Election.State, probe.Election.CurrentVote));

        Assert.Equal([(2, new VoteRequest(2)), (3, new VoteRequest(2))], probe.Wait(100).Sent);
        probe.Receive(2, new VoteReply(2, VoteFor(3), ReplicaRole.Looking));
        Assert.Equal((3, 1L), probe.Receive(3, new VoteReply(2, VoteFor(3), ReplicaRole.Looking)).Elected);
        Assert.Equal(ReplicaRole.Following, probe.Election.State);
    }

    [Fact]
    public void Poll_counts_the_received_votes_at_its_timeout()
    {
        var probe = Probe(3, Five).StartLooking();
        probe.Receive(1, new VoteReply(1, VoteFor(3), ReplicaRole.Looking)).Receive(2, new VoteReply(1, VoteFor(3), ReplicaRole.Looking));
        Assert.Null(probe.Wait(199).Elected);
        Assert.Equal((3, 1L), probe.Wait(1).Elected);
        Assert.Equal(ReplicaRole.Leading, probe.Election.State);
    }

    [Fact]
    public void Votes_for_an_unresponsive_server_do_not_elect_it()
    {
        var probe = Probe(4, Five).StartLooking();
        foreach (var peer in new[] { 1, 2, 3 })
        {
            probe.Receive(peer, new VoteReply(1, VoteFor(5, 9, 9), ReplicaRole.Following));
        }

        Assert.Null(probe.Wait(200).Elected);
        Assert.Equal(VoteFor(4), probe.Election.CurrentVote);
    }

    [Fact]
    public void Votes_for_a_server_that_votes_for_another_one_do_not_elect_it()
    {
        var probe = Probe(1, Three).StartLooking();
        probe.Receive(2, new VoteReply(1, VoteFor(3), ReplicaRole.Following)).Receive(3, new VoteReply(1, VoteFor(2, 5), ReplicaRole.Looking));
        Assert.Equal(ReplicaRole.Looking, probe.Election.State);
    }

    [Fact]
    public void Answers_to_an_earlier_poll_are_ignored()
    {
        var probe = Probe(1, Three).StartLooking().Wait(200).Wait(200);
        probe.Receive(2, new VoteReply(1, VoteFor(3), ReplicaRole.Looking)).Receive(3, new VoteReply(1, VoteFor(3), ReplicaRole.Looking));
        Assert.Equal(VoteFor(1), probe.Election.CurrentVote);
    }

    [Fact]
    public void Participants_answer_vote_requests_with_their_current_vote_and_observers_do_not()
    {
        var probe = Probe(1, Three);
        Assert.Empty(probe.Receive(2, new VoteRequest(7)).Sent);
        probe.StartLooking(zxid: 4);
        Assert.Equal([(2, new VoteReply(7, VoteFor(1, 4), ReplicaRole.Looking))], probe.Receive(2, new VoteRequest(7)).Sent);

        var observer = Probe(4, ElectionNetwork.Ensemble(3, observers: 1)).StartLooking();
        Assert.Empty(observer.Receive(2, new VoteRequest(7)).Sent);
    }

    [Fact]
    public void Replies_sent_after_the_epoch_is_established_contain_that_epoch()
    {
        var probe = Probe(2, Three).StartLooking();
        probe.Receive(1, new VoteReply(1, VoteFor(2), ReplicaRole.Looking));
        Assert.Equal((2, 1L), probe.Wait(200).Elected);
        probe.Step(new ElectionInput.EpochEstablished(new Epoch(3)));
        Assert.Equal([(3, new VoteReply(9, VoteFor(2, 0, 3), ReplicaRole.Leading))], probe.Receive(3, new VoteRequest(9)).Sent);
    }

    [Fact]
    public void Polls_back_off_while_nothing_changes_and_restart_on_a_new_connection()
    {
        var probe = Probe(1, Three).StartLooking();
        var pauses = new List<long>();
        for (var i = 0; i < 6; i++)
        {
            probe.Wait(200);
            pauses.Add(probe.Election.NextDeadline!.Value - probe.Time);
            probe.Wait(pauses[^1]);
        }

        Assert.Equal([200, 400, 800, 1_000, 1_000, 1_000], pauses);
        probe.Wait(200);
        Assert.Equal([2, 3], probe.Step(new ElectionInput.PeerConnected(new ServerId(2))).Sent.Select(s => s.To));
    }

    [Fact]
    public void Messages_that_are_malformed_or_from_unknown_servers_or_algorithms_are_ignored()
    {
        var probe = Probe(1, Three).StartLooking();
        probe.Receive(9, new VoteReply(1, VoteFor(3), ReplicaRole.Leading)).Receive(2, VoteFor(3), 1);
        probe.Receive(2, new VoteReply(1, VoteFor(9), ReplicaRole.Looking)).Receive(2, new VoteReply(1, VoteFor(2, -1), ReplicaRole.Looking));
        probe.Receive(2, new VoteReply(1, VoteFor(3), ReplicaRole.Leading)).Receive(2, new VoteReply(1, VoteFor(3), ReplicaRole.Observing));

        Assert.Equal(new ElectionCounters(UnknownSenders: 1, Malformed: 4, OtherAlgorithm: 1, 0, 0, 0, 0), probe.Election.Counters);
        Assert.Equal(new VoteNotification(VoteFor(1), 1, ReplicaRole.Looking), new VoteNotification(probe.Election.CurrentVote, probe.Election.Round, probe.Election.State));
    }

    private static ElectionProbe Probe(int self, QuorumConfiguration configuration) => new(self, configuration, algorithm: 0);
}

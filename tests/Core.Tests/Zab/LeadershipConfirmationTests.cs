using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests how a leader asks a quorum whether it still leads. Only one round runs at a time. It confirms only the requests that were made before it began.</summary>
public sealed class LeadershipConfirmationTests
{
    [Fact]
    public void Confirmation_round_completes_with_answers_of_a_quorum()
    {
        var leader = Leading(5, 1, 2, 4);
        var round = leader.Peer.RequestConfirmation();
        Assert.Equal(round, leader.Peer.RequestConfirmation());
        Assert.Empty(leader.TakeSent());
        Assert.Equal(["1: CONFIRM 1", "2: CONFIRM 1", "4: CONFIRM 1"], leader.BeginConfirmation().TakeSent());
        leader.Receive(4, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal(0, leader.Peer.ConfirmedRound);
        leader.Receive(1, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal((round, "Leading/Broadcast"), (leader.Peer.ConfirmedRound, leader.State));
        leader.Receive(2, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal(round, leader.Peer.ConfirmedRound);
        Assert.Empty(leader.TakeSent());
        Assert.Empty(leader.Writes);
    }

    [Fact]
    public void Request_during_a_confirmation_round_is_served_by_the_next_round()
    {
        var leader = Leading(3, 1, 2);
        leader.Peer.RequestConfirmation();
        leader.BeginConfirmation().TakeSent();
        Assert.Equal(2, leader.Peer.RequestConfirmation());
        Assert.Empty(leader.BeginConfirmation().TakeSent());
        leader.Receive(1, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal(1, leader.Peer.ConfirmedRound);
        Assert.Equal(["1: CONFIRM 2", "2: CONFIRM 2"], leader.TakeSent());

        // The other server's answer to the first round does not count for the second.
        leader.Receive(2, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal(1, leader.Peer.ConfirmedRound);
        leader.Receive(2, new ZabMessage.LeadershipConfirmed(2));
        Assert.Equal(2, leader.Peer.ConfirmedRound);
    }

    [Fact]
    public void Observers_are_not_asked_to_confirm_the_leadership()
    {
        var configuration = new QuorumConfiguration(
            Zxid.Zero, [.. Enumerable.Range(1, 3).Select(i => new Member(new ServerId(i), MemberRole.Participant)), new Member(new ServerId(4), MemberRole.Observer)]);
        var leader = new ZabProbe(3, configuration).Lead(1);
        leader.Join(4, accepted: 1, observer: true).Receive(4, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true)).Receive(4, new ZabMessage.AckNewLeader(Zxid.Zero)).TakeSent();
        leader.Peer.RequestConfirmation();
        Assert.Equal(["1: CONFIRM 1"], leader.BeginConfirmation().TakeSent());
    }

    [Fact]
    public void Follower_that_joins_during_a_confirmation_round_is_asked_too()
    {
        var leader = Leading(5, 1, 2);
        leader.Peer.RequestConfirmation();
        leader.BeginConfirmation().Receive(1, new ZabMessage.LeadershipConfirmed(1)).TakeSent();
        leader.Join(4, accepted: 0).Receive(4, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true)).TakeSent();
        leader.Receive(4, new ZabMessage.AckNewLeader(Zxid.Zero));
        Assert.Equal(["4: UPTODATE at 0.0", "4: CONFIRM 1"], leader.TakeSent());
        leader.Receive(4, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal(1, leader.Peer.ConfirmedRound);
    }

    [Fact]
    public void Answer_of_a_follower_does_not_count_after_its_channel_is_lost()
    {
        var leader = Leading(5, 1, 2, 4);
        leader.Peer.RequestConfirmation();
        leader.BeginConfirmation().Receive(1, new ZabMessage.LeadershipConfirmed(1)).Disconnect(1).Receive(2, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal((0L, "Leading/Broadcast"), (leader.Peer.ConfirmedRound, leader.State));
        leader.Receive(4, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal(1, leader.Peer.ConfirmedRound);
    }

    [Fact]
    public void Participant_added_during_a_confirmation_round_is_asked_with_the_next_heartbeat()
    {
        var leader = Leading(3, 1, 2);
        leader.Join(4, accepted: 1, observer: true).Receive(4, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true)).Receive(4, new ZabMessage.AckNewLeader(Zxid.Zero));
        leader.Peer.RequestConfirmation();
        leader.BeginConfirmation();
        var next = new QuorumConfiguration(Zxid.Zero, [.. new[] { 3, 4, 5 }.Select(i => new Member(new ServerId(i), MemberRole.Participant))]);
        leader.Peer.Propose(TxnKind.Reconfiguration, Bytes(next));
        leader.Propose().FlushAll();
        leader.Receive(1, new ZabMessage.Ack(Z(1, 1))).Receive(4, new ZabMessage.Ack(Z(1, 1)));
        Assert.Equal([3, 4, 5], leader.Peer.Configuration.Participants.Select(p => p.Value));

        leader.Receive(1, new ZabMessage.LeadershipConfirmed(1)).Receive(2, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal(0, leader.Peer.ConfirmedRound);
        leader.TakeSent();
        leader.Wait(300);
        Assert.Contains("4: CONFIRM 1", leader.TakeSent());
        leader.Receive(4, new ZabMessage.LeadershipConfirmed(1));
        Assert.Equal(1, leader.Peer.ConfirmedRound);
    }

    [Fact]
    public void Follower_confirms_the_leadership_only_while_it_follows_the_leader()
    {
        var follower = new ZabProbe(1, 3).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(1))).FlushAll();
        follower.Receive(3, new ZabMessage.SyncDiff(Zxid.Zero), new ZabMessage.NewLeader(new Epoch(1), Zxid.Zero)).FlushAll().TakeSent();
        Assert.Equal(["3: CONFIRMED 7"], follower.Receive(3, new ZabMessage.ConfirmLeadership(7)).TakeSent());
        follower.Disconnect(3).TakeSent();
        Assert.Empty(follower.Receive(3, new ZabMessage.ConfirmLeadership(8)).TakeSent());
    }

    [Fact]
    public void RequestConfirmation_throws_unless_the_server_leads_in_broadcast()
    {
        var follower = new ZabProbe(1, 3).Start().Elect(3);
        Assert.Throws<InvariantViolationException>(() => follower.Peer.RequestConfirmation());
        Assert.Equal(0, follower.Peer.ConfirmedRound);
        Assert.Throws<InvariantViolationException>(() => new ZabProbe(3, 3).Start().Elect(3).Peer.RequestConfirmation());
    }

    private static ZabProbe Leading(int servers, params int[] with) => new ZabProbe(3, servers).Lead(with);
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests the leader's acknowledgements. A leader sends its durable position to each follower that forms a quorum with it. Such a follower commits the transactions that both have on disk without waiting for COMMIT.</summary>
public sealed class LeaderAcknowledgementTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Follower_commits_transactions_that_are_durable_on_its_own_and_the_leaders_disk(bool leaderFirst)
    {
        var follower = Following();
        follower.Receive(3, new ZabMessage.Proposals(Ts(1, 1, 3), Zxid.Zero));
        if (leaderFirst)
        {
            follower.Receive(3, new ZabMessage.Ack(Z(1, 2)));
            Assert.Equal(Zxid.Zero, follower.Peer.LastCommitted);
            follower.FlushAll();
        }
        else
        {
            follower.FlushAll();
            Assert.Equal(Zxid.Zero, follower.Peer.LastCommitted);
            follower.Receive(3, new ZabMessage.Ack(Z(1, 2)));
        }

        Assert.Equal((Z(1, 2), 2), (follower.Peer.LastCommitted, follower.Application.Applied.Count));
        Assert.Equal(["3: ACK 1.3"], follower.TakeSent());
    }

    [Fact]
    public void Follower_that_detects_commits_itself_receives_COMMIT_only_if_its_disk_is_slow()
    {
        var leader = Leading(3, 1, 2);
        leader.Propose("a", "b").TakeSent();
        Assert.Equal(["1: ACK 1.2", "2: ACK 1.2"], leader.FlushAll().TakeSent());
        leader.Receive(2, new ZabMessage.Ack(Z(1, 1)));
        Assert.Equal((Z(1, 1), Z(1, 2)), (leader.Peer.LastCommitted, leader.Peer.CommitUpperBound));
        leader.Receive(1, new ZabMessage.Ack(Z(1, 1)));
        Assert.True(leader.Peer.NextDeadline - leader.Time > 20);
        Assert.Empty(leader.Wait(21).TakeSent());

        leader.Receive(1, new ZabMessage.Ack(Z(1, 2)));
        Assert.Equal((Z(1, 2), Z(1, 2)), (leader.Peer.LastCommitted, leader.Peer.CommitUpperBound));
        Assert.Empty(leader.Wait(9).TakeSent());
        Assert.Equal(["2: COMMIT 1.2"], leader.Wait(1).TakeSent());
        Assert.Empty(leader.Wait(20).TakeSent());
    }

    [Fact]
    public void Leader_whose_disk_completes_the_quorum_sends_COMMIT_without_ACK()
    {
        var leader = Leading(3, 1, 2);
        leader.Propose("a").Receive(2, new ZabMessage.Ack(Z(1, 1))).TakeSent();
        Assert.Equal(["1: COMMIT 1.1", "2: COMMIT 1.1"], leader.FlushAll().TakeSent());
        Assert.Equal(leader.Peer.LastCommitted, leader.Peer.CommitUpperBound);
    }

    [Fact]
    public void Leader_sends_ACK_only_to_followers_that_form_a_quorum_with_it()
    {
        // Server 3 has the weight of two others. Together with server 1 it has 3 of 5, with server 5 only 2.
        var configuration = new QuorumConfiguration(Zxid.Zero, [Member(1), Member(2), Member(3, 2), Member(4), Member(5, 0)]);
        var leader = new ZabProbe(3, configuration).Lead(1, 5);
        leader.Propose("a").TakeSent();
        Assert.Equal(["1: ACK 1.1"], leader.FlushAll().TakeSent());

        var five = Leading(5, 1, 2);
        five.Propose("a").TakeSent();
        Assert.Empty(five.FlushAll().TakeSent());
        Assert.Equal(Zxid.Zero, five.Peer.CommitUpperBound);
    }

    [Fact]
    public void Leader_sends_no_ACK_while_a_reconfiguration_is_pending()
    {
        var leader = Leading(3, 1, 2);
        leader.Peer.Propose(TxnKind.Reconfiguration, Bytes(new QuorumConfiguration(Zxid.Zero, [Member(1), Member(2), Member(3), Member(4)])));
        leader.Propose("after").TakeSent();
        Assert.Empty(leader.FlushAll().TakeSent());
        leader.Receive(1, new ZabMessage.Ack(Z(1, 2)));
        Assert.Equal(Zxid.Zero, leader.Peer.LastCommitted);
        leader.Receive(2, new ZabMessage.Ack(Z(1, 2)));
        Assert.Equal(["1: COMMIT 1.2", "2: COMMIT 1.2"], leader.TakeSent());

        // Two of four servers are no longer a quorum.
        leader.Propose("more").TakeSent();
        Assert.Empty(leader.FlushAll().TakeSent());
    }

    private static Member Member(int id, int weight = 1) => new(new ServerId(id), MemberRole.Participant, weight);

    private static ZabProbe Leading(int servers, params int[] with) => new ZabProbe(3, servers).Lead(with);

    private static ZabProbe Following()
    {
        var follower = new ZabProbe(1, 3).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(1))).FlushAll();
        follower.Receive(3, new ZabMessage.SyncDiff(Zxid.Zero), new ZabMessage.NewLeader(new Epoch(1), Zxid.Zero)).FlushAll();
        follower.Receive(3, new ZabMessage.UpToDate(Zxid.Zero)).TakeSent();
        Assert.Equal("Following/Broadcast", follower.State);
        return follower;
    }
}

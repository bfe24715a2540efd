using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Tests.Election;

/// <summary>Tests two winners: server 1 has voted for server 2, but then follows server 3.</summary>
public sealed class RivalLeaderTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Winner_without_followers_learns_of_the_established_leader(bool announcesItselfFirst)
    {
        var (rival, leader) = (Elect(2), Elect(3));
        ElectionInput established = new ElectionInput.EpochEstablished(new Epoch(1));
        ElectionInput announced = new ElectionInput.MessageReceived(
            new ServerId(2), new VoteNotification(ElectionProbe.VoteFor(2), 1, ReplicaRole.Leading));

        leader.Step(announcesItselfFirst ? announced : established);
        leader.Step(announcesItselfFirst ? established : announced);

        var answer = Assert.Single(leader.Sent, sent => sent.To == 2).Message;
        List<Effect> effects = [];
        rival.Election.Step(new ElectionInput.MessageReceived(new ServerId(3), answer), new(rival.Time, 0), effects);
        Assert.Equal([new ElectionEffect.Superseded(new ServerId(3))], effects);
    }

    private static ElectionProbe Elect(int server)
    {
        var probe = new ElectionProbe(server, ElectionNetwork.Ensemble(3)).StartLooking();
        probe.Receive(1, ElectionProbe.VoteFor(server), round: 1).Wait(1_000);
        Assert.Equal(ReplicaRole.Leading, probe.Election.State);
        return probe;
    }
}

using GrainKeeper.Common;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests deferred replication: a learner without clients receives small transactions in batches, while a quorum receives each one immediately.</summary>
public sealed class DeferredReplicationTests
{
    [Fact]
    public void Learner_without_clients_receives_several_committed_proposals_in_one_message()
    {
        var leader = Leading(1);
        Write(leader, 1);
        leader.Wait(2);
        Write(leader, 2);
        leader.Wait(2);
        Assert.Equal(["1: PROPOSAL 1.3"], leader.Propose("c").TakeSent());
        Assert.Equal(["1: ACK 1.3"], leader.FlushAll().TakeSent());

        // The batch is sent half a delay after the first of its transactions, because they are committed.
        Assert.Equal(["2: PROPOSAL 1.1..1.3"], leader.Receive(1, new ZabMessage.Ack(Z(1, 3))).TakeSent());
        Assert.Empty(leader.Receive(2, new ZabMessage.Ack(Z(1, 3))).Wait(20).TakeSent());
    }

    [Fact]
    public void Deferred_proposal_is_sent_after_the_configured_delay_at_the_latest()
    {
        var leader = Leading(1);
        Write(leader, 1);
        Assert.Empty(leader.Wait(7).TakeSent());
        Assert.Equal(["2: PROPOSAL 1.1"], leader.Wait(1).TakeSent());
        Assert.True(leader.Peer.NextDeadline - leader.Time > 100);
    }

    [Fact]
    public void Deferral_pauses_when_a_deferred_learner_was_needed_and_longer_each_time()
    {
        var leader = Leading(1);
        Assert.Equal(["1: PROPOSAL 1.1"], leader.Propose("a").TakeSent());
        leader.FlushAll().TakeSent();
        Assert.Equal(["2: PROPOSAL 1.1"], leader.Wait(8).TakeSent());
        leader.Receive(2, new ZabMessage.Ack(Z(1, 1)));
        Assert.Equal(Z(1, 1), leader.Peer.LastCommitted);

        leader.Wait(49).TakeSent();
        Assert.Equal(["1: PROPOSAL 1.2", "2: PROPOSAL 1.2"], leader.Propose("b").TakeSent());
        leader.FlushAll().Receive(2, new ZabMessage.Ack(Z(1, 2))).Wait(1).TakeSent();
        Assert.Equal(["1: PROPOSAL 1.3"], leader.Propose("c").TakeSent());

        leader.FlushAll().Wait(8).Receive(2, new ZabMessage.Ack(Z(1, 3))).Wait(99).TakeSent();
        Assert.Equal(["1: PROPOSAL 1.4", "2: PROPOSAL 1.4"], leader.Propose("d").TakeSent());
        leader.FlushAll().Receive(2, new ZabMessage.Ack(Z(1, 4))).Wait(1).TakeSent();
        Assert.Equal(["1: PROPOSAL 1.5"], leader.Propose("e").TakeSent());
    }

    [Fact]
    public void Deferral_continues_if_a_late_quorum_still_answers_before_the_deferred_learner()
    {
        var leader = Leading(1);
        leader.Propose("a").FlushAll().Wait(8).TakeSent();
        leader.Receive(1, new ZabMessage.Ack(Z(1, 1))).Receive(2, new ZabMessage.Ack(Z(1, 1))).TakeSent();
        Assert.Equal(["1: PROPOSAL 1.2"], leader.Propose("b").TakeSent());
    }

    [Theory]
    [InlineData(new[] { 1, 2 }, new[] { 1, 2 })]
    [InlineData(new[] { 2 }, new[] { 2 })]
    [InlineData(new int[0], new[] { 1 })]
    public void Learners_with_clients_and_a_minimal_quorum_receive_proposals_immediately(int[] clientsAt, int[] recipients)
    {
        var leader = Leading(clientsAt);
        Assert.Equal(recipients.Select(t => $"{t}: PROPOSAL 1.1"), leader.Propose("a").TakeSent());

        // A client connects to a server that was left out.
        leader.Application.ClientsAt = [1, 2];
        Assert.Equal(["1: PROPOSAL 1.2", "2: PROPOSAL 1.2"], leader.Propose("b").TakeSent().Select(s => s.Replace("1.1..", "", StringComparison.Ordinal)));
    }

    [Fact]
    public void Application_and_leaving_messages_follow_the_deferred_proposals()
    {
        var leader = Leading(1);
        Write(leader, 1);
        var effects = new List<Effect>();
        leader.Peer.SendApplication(new ServerId(2), "x"u8.ToArray(), effects);
        Assert.Equal(["PROPOSAL 1.1", "APPLICATION x"], effects.OfType<ZabEffect.Send>().Select(s => ZabProbe.Name(s.Envelope.Message)));

        Write(leader, 2);
        Assert.Equal(["2: PROPOSAL 1.2", "1: LEAVING", "2: LEAVING"], leader.Step(new ZabInput.StepDown("asked")).TakeSent());
    }

    [Fact]
    public void Heartbeat_follows_the_deferred_proposals()
    {
        var leader = Leading(1_000, 1_000, 1);
        Write(leader, 1);
        Assert.Equal(["2: PROPOSAL 1.1", "1: PING", "2: PING"], leader.Wait(250).TakeSent());
    }

    [Fact]
    public void Deferred_learner_receives_all_proposals_immediately_after_another_one_is_lost()
    {
        var leader = Leading(1);
        Write(leader, 1);
        Assert.Equal(["2: PROPOSAL 1.1", "1: LEAVING"], leader.Disconnect(1).TakeSent().Order().Reverse());
        Assert.Equal(["2: PROPOSAL 1.2"], leader.Propose("b").TakeSent());
    }

    [Fact]
    public void Rejoining_learner_is_not_used_for_the_minimal_quorum_until_it_serves()
    {
        var leader = Leading();
        Assert.Equal(["1: PROPOSAL 1.1"], leader.Propose("a").TakeSent());
        leader.FlushAll().Join(1, accepted: 1).TakeSent();
        Assert.Equal(["2: PROPOSAL 1.2"], leader.Propose("b").TakeSent());
    }

    [Fact]
    public void Many_or_large_proposals_are_not_deferred()
    {
        var leader = Leading(1);
        Assert.Equal(["1: PROPOSAL 1.1", "2: PROPOSAL 1.1"], leader.Propose(new string('a', 33_000)).TakeSent());
        Assert.Equal(["1: PROPOSAL 1.2..1.34", "2: PROPOSAL 1.2..1.34"], leader.Propose([.. Enumerable.Repeat("a", 33)]).TakeSent());
    }

    [Fact]
    public void Deferred_proposals_stay_in_memory_beyond_the_limit_of_recent_transactions()
    {
        var leader = Leading(8, 1, 1);
        for (var i = 1U; i <= 5; i++)
        {
            Write(leader, i);
        }

        Assert.Equal(["2: PROPOSAL 1.1..1.5"], leader.Wait(8).TakeSent());
    }

    [Fact]
    public void Leader_does_not_repeat_its_ACK_to_a_learner_whose_next_proposal_is_deferred()
    {
        var leader = Leading(1);
        leader.Propose("a").Wait(8).TakeSent();
        Assert.Equal(["1: ACK 1.1", "2: ACK 1.1"], leader.FlushAll().TakeSent());
        leader.Wait(50).TakeSent();

        Assert.Equal(["1: PROPOSAL 1.2", "1: ACK 1.2"], leader.Propose("b").FlushAll().TakeSent());
    }

    /// <summary>Writes one transaction that the leader and server 1 commit.</summary>
    private static void Write(ZabProbe leader, uint counter)
    {
        leader.Propose("a").FlushAll().Receive(1, new ZabMessage.Ack(Z(1, counter)));
        Assert.Equal([$"1: PROPOSAL 1.{counter}", $"1: ACK 1.{counter}"], leader.TakeSent());
        Assert.Equal(Z(1, counter), leader.Peer.LastCommitted);
    }

    private static ZabProbe Leading(params int[] clientsAt) => Leading(8, 1_000, clientsAt);

    private static ZabProbe Leading(int delay, int recent, params int[] clientsAt)
    {
        var options = TestOptions.Shipped with { ThriftyDelay = delay, RecentTxns = recent };
        var leader = new ZabProbe(3, 3, options).Lead(1, 2);
        leader.Application.ClientsAt = clientsAt;
        return leader;
    }
}

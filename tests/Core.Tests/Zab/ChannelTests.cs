using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests that late, repeated and misplaced messages have no effect on a leadership.</summary>
public sealed class ChannelTests
{
    private static readonly FollowerInfo Hello = new(new(1), false, new(Own, true, default));

    [Fact]
    public void Leader_drops_only_the_sender_of_a_message_that_is_out_of_place()
    {
        var accepted = new List<string>();
        foreach (var message in ZabMessageFormatTests.Samples.DistinctBy(m => m.GetType()))
        {
            var leader = Started().Establish(2).Join(3, 1).Promise(3, Z(1, 3)).Receive(3, message);
            Assert.Equal(Leading, leader.State);
            accepted.AddRange(leader.Faults.Count == 0 ? [message.GetType().Name] : []);
        }

        Assert.Equal(["AckHistoryInfo", "AckNewLeader", "Leaving", "LossInfo", "Pong"], accepted.Order());
    }

    [Theory]
    [InlineData(1, 0)]
    [InlineData(3, 1)]
    public void Promise_of_another_epoch_ends_the_channel(int epoch, int faults)
    {
        var leader = Started().Discover(2);

        Assert.Equal(["2: LEAVING"], leader.Answer(2, new AckEpoch(new(1), Z(1, 3), default, true, new(epoch))));
        Assert.Equal((Discovering, faults), (leader.State, leader.Faults.Count));
    }

    [Fact]
    public void Only_a_first_message_with_a_new_number_of_its_sender_opens_a_channel()
    {
        var leader = Started().Establish(2).Join(3, 1).Join(3, 1).Drain();
        var channel = leader.NextOf(3).Channel;

        Assert.Empty(Deliver(leader, 3, channel - 256, 0, Hello));
        Assert.Empty(Deliver(leader, 3, channel + 257, 0, Hello));
        Assert.Empty(Deliver(leader, 3, channel + 256, 1, Hello));
        Assert.Empty(Deliver(leader, 3, channel + 256, 0, new Pong()));
        Assert.Empty(Deliver(leader.Receive(3, new Leaving("")), 3, channel, 0, Hello));
        Assert.Equal(["3: LEADERINFO 2"], Deliver(leader.Disconnect(3), 3, channel, 0, Hello));
        Assert.Empty(leader.Join(1, 1).Join(ServerId.Max + 1, 1).TakeSent());
        Assert.Equal([2, 3], leader.Peer.Learners.Select(l => l.Server.Value));
    }

    [Fact]
    public void Follower_ignores_other_channels_and_refuses_learners()
    {
        var server = Started().Follow();
        var (channel, sequence) = server.NextOf(3);

        Assert.Empty(Deliver(server, 2, channel, sequence, new Ping(default)));
        Assert.Empty(Deliver(server, 3, channel - 256, sequence, new Ping(default)));
        Assert.Empty(server.Join(2, new Pong()).Step(new ZabInput.MessageRejected(new(2), "")).TakeSent());
        Assert.Equal(new Leaving("server 1 follows server 3"), server.Join(2, 1).Messages[^1]);
        Assert.Empty(Deliver(server, 2, server.NextOf(2).Channel, 0, Hello));
        server.Join(3, 1).AssertLeft("follows this server");
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void Reason_of_a_leaving_peer_is_kept_even_after_a_lost_message(int lost)
    {
        foreach (var server in (ZabProbe[])[Started().Follow(), Started().Establish(3)])
        {
            var (channel, sequence) = server.NextOf(3);
            Deliver(server, 3, channel, sequence + lost, new Leaving("it stops"));
            Assert.Equal((Looking, new Leaving("server 3 leaves: it stops")), (server.State, server.Messages[^1]));
        }
    }

    [Fact]
    public void Looking_server_keeps_the_last_channel_of_each_learner_that_still_waits()
    {
        var server = Started("ppppp").Join(2, 1).Join(2, 1).Join(3, 1).Join(4, new Pong());
        var old = server.NextOf(2).Channel - 256;

        Deliver(server, 2, old, 0, Hello);
        Deliver(server, 2, old, 1, new Leaving(""));
        server.Receive(2, new Pong()).Receive(3, new Leaving(""));

        Assert.Equal(["2: LEAVING"], server.Wait(2_000).TakeSent());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Leader_of_an_adopted_list_names_it(bool adopts)
    {
        var leader = Started(options: TestOptions.Shipped with { AdoptsConfigurations = adopts }).Establish(2);
        const string Offer = "3: LEADERINFO 2";

        Assert.Equal(adopts ? ["3: ConfigurationInfo", Offer] : [Offer], leader.Join(3, Hello).TakeSent());
    }

    [Fact]
    public void Later_epoch_of_a_stranger_only_raises_the_next_epoch()
    {
        var leader = Started().Establish(2);

        Assert.Equal(["9: LEADERINFO 2"], leader.Join(9, 2).TakeSent());
        Assert.Equal(["9: LEAVING"], leader.Join(9, 7).TakeSent());
        Assert.Contains("has promised a later epoch", ((Leaving)leader.Messages[^1]).Reason, StringComparison.Ordinal);
        leader.Join(3, 3).AssertLeft("has accepted epoch 3");
        Assert.Equal(8, leader.Discover(2).Peer.AcceptedEpoch.Value);
    }

    [Fact]
    public void Earlier_write_does_not_stand_for_the_promise_of_the_leader()
    {
        var server = Started().Follow().Receive(3, new Proposals([T(2, 1)], default)).Disconnect(3).Elect(1).Join(2, 2);

        Assert.Empty(server.Drain().Flush(1).TakeSent());
        Assert.Equal(["2: LEADERINFO 3"], server.Flush(1).TakeSent());
    }

    [Fact]
    public void Promise_still_counts_after_its_sender_has_joined_again()
    {
        var leader = Started("ppppp").Discover(2, 3).Disconnect(4).Disconnect(5).Promise(2, Z(1, 3));

        foreach (var id in (int[])[2, 4, 5])
        {
            leader.Join(id, 2).Receive(id, new AckEpoch(new(1), Z(1, 3), default, NewlyAccepted: false));
        }

        Assert.Equal(Synchronizing, leader.Promise(3, Z(1, 3)).State);
    }

    [Fact]
    public void Learner_that_has_not_acknowledged_the_epoch_can_neither_vote_nor_forward_requests()
    {
        ZabMessage[] messages =
        [
            new Ack(Z(1, 3)), new Application(default), new HashReport(default, 1),
            new AckEpoch(default, default, default, true, new(1)),
        ];

        foreach (var message in messages)
        {
            var leader = Started().Discover(2).Promise(2, Z(1, 3)).FlushAll().Receive(2, message);
            Assert.Equal((1, Synchronizing), (leader.Faults.Count, leader.State));
        }
    }

    [Fact]
    public void Unlisted_observer_without_an_identity_does_not_end_a_leadership_without_one()
    {
        Assert.Equal(Leading, Started(disk: d => d.HistoryId = default).Establish(2).Join(9, 7, observer: true).State);
    }

    private static string[] Deliver(ZabProbe server, int from, long channel, long sequence, ZabMessage message) =>
        server.Drain().Step(new ZabInput.MessageReceived(new(from), new(channel, sequence, message))).TakeSent();
}

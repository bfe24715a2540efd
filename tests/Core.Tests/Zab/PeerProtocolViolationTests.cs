using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>
/// Tests servers that receive a message that violates the protocol. The server closes the channel to the sender, reports the problem, and writes no
/// data of the message. It continues with the other peers.
/// </summary>
public sealed class PeerProtocolViolationTests
{
    public static IEnumerable<object[]> InvalidMessagesToLeader => new TheoryData<string, ZabMessage>
    {
        { "AckEpoch", new ZabMessage.AckEpoch(new Epoch(1), Z(1, 1), Zxid.Zero, true) },
        { "AckNewLeader", new ZabMessage.AckNewLeader(Z(1, 2)) },
        { "Ack", new ZabMessage.Ack(Z(2, 9)) },
        { "SnapshotChunkReceived", new ZabMessage.SnapshotChunkReceived(0) },
        { "FollowerInfo", new ZabMessage.FollowerInfo(new Epoch(2), false, default) },
        { "Proposals", new ZabMessage.Proposals([T(2, 1)], Zxid.Zero) },
        { "Commit", new ZabMessage.Commit(Z(2, 1)) },
        { "NewLeader", new ZabMessage.NewLeader(new Epoch(2), Z(1, 2)) },
        { "UpToDate", new ZabMessage.UpToDate(Z(1, 2)) },
        { "Ping", new ZabMessage.Ping(Z(1, 2)) },
        { "ConfirmLeadership", new ZabMessage.ConfirmLeadership(1) },
        { "LeadershipConfirmed", new ZabMessage.LeadershipConfirmed(1) },
        { "no message", new ZabMessage.Application("no message"u8.ToArray()) },
    };

    public static IEnumerable<object[]> InvalidMessagesToFollower => new TheoryData<string, ZabMessage>
    {
        { "LeaderInfo", new ZabMessage.LeaderInfo(new Epoch(3)) },
        { "SyncDiff", new ZabMessage.SyncDiff(Z(1, 2)) },
        { "SyncTruncate", new ZabMessage.SyncTruncate(Z(1, 1), Z(1, 1)) },
        { "SyncSnapshot", new ZabMessage.SyncSnapshot(Z(1, 2), Z(1, 2)) },
        { "SnapshotChunk", new ZabMessage.SnapshotChunk(0, true, default) },
        { "NewLeader", new ZabMessage.NewLeader(new Epoch(2), Z(1, 2)) },
        { "UpToDate", new ZabMessage.UpToDate(Z(1, 2)) },
        { "gap", new ZabMessage.Proposals([T(2, 2)], Z(1, 2)) },
        { "later epoch", new ZabMessage.Proposals([T(3, 1)], Z(1, 2)) },
        { "no valid configuration", new ZabMessage.Proposals([new Txn(Z(2, 1), TxnKind.Reconfiguration, "x"u8.ToArray())], Z(1, 2)) },
        { "it commits", new ZabMessage.Commit(Z(2, 1)) },
        { "it commits", new ZabMessage.Ping(Z(2, 1)) },
        { "FollowerInfo", new ZabMessage.FollowerInfo(new Epoch(2), false, default) },
        { "it acknowledges", new ZabMessage.Ack(Z(2, 1)) },
        { "LeadershipConfirmed", new ZabMessage.LeadershipConfirmed(1) },
        { "no message", new ZabMessage.Application("no message"u8.ToArray()) },
    };

    [Theory]
    [MemberData(nameof(InvalidMessagesToLeader))]
    internal void Leader_drops_a_learner_that_violates_the_protocol_and_serves_the_others(string problem, ZabMessage message)
    {
        var leader = Leading();
        leader.Receive(1, message);

        Assert.Contains(problem, Assert.Single(leader.Faults), StringComparison.Ordinal);
        Assert.StartsWith("1: ", leader.Faults[0], StringComparison.Ordinal);
        Assert.Equal(["1: LEAVING"], leader.TakeSent());
        Assert.Equal("lost 1", leader.Application.Events[^1]);
        Assert.Empty(leader.Writes);

        leader.Propose("a").FlushAll().Receive(2, new ZabMessage.Ack(Z(2, 1)));
        Assert.Equal(("Leading/Broadcast", Z(2, 1)), (leader.State, leader.Peer.LastCommitted));
        Assert.Equal(["2: PROPOSAL 2.1", "2: ACK 2.1"], leader.TakeSent());
    }

    [Theory]
    [MemberData(nameof(InvalidMessagesToFollower))]
    internal void Follower_abandons_a_leader_that_violates_the_protocol_and_keeps_its_log(string problem, ZabMessage message)
    {
        var follower = Following();
        follower.Receive(3, message);

        Assert.Contains(problem, Assert.Single(follower.Faults), StringComparison.Ordinal);
        Assert.StartsWith("3: ", follower.Faults[0], StringComparison.Ordinal);
        Assert.Equal("Looking/Election", follower.State);
        Assert.Equal("3: LEAVING", follower.TakeSent()[^1]);
        Assert.Empty(follower.Writes);
        Assert.Equal((Z(1, 2), Z(1, 2), Z(1, 2)), (follower.Peer.LastLogged, follower.Peer.LastCommitted, follower.Disk.Last));
    }

    [Fact]
    public void Leader_drops_a_learner_that_reports_an_impossible_history()
    {
        foreach (var history in new[]
        {
            new ZabMessage.AckEpoch(new Epoch(9), Z(1, 1), Zxid.Zero, true),
            new ZabMessage.AckEpoch(new Epoch(1), Z(9, 1), Zxid.Zero, true),
            new ZabMessage.AckEpoch(new Epoch(1), Z(1, 1), Z(1, 2), true),
        })
        {
            var leader = Leading().Join(1, accepted: 1);
            leader.TakeSent();
            leader.Receive(1, history);
            Assert.Single(leader.Faults);
            Assert.Equal(["1: LEAVING"], leader.TakeSent());
            Assert.Equal("Leading/Broadcast", leader.State);
        }
    }

    [Fact]
    public void Leader_drops_a_learner_that_has_accepted_the_last_possible_epoch()
    {
        var leader = new ZabProbe(3, 3).Start().Elect(3).Join(1, accepted: int.MaxValue);
        Assert.Equal(["1: LEAVING"], leader.TakeSent());
        Assert.Equal(["1: it has accepted epoch 2147483647, which is the last possible one"], leader.Faults);

        leader.Join(2, accepted: 4);
        Assert.Equal(["accept 5"], leader.Writes);
    }

    [Fact]
    public void Follower_rejects_truncation_or_snapshot_below_its_last_committed_zxid()
    {
        foreach (var message in new ZabMessage[] { new ZabMessage.SyncTruncate(Z(1, 1), Z(1, 1)), new ZabMessage.SyncSnapshot(Z(1, 1), Z(1, 1)), new ZabMessage.SyncSnapshot(Z(9, 1), Z(9, 1)) })
        {
            var follower = Following().Disconnect(3).Elect(2).Receive(2, new ZabMessage.LeaderInfo(new Epoch(3))).FlushAll();
            follower.Receive(2, message);
            Assert.Single(follower.Faults);
            Assert.Empty(follower.Writes);
            Assert.Equal(("Looking/Election", Z(1, 2), Z(1, 2)), (follower.State, follower.Disk.Last, follower.Application.LastApplied));
        }
    }

    [Fact]
    public void Damaged_snapshot_is_rejected_and_the_existing_state_is_kept()
    {
        foreach (var chunk in new[] { new ZabMessage.SnapshotChunk(1, true, default), new ZabMessage.SnapshotChunk(0, true, new byte[] { 1, 2, 3 }) })
        {
            var follower = new ZabProbe(1, 3).Seed(1, Ts(1, 1, 2)).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(2))).FlushAll();
            follower.Receive(3, new ZabMessage.SyncSnapshot(Z(1, 9), Z(1, 9)), chunk);
            Assert.Single(follower.Faults);
            Assert.Equal("abandon state", follower.Writes[^1]);
            Assert.Equal(("Looking/Election", Z(1, 2), 2), (follower.State, follower.Peer.LastLogged, follower.Application.Applied.Count));
            follower.FlushAll();
            Assert.Equal(Z(1, 2), follower.Disk.Last);
        }
    }

    [Fact]
    public void Message_that_the_application_rejects_asynchronously_closes_the_channel_too()
    {
        var leader = Leading().Step(new ZabInput.MessageRejected(new ServerId(1), "nonsense"));
        Assert.Equal(["1: nonsense"], leader.Faults);
        Assert.Equal(["1: LEAVING"], leader.TakeSent());
        Assert.Equal("Leading/Broadcast", leader.State);

        // A peer that is already disconnected has no channel to close.
        Assert.Empty(leader.Step(new ZabInput.MessageRejected(new ServerId(1), "nonsense")).TakeSent());

        leader.Step(new ZabInput.MessageRejected(new ServerId(2), "nonsense"));
        Assert.Equal("Looking/Election", leader.State);
        Assert.Equal("Looking/Election", Following().Step(new ZabInput.MessageRejected(new ServerId(3), "nonsense")).State);
    }

    private static ZabProbe Leading()
    {
        var leader = new ZabProbe(3, 3).Seed(1, Ts(1, 1, 2)).Start().Elect(3).Join(1, accepted: 1).Join(2, accepted: 1).FlushAll();
        foreach (var learner in new[] { 1, 2 })
        {
            leader.Receive(learner, new ZabMessage.AckEpoch(new Epoch(1), Z(1, 2), Zxid.Zero, true)).FlushAll();
            leader.Receive(learner, new ZabMessage.AckNewLeader(Z(1, 2)));
        }

        Assert.Equal("Leading/Broadcast", leader.State);
        WithRejectingApplication(leader).TakeSent();
        return leader;
    }

    private static ZabProbe Following()
    {
        var follower = new ZabProbe(1, 3).Seed(1, Ts(1, 1, 2)).Start().Elect(3).Receive(3, new ZabMessage.LeaderInfo(new Epoch(2))).FlushAll();
        follower.Receive(3, new ZabMessage.SyncDiff(Z(1, 2)), new ZabMessage.NewLeader(new Epoch(2), Z(1, 2))).FlushAll();
        follower.Receive(3, new ZabMessage.UpToDate(Z(1, 2)));
        Assert.Equal("Following/Broadcast", follower.State);
        WithRejectingApplication(follower).TakeSent();
        return follower;
    }

    private static ZabProbe WithRejectingApplication(ZabProbe probe)
    {
        probe.Application.OnMessage = (_, text, _) => throw new FormatException(text);
        return probe;
    }
}

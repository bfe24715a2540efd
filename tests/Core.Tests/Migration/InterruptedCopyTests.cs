using System.Buffers.Binary;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Core.Tests.Migration;

/// <summary>
/// Tests the copy of ZooKeeper's state, and the connections that follow it. Failed and unnecessary copies must be avoided, because each one makes ZooKeeper's
/// leader send its whole state again.
/// </summary>
public sealed class InterruptedCopyTests
{
    private const long Epoch = 5L << 32;
    private const int FollowerInfo = 11;
    private const int ObserverInfo = 16;
    private readonly ZooKeeperLeaderProxy _proxy = new(new LeaderProxyOptions { Self = new ServerId(1), SourceId = 200, NewServers = new HashSet<int> { 200 }, MaxBytesInTransit = 100 });
    private int _channel;
    private long _sequence;
    private long _now = 1_000;

    public InterruptedCopyTests()
    {
        Assert.Equal((ObserverInfo, -1), Connect(5, Zxid.Zero));
        ReceiveCopy();
    }

    [Fact]
    public void Server_joins_ZooKeeper_after_its_copy_is_on_disk_and_copies_only_as_an_observer()
    {
        Assert.DoesNotContain(Step(new LeaderProxyInput.RoleChanged(true)), e => e is LeaderProxyEffect.Disconnect);
        Assert.Contains(Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3))), e => e is LeaderProxyEffect.Disconnect);
        Assert.Equal((FollowerInfo, Epoch + 3), Connect(5, new Zxid(Epoch + 3)));

        // ZooKeeper's log no longer contains the missing transactions, so its leader starts to send a snapshot.
        Assert.Contains(Receive(15, Epoch + 9_000, []), e => e is LeaderProxyEffect.Disconnect);
        Assert.Equal((ObserverInfo, -1), Connect(5, new Zxid(Epoch + 3)));
    }

    [Fact]
    public void Follower_with_a_slow_disk_sends_nothing_before_it_acknowledges_the_new_leader()
    {
        const int Ack = 3, Ping = 5;
        Step(new LeaderProxyInput.RoleChanged(true));
        Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3)));
        Connect(5, new Zxid(Epoch + 3));
        Receive(13, Epoch + 3, []);
        Receive(10, Epoch, "server.1=a:1:2:participant;3\nversion=0"u8.ToArray());
        Receive(2, Epoch + 4, Change(Epoch + 4, 1));

        Assert.Empty(Packets(Receive(Ping, Epoch + 4, [])));
        Assert.Empty(Packets(Answer(new ZabMessage.Ack(new Zxid(Epoch + 4)))));
        Assert.Equal(
            [(Ack, Epoch), (Ack, Epoch + 4)], Packets(Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3)))));
        Assert.Equal([(Ping, Epoch + 4)], Packets(Receive(Ping, Epoch + 4, [])));

        static IEnumerable<(int, long)> Packets(List<Effect> effects) =>
            from send in effects.OfType<LeaderProxyEffect.Send>()
            select (BinaryPrimitives.ReadInt32BigEndian(send.Bytes.Span),
                BinaryPrimitives.ReadInt64BigEndian(send.Bytes.Span[sizeof(int)..]));
    }

    [Fact]
    public void Server_that_has_just_joined_knows_when_the_leader_pings()
    {
        Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3)));
        Assert.Equal((2_000, 0), PingAt(2_000));
        Assert.Equal((3_000, 1_000), PingAt(3_000));

        Step(new LeaderProxyInput.RoleChanged(true));
        Assert.Equal((FollowerInfo, Epoch + 3), Connect(5, new Zxid(Epoch + 3)));
        Receive(13, Epoch + 3, []);
        Receive(10, Epoch, "server.1=a:1:2:participant;3\nversion=0"u8.ToArray());
        Assert.Equal((3_000, 1_000), (_proxy.Status.LastPing, _proxy.Status.PingInterval));

        // One ping was missed between the connections.
        Assert.Equal((5_000, 1_000), PingAt(5_000));
        Assert.Equal((6_010, 1_010), PingAt(6_010));

        (long Last, long Interval) PingAt(long time)
        {
            _now = time;
            Receive(5, Epoch + 3, []);
            return (_proxy.Status.LastPing, _proxy.Status.PingInterval);
        }
    }

    [Fact]
    public void Epoch_without_a_transaction_leaves_nobody_behind()
    {
        Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3)));
        Receive(5, Epoch + 8, []);
        Assert.Equal(new Zxid(Epoch + 8), _proxy.Status.SourceZxid);

        // The next leader does not have the transactions that the previous leader had proposed.
        Step(new LeaderProxyInput.Disconnected("it broke"));
        Connect(6, new Zxid(Epoch + 3));
        Receive(13, Epoch + 3, []);
        Receive(10, Epoch + (1L << 32), "server.1=a:1:2:participant;3\nversion=0"u8.ToArray());
        Receive(12, -1, []);
        Receive(5, Epoch + (1L << 32), []);
        Assert.Equal(new Zxid(Epoch + 3), _proxy.Status.SourceZxid);
    }

    [Fact]
    public void What_ZooKeeper_proposes_after_its_switch_is_never_missing()
    {
        Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3)));
        Receive(2, Epoch + 4, Switch(Epoch + 4));
        Receive(5, Epoch + 9, []);
        Assert.Equal(new Zxid(Epoch + 4), _proxy.Status.SourceZxid);
    }

    [Fact]
    public void Server_is_behind_a_ZooKeeper_that_has_been_revived_after_an_interrupted_switch()
    {
        Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3)));
        Receive(2, Epoch + 4, Switch(Epoch + 4));
        Receive(4, Epoch + 4, []);
        Receive(2, Epoch + 5, Change(Epoch + 5, 1));
        Receive(4, Epoch + 5, []);
        Receive(5, Epoch + 9, []);
        Assert.Equal(new Zxid(Epoch + 9), _proxy.Status.SourceZxid);
    }

    [Fact]
    public void Leader_that_has_not_applied_its_own_commits_is_asked_again_without_a_copy()
    {
        Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3)));
        Receive(8, Epoch + 4, Change(Epoch + 4, 1));
        Step(new LeaderProxyInput.Disconnected("it broke"));
        Connect(5, new Zxid(Epoch + 4));
        var effects = Receive(14, Epoch + 3, []);
        Assert.False(Assert.Single(effects.OfType<LeaderProxyEffect.Problem>()).IsLasting);
        Assert.Equal((ObserverInfo, Epoch + 4), Connect(5, new Zxid(Epoch + 4)));
    }

    private void ReceiveCopy()
    {
        Receive(15, Epoch + 3, []);
        Step(new LeaderProxyInput.Received(new IndependentJuteWriter().Int(0).Int(1).Long(1).OpenAcl().Text("").Bytes([]).Long(-1).Raw(new byte[60]).Text("/").Text("BenWasHere").ToArray()));
        Receive(10, Epoch, "server.1=a:1:2:participant;3\nversion=0"u8.ToArray());
        Receive(12, -1, []);
    }

    [Fact]
    public void Pings_are_answered_while_many_transactions_wait_until_the_copy_is_on_disk()
    {
        Receive(8, Epoch + 4, Change(Epoch + 4, 1_000));
        Assert.True(_proxy.AcceptsInput);
        Assert.Contains(Receive(5, Epoch + 4, []), e => e is LeaderProxyEffect.Send);
        Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3)));
        Assert.False(_proxy.AcceptsInput);
        Answer(new ZabMessage.Ack(new Zxid(Epoch + 4)));
        Assert.True(_proxy.AcceptsInput);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Lost_connection_delays_the_next_attempt_only_if_the_copy_was_incomplete(bool isComplete)
    {
        if (isComplete)
        {
            Answer(new ZabMessage.AckNewLeader(new Zxid(Epoch + 3)));
        }

        Assert.Equal(!isComplete, Step(new LeaderProxyInput.Disconnected("it broke")).OfType<LeaderProxyEffect.Problem>().Any(p => p.IsLasting));
    }

    /// <summary>Connects to ZooKeeper's leader, and reports the end of the replica's log to it.</summary>
    /// <returns>The type of the first packet to the leader, and the last zxid that the proxy reports to the leader.</returns>
    private (int Type, long Last) Connect(int epoch, Zxid last)
    {
        Assert.Contains(Step(new LeaderProxyInput.ReplicaLooking()), e => e is LeaderProxyEffect.Connect);
        var first = Sent(Step(new LeaderProxyInput.Connected()));
        Receive(17, (long)epoch << 32, [0, 1, 0, 0]);
        (_channel, _sequence) = (_channel + 1, 0);
        Answer(new ZabMessage.FollowerInfo(last.Epoch, false, default));
        var position = Sent(Answer(new ZabMessage.AckEpoch(last.Epoch, last, Zxid.Zero, last == Zxid.Zero, new Epoch(epoch))));
        return (BinaryPrimitives.ReadInt32BigEndian(first), BinaryPrimitives.ReadInt64BigEndian(position[sizeof(int)..]));
    }

    private static ReadOnlySpan<byte> Sent(List<Effect> effects) => Assert.Single(effects.OfType<LeaderProxyEffect.Send>()).Bytes.Span;

    private static byte[] Switch(long zxid) => new IndependentJuteWriter()
        .Long(0x77).Int(1).Long(zxid).Long(1_000).Int(16).Text("/zookeeper/config").Bytes("server.200=a:1:2:participant;3\nversion=500000004"u8.ToArray()).Int(-1).ToArray();

    private static byte[] Change(long zxid, int bytes) => new IndependentJuteWriter().Long(0x77).Int(1).Long(zxid).Long(1_000).Int(5).Text("/").Bytes(new byte[bytes]).Int(1).ToArray();

    private List<Effect> Receive(int type, long zxid, byte[] data) =>
        Step(new LeaderProxyInput.Received(new IndependentJuteWriter().Int(type).Long(zxid).Bytes(data).Int(0).ToArray()));

    private List<Effect> Answer(ZabMessage message) => Step(new LeaderProxyInput.ReplicaMessage(new ZabEnvelope(_channel, _sequence++, message)));

    private List<Effect> Step(LeaderProxyInput input)
    {
        var effects = new List<Effect>();
        _proxy.Step(input, new Now(_now, _now), effects);
        return effects;
    }
}

using System.Buffers.Binary;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Testing.Shared;
using static GrainKeeper.Core.Migration.QuorumPacketType;

namespace GrainKeeper.Core.Tests.Migration;

/// <summary>
/// Plays ZooKeeper's leader and the replica, and compares all effects of each step. A zxid is written as
/// <c>epoch.counter</c>, and a packet to ZooKeeper begins with <c>zk</c>.
/// </summary>
public sealed class LeaderProxyTests
{
    private const string OldServers = "server.1=a:1:2\nversion=0";
    private const string NewServers = "server.200=a:1:2\nserver.201=b:1:2\nversion=500000004";
    private const string Invalid = "ZooKeeper's leader has sent an invalid packet: ";

    private readonly ZooKeeperLeaderProxy _proxy = new(new LeaderProxyOptions
    {
        Self = new ServerId(1), SourceId = 200, NewServers = new HashSet<int> { 200, 201 },
        SourceEpoch = 4, MaxEpoch = 10, MaxTailBytes = 2_000, MaxBytesInTransit = 1_000,
    });

    private int _channel;
    private long _sequence;
    private long _now = 1_000;

    [Fact]
    public void Follower_acknowledges_only_what_is_on_disk_and_commits_only_what_ZooKeeper_has_committed()
    {
        Assert.Empty(Step(new LeaderProxyInput.RoleChanged(true)));
        Assert.Equal("Connect; zk FollowerInfo 0.0; Elect; LeaderInfo 5; zk AckEpoch 5.3", Connect(Z(3)));
        Assert.Equal("Diff 5.4", Receive(Diff, Z(4)));
        Assert.Empty(Receive(Proposal, Z(4), Change(4)) + Receive(Proposal, Z(5), Change(5)));
        Assert.Equal("Proposals 5.4 committed 5.4", Receive(Commit, Z(4)));
        Assert.Equal("NewLeader 5 5.4; Proposals 5.5 committed 5.4", Receive(NewLeader, Z(0), OldServers));
        Assert.Equal("zk Ack 5.0; zk Ack 5.4", Answer(new ZabMessage.AckNewLeader(Z(4))));
        Assert.Equal(LeaderProxyPhase.Connecting, _proxy.Status.Phase);
        Assert.Equal("zk Ack 5.0; UpToDate 5.4", Receive(UpToDate, Z(0)));
        Assert.Equal((LeaderProxyPhase.Joined, Z(4)), (_proxy.Status.Phase, _proxy.Status.SourceZxid));
        Assert.Equal("zk Ack 5.5", Answer(new ZabMessage.Ack(Z(5))));
        Assert.Equal("Commit 5.5", Receive(Commit, Z(9)));
        Assert.Empty(Receive(Proposal, Z(5), Change(5)) + Step(new LeaderProxyInput.RoleChanged(true)));
        Assert.Equal("Disconnect: this server observes again; Leaving", Step(new LeaderProxyInput.RoleChanged(false)));
    }

    [Fact]
    public void Observer_acknowledges_no_transaction_and_limits_the_bytes_that_are_not_on_disk()
    {
        Follow();
        Assert.Equal(LeaderProxyPhase.Following, _proxy.Status.Phase);
        Assert.Equal("Proposals 5.4 committed 5.4", Receive(Inform, Z(4), Change(4, bytes: 3_000)));
        Assert.False(_proxy.AcceptsInput);

        _now += 60_000;
        Assert.Equal("Ping 5.4", Step(new LeaderProxyInput.Tick()));
        Assert.Empty(Answer(new ZabMessage.Ack(Z(4))));
        Assert.True(_proxy.AcceptsInput);
    }

    [Theory]
    [InlineData(2, 2, "Truncate 5.2", "5.2")]
    [InlineData(2, 3, "Truncate 5.2", "none")]
    [InlineData(1, 3, "Disconnect: the log cannot be truncated after 0x500000001: the whole state is needed; Leaving",
        "none")]
    public void Replica_that_cannot_truncate_its_log_asks_for_a_copy(uint keep, uint last, string effects, string next)
    {
        Connect(Z(3), oldest: Z(2));

        Assert.Equal(effects, Receive(Trunc, Z(keep)));
        Assert.EndsWith($"zk AckEpoch {next}", Connect(Z(last)), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData((int)Trunc, 2, true)]
    [InlineData((int)Snap, 2, true)]
    [InlineData((int)Trunc, 3, false)]
    [InlineData((int)Snap, 3, false)]
    public void Applied_transactions_are_never_discarded(int type, uint counter, bool isRefused)
    {
        Follow();
        Connect(Z(3));

        var effects = Receive((QuorumPacketType)type, Z(counter));

        var accepted = type == (int)Snap ? "Snapshot 5.3" : "Truncate 5.3";
        var expected = isRefused ? "Problem: ZooKeeper's leader is at 0x500000002, and has committed" : accepted;
        Assert.StartsWith(expected, effects, StringComparison.Ordinal);
    }

    [Fact]
    public void Voter_without_a_history_copies_as_an_observer()
    {
        Step(new LeaderProxyInput.RoleChanged(true));

        Assert.EndsWith("copies it as an observer; Leaving", Connect(Zxid.Zero), StringComparison.Ordinal);
        Assert.Equal("Connect; zk ObserverInfo 0.0; Elect; LeaderInfo 5; zk AckEpoch none", Connect(Zxid.Zero));
    }

    [Theory]
    [InlineData(false, "LeaderInfo Proposal Inform InformAndActivate Commit CommitAndActivate NewLeader UpToDate")]
    [InlineData(true, "LeaderInfo Diff Trunc Snap NewLeader UpToDate InformAndActivate")]
    public void Packet_out_of_place_ends_the_connection(bool isFollowing, string types)
    {
        foreach (var type in types.Split(' ').Select(Enum.Parse<QuorumPacketType>))
        {
            _ = isFollowing ? Follow() : Connect(Z(3), oldest: Z(2));
            var reason = $"{type} is out of place in {(isFollowing ? "UpToDate" : "AwaitingSync")}";

            var effects = Receive(type, Z(1), new byte[isFollowing ? 8 : 9]);

            Assert.Equal($"Problem: {Invalid}{reason}; Disconnect: {reason}; Leaving", effects);
        }
    }

    [Theory]
    [InlineData(3, $"Problem: {Invalid}its epoch is 3, but its ensemble has had epoch 4; Disconnect")]
    [InlineData(4, "Elect")]
    [InlineData(9, "Elect")]
    [InlineData(10, "Lasting: ZooKeeper's epoch is 10, at most 10 are possible")]
    public void Leader_needs_an_epoch_within_the_range_of_the_migration(int epoch, string effects)
    {
        Step(new LeaderProxyInput.ReplicaLooking());
        Step(new LeaderProxyInput.Connected());

        Assert.StartsWith(effects, Receive(LeaderInfo, Z(0, epoch)), StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(NewServers, 4, true)]
    [InlineData(NewServers, 3, false)]
    [InlineData("server.200=a:1:2\nserver.1=b:1:2", 4, false)]
    [InlineData("server.1=a:1:2\nserver.200=b:1:2", 4, false)]
    [InlineData("server.x=a:1:2", 4, false)]
    [InlineData("server.200", 4, false)]
    [InlineData("version=500000004", 4, false)]
    public void Only_a_committed_list_of_the_new_servers_is_the_switch(string servers, uint activated, bool isSwitch)
    {
        Follow();
        Assert.Equal("Proposals 5.4 committed 5.3", Receive(Proposal, Z(4), Reconfig(servers)));

        var effects = Receive(CommitAndActivate, Z(activated));

        Assert.Equal(isSwitch ? "Commit 5.4; Switch 5.4" : activated == 4 ? "Commit 5.4" : "", effects);
        Assert.Equal(isSwitch ? "" : "Proposals 5.5 committed 5.5", Receive(Inform, Z(5), Change(5)));
    }

    [Fact]
    public void Observer_learns_of_the_switch_with_its_transaction()
    {
        Follow();
        Assert.Empty(Receive(CommitAndActivate, Z(3)));

        var effects = Receive(InformAndActivate, Z(4), [.. new byte[8], .. Reconfig(NewServers)]);

        Assert.Equal("Proposals 5.4 committed 5.4; Switch 5.4", effects);
    }

    [Theory]
    [InlineData(3, "zk Ack 5.0; UpToDate 5.3")]
    [InlineData(4, "zk Ack 5.0; UpToDate 5.4; Switch 5.4")]
    public void Server_that_was_disconnected_learns_of_a_committed_switch(uint last, string effects)
    {
        Assert.Equal(effects, Follow(last, NewServers));
    }

    [Fact]
    public void Tree_that_differs_from_that_of_ZooKeeper_is_copied_again()
    {
        Follow();
        foreach (var counter in new uint[] { 4, 5, 6 })
        {
            Receive(Inform, Z(counter), [.. Change(counter), .. new IndependentJuteWriter().Int(2).Long(7).ToArray()]);
        }

        Assert.Empty(Step(new LeaderProxyInput.TreeHashed(Z(5), 7)));
        Assert.Equal((Z(5), 7UL), (_proxy.Status.VerifiedZxid, _proxy.Status.VerifiedHash));
        var effects = Step(new LeaderProxyInput.TreeHashed(Z(6), 8));

        Assert.StartsWith("Lasting: after transaction 0x500000006 the tree differs", effects, StringComparison.Ordinal);
        Assert.EndsWith("it is copied again; Leaving", effects, StringComparison.Ordinal);
        Assert.Equal((Z(5), 1), (_proxy.Status.VerifiedZxid, _proxy.Status.Differences));
        Assert.EndsWith("zk AckEpoch none", Connect(Z(6)), StringComparison.Ordinal);
    }

    [Fact]
    public void Hash_of_a_transaction_that_the_replica_has_not_reported_is_not_compared()
    {
        Follow();
        Receive(Inform, Z(4), [.. Change(4), .. new IndependentJuteWriter().Int(2).Long(7).ToArray()]);

        Assert.Empty(Step(new LeaderProxyInput.TreeHashed(Z(5), 8)));
        Assert.Equal((Zxid.Zero, 0), (_proxy.Status.VerifiedZxid, _proxy.Status.Differences));
    }

    [Fact]
    public void Silent_leader_is_left_after_the_timeout()
    {
        const string Silent = "ZooKeeper's leader was silent for 15001 ms";
        Assert.Equal((string.Empty, 1_250), (TickAt(1_000), _proxy.NextDeadline));
        Assert.Equal((string.Empty, 1_250), (TickAt(1_249), _proxy.NextDeadline));
        Assert.Equal((string.Empty, 1_500), (TickAt(1_250), _proxy.NextDeadline));
        Assert.Empty(TickAt(20_000));
        Follow();

        Assert.Equal("Ping 5.3", TickAt(35_000));
        Assert.Equal($"Ping 5.3; Problem: {Silent}; Disconnect: {Silent}; Leaving", TickAt(35_001));

        Connect(null);
        Assert.Equal($"Problem: {Silent}; Disconnect: {Silent}; Connect", TickAt(50_002));

        string TickAt(long time)
        {
            _now = time;
            return Step(new LeaderProxyInput.Tick());
        }
    }

    [Fact]
    public void Inputs_of_earlier_connections_and_channels_are_ignored()
    {
        Assert.Empty(Step(new LeaderProxyInput.Connected()) + Receive(LeaderInfo, Z(0)));
        Assert.Empty(Answer(new ZabMessage.FollowerInfo(Epoch.None, false, default)));
        Assert.Empty(Answer(new ZabMessage.Leaving("late")));
        Follow();

        Assert.Empty(Step(new LeaderProxyInput.Connected()) + Step(new LeaderProxyInput.ReplicaLost()));
        Assert.Empty(Answer(new ZabMessage.AckEpoch(new Epoch(5), Z(1), Zxid.Zero, false)));
        Assert.Empty(Answer(new ZabMessage.AckNewLeader(Z(3))) + Answer(new ZabMessage.Pong()));
        Assert.Empty(Receive((QuorumPacketType)7, Z(0)));
        var leaving = new ZabMessage.Leaving("its disk is full");
        Assert.Empty(Step(new LeaderProxyInput.ReplicaMessage(new(_channel - 1, _sequence, leaving))));
        Assert.Empty(Step(new LeaderProxyInput.ReplicaMessage(new(_channel, _sequence - 1, leaving))));
        Assert.Equal(LeaderProxyPhase.Following, _proxy.Status.Phase);

        Assert.Equal("Problem: the replica has left: its disk is full", Answer(leaving));
        Assert.Empty(Receive(Inform, Z(4), Change(4)));
        Assert.Equal("Disconnect: the replica starts again; Connect", Step(new LeaderProxyInput.ReplicaLooking()));
    }

    [Theory]
    [InlineData(false, "Leaving")]
    [InlineData(true, "LeaderInfo 5")]
    public void Replica_gets_an_epoch_only_while_ZooKeeper_waits_for_it(bool isConnected, string effects)
    {
        Connect(null);
        Receive(LeaderInfo, Z(0));
        var looking = new LeaderProxyInput.ReplicaLooking();

        Assert.Equal(isConnected ? "Elect" : "", Step(isConnected ? looking : new LeaderProxyInput.Disconnected("")));
        Assert.Equal(effects, Introduce());
        Assert.Empty(Answer(new ZabMessage.Leaving("it stops")));
    }

    [Fact]
    public void Epoch_is_raised_by_the_offset_before_the_replica_may_take_part_in_elections()
    {
        var position = new ZabMessage.AckEpoch(new Epoch(5), Z(3), Zxid.Zero, false);
        Follow();
        Assert.EndsWith("without ZooKeeper; Leaving", Step(new LeaderProxyInput.End(100)), StringComparison.Ordinal);
        Assert.Equal("Elect", Step(new LeaderProxyInput.ReplicaLooking()));
        Assert.Equal("LeaderInfo 5; Leaving", $"{Introduce()}; {Answer(position)}");
        Assert.Equal("Elect", Step(new LeaderProxyInput.ReplicaLooking()));
        Assert.Equal("LeaderInfo 101; Diff 5.3; NewLeader 101 5.3", $"{Introduce()}; {Answer(position)}");
        Assert.Empty(Step(new LeaderProxyInput.End(200)));

        Assert.Equal("Ended; Leaving", Answer(new ZabMessage.AckNewLeader(Z(3))));

        Assert.Empty(Step(new LeaderProxyInput.ReplicaLooking()) + Step(new LeaderProxyInput.ReplicaLost()));
        Assert.Equal(LeaderProxyPhase.Ended, _proxy.Status.Phase);
    }

    [Theory]
    [InlineData(0, "Ended; Leaving")]
    [InlineData(99, "Leaving")]
    [InlineData(100, "Ended; Leaving")]
    public void Epoch_is_not_raised_twice_or_without_a_history(int current, string effects)
    {
        Assert.Empty(Step(new LeaderProxyInput.End(100)));
        Step(new LeaderProxyInput.ReplicaLooking());
        Introduce();

        Assert.Equal(effects, Answer(new ZabMessage.AckEpoch(new Epoch(current), Z(3), Zxid.Zero, false)));
    }

    [Fact]
    public void Copy_is_sent_in_chunks_of_which_sixteen_may_be_in_transit()
    {
        Connect(Zxid.Zero);
        Assert.Equal("Snapshot 5.3", Receive(Snap, Z(3)));
        Assert.Empty(Receive(Node(new IndependentJuteWriter().Int(0).Int(0), "", 0)));
        for (var chunk = 0; chunk < 16; chunk++)
        {
            Assert.True(_proxy.AcceptsInput);
            Assert.Equal($"Chunk {chunk}", Receive(Node(new(), $"/{chunk}", 256 * 1024)));
        }

        Assert.False(_proxy.AcceptsInput);
        Answer(new ZabMessage.SnapshotChunkReceived(0));
        Assert.True(_proxy.AcceptsInput);
        Assert.Equal((LeaderProxyPhase.Copying, 17), (_proxy.Status.Phase, _proxy.Status.CopiedNodes));
        Assert.Empty(Receive(new IndependentJuteWriter().Text("/").Text("BenWasHere")));
        Assert.Empty(Receive(Inform, Z(4), Change(4)));
        Assert.Equal(LeaderProxyPhase.Copying, _proxy.Status.Phase);
        Assert.Equal(
            "Chunk 16; Chunk 17 last; Copied 17 /10; Proposals 5.4 committed 5.4; NewLeader 5 5.4; zk Ack 5.0",
            Receive(NewLeader, Z(0), OldServers));
    }

    [Theory]
    [InlineData("a count is -1")]
    [InlineData("session 0x7 has a timeout of 0 ms")]
    [InlineData("entries, at most")]
    [InlineData("the state has no root")]
    [InlineData("'/a/' is not a valid path")]
    [InlineData("ZooKeeper has a node /zookeeper/trees")]
    [InlineData("a field has a length of -2")]
    [InlineData("a field has a length of 67108865")]
    [InlineData("the state has no end mark")]
    [InlineData("has 1001 identities")]
    [InlineData("more than 2000 bytes were written while the state was copied")]
    public void Copy_that_cannot_be_used_is_a_lasting_problem(string problem)
    {
        Connect(Zxid.Zero);
        Receive(Snap, Z(3));
        IndependentJuteWriter Empty() => new IndependentJuteWriter().Int(0).Int(0);
        IndependentJuteWriter Whole() => Node(Empty(), "", 0).Text("/").Text("BenWasHere");

        var effects = Receive(problem switch
        {
            "a count is -1" => new IndependentJuteWriter().Int(-1),
            "session 0x7 has a timeout of 0 ms" => new IndependentJuteWriter().Int(1).Long(7).Int(0),
            "entries, at most" => new IndependentJuteWriter().Int(0).Int(1).Long(1).Int(int.MaxValue),
            "the state has no root" => Empty().Text("/"),
            "'/a/' is not a valid path" => Node(Empty(), "/a/", 0),
            "ZooKeeper has a node /zookeeper/trees" => Node(Empty(), "/zookeeper/trees", 0),
            "a field has a length of -2" => Empty().Int(-2),
            "a field has a length of 67108865" => Empty().Int(QuorumPacket.MaxData + 1),
            "the state has no end mark" => Node(Empty(), "", 0).Text("/").Text("Ben"),
            "has 1001 identities" => Whole().Int(5).Long(0).Bytes(null).Int(1_001),
            _ => Whole().Int(8).Long(Z(4).Value).Bytes(Change(4, bytes: 2_000)).Int(0),
        }).Split("; ");

        Assert.Equal(["Lasting", "Disconnect", "Leaving"], effects.Select(e => e.Split(':')[0]));
        Assert.Contains(problem, effects[0], StringComparison.Ordinal);
    }

    [Fact]
    public void Packet_ends_after_its_identities()
    {
        Follow();
        var packet = new IndependentJuteWriter().Int((int)Ping).Long(Z(3).Value).Bytes(null).Int(1_000);

        Assert.Empty(Receive(packet.Raw(new byte[1_999 * sizeof(int)])));
        Assert.Equal("zk Ping 5.3", Receive(new IndependentJuteWriter().Text("anyone")));
        Assert.Equal("zk Ping 5.3", Receive(Ping, Z(3)));
    }

    [Fact]
    public void Observer_acknowledges_the_new_leader_only_once()
    {
        Connect(Z(3));
        Receive(Diff, Z(3));

        Assert.Equal("NewLeader 5 5.3; zk Ack 5.0; Commit 5.3", Receive(NewLeader, Z(0), OldServers));
        Assert.Empty(Answer(new ZabMessage.AckNewLeader(Z(3))));
    }

    private static Zxid Z(uint counter, int epoch = 5) => Zxid.Of(new Epoch(epoch), counter);

    private static IndependentJuteWriter Node(IndependentJuteWriter state, string path, int bytes) =>
        state.Text(path).Bytes(new byte[bytes]).Long(-1).Raw(new byte[60]);

    private static IndependentJuteWriter Header(uint counter, int type) =>
        new IndependentJuteWriter().Long(0x77).Int(1).Long(Z(counter).Value).Long(1_000).Int(type);

    private static byte[] Change(uint counter, int bytes = 1) =>
        Header(counter, 5).Text("/").Bytes(new byte[bytes]).Int(1).ToArray();

    private static byte[] Reconfig(string servers) =>
        Header(4, 16).Text("/zookeeper/config").Text(servers).Int(-1).ToArray();

    private static string Show(Zxid zxid) => zxid.Value < 0 ? "none" : $"{zxid.Epoch}.{zxid.Counter}";

    private static string Show(Effect effect) => effect switch
    {
        LeaderProxyEffect.Send(var bytes) => $"zk {(QuorumPacketType)BinaryPrimitives.ReadInt32BigEndian(bytes.Span)} "
            + Show(new Zxid(BinaryPrimitives.ReadInt64BigEndian(bytes.Span[sizeof(int)..]))),
        LeaderProxyEffect.Disconnect(var reason) => $"Disconnect: {reason}",
        LeaderProxyEffect.Problem(var text, var isLasting) => $"{(isLasting ? "Lasting" : "Problem")}: {text}",
        LeaderProxyEffect.SwitchCommitted(var zxid) => $"Switch {Show(zxid)}",
        LeaderProxyEffect.Copied copied => $"Copied {copied.Nodes} {copied.LargestPath}",
        ZabEffect.Send send => send.Envelope.Message switch
        {
            ZabMessage.LeaderInfo m => $"LeaderInfo {m.NewEpoch}",
            ZabMessage.SyncDiff m => $"Diff {Show(m.UpTo)}",
            ZabMessage.SyncTruncate m => $"Truncate {Show(m.KeepUpTo)}",
            ZabMessage.SyncSnapshot m => $"Snapshot {Show(m.Zxid)}",
            ZabMessage.SnapshotChunk m => $"Chunk {m.Index}{(m.Last ? " last" : "")}",
            ZabMessage.NewLeader m => $"NewLeader {m.Epoch} {Show(m.LastZxid)}",
            ZabMessage.UpToDate m => $"UpToDate {Show(m.Committed)}",
            ZabMessage.Commit m => $"Commit {Show(m.UpTo)}",
            ZabMessage.Ping m => $"Ping {Show(m.Committed)}",
            ZabMessage.Proposals m =>
                $"Proposals {string.Join(' ', m.Txns.Select(t => Show(t.Zxid)))} committed {Show(m.Committed)}",
            var other => other.GetType().Name,
        },
        _ => effect.GetType().Name,
    };

    /// <summary>Connects, and reports the replica's last zxid. Without one, it stops before the epoch.</summary>
    private string Connect(Zxid? last, Zxid oldest = default)
    {
        var effects = $"{Step(new LeaderProxyInput.ReplicaLooking())}; {Step(new LeaderProxyInput.Connected())}";
        return last is not { } zxid ? effects : $"{effects}; {Receive(LeaderInfo, Z(0))}; {Introduce()}; "
            + Answer(new ZabMessage.AckEpoch(zxid.Epoch, zxid, oldest, false));
    }

    private string Introduce()
    {
        (_channel, _sequence) = (_channel + 1, 0);
        return Answer(new ZabMessage.FollowerInfo(new Epoch(5), false, default));
    }

    /// <summary>Synchronizes a replica that lacks nothing, and returns the effects of UPTODATE.</summary>
    private string Follow(uint last = 3, string servers = OldServers)
    {
        Connect(Z(last), oldest: Z(2));
        Receive(Diff, Z(last));
        Receive(NewLeader, Z(0), servers);
        Answer(new ZabMessage.AckNewLeader(Z(last)));
        return Receive(UpToDate, Z(0));
    }

    private string Receive(QuorumPacketType type, Zxid zxid, string data = "") =>
        Receive(type, zxid, Encoding.UTF8.GetBytes(data));

    private string Receive(QuorumPacketType type, Zxid zxid, byte[] data) =>
        Receive(new IndependentJuteWriter().Int((int)type).Long(zxid.Value).Bytes(data).Int(0));

    private string Receive(IndependentJuteWriter bytes) => Step(new LeaderProxyInput.Received(bytes.ToArray()));

    private string Answer(ZabMessage message) =>
        Step(new LeaderProxyInput.ReplicaMessage(new ZabEnvelope(_channel, _sequence++, message)));

    private string Step(LeaderProxyInput input)
    {
        var effects = new List<Effect>();
        _proxy.Step(input, new Now(_now, _now), effects);
        return string.Join("; ", effects.Select(Show));
    }
}

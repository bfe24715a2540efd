using System.Buffers;
using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Standby;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests changes of the server list by clients.</summary>
public class ReconfigurationTests
{
    private const string Three =
        "server.1=h1:1:2:participant;0.0.0.0:3\nserver.2=h2:1:2:participant;0.0.0.0:3\nserver.3=h3:1:2:participant;0.0.0.0:3";

    private const string Fourth = "server.4=h4:1:2:participant;0.0.0.0:3";

    private static readonly ReplicaOptions Enabled = new()
    {
        Membership = System.Text.Encoding.ASCII.GetBytes(Three),
        Reconfiguration = true,
        SuperDigest = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=",
    };

    [Fact]
    public void Added_server_becomes_a_participant_on_all_servers_and_config_watches_fire()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        ensemble.AddUnconfiguredServer();
        TestClient[] watchers = [.. ensemble.Servers.Select(s => new TestClient(s).Connect())];
        foreach (var watcher in watchers)
        {
            watcher.Get("/zookeeper/config", watch: true);
            watcher.TakeReceived();
        }

        var reply = Ask(Super(ensemble.Leader), joining: Fourth);

        Assert.Equal(ErrorCode.Ok, reply.Error);
        Assert.Equal($"{Three}\n{Fourth}\nversion={Hex(reply.Zxid)}", reply.Data);
        Assert.Equal((reply.Zxid, -1), (reply.StatAfterString.Mzxid, reply.StatAfterString.Version));
        Assert.All(watchers, w => Assert.Equal("NodeDataChanged /zookeeper/config", Assert.Single(w.Received, r => r.IsEvent).Event));
        Assert.All(ensemble.Servers, s =>
        {
            Assert.Equal(reply.Zxid, s.Peer.Configuration.Version.Value);
            Assert.Equal([1, 2, 3, 4], s.Peer.Configuration.Participants.Select(p => p.Value));
            Assert.Equal(reply.Zxid, s.Committed.Version.Value);
        });
        Assert.Equal(ReplicaRole.Following, ensemble[4].Core.Status.Role);

        // There are four voters now, so two are no longer a quorum.
        ensemble.Kill(ensemble[1]);
        ensemble.Kill(ensemble[2]);
        Assert.All([ensemble[3], ensemble[4]], s => Assert.False(s.Core.Status.Serving));
    }

    [Fact]
    public void Server_without_a_client_port_joins_a_list_that_publishes_none()
    {
        var three = Three.Replace(";0.0.0.0:3", string.Empty, StringComparison.Ordinal);
        var ensemble = new TestEnsemble(3, Enabled with { Membership = System.Text.Encoding.ASCII.GetBytes(three) });
        ensemble.AddUnconfiguredServer();

        var reply = Ask(Super(ensemble.Leader), joining: "server.4=h4:1:2");

        Assert.Equal(ErrorCode.Ok, reply.Error);
        Assert.Equal($"{three}\nserver.4=h4:1:2:participant\nversion={Hex(reply.Zxid)}", reply.Data);
    }

    [Fact]
    public void Server_listed_as_0_0_0_0_gets_and_keeps_the_address_at_which_it_was_reached()
    {
        // A server may also have this address in its own configuration file.
        var ensemble = new TestEnsemble(3, Enabled with { Membership = System.Text.Encoding.ASCII.GetBytes(Three.Replace("h3", "0.0.0.0", StringComparison.Ordinal)) });
        ensemble.AddUnconfiguredServer();
        var super = Super(ensemble.Follower);
        Assert.Equal(ErrorCode.BadArguments, Ask(super, joining: Fourth).Error);

        Reach("10.0.0.");
        var reply = Ask(super, joining: "server.4=0.0.0.0:1:2;3");
        var list = $"{Three.Replace("h3", "10.0.0.3", StringComparison.Ordinal)}\nserver.4=10.0.0.4:1:2:participant;0.0.0.0:3";
        Assert.Equal((ErrorCode.Ok, $"{list}\nversion={Hex(reply.Zxid)}"), (reply.Error, reply.Data));

        Reach("10.9.9.");
        var changed = Ask(super, joining: "server.4=0.0.0.0:1:2:observer;3");
        Assert.Equal((ErrorCode.Ok, $"{list.Replace("10.0.0.4:1:2:participant", "10.0.0.4:1:2:observer", StringComparison.Ordinal)}\nversion={Hex(changed.Zxid)}"), (changed.Error, changed.Data));

        void Reach(string net) => ensemble.Leader.Step(new ReplicaInput.ServerAddressesChanged(
            ensemble.Servers.ToDictionary(s => s.Id, s => System.Net.IPAddress.Parse(net + s.Id))));
    }

    [Fact]
    public void Invalid_reconfigurations_are_rejected_and_change_nothing()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        ensemble.AddUnconfiguredServer();
        var super = Super(ensemble.Follower);
        var before = super.Get("/zookeeper/config");
        (ErrorCode, Reply)[] replies =
        [
            (ErrorCode.BadVersion, Ask(super, joining: Fourth, version: 7)),
            (ErrorCode.BadArguments, Ask(super)),
            (ErrorCode.BadArguments, Ask(super, joining: "server.4=h4")),
            (ErrorCode.BadArguments, Ask(super, joining: "server.4=h4:1:2")),
            (ErrorCode.BadArguments, Ask(super, joining: "server.x=h4:1:2;3")),
            (ErrorCode.BadArguments, Ask(super, joining: "server.65536=h4:1:2;3")),
            (ErrorCode.BadArguments, Ask(super, joining: "server.4=h4|h5:1:2;3")),
            (ErrorCode.BadArguments, Ask(super, joining: "server.4=0.0.0.0:1:2;3")),
            (ErrorCode.BadArguments, Ask(super, joining: "server.4=[h4\nversion=1]:1:2;3")),
            (ErrorCode.BadArguments, Ask(super, joining: Fourth + "," + Fourth)),
            (ErrorCode.BadArguments, Ask(super, joining: "server.4=h1:1:2;3")),
            (ErrorCode.BadArguments, Ask(super, joining: "server.1=h1:9:2;3")),
            (ErrorCode.BadArguments, Ask(super, leaving: "x")),
            (ErrorCode.BadArguments, Ask(super, leaving: "1,2")),
            (ErrorCode.BadArguments, Ask(super, members: "server.1=h1:1:2;3\nnonsense=1")),
            (ErrorCode.BadArguments, Ask(super, members: "server.1=h1:1:2;3,server.1=h1:1:2;3")),
            (ErrorCode.BadArguments, Ask(super, members: "server.1=h1:1:2;3,server.2=h2:1:2:observer;3")),
            (ErrorCode.NewConfigNoQuorum, Ask(super, joining: "server.5=h5:1:2;3,server.6=h6:1:2;3,server.7=h7:1:2;3,server.8=h8:1:2;3")),
        ];

        Assert.All(replies, r => Assert.Equal(r.Item1, r.Item2.Error));
        Assert.Equal(before.Data, super.Get("/zookeeper/config").Data);
        Assert.All(ensemble.Servers, s => Assert.Equal(Zxid.Zero, s.Peer.Configuration.Version));
        Assert.Equal(ErrorCode.Ok, Ask(super, joining: Fourth, version: before.StatAfterString.Mzxid).Error);
    }

    [Fact]
    public void Reconfiguration_without_permission_returns_NoAuth_only_when_the_request_is_valid()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        ensemble.AddUnconfiguredServer();
        var client = new TestClient(ensemble.Follower).Connect();
        var before = client.Get("/zookeeper/config").Data;
        (ErrorCode, Reply)[] replies =
        [
            (ErrorCode.NoAuth, Ask(client, joining: Fourth)),
            (ErrorCode.NoAuth, Ask(client, leaving: "1")),
            (ErrorCode.NoAuth, Ask(client, joining: "server.999=0.0.0.0:1234:2345:observer;3456")),
            (ErrorCode.NoAuth, Ask(client, joining: "server.1=h1:9:2;3")),
            (ErrorCode.BadArguments, Ask(client, joining: "nonsense")),
            (ErrorCode.BadArguments, Ask(client, leaving: "x")),
            (ErrorCode.BadArguments, Ask(client, members: "nonsense=1")),
            (ErrorCode.BadVersion, Ask(client, joining: Fourth, version: 7)),
            (ErrorCode.NewConfigNoQuorum, Ask(client, joining: "server.5=h5:1:2;3,server.6=h6:1:2;3,server.7=h7:1:2;3,server.8=h8:1:2;3")),
        ];

        Assert.All(replies, r => Assert.Equal(r.Item1, r.Item2.Error));
        Assert.Equal(before, client.Get("/zookeeper/config").Data);
    }

    [Fact]
    public void Standalone_server_and_ensemble_with_a_leaderless_tree_reject_reconfiguration()
    {
        var alone = new TestEnsemble(1, Enabled with { Membership = default });
        Assert.Equal(ErrorCode.Unimplemented, Ask(Super(alone[1]), joining: Fourth).Error);

        var ensemble = new TestEnsemble(3, Enabled);
        var super = Super(ensemble.Leader);
        super.Create("/zookeeper/trees/other");
        Assert.Equal(ErrorCode.ReconfigInProgress, Ask(super, joining: Fourth).Error);
        Assert.Equal(ErrorCode.Ok, super.Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/other")));
        Assert.Equal(ErrorCode.Ok, Ask(super, leaving: "1").Error);
    }

    [Fact]
    public void Pending_reconfiguration_rejects_another_one_and_delays_later_writes()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var (leader, super) = (ensemble.Leader, Super(ensemble.Leader));
        foreach (var follower in ensemble.Servers.Where(s => s != leader))
        {
            ensemble.Hold(follower, leader);
        }

        var first = super.Send(OpCode.Reconfig, Body(leaving: "1"));
        var second = super.Send(OpCode.Reconfig, Body(leaving: "2"));
        var write = super.Send(OpCode.Create, Frames.Create("/after"));
        ensemble.Run();
        Assert.DoesNotContain(super.Received, r => r.Xid == first);
        Assert.Equal(TxnKind.Reconfiguration, leader.Log[^1].Kind);

        foreach (var follower in ensemble.Servers.Where(s => s != leader))
        {
            ensemble.Release(follower, leader);
        }

        ErrorCode Of(int xid) => Assert.Single(super.Received, r => r.Xid == xid).Error;
        Assert.Equal((ErrorCode.Ok, ErrorCode.ReconfigInProgress, ErrorCode.Ok), (Of(first), Of(second), Of(write)));
        Assert.Equal([2, 3], leader.Peer.Configuration.Participants.Select(p => p.Value));
    }

    [Fact]
    public void Removed_leader_steps_down_after_it_has_replied_and_sent_the_commit_to_all_servers()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var leader = ensemble.Leader;
        var super = Super(leader);
        var reply = Ask(super, leaving: leader.Id.ToString());

        Assert.Equal(ErrorCode.Ok, reply.Error);
        Assert.NotNull(super.CloseReason);
        Assert.All(ensemble.Servers, s => Assert.Equal((reply.Zxid, ReplicaRole.Looking), (s.Committed.Version.Value, s.Core.Status.Role)));

        // It continues as a learner, and is excluded from the quorum.
        var next = ensemble.Servers.First(s => s != leader);
        ensemble.Elect(next.Id.Value);
        Assert.Equal(ReplicaRole.Observing, leader.Core.Status.Role);
        ensemble.Kill(ensemble.Servers.First(s => s != leader && s != next));
        Assert.False(next.Core.Status.Serving);
    }

    [Fact]
    public void Reconfiguration_changes_a_participant_into_an_observer_and_back()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var super = Super(ensemble.Leader);
        var other = ensemble.Follower;
        var first = Ask(super, joining: $"server.{other.Id}=h{other.Id}:1:2:observer;3");
        Assert.Equal((ErrorCode.Ok, ReplicaRole.Observing), (first.Error, other.Core.Status.Role));
        super.Create("/while-it-observes");
        var second = Ask(super, joining: $"server.{other.Id}=h{other.Id}:1:2:participant;3", version: first.Zxid);
        Assert.Equal((ErrorCode.Ok, ReplicaRole.Following), (second.Error, other.Core.Status.Role));
        Assert.Equal($"{Three}\nversion={Hex(second.Zxid)}", second.Data);
    }

    [Fact]
    public void Changed_addresses_in_the_stored_list_are_published_and_survive_the_next_reconfiguration()
    {
        const string Change = "server.1=h1:1:2:observer;3";
        var moved = Ask(Super(new TestEnsemble(3, Enabled).Leader), joining: Change).Data
            .Replace("=h", "=new", StringComparison.Ordinal);
        var stored = System.Text.Encoding.ASCII.GetBytes(moved);
        var ensemble = new TestEnsemble(3, Enabled with { StoredMembership = stored });
        var version = Ask(Super(ensemble.Leader), joining: Change).Zxid;
        ensemble.Servers.ForEach(s => s.Restart());
        ensemble.Elect(2);

        var super = Super(ensemble[3]);
        Assert.Equal(moved, super.Get("/zookeeper/config").Data);
        var reply = Ask(super, joining: "server.1=new1:1:2:participant;3", version: version);
        Assert.Equal(
            (ErrorCode.Ok, $"{Three.Replace("=h", "=new", StringComparison.Ordinal)}\nversion={Hex(reply.Zxid)}"),
            (reply.Error, reply.Data));
    }

    [Fact]
    public void New_leader_does_not_overwrite_a_reconfigured_server_list_with_its_local_one()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var (leader, reply) = (ensemble.Leader, Ask(Super(ensemble.Leader), joining: "server.1=h1:1:2:observer;3"));
        ensemble.Kill(leader);
        ensemble.Servers.First(s => s.Id.Value == 1).Step(new ReplicaInput.Zab(new ZabInput.StepDown("test")));
        leader.Restart();
        ensemble.Elect(2);
        Assert.Equal(reply.Data, new TestClient(ensemble[2]).Connect().Get("/zookeeper/config").Data);
    }

    [Fact]
    public void Reconfiguration_at_the_end_of_the_log_stays_pending_until_its_commit_is_known()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var (leader, super) = (ensemble.Leader, Super(ensemble.Leader));
        foreach (var follower in ensemble.Servers.Where(s => s != leader))
        {
            ensemble.Hold(leader, follower);
        }

        super.Send(OpCode.Reconfig, Body(leaving: "1"));
        var version = leader.Log[^1].Zxid;
        leader.Restart();
        Assert.Equal((Zxid.Zero, true), (leader.Peer.Configuration.Version, leader.Peer.IsReconfiguring));

        leader.Step(new ReplicaInput.Zab(new ZabInput.ConfigurationCommitted(version)));
        Assert.Equal((version, false), (leader.Peer.Configuration.Version, leader.Peer.IsReconfiguring));
        Assert.Equal(version, leader.Committed.Version);
    }

    [Fact]
    public void Leader_steps_down_if_a_reconfiguration_is_committed_that_its_log_lacks()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var leader = ensemble.Leader;
        leader.Step(new ReplicaInput.Zab(new ZabInput.ConfigurationCommitted(leader.Peer.LastLogged)));
        Assert.Equal(ReplicaRole.Leading, leader.Core.Status.Role);
        leader.Step(new ReplicaInput.Zab(new ZabInput.ConfigurationCommitted(new Zxid(leader.Peer.LastLogged.Value + 1))));
        Assert.Equal(ReplicaRole.Looking, leader.Core.Status.Role);
    }

    [Fact]
    public void Restarted_server_treats_a_reconfiguration_before_the_end_of_its_log_as_committed()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var super = Super(ensemble.Leader);
        var version = Ask(super, joining: "server.1=h1:1:2:observer;3").Zxid;
        super.Create("/follows");
        var server = ensemble.Follower;
        server.Committed = ensemble.Configuration;
        server.Restart();
        server.Step(new ReplicaInput.Tick());
        Assert.Equal((version, version, false), (server.Peer.Configuration.Version.Value, server.Committed.Version.Value, server.Peer.IsReconfiguring));
    }

    [Fact]
    public void Snapshot_contains_the_committed_and_the_latest_server_list()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var super = Super(ensemble.Leader);
        var first = Ask(super, joining: "server.1=h1:1:2:observer;3");
        var second = Ask(super, joining: "server.1=h1:1:2:participant;3");
        var copy = new ReplicaState();
        var (reader, writer, more) = (ensemble.Leader.State.OpenState(), copy.BeginRestore(), true);
        while (more)
        {
            var slice = new ArrayBufferWriter<byte>();
            more = reader.ReadNext(slice, 64);
            writer.Write(slice.WrittenSpan);
        }

        writer.Complete(reader.Zxid);
        Assert.Equal((first.Zxid, second.Zxid), (copy.CommittedMembership!.Quorum.Version.Value, copy.LatestMembership!.Quorum.Version.Value));
        Assert.Equal(second.Data, System.Text.Encoding.ASCII.GetString(copy.LatestMembership.Text.Span));
        Assert.Equal([2, 3], copy.CommittedMembership.Quorum.Participants.Select(p => p.Value));
    }

    [Fact]
    public void Unknown_server_with_a_higher_epoch_cannot_end_a_leadership()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var leader = ensemble.Leader;
        var (nonMember, first) = (ensemble.AddUnconfiguredServer().Id, (1L << 40) | 4);
        leader.Step(new ReplicaInput.Zab(new ZabInput.MessageReceived(nonMember, new ZabEnvelope(first, 0, new ZabMessage.FollowerInfo(new Epoch(77), false, default)))));
        ensemble.Run();
        Assert.Equal(leader, ensemble.Leader);
        Assert.Equal(1, leader.Peer.CurrentEpoch.Value);
    }

    [Theory]
    [InlineData("h2:", "moved:", true)]
    [InlineData("h2:", "h2:", false)]
    [InlineData("h2:1:2:participant", "moved:1:2:observer", false)]
    [InlineData("version=", "version=1", false)]
    public void New_leader_publishes_an_edited_file_only_if_its_votes_and_version_are_unchanged(
        string text, string edit, bool isPublished)
    {
        var ensemble = new TestEnsemble(3, Enabled);
        ensemble.AddUnconfiguredServer();
        var added = Ask(Super(ensemble.Leader), joining: Fourth);
        var edited = added.Data!.Replace(text, edit, StringComparison.Ordinal);
        ensemble[1].Options = ensemble.Options with { StoredMembership = System.Text.Encoding.ASCII.GetBytes(edited) };
        ensemble.Servers.ForEach(ensemble.Kill);
        ensemble.Servers.ForEach(s => s.Restart());
        ensemble.Elect(1);

        var shown = Super(ensemble[2]).Get("/zookeeper/config");
        var next = Ask(Super(ensemble[2]), leaving: "4", version: added.Zxid);

        Assert.Equal(isPublished ? edited : added.Data, shown.Data);
        Assert.Equal(isPublished, shown.StatAfterString.Mzxid > added.Zxid);
        Assert.Equal(shown.Data!.Split('\n')[..3], next.Data!.Split('\n')[..^1]);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Change_starts_from_the_logged_list_if_the_node_has_another_text(bool isPaired)
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var leader = ensemble.Leader;
        ensemble.AddUnconfiguredServer();
        var added = Ask(Super(leader), joining: Fourth).Zxid;
        leader.Command(new StandbyCommand.SetRecord(isPaired ? leader.CreateRecord() : null));
        var super = Super(leader);
        var written = super.Ask(OpCode.SetData, Frames.SetData("/zookeeper/config", "server.x")).Zxid;

        super.Write(9, OpCode.Reconfig, Body(leaving: "4", version: isPaired ? written : added));
        foreach (var probe in leader.Asked<StandbyQuestion.Servers>())
        {
            leader.Fetch(leader.State.LastApplied);
            leader.Answer(probe.Ticket, new StandbyAnswer.Permitted());
        }

        var reply = super.Received[^1];
        Assert.Equal((9, ErrorCode.Ok), (reply.Xid, reply.Error));
        Assert.Equal($"{Three}\nversion={Hex(reply.Zxid)}", reply.Data);
    }

    [Theory]
    [InlineData(true, "witness", ErrorCode.Ok)]
    [InlineData(true, "participant", ErrorCode.BadArguments)]
    [InlineData(false, "witness", ErrorCode.BadArguments)]
    public void Only_a_server_that_runs_as_a_witness_becomes_one(bool isWitness, string role, ErrorCode expected)
    {
        var two = Three[..Three.LastIndexOf('\n')];
        var ensemble = new TestEnsemble(2, Enabled with { Membership = System.Text.Encoding.ASCII.GetBytes(two) });
        var options = ensemble.Options with { Zab = ensemble.Options.Zab with { IsWitness = isWitness } };
        ensemble.Servers.Add(new TestServer(ensemble, new ServerId(3)) { Options = options });
        ensemble[3].Restart();
        ensemble[3].Step(new ReplicaInput.Zab(new ZabInput.Elected(ensemble.Leader.Id)));
        ensemble.Run();

        Assert.Equal(expected, Ask(Super(ensemble.Leader), joining: $"server.3=h3:1:2:{role};0.0.0.0:3").Error);
    }

    [Theory]
    [InlineData("h4", false, "h4:3")]
    [InlineData("[fd00::4]", true, "[fd00::4]:2")]
    public void Pair_records_the_address_at_which_the_standby_reaches_a_new_voter(
        string host, bool usesTls, string address)
    {
        var leader = new TestEnsemble(3, Enabled).Leader;
        var record = leader.CreateRecord();
        leader.Join(record with { First = record.First with { UsesTls = usesTls } });
        leader.Ensemble.AddUnconfiguredServer();

        Super(leader).Write(9, OpCode.Reconfig, Body(joining: $"server.4={host}:1:2;3"));
        leader.Answer(leader.LastAsked<StandbyQuestion.Servers>(), new StandbyAnswer.Permitted());

        Assert.Equal(new StandbyServer(new(4), address), leader.State.Standby!.Own.Servers[^1]);
    }

    [Fact]
    public void Snapshot_keeps_the_changed_list_although_the_file_of_the_server_is_older()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var server = ensemble[1];
        ensemble.AddUnconfiguredServer();
        var version = Ask(Super(ensemble.Leader), joining: Fourth).Zxid;

        // Only a later transaction proves to a restarted server that the change is committed.
        new TestClient(server).Connect();
        server.SaveSnapshot();
        ensemble.Kill(server);
        server.Committed = ensemble.Configuration;

        server.Restart();

        Assert.Equal(version, server.Peer.Configuration.Version.Value);
    }

    [Fact]
    public void No_pair_is_formed_while_a_change_of_the_servers_is_uncommitted()
    {
        var ensemble = new TestEnsemble(3, Enabled);
        var (leader, administrator) = (ensemble.Leader, Super(ensemble.Leader));
        ensemble.Servers[..2].ForEach(follower => ensemble.Hold(follower, leader));
        administrator.Send(OpCode.Reconfig, Body(leaving: "1"));
        ensemble.Run();

        Assert.True(leader.Peer.IsReconfiguring);
        Expect.Refusal("cannot change its record now", leader.Try(new StandbyCommand.SetRecord(leader.CreateRecord())));
    }

    private static TestClient Super(TestServer server)
    {
        var client = new TestClient(server).Connect();
        client.Ask(OpCode.Auth, Frames.Auth("digest", "super:pw"));
        return client;
    }

    private static Reply Ask(TestClient client, string? joining = null, string? leaving = null, string? members = null, long version = -1) =>
        client.Ask(OpCode.Reconfig, Body(joining, leaving, members, version));

    private static byte[] Body(string? joining = null, string? leaving = null, string? members = null, long version = -1) => Frames.Bytes(w =>
    {
        foreach (var text in new[] { joining, leaving, members })
        {
            if (text is null)
            {
                w.WriteNull();
            }
            else
            {
                w.WriteString(text);
            }
        }

        w.WriteLong(version);
    });

    private static string Hex(long zxid) => zxid.ToString("x", CultureInfo.InvariantCulture);
}

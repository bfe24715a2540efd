using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

public class RequestLimitTests
{
    [Fact]
    public void A_malformed_request_is_answered_in_order_and_changes_nothing()
    {
        var ensemble = new TestEnsemble(3);
        var bystander = new TestClient(ensemble.Follower).Connect();
        var bodies = new (OpCode Type, byte[] Body)[]
        {
            (OpCode.Create, Frames.Create("/a", "data")),
            (OpCode.CreateTtl, Frames.Create("/a", "data", 5, ttl: 5)),
            (OpCode.Delete, Frames.PathVersion("/a")),
            (OpCode.SetData, Frames.SetData("/a", "x")),
            (OpCode.SetAcl, Frames.SetAcl("/a", Core.Tree.AclList.Open)),
            (OpCode.Multi, Frames.Multi((OpCode.Create, Frames.Create("/a")), (OpCode.Check, Frames.PathVersion("/a")))),
            (OpCode.GetData, Frames.PathWatch("/")),
            (OpCode.GetAcl, Frames.Path("/")),
            (OpCode.Sync, Frames.Path("/")),
            (OpCode.AddWatch, Frames.PathMode("/", 0)),
            (OpCode.SetWatches, Frames.SetWatches(0, ["/"], [], ["/"])),
            (OpCode.MultiRead, Frames.Multi((OpCode.GetData, Frames.PathWatch("/")))),
        };
        var client = new TestClient(ensemble.Follower).Connect();
        foreach (var (type, body) in bodies)
        {
            for (var length = 0; length < body.Length; length++)
            {
                var before = client.Send(OpCode.SetData, Frames.SetData("/zookeeper", "x"));
                var malformed = client.Send(type, body[..length]);
                var after = client.Send(OpCode.Exists, Frames.PathWatch("/a"));
                ensemble.Run();

                Assert.Null(client.CloseReason);
                Assert.Equal([$"{before}:Ok", $"{malformed}:MarshallingError", $"{after}:NoNode"], client.TakeReceived());
            }
        }

        Assert.Equal(["zookeeper"], bystander.Children("/"));
        Assert.Equal((2, 0), (ensemble.Follower.Core.Status.Connections, ensemble.Follower.Core.Status.Outstanding));
    }

    [Fact]
    public void Malformed_credentials_close_their_own_connection_only()
    {
        var ensemble = new TestEnsemble(3);
        var bystander = new TestClient(ensemble.Follower).Connect();
        var body = Frames.Auth("digest", "a:b");
        for (var length = 0; length < body.Length; length++)
        {
            var client = new TestClient(ensemble.Follower).Connect();
            client.Send(OpCode.Auth, body[..length]);

            Assert.StartsWith("malformed request: ", client.CloseReason);
            Assert.Empty(client.Received);
        }

        ensemble.Run();
        Assert.Equal(["zookeeper"], bystander.Children("/"));
        Assert.Equal((1, 0), (ensemble.Follower.Core.Status.Connections, ensemble.Follower.Core.Status.Outstanding));
    }

    [Theory]
    [InlineData(13)]
    [InlineData(20)]
    [InlineData(999)]
    [InlineData(-10)]
    [InlineData(0)]
    public void Unknown_operation_is_answered_in_order_and_closes_the_connection(int type)
    {
        var ensemble = new TestEnsemble(3);
        var client = new TestClient(ensemble.Follower).Connect();
        var write = client.Send(OpCode.Create, Frames.Create("/a"));
        var unknown = client.Send((OpCode)type, Frames.PathVersion("/a"));
        client.Send(OpCode.Create, Frames.Create("/b"));
        ensemble.Run();

        Assert.Equal([$"{write}:Ok", $"{unknown}:Unimplemented"], client.TakeReceived());
        Assert.Equal($"operation {type} is not known", client.CloseReason);
    }

    [Fact]
    public void SASL_request_fails_and_closes_the_connection_if_SASL_is_disabled()
    {
        var ensemble = new TestEnsemble(1);
        var client = new TestClient(ensemble[1]).Connect();

        Assert.Equal(ErrorCode.AuthFailed, client.Error(OpCode.Sasl, [0, 0, 0, 0]));
        Assert.Equal("authentication failed", client.CloseReason);
    }

    [Fact]
    public void A_frame_above_the_limit_closes_the_connection()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { MaxFrame = 2_000 });
        var client = new TestClient(ensemble.Follower).Connect();
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create("/a", new string('x', 1_900))));
        client.Send(OpCode.Create, Frames.Create("/b", new string('x', 2_000)));

        Assert.Contains("exceeds the limit of 2000", client.CloseReason);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void A_multiRead_may_exceed_the_limit_of_other_requests()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { MaxFrame = 2_000 });
        var client = new TestClient(ensemble[1]).Connect();
        byte[] Reads(int count) => Frames.Multi([.. Enumerable.Repeat((OpCode.GetData, Frames.PathWatch("/a")), count)]);
        Assert.Equal(300, client.Ask(OpCode.MultiRead, Reads(300)).Results.Length);
        client.Send(OpCode.MultiRead, Reads(1_200_000));

        Assert.Contains("exceeds the limit", client.CloseReason);
    }

    [Fact]
    public void Clients_are_paused_at_the_limit_of_outstanding_requests_and_resumed_below_it()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { MaxOutstandingRequests = 100 });
        var client = new TestClient(ensemble.Follower).Connect();
        var other = new TestClient(ensemble.Follower).Connect();
        ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        for (var i = 0; i < 99; i++)
        {
            client.Send(OpCode.Create, Frames.Create($"/n{i}"));
        }

        Assert.False(client.Paused);
        client.Send(OpCode.Create, Frames.Create("/last"));
        Assert.True(client.Paused);
        other.Send(OpCode.Create, Frames.Create("/other"));
        Assert.True(other.Paused);
        Assert.Equal((101, 2), (ensemble.Follower.Core.Status.Outstanding, ensemble.Follower.Core.Status.PausedConnections));

        ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        ensemble.Run();
        Assert.Equal((false, false), (client.Paused, other.Paused));
        Assert.Equal((100, 1), (client.Received.Count, other.Received.Count));
        Assert.All(client.Received, r => Assert.Equal(ErrorCode.Ok, r.Error));
        Assert.Equal((0, 0), (ensemble.Follower.Core.Status.Outstanding, ensemble.Follower.Core.Status.PausedConnections));
    }

    [Fact]
    public void Client_that_keeps_sending_while_paused_is_disconnected()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { MaxOutstandingRequests = 10 });
        var client = new TestClient(ensemble[1]).Connect();
        var other = new TestClient(ensemble[1]).Connect();
        ensemble[1].ConfirmsWrites = false;
        for (var i = 0; i < 161; i++)
        {
            Assert.Null(client.CloseReason);
            client.Send(OpCode.Create, Frames.Create($"/n{i}"));
        }

        Assert.Contains("although the host was asked to pause the connection", client.CloseReason);
        ensemble[1].ConfirmsWrites = true;
        ensemble.Run();
        Assert.Null(other.CloseReason);
        Assert.Equal(0, ensemble[1].Core.Status.Outstanding);
    }

    [Fact]
    public void Leader_at_the_limit_of_outstanding_proposals_queues_requests_in_order()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Zab = new ZabOptions { MaxOutstanding = 4 } });
        var clients = ensemble.Servers.Select(s => new TestClient(s).Connect()).ToList();
        ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        var expected = clients.Select(_ => new List<string>()).ToList();
        for (var i = 0; i < 20; i++)
        {
            for (var c = 0; c < 3; c++)
            {
                expected[c].Add($"{clients[c].Send(OpCode.Create, Frames.Create($"/c{c}-", flags: 2))}:Ok");
                if (i % 5 == 0)
                {
                    expected[c].Add($"{clients[c].Send(OpCode.Sync, Frames.Path("/"))}:Ok");
                }
            }
        }

        // Requests never wait 10 ms for a round, so after this time only the limit can delay them.
        ensemble.Run();
        ensemble.Advance(10);
        Assert.Equal(4, ensemble.Leader.Core.Status.Proposals);
        ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        ensemble.Run();
        for (var c = 0; c < 3; c++)
        {
            Assert.Equal(expected[c], clients[c].TakeReceived());
        }

        Assert.Equal(60 + 1, clients[0].Children("/").Length);
        Assert.Equal(0, ensemble.Leader.Core.Status.Proposals);
    }

    // The size of the deletions is estimated. For some of these counts the estimate exceeds the limit of a transaction, but the real size does not.
    [Fact]
    public void Session_closes_with_any_number_of_ephemerals_near_the_limit_of_one_transaction()
    {
        for (var count = 90; count <= 100; count++)
        {
            var ensemble = new TestEnsemble(1, new ReplicaOptions { MaxFrame = 10_000, MaxTxnBytes = 80_000 });
            var client = new TestClient(ensemble[1]).Connect();
            for (var i = 0; i < count; i++)
            {
                client.Create($"/{new string('x', 200)}{i:000}", flags: 1);
            }

            Assert.Equal(ErrorCode.Ok, client.Error(OpCode.CloseSession, []));
            Assert.Equal((0L, 0L), (ensemble[1].Core.Status.Sessions, ensemble[1].Core.Status.Ephemerals));
        }
    }

    [Fact]
    public void New_session_is_refused_while_the_leaders_queue_is_full()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { MaxOutstandingRequests = 1, Zab = new ZabOptions { MaxOutstanding = 1 } });
        var writers = Enumerable.Range(0, 8).Select(_ => new TestClient(ensemble[1]).Connect()).ToList();
        ensemble[1].ConfirmsWrites = false;
        writers.ForEach(writer => writer.Send(OpCode.Create, Frames.Create("/n-", flags: 2)));
        var late = new TestClient(ensemble[1]);
        late.BeginConnect();

        ensemble[1].ConfirmsWrites = true;
        ensemble.Run();
        ensemble.Advance(ProposalFlowControl.MaxGroupWait);

        Assert.Equal(("the leader refused the session: Throttled", 8L), (late.CloseReason, ensemble[1].Core.Status.Sessions));
        Assert.NotEqual(0, new TestClient(ensemble[1]).Connect().SessionId);
    }

    [Fact]
    public void ACL_that_expands_to_too_many_entries_is_rejected_quickly()
    {
        var ensemble = new TestEnsemble(1);
        var client = new TestClient(ensemble[1]).Connect();
        for (var user = 0; user < 60; user++)
        {
            client.SendRaw(Frames.Request(ReservedXid.Auth, OpCode.Auth, Frames.Auth("digest", $"user{user}:password")));
        }

        client.TakeReceived();
        var acl = new AclList(Enumerable.Range(1, AclList.MaxEntries).Select(bits => new AclEntry((Permissions)bits, "auth", string.Empty)));
        var create = Frames.Create("/a", acl: acl);

        var work = ProcessorWork.Of(() => Assert.Equal(ErrorCode.InvalidAcl, client.Error(OpCode.Create, create)));
        Assert.InRange(work, 0, 10_000);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Closing_a_session_with_many_ephemerals_is_split_into_several_transactions()
    {
        foreach (var maxOutstanding in new[] { 3, 1_000 })
        {
            var ensemble = new TestEnsemble(3, new ReplicaOptions
            {
                MaxFrame = 10_000, MaxTxnBytes = 80_000, Zab = new ZabOptions { MaxOutstanding = maxOutstanding },
            });
            var client = new TestClient(ensemble.Follower).Connect();
            var other = new TestClient(ensemble[1]).Connect();
            client.Create("/p");
            for (var i = 0; i < 600; i++)
            {
                client.Send(OpCode.Create, Frames.Create($"/p/{new string('x', 200)}{i}", flags: 1));
            }

            ensemble.Run();
            Assert.Equal(600, ensemble.Leader.Core.Status.Ephemerals);
            var close = client.Send(OpCode.CloseSession, []);
            var behind = other.Send(OpCode.Create, Frames.Create("/behind"));
            client.Received.Clear();

            // After a round of so many requests, the leader waits for a similar number before it proposes the next round.
            ensemble.Run();
            ensemble.Advance(ProposalFlowControl.MaxGroupWait);

            Assert.Equal([$"{close}:Ok"], client.TakeReceived());
            Assert.Equal([$"{behind}:Ok"], other.TakeReceived());
            Assert.All(ensemble.Servers, s => Assert.Equal((1L, 0L), (s.Core.Status.Sessions, s.Core.Status.Ephemerals)));
            Assert.All(ensemble.Leader.Log, t => Assert.InRange(t.Payload.Length, 0, 80_000));
            Assert.Equal(ErrorCode.Ok, other.Error(OpCode.Delete, Frames.PathVersion("/p")));
        }
    }

    [Fact]
    public void A_multi_whose_transaction_would_grow_too_large_fails()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { MaxFrame = 10_000, MaxTxnBytes = 80_000 });
        var client = new TestClient(ensemble.Follower).Connect();
        for (var i = 0; i < 60; i++)
        {
            client.Ask(OpCode.Auth, Frames.Auth("digest", $"user{i}:x"));
        }

        var acl = Frames.Acl(Core.Tree.Permissions.All, "auth", "");
        var reply = client.Ask(OpCode.Multi, Frames.Multi([.. Enumerable.Range(0, 100).Select(i => (OpCode.Create, Frames.Create($"/n{i}", acl: acl)))]));

        var failed = Array.IndexOf(reply.Results, "Error -8");
        Assert.InRange(failed, 10, 99);
        Assert.Equal(
            Enumerable.Range(0, 100).Select(i => i < failed ? "Error 0" : i == failed ? "Error -8" : "Error -2"), reply.Results);
        Assert.Equal(["zookeeper"], client.Children("/"));
        Assert.All(ensemble.Leader.Log, t => Assert.InRange(t.Payload.Length, 0, 80_000));
    }

    [Fact]
    public void Invalid_option_is_rejected_with_an_error_that_names_it()
    {
        var good = new ReplicaOptions { Secret = new byte[16] };
        foreach (var (bad, name) in new[]
        {
            (good with { TickTime = 0 }, "TickTime"),
            (good with { MaxFrame = 10 }, "MaxFrame"),
            (good with { MaxOutstandingRequests = 0 }, "MaxOutstandingRequests"),
            (good with { SnapshotEvery = 0 }, "SnapshotEvery"),
            (good with { MinSessionTimeout = 5_000, MaxSessionTimeout = 4_000 }, "MaxSessionTimeout"),
            (good with { MaxFrame = 100_000, MaxTxnBytes = 110_000 }, "MaxTxnBytes"),
            (good with { Secret = new byte[15] }, "secret"),
            (good with { Tree = "" }, "tree"),
        })
        {
            var exception = Assert.ThrowsAny<ArgumentException>(() => ReplicaOptionsValidator.Check(bad));
            Assert.Contains(name, exception.Message);
        }
    }
}

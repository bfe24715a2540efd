using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests clients that authenticate by SASL. The replica's host, here the test, evaluates their tokens.</summary>
public sealed class SaslTests
{
    private static readonly SaslAnswer Bob = new("proof"u8.ToArray(), "bob");
    private static readonly SaslAnswer Wrong = new(Failure: "the password of bob is wrong");

    [Fact]
    public void SASL_authenticated_client_has_its_identity_on_every_server()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Sasl = true });
        var bob = new TestClient(ensemble.Follower).Connect();
        var first = bob.Send(OpCode.Sasl, Frames.Bytes(w => w.WriteBuffer([])));
        CompleteAuthentication(ensemble.Follower, [], new SaslAnswer("challenge"u8.ToArray()));
        var second = bob.Send(OpCode.Sasl, Frames.Bytes(w => w.WriteBuffer("response"u8)));
        var create = bob.Send(OpCode.Create, Frames.Create("/a", "x", acl: Frames.Acl(Permissions.All, "auth", string.Empty)));
        ensemble.Run();
        Assert.Equal(["1:Ok challenge"], bob.Received.Select(TokenOf));

        CompleteAuthentication(ensemble.Follower, "response"u8, Bob);
        ensemble.Run();
        Assert.Equal([$"{first}:Ok", $"{second}:Ok", $"{create}:Ok"], bob.Received.Select(r => r.ToString()));
        Assert.Equal("2:Ok proof", TokenOf(bob.Received[1]));
        Assert.Equal(["ip:10.0.0.1", "sasl:bob"], WhoIs(bob));

        var other = new TestClient(ensemble.Leader).Connect();
        Assert.Equal(ErrorCode.NoAuth, other.Get("/a").Error);
        Assert.Equal("x", Authenticate(ensemble.Leader, other, Bob).Get("/a").Data);
    }

    [Fact]
    public void Administrator_is_admitted_without_a_required_scheme()
    {
        var policy = new AccessPolicy(new ReplicaOptions { RequiredSchemes = ["sasl"] });

        Assert.Equal((true, false), (policy.Admits(Credentials.Server), policy.Admits(Credentials.None)));
    }

    [Theory]
    [InlineData(false, false, ErrorCode.AuthFailed, "authentication failed")]
    [InlineData(false, true, ErrorCode.SessionClosedRequireSaslAuth, "authentication failed")]
    [InlineData(true, true, ErrorCode.SessionClosedRequireSaslAuth, "authentication failed")]
    [InlineData(true, false, ErrorCode.Ok, null)]
    public void Client_that_fails_SASL_authentication_is_disconnected_unless_allowed_to_stay(bool keeps, bool required, ErrorCode error, string? closed)
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Sasl = true, KeepsUnproven = keeps, RequiredSchemes = required ? ["sasl"] : [] });
        var client = new TestClient(ensemble.Follower).Connect();
        client.Send(OpCode.Sasl, Frames.Bytes(w => w.WriteBuffer("response"u8)));
        client.Send(OpCode.Create, Frames.Create("/a"));
        CompleteAuthentication(ensemble.Follower, "response"u8, Wrong);
        ensemble.Run();

        Assert.Equal($"1:{error} null", TokenOf(client.Received[0]));
        Assert.Equal(closed, client.CloseReason);
        Assert.Equal(closed is null ? 2 : 1, client.Received.Count);
    }

    [Fact]
    public void Required_authentication_schemes_reject_all_requests_of_unauthenticated_clients()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Sasl = true, RequiredSchemes = ["sasl", "digest"], SuperDigest = "super:0bX78nEegDzJM3ju0iLBEJdWzjg=" });
        foreach (var (type, body) in new[] { (OpCode.GetData, Frames.PathWatch("/")), (OpCode.Create, Frames.Create("/a")), (OpCode.Ping, []) })
        {
            var nobody = new TestClient(ensemble.Follower).Connect();
            nobody.Send(type, body);
            ensemble.Run();
            Assert.Equal((ErrorCode.SessionClosedRequireSaslAuth, 0), (nobody.Received[0].Error, nobody.Received[0].Zxid));
            Assert.Equal("the client is not authenticated by a scheme that enforce.auth.schemes requires", nobody.CloseReason);
        }

        Assert.Equal(ErrorCode.Ok, Authenticate(ensemble.Follower, new TestClient(ensemble.Follower).Connect(), Bob).Get("/").Error);
        var joe = new TestClient(ensemble.Follower).Connect();
        Assert.Equal(ErrorCode.Ok, joe.Error(OpCode.Auth, Frames.Auth("digest", "joe:secret")));
        Assert.Equal(ErrorCode.Ok, joe.Get("/").Error);
    }

    [Fact]
    public void Configured_super_users_bypass_ACLs_but_a_SASL_user_named_super_does_not()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Sasl = true, SuperUsers = ["admin", "bob"] });
        var joe = Authenticate(ensemble.Leader, new TestClient(ensemble.Leader).Connect(), new SaslAnswer(Name: "joe"));
        joe.Ask(OpCode.Create, Frames.Create("/joe", "x", acl: Frames.Acl(Permissions.All, "sasl", "joe")));
        joe.Ask(OpCode.Create, Frames.Create("/closed", "x", acl: Frames.Acl(Permissions.All, "ip", "1.2.3.4")));
        var named = Authenticate(ensemble.Leader, new TestClient(ensemble.Leader).Connect(), new SaslAnswer(Name: "super"));
        var bob = Authenticate(ensemble.Leader, new TestClient(ensemble.Leader).Connect(), Bob);

        Assert.Equal([ErrorCode.Ok, ErrorCode.NoAuth], new[] { "/joe", "/closed" }.Select(p => joe.Get(p).Error));
        Assert.Equal([ErrorCode.Ok, ErrorCode.NoAuth], new[] { "/joe", "/closed" }.Select(p => named.Get(p).Error));
        Assert.Equal([ErrorCode.Ok, ErrorCode.Ok], new[] { "/joe", "/closed" }.Select(p => bob.Get(p).Error));
        Assert.Equal(["ip:10.0.0.1", "sasl:bob", "super:"], WhoIs(bob));
    }

    [Fact]
    public void Malformed_SASL_token_closes_the_connection_without_authentication()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { Sasl = true });
        var client = new TestClient(ensemble[1]).Connect();
        client.Send(OpCode.Sasl, [0, 0, 0, 9, 1]);

        Assert.StartsWith("malformed request", client.CloseReason, StringComparison.Ordinal);
        Assert.Empty(ensemble[1].Tokens);
    }

    [Theory]
    [InlineData(1_024, ErrorCode.Ok)]
    [InlineData(1_025, ErrorCode.AuthFailed)]
    public void Name_has_at_most_1024_characters(int length, ErrorCode error)
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Sasl = true })[1];

        var client = Authenticate(server, new TestClient(server).Connect(), new(Name: new string('n', length)));

        Assert.Equal(error, Assert.Single(client.Received).Error);
    }

    [Fact]
    public void Unexpected_SASL_result_is_ignored()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { Sasl = true });
        var gone = new TestClient(ensemble[1]).Connect();
        gone.Send(OpCode.Sasl, Frames.Bytes(w => w.WriteBuffer([])));
        gone.Disconnect();
        ensemble[1].Step(new ReplicaInput.Authenticated(gone.Id, Bob));
        var client = new TestClient(ensemble[1]).Connect();
        ensemble[1].Step(new ReplicaInput.Authenticated(client.Id, Bob));

        Assert.Equal(["ip:10.0.0.1"], WhoIs(client));
    }

    [Fact]
    public void Request_behind_a_failed_authentication_is_not_executed()
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Sasl = true }).Leader;
        var client = new TestClient(server).Connect();
        server.ConfirmsWrites = false;
        client.Send(OpCode.Create, Frames.Create("/before"));
        client.Send(OpCode.Sasl, Frames.Path("token"));
        client.Send(OpCode.Create, Frames.Create("/behind"));

        server.Step(new ReplicaInput.Authenticated(client.Id, new SaslAnswer(null, Failure: "wrong password")));
        server.ConfirmsWrites = true;
        server.Ensemble.Run();

        Assert.Equal(["1:Ok", "2:AuthFailed"], client.TakeReceived());
        Assert.Equal(["before", "zookeeper"], new TestClient(server).Connect().Children("/"));
    }

    private static TestClient Authenticate(TestServer server, TestClient client, SaslAnswer answer)
    {
        client.Send(OpCode.Sasl, Frames.Bytes(w => w.WriteBuffer([])));
        CompleteAuthentication(server, [], answer);
        server.Ensemble.Run();
        return client;
    }

    private static void CompleteAuthentication(TestServer server, ReadOnlySpan<byte> token, SaslAnswer answer)
    {
        var asked = server.Tokens[^1];
        Assert.Equal(token, asked.Token.Span);
        server.Step(new ReplicaInput.Authenticated(asked.Connection, answer));
    }

    private static string TokenOf(Reply reply)
    {
        Assert.Equal(0, reply.Zxid);
        var reader = new JuteReader(reply.Body);
        var token = reader.ReadBuffer(out var isNull);
        Assert.Equal(0, reader.Remaining);
        return $"{reply} {(isNull ? "null" : Encoding.UTF8.GetString(token))}";
    }

    private static string[] WhoIs(TestClient client)
    {
        var reader = new JuteReader(client.Ask(OpCode.WhoAmI, []).Body);
        var identities = new List<string>();
        foreach (var item in WhoAmIResponse.Read(ref reader))
        {
            identities.Add($"{Encoding.UTF8.GetString(item.Scheme)}:{Encoding.UTF8.GetString(item.Id)}");
        }

        return [.. identities];
    }
}

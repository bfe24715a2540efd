using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests clients that reconnect to their session and request another timeout.</summary>
public class TimeoutRenewalTests
{
    private readonly TestEnsemble _ensemble = new(3);

    [Theory]
    [InlineData(1, 1)]
    [InlineData(1, 3)]
    [InlineData(3, 2)]
    public void Reconnect_negotiates_a_new_session_timeout_on_all_servers(int from, int to)
    {
        var client = new TestClient(_ensemble[from]).Connect(10_000);
        foreach (var (asked, granted) in new[] { (6_000, 6_000), (1, 4_000), (4_000, 4_000), (1_000_000, 40_000) })
        {
            client = Return(client, to, asked);
            Assert.Equal(granted, client.Timeout);
            Assert.All(_ensemble.Servers, s => Assert.Equal([KeyValuePair.Create(client.SessionId, granted)], s.State.Sessions.ToSortedArray()));
        }

        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Create, Frames.Create("/e", flags: 1)));
    }

    [Fact]
    public void Single_server_logs_a_new_timeout_before_its_client_relies_on_it()
    {
        var server = new TestEnsemble(1).Leader;
        var client = new TestClient(server).Connect(4_000);

        new TestClient(server).Connect(30_000, client.SessionId, client.Password);
        server.Restart();

        Assert.Equal([KeyValuePair.Create(client.SessionId, 30_000)], server.State.Sessions.ToSortedArray());
    }

    [Fact]
    public void Shorter_timeout_applies_after_the_reconnect()
    {
        var client = Return(new TestClient(_ensemble[1]).Connect(30_000), 2, 4_000);
        _ensemble.Advance(3_900);
        Assert.Null(client.CloseReason);
        _ensemble.Advance(2_200);
        Assert.Equal("the session has expired", client.CloseReason);
    }

    [Fact]
    public void Longer_timeout_applies_after_the_reconnect_and_under_the_next_leader()
    {
        var client = Return(new TestClient(_ensemble[1]).Connect(4_000), 2, 30_000);
        _ensemble.Advance(20_000);
        Assert.Null(client.CloseReason);

        _ensemble.Kill(_ensemble.Leader);
        _ensemble.Elect(2);
        _ensemble.Advance(25_000);
        Assert.Equal(client.SessionId, Return(client, 1, 30_000).SessionId);
    }

    [Fact]
    public void Session_that_expires_during_the_timeout_renewal_is_not_restored()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { TickTime = 50 });
        var client = new TestClient(ensemble[1]).Connect(100);
        var again = new TestClient(ensemble[2]);
        var renewals = 0;
        ensemble.Sent = (_, envelope) => renewals += envelope.Message is ZabMessage.Application { Payload: var payload } && payload.Span[0] == (byte)ForwardingMessageKind.Requests ? 1 : 0;
        ensemble.Hold(ensemble[2], ensemble.Leader);
        again.BeginConnect(900, client.SessionId, client.Password);
        while (renewals == 0)
        {
            Assert.True(ensemble.DeliverOne(ensemble[2], ensemble.Leader));
        }

        ensemble.Advance(300);
        ensemble.Release(ensemble[2], ensemble.Leader);
        Assert.Equal("the session has expired", again.CloseReason);
        Assert.All(ensemble.Servers, s => Assert.Equal(0, s.State.Sessions.Count));
    }

    private TestClient Return(TestClient client, int server, int asked) =>
        new TestClient(_ensemble[server]).Connect(asked, client.SessionId, client.Password);
}

using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>A session that the administrator ends keeps its nodes while its client can rely on them.</summary>
public class RevokedSessionTests
{
    private const int Timeout = 4_000;
    private const string Ending = "the session is ending, and still has nodes";

    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _holder;

    public RevokedSessionTests()
    {
        _holder = new TestClient(_ensemble[1]).Connect(Timeout);
        _holder.Create("/held", flags: 1);
    }

    private bool IsHeld => _ensemble.Leader.State.Tree.TryFind("/held"u8, out _);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Client_is_disconnected_at_once_and_its_nodes_remain_for_the_timeout(bool changesLeader)
    {
        Revoke(3, 2, 1);
        Assert.Equal("the administrator has ended the session", _holder.CloseReason);
        if (changesLeader)
        {
            _ensemble.Kill(_ensemble[3]);
            _ensemble.Elect(2);
        }

        for (var time = 0; time < 4 * Timeout; time += 500)
        {
            Assert.True(IsHeld || time > Timeout, $"the node was deleted after {time} ms");
            _ensemble.Advance(500);
        }

        Assert.False(IsHeld);
    }

    [Fact]
    public void Nodes_remain_while_a_server_that_was_not_notified_answers_the_client()
    {
        Revoke(3);
        for (var i = 0; i < 20; i++)
        {
            _ensemble.Advance(1_000);
            Assert.Equal(ErrorCode.Ok, _holder.Get("/held").Error);
        }

        Assert.Null(_holder.Write(1_000, OpCode.SetData, Frames.SetData("/held", "x")));
        Assert.NotNull(_holder.CloseReason);
        _ensemble.Advance(Timeout);
        Assert.True(IsHeld);
        _ensemble.Advance(Timeout);
        Assert.False(IsHeld);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public void Returning_ZooKeeper_client_hears_of_the_expiry_after_its_nodes_and_before_its_own_timeout(int server)
    {
        Revoke(3, 2, 1);
        Assert.InRange(AwaitExpiry(_holder, server, keptResults: 0), 3 * Timeout / 4, Timeout - 1);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1_000)]
    public void Client_whose_server_is_notified_late_keeps_its_lease_although_it_returns(int silence)
    {
        Revoke(3);
        for (var i = 0; i < 8; i++)
        {
            _ensemble.Advance(1_100);
            _holder.Get("/held");
        }

        _ensemble.Advance(silence);
        Revoke(1);
        Assert.InRange(silence + AwaitExpiry(_holder, 2, keptResults: 0), 2 * Timeout / 3, 2 * Timeout);
    }

    [Fact]
    public void Returning_client_with_a_lease_keeps_its_nodes_for_the_whole_timeout()
    {
        var client = new TestClient(_ensemble[1], keptResults: 8).Connect(Timeout);
        client.Write(1, OpCode.Create, Frames.Create("/leased", flags: 1));
        _ensemble.Servers.ForEach(s => s.Step(new ReplicaInput.RevokeSession(client.SessionId)));
        Assert.InRange(AwaitExpiry(client, 1, keptResults: 8), Timeout, 2 * Timeout);
    }

    [Fact]
    public void Expiry_is_not_reported_while_a_node_of_the_session_is_only_proposed()
    {
        var client = new TestClient(_ensemble[3]).Connect(Timeout);
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        client.Write(1, OpCode.Create, Frames.Create("/late", flags: 1));
        _ensemble[3].Step(new ReplicaInput.RevokeSession(client.SessionId));
        var again = new TestClient(_ensemble[1]).Connect(Timeout, client.SessionId, client.Password);
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Advance(100);
        Assert.Equal((0, Ending), (again.ConnectResponse.Length, again.CloseReason));
    }

    /// <summary>Tries to attach a session until the server answers, and returns the time that this took.</summary>
    private int AwaitExpiry(TestClient client, int server, int keptResults)
    {
        for (var time = 0; time < 4 * Timeout; time += 100)
        {
            var again = new TestClient(_ensemble[server], keptResults: keptResults);
            again.Connect(Timeout, client.SessionId, client.Password);
            if (_ensemble.Leader.State.Tree.EphemeralsOf(client.SessionId).Count == 0)
            {
                Assert.NotEmpty(again.ConnectResponse);
                Assert.Equal(0, again.Timeout);
                return time;
            }

            Assert.Equal((0, Ending), (again.ConnectResponse.Length, again.CloseReason));
            _ensemble.Advance(100);
        }

        return int.MaxValue;
    }

    private void Revoke(params int[] servers) =>
        Array.ForEach(servers, id => _ensemble[id].Step(new ReplicaInput.RevokeSession(_holder.SessionId)));
}

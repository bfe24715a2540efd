using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>A session that the administrator ends keeps its nodes while its client can rely on them.</summary>
public class RevokedSessionTests
{
    private const int Timeout = 4_000;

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
    public void Client_is_refused_at_once_and_its_nodes_remain_for_the_timeout(bool changesLeader)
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
            Assert.Equal(0, new TestClient(_ensemble[1]).Connect(Timeout, _holder.SessionId, _holder.Password).Timeout);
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

        Assert.Equal(ErrorCode.SessionExpired, _holder.Error(OpCode.SetData, Frames.SetData("/held", "x")));
        _ensemble.Advance(Timeout);
        Assert.True(IsHeld);
        _ensemble.Advance(Timeout);
        Assert.False(IsHeld);
    }

    private void Revoke(params int[] servers) =>
        Array.ForEach(servers, id => _ensemble[id].Step(new ReplicaInput.RevokeSession(_holder.SessionId)));
}

using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the sessions of a follower that loses its leader, with ZooKeeper's usual sync timeout of 10 s.</summary>
public sealed class CutOffLearnerTests
{
    private const int Timeout = 9_000;

    private TestEnsemble _ensemble = new(3, new ReplicaOptions { Zab = new ZabOptions { SyncTimeout = 10_000 } });

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(9_500, false)]
    [InlineData(9_500, true)]
    public void Session_outlives_the_lease_that_a_cut_off_follower_has_renewed(int oneWayLoss, bool leaderSeesReset)
    {
        var (leader, follower) = (_ensemble.Leader, _ensemble.Follower);
        var holder = new TestClient(follower).Connect(timeout: Timeout);
        holder.Create("/lock", flags: 1);
        _ensemble.Hold(follower, leader);
        var (cutAt, answeredAt) = (_ensemble.Now.Monotonic + oneWayLoss, 0L);

        var expiredAt = AdvanceUntilExpiry(leader, () =>
        {
            if (_ensemble.Now.Monotonic == cutAt)
            {
                _ensemble.Hold(leader, follower);
                if (leaderSeesReset)
                {
                    leader.Step(new ReplicaInput.Zab(new ZabInput.PeerLost(follower.Id)));
                }
            }

            if (holder.CloseReason is null)
            {
                holder.TakeReceived();
                holder.SendRaw([Frames.Request(ReservedXid.Ping, OpCode.Ping, [])]);
                _ensemble.Run();
                answeredAt = holder.Received.Count > 0 ? _ensemble.Now.Monotonic : answeredAt;
            }
        });

        Assert.Equal(0, leader.Core.Status.Ephemerals);
        Assert.InRange(answeredAt - cutAt, 9_500, 10_250);
        Assert.InRange(expiredAt - answeredAt, 2 * Timeout / 3, Timeout + (leaderSeesReset ? 0 : 10_250));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Session_of_a_follower_that_is_known_to_have_stopped_serving_expires_after_its_timeout(bool rejoins)
    {
        var (leader, follower) = (_ensemble.Leader, _ensemble.Follower);
        new TestClient(follower).Connect(timeout: Timeout).Create("/lock", flags: 1);
        var start = _ensemble.Now.Monotonic;

        if (rejoins)
        {
            _ensemble.Cut(leader, follower);
            _ensemble.Heal(leader, follower);
            _ensemble.Elect(leader.Id.Value);
        }
        else
        {
            follower.Step(new ReplicaInput.ShutDown());
        }

        var waited = AdvanceUntilExpiry(leader, () => { }) - start;
        Assert.InRange(waited, Timeout, Timeout + _ensemble.Options.TickTime + 100);
    }

    [Fact]
    public void Session_of_a_dead_client_expires_although_its_follower_is_cut_off_repeatedly()
    {
        var (leader, follower) = (_ensemble.Leader, _ensemble.Follower);
        var dead = new TestClient(follower).Connect(timeout: Timeout);
        dead.Create("/lock", flags: 1);
        dead.Disconnect();

        for (var round = 0; round < 6; round++)
        {
            _ensemble.Hold(follower, leader);
            _ensemble.Advance(2_000);
            _ensemble.Cut(leader, follower);
            _ensemble.Heal(leader, follower);
            follower.Step(new ReplicaInput.Zab(new ZabInput.Elected(leader.Id)));
            _ensemble.Run();
            _ensemble.Advance(3_000);
            Assert.True(follower.Core.Status.Serving);
        }

        Assert.Equal(0, leader.Core.Status.Ephemerals);
    }

    [Fact]
    public void New_leader_keeps_sessions_while_a_server_of_the_previous_epoch_may_renew_their_leases()
    {
        var old = _ensemble.Leader;
        new TestClient(old).Connect(timeout: Timeout).Create("/lock", flags: 1);
        _ensemble.Kill(old);
        _ensemble.Elect(_ensemble.Servers.Last(s => !s.IsDown).Id.Value);
        var start = _ensemble.Now.Monotonic;

        var expiredAt = AdvanceUntilExpiry(_ensemble.Leader, () => { });

        Assert.InRange(expiredAt - start, 10_000 + (2 * Timeout / 3), 10_000 + Timeout);
    }

    [Fact]
    public void New_leader_keeps_sessions_while_the_old_leader_and_then_its_follower_notice_their_isolation()
    {
        _ensemble = new TestEnsemble(5, _ensemble.Options);
        var (old, follower) = (_ensemble.Leader, _ensemble.Follower);
        new TestClient(follower).Connect(timeout: Timeout).Create("/lock", flags: 1);
        _ensemble.Kill(old);
        _ensemble.Kill(follower);
        _ensemble.Elect(_ensemble.Servers.Last(s => !s.IsDown).Id.Value);
        var start = _ensemble.Now.Monotonic;

        var expiredAt = AdvanceUntilExpiry(_ensemble.Leader, () => { });

        Assert.InRange(expiredAt - start, 20_000 + (2 * Timeout / 3), 20_000 + Timeout);
    }

    private long AdvanceUntilExpiry(TestServer leader, Action each)
    {
        for (var step = 0; step < 300 && leader.Core.Status.Ephemerals > 0; step++)
        {
            each();
            _ensemble.Advance(100);
        }

        return _ensemble.Now.Monotonic;
    }
}

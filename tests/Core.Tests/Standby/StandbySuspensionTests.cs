using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>
/// Tests servers whose process was suspended. An operator may assume that a suspended server is stopped, and promote the other ensemble. So after a suspension,
/// the server must behave as after a restart.
/// </summary>
public class StandbySuspensionTests
{
    /// <summary>A time in ms that is longer than the validity of a permission to serve.</summary>
    private const int Pause = 11_000;

    [Fact]
    public void Suspension_ends_a_promotion()
    {
        var server = BeginPromotion();

        server.Ensemble.Jump(Pause);
        server.Step(new ReplicaInput.Tick());
        Elect(server);

        Assert.Equal((1, StandbyMode.Following, false), Describe(server));
    }

    [Fact]
    public void Promotion_continues_after_a_long_election()
    {
        var server = BeginPromotion();

        server.Ensemble.Advance(Pause);
        Elect(server);

        Assert.Equal((2, StandbyMode.Active, true), Describe(server));
    }

    [Theory]
    [InlineData(0, 0, ResumeWatchesStatus.Live)]
    [InlineData(1, 1, ResumeWatchesStatus.Lost)]
    [InlineData(0, 1, ResumeWatchesStatus.Lost)]
    internal void Persistent_watches_lose_events_if_any_has_seen_a_change_that_the_promotion_lost(int earliest, int latest, ResumeWatchesStatus status)
    {
        var server = Promote();
        var last = server.Core.Status.Standby!.Record.Forks[0].Last.Value;
        byte[] request = [.. Frames.ResumeWatches(last + earliest, WatchEventPosition.End, 10, [], ["/"]), .. Frames.Bytes(w => w.WriteLong(last + latest))];

        var reply = new TestClient(server).Connect().Ask(OpCode.ResumeWatches, request);

        Assert.Equal(status, (ResumeWatchesStatus)new JuteReader(reply.Body).ReadInt());
    }

    [Theory]
    [InlineData(0, 0)]
    [InlineData(1, 1)]
    public void One_time_watch_fires_if_its_client_has_seen_a_change_that_the_promotion_lost(int ahead, int events)
    {
        var server = Promote();
        var client = new TestClient(server).Connect();
        client.TakeReceived();

        client.Ask(OpCode.SetWatches, Frames.SetWatches(server.Core.Status.Standby!.Record.Forks[0].Last.Value + ahead, ["/a"], [], []));

        Assert.Equal(events, client.Received.Count(r => r.Xid == ReservedXid.Notification));
    }

    [Fact]
    public void Follower_that_is_suspended_during_synchronization_ignores_the_queued_permission()
    {
        var ensemble = new TestEnsemble(3);
        var (leader, follower) = (ensemble.Leader, ensemble.Follower);
        Pair(leader, isSecond: false);
        ensemble.Kill(follower);
        follower.Restart();
        ensemble.Hold(leader, follower);
        Elect(follower, leader);
        while (!leader.Peer.Learners.Any(l => l.Server == follower.Id && l.IsSynchronized))
        {
            Assert.True(ensemble.DeliverOne(leader, follower));
        }

        Assert.Equal(ZabPhase.Synchronization, follower.Core.Status.Phase);
        ensemble.Hold(follower, leader);
        ensemble.Jump(Pause);
        ensemble.Release(leader, follower);

        Assert.Equal((1, StandbyMode.Active, false), Describe(follower));
    }

    [Fact]
    public void End_of_the_pair_releases_the_log_that_was_kept_for_a_copy()
    {
        var leader = new TestEnsemble(1).Leader;
        Pair(leader, isSecond: false);
        leader.Step(new ReplicaInput.RemoteAsked(1, new StandbyQuestion.Copy(7, 1, 0, 0, default).Encode()));
        leader.Ensemble.Run();
        Assert.NotNull(Assert.Single(leader.StandbyEffects.OfType<ReplicaEffect.KeepLog>()).After);
        leader.StandbyEffects.Clear();

        leader.Step(new ReplicaInput.StandbyCommanded(2, new StandbyCommand.SetRecord(null)));
        leader.Ensemble.Run();

        Assert.Null(Assert.Single(leader.StandbyEffects.OfType<ReplicaEffect.KeepLog>()).After);
    }

    private static (int Generation, StandbyMode Mode, bool IsPermitted) Describe(TestServer server) =>
        (server.Core.Status.Standby!.Record.Generation, server.Core.Status.Standby.Mode, server.Core.Status.Standby.IsPermitted);

    /// <summary>Returns a promoted server with the node <c>/a</c>. It serves after the second election.</summary>
    private static TestServer Promote()
    {
        var server = BeginPromotion(before: leader => new TestClient(leader).Connect().Create("/a"));
        Elect(server);
        Elect(server);
        return server;
    }

    /// <summary>Returns a standby of one server that has accepted a promotion, and waits for the election.</summary>
    private static TestServer BeginPromotion(Action<TestServer>? before = null)
    {
        var server = new TestEnsemble(1).Leader;
        before?.Invoke(server);
        Pair(server, isSecond: true);
        Elect(server);
        Command(server, new StandbyCommand.GiveTicket(9));
        Command(server, new StandbyCommand.Promote(9, 2, IsStated: true));
        Assert.Equal(ZabPhase.Election, server.Core.Status.Phase);
        return server;
    }

    private static void Pair(TestServer leader, bool isSecond)
    {
        var servers = new StandbyEnsemble("us", [.. leader.Ensemble.Servers.Select(s => new StandbyServer(s.Id, $"us{s.Id}:2180"))]);
        Command(leader, new StandbyCommand.SetRecord(new StandbyRecord
        {
            Pair = 7,
            Generation = 1,
            IsSecond = isSecond,
            IsComplete = true,
            Base = leader.Peer.AcceptedEpoch,
            First = servers,
            Second = servers,
            Key = new byte[32],
        }));
    }

    private static void Elect(TestServer server, TestServer? leader = null)
    {
        server.Step(new ReplicaInput.Zab(new ZabInput.Elected((leader ?? server).Id)));
        server.Ensemble.Run();
    }

    private static void Command(TestServer server, StandbyCommand command)
    {
        server.Step(new ReplicaInput.StandbyCommanded(1, command));
        server.Ensemble.Run();
        Assert.Null(Assert.Single(server.StandbyEffects.OfType<ReplicaEffect.StandbyCommandCompleted>()).Problem);
        server.StandbyEffects.Clear();
    }
}

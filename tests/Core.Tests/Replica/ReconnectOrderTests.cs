using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tests.Replica.Transactions;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the order between the requests that a session sends on an earlier and a later connection.</summary>
public sealed class ReconnectOrderTests
{
    private readonly TestEnsemble _ensemble = new(3);

    [Theory]
    [InlineData(1, 1, 4_000)]
    [InlineData(1, 2, 4_000)]
    [InlineData(1, 3, 4_000)]
    [InlineData(3, 3, 4_000)]
    [InlineData(3, 1, 4_000)]
    [InlineData(1, 2, 6_000)]
    public void Read_after_a_reconnect_waits_for_a_write_that_is_not_on_disk_yet(int from, int to, int timeout)
    {
        var first = HoldLock(from);
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        var (second, read) = ReleaseAndRead(first, to, timeout);
        Assert.Empty(second.TakeReceived());

        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();

        Assert.Equal([$"{read}:NoNode"], second.TakeReceived());
    }

    [Theory]
    [InlineData(1, ErrorCode.NoNode)]
    [InlineData(2, ErrorCode.Ok)]
    public void Read_after_a_reconnect_sees_the_final_outcome_of_a_write_queued_at_the_leader(int to, ErrorCode seen)
    {
        var first = HoldLock(1);
        _ensemble.Leader.Step(new ReplicaInput.PauseWrites(1));
        var (second, read) = ReleaseAndRead(first, to, 4_000);

        _ensemble.Leader.Step(new ReplicaInput.ResumeWrites(1));
        _ensemble.Run();

        Assert.Equal([$"{read}:{seen}"], second.TakeReceived());
        Assert.Equal(seen, second.Exists("/lock").Error);
    }

    [Fact]
    public void Close_that_waited_behind_a_write_is_dropped_with_its_server()
    {
        var first = HoldLock(1);
        first.Create("/a");
        _ensemble.Leader.MustPrepare(1, (OpCode.SetData, Frames.SetData("/a", "prepared")));
        first.Send(OpCode.SetData, Frames.SetData("/a", "lost"));
        first.Send(OpCode.CloseSession, []);
        _ensemble.Run();

        _ensemble.Kill(_ensemble[1]);
        var second = Move(first, 2);
        second.Create("/later", flags: 1);
        _ensemble.Leader.MustFinish(1);

        Assert.Null(second.CloseReason);
        Assert.Equal(["prepared", "a", "later", "lock", "zookeeper"], [second.Get("/a").Data, .. second.Children("/")]);
    }

    [Fact]
    public void Late_write_in_the_queue_of_the_leader_is_not_executed_after_the_session_returns_to_its_server()
    {
        var first = HoldLock(1);
        _ensemble.Hold(_ensemble[1], _ensemble.Leader);
        first.Send(OpCode.SetData, Frames.SetData("/lock", "older"));
        Assert.Equal(ErrorCode.Ok, Move(first, 2).Error(OpCode.SetData, Frames.SetData("/lock", "newer")));
        _ensemble.Leader.Step(new ReplicaInput.PauseWrites(1));
        _ensemble.Release(_ensemble[1], _ensemble.Leader);

        var back = Move(first, 1);
        _ensemble.Leader.Step(new ReplicaInput.ResumeWrites(1));
        _ensemble.Run();

        Assert.Equal("newer", back.Get("/lock").Data);
    }

    private TestClient Move(TestClient client, int server) =>
        new TestClient(_ensemble[server]).Connect(session: client.SessionId, password: client.Password);

    private TestClient HoldLock(int server)
    {
        var client = new TestClient(_ensemble[server]).Connect();
        client.Create("/lock", flags: 1);
        return client;
    }

    private (TestClient Client, int Read) ReleaseAndRead(TestClient first, int server, int timeout)
    {
        first.Send(OpCode.Delete, Frames.PathVersion("/lock"));
        _ensemble.Run();
        first.Disconnect();
        var second = new TestClient(_ensemble[server]).Connect(timeout, first.SessionId, first.Password);
        var read = second.Send(OpCode.Exists, Frames.PathWatch("/lock"));
        _ensemble.Run();
        return (second, read);
    }
}

using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests that a read does not overtake a write that its session has sent on an earlier connection.</summary>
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

using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Leader;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests writes that fill the log faster than the servers reduce it.</summary>
public sealed class LogSpaceWaitTests
{
    private static readonly byte[] Change = Frames.SetData("/a", new string('x', LogSpaceWait.MinWritten));
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;

    public LogSpaceWaitTests()
    {
        _client = new TestClient(_ensemble.Follower).Connect();
        _client.Create("/a");
        _client.Create("/b");
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.SetData, Change));
        _client.Received.Clear();
        SetLogCapacity(0);
    }

    [Fact]
    public void Write_waits_until_the_log_is_reduced_and_deletes_of_other_clients_pass_it()
    {
        var write = _client.Send(OpCode.SetData, Change);
        _ensemble.Advance(100);
        var other = new TestClient(_ensemble.Leader).Connect();
        Assert.Equal(ErrorCode.Ok, other.Error(OpCode.Delete, Frames.PathVersion("/b")));
        Assert.Empty(_client.Received);

        SetLogCapacity(10 << 20);
        _ensemble.Advance(10);
        Assert.Equal([$"{write}:Ok"], _client.TakeReceived());
    }

    [Fact]
    public void On_full_disks_the_write_is_refused_after_its_wait_and_later_writes_at_once()
    {
        var write = _client.Send(OpCode.SetData, Change);
        _ensemble.Advance(_client.Timeout / 2);
        Assert.Equal([$"{write}:SystemError"], _client.TakeReceived());
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.SetData, Change));
    }

    [Theory]
    [InlineData(false, false, false)]
    [InlineData(true, false, true)]
    [InlineData(false, true, false)]
    public void Multi_waits_only_if_it_can_add_data(bool hasCreate, bool isMalformed, bool waits)
    {
        var multi = Frames.Multi(
            (OpCode.Check, Frames.PathVersion("/a")), (OpCode.TryRemove, Frames.PathVersion("/x")),
            (OpCode.RemoveRecursive, Frames.PathLimit("/a", 9)), (OpCode.Delete, Frames.PathVersion("/b")),
            hasCreate ? (OpCode.Create, Frames.Create("/c")) : (OpCode.Check, Frames.PathVersion("/")));

        _client.Send(OpCode.Multi, isMalformed ? multi[..^1] : multi);
        _ensemble.Advance(100);

        Assert.Equal(waits ? 0 : 1, _client.Received.Count);
    }

    private void SetLogCapacity(long bytes) =>
        _ensemble.Leader.Step(new ReplicaInput.DataCapacityChanged(AvailableCapacity.Unlimited with { Log = bytes }));
}

using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests which requests the servers still accept when they have no capacity left for data.</summary>
public sealed class DataCapacityLimitTests
{
    private static readonly string _large = new('x', 5_000);
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;

    public DataCapacityLimitTests()
    {
        _client = new TestClient(_ensemble.Follower).Connect();
        _client.Create("/a", _large);
        _client.Create("/locks");
    }

    [Fact]
    public void Exhausted_capacity_rejects_growth_but_allows_ephemerals_small_values_and_deletes()
    {
        SetCapacity(0, 100_000);
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.Create, Frames.Create("/b", "")));
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.SetData, Frames.SetData("/a", _large + "x")));
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.CreateTtl, Frames.Create("/b", "", 5, ttl: 5)));
        Assert.Equal(["a", "locks", "zookeeper"], _client.Children("/").Order(StringComparer.Ordinal));

        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Create, Frames.Create("/locks/a-", "", 3)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.CreateContainer, Frames.Create("/locks/b", "", 4)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.SetData, Frames.SetData("/locks", new string('x', 1_024))));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.SetData, Frames.SetData("/a", _large)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Delete, Frames.PathVersion("/a")));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Create, Frames.Create("/b", new string('x', 2_000))));
    }

    [Fact]
    public void Exhausted_ephemeral_capacity_rejects_ephemerals_but_reports_other_errors_first()
    {
        SetCapacity(-1, -1);
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.Create, Frames.Create("/locks/a-", "", 3)));
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.SetData, Frames.SetData("/locks", "x")));
        Assert.Equal(ErrorCode.BadVersion, _client.Error(OpCode.SetData, Frames.SetData("/locks", "x", 7)));
        Assert.Equal(ErrorCode.NodeExists, _client.Error(OpCode.Create, Frames.Create("/a", "")));
        Assert.Equal(ErrorCode.NoNode, _client.Error(OpCode.Create, Frames.Create("/none/a", "")));
    }

    [Fact]
    public void Creates_consume_and_deletes_release_the_reported_data_capacity()
    {
        SetCapacity(12_000, 12_000);
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Create, Frames.Create("/b", _large)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Create, Frames.Create("/c", _large)));
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.Create, Frames.Create("/d", _large)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Delete, Frames.PathVersion("/b")));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Create, Frames.Create("/d", _large)));
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.Create, Frames.Create("/e", _large)));
        SetCapacity(long.MaxValue, long.MaxValue);
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Create, Frames.Create("/e", _large)));
    }

    [Fact]
    public void Exhausted_log_capacity_rejects_all_writes_except_deletes()
    {
        SetCapacity(1_000_000, 1_000_000, 7_000);
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.SetData, Frames.SetData("/a", _large)));
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.SetData, Frames.SetData("/a", _large)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Create, Frames.Create("/locks/a-", "", 3)));
        SetCapacity(1_000_000, 1_000_000, 0);
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.SetData, Frames.SetData("/a", "")));
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.Create, Frames.Create("/locks/a-", "", 3)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Delete, Frames.PathVersion("/a")));
        Assert.Equal(["locks", "zookeeper"], _client.Children("/").Order(StringComparer.Ordinal));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Subtree_whose_removal_exceeds_the_log_capacity_can_only_be_removed_in_parts()
    {
        string[] tops = ["/" + new string('x', 100_000), "/" + new string('y', 100_000)];
        foreach (var top in tops)
        {
            _client.Create(top);
            for (var i = 0; i < 12; i++)
            {
                _client.Create($"{top}/{i}");
            }
        }

        SetCapacity(1_000_000, 1_000_000, 0);
        Assert.Equal(ErrorCode.NotEmpty, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit(tops[0], 100)));
        SetCapacity(1_000_000, 1_000_000, 2_000_000);
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit(tops[0], 100)));
        Assert.Equal(ErrorCode.NotEmpty, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit(tops[1], 100)));

        Assert.All(Enumerable.Range(0, 3), i => Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit($"{tops[1]}/{i}", 1))));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit(tops[1], 100)));
        Assert.Equal(["a", "locks", "zookeeper"], _client.Children("/"));
    }

    [Fact]
    public void Failed_multi_neither_releases_nor_consumes_capacity()
    {
        var missing = (OpCode.Check, Frames.PathVersion("/missing"));
        SetCapacity(0, 0);
        _client.Ask(OpCode.Multi, Frames.Multi((OpCode.RemoveRecursive, Frames.PathLimit("/a", 1)), missing));
        _client.Ask(OpCode.Multi, Frames.Multi((OpCode.Delete, Frames.PathVersion("/a")), missing));
        Assert.Equal(ErrorCode.SystemError, _client.Error(OpCode.Create, Frames.Create("/b")));

        SetCapacity(8_000, 8_000);
        _client.Ask(OpCode.Multi, Frames.Multi((OpCode.Create, Frames.Create("/b", _large)), missing));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Create, Frames.Create("/b", _large)));
    }

    [Fact]
    public void Writes_are_limited_only_by_the_capacity_reported_to_the_leader()
    {
        _ensemble.Follower.Step(new ReplicaInput.DataCapacityChanged(new AvailableCapacity(-1, -1, -1)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.Create, Frames.Create("/b", _large)));
        Assert.Equal(new AvailableCapacity(-1, -1, -1), _ensemble.Follower.Core.DataCapacity);
    }

    private void SetCapacity(long lasting, long passing, long log = long.MaxValue) => _ensemble.Leader.Step(new ReplicaInput.DataCapacityChanged(new AvailableCapacity(lasting, passing, log)));
}

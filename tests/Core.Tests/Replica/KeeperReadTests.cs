using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests ClickHouse Keeper's feature flags, and the reads that it has added to ZooKeeper's protocol.</summary>
public class KeeperReadTests
{
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;

    public KeeperReadTests() => _client = new TestClient(_ensemble.Follower).Connect();

    private static AclList WithoutRead => Frames.Acl(Permissions.All & ~Permissions.Read, "world", "anyone");

    [Fact]
    public void Features_can_be_read_but_are_not_listed()
    {
        Assert.Equal("FFFC", Convert.ToHexString(ReadFlags(_client)!));
        Assert.Equal("3", _client.Get("/keeper/api_version").Data);
        Assert.Equal(["zookeeper"], _client.Children("/"));
        Assert.Equal(1, _client.Exists("/").Stat.NumChildren);
        Assert.Equal(ErrorCode.NoNode, _client.Exists("/keeper").Error);
        Assert.Equal(ErrorCode.NoNode, _client.Get("/keeper/availability_zone").Error);
        Assert.Null(_ensemble.Follower.Core.Status.KeeperFeaturesObstacle);
    }

    [Fact]
    public void Features_do_not_include_TTL_nodes_if_they_are_disabled()
    {
        var ensemble = new TestEnsemble(1, new ReplicaOptions { TtlNodes = false });
        Assert.Equal("FFF4", Convert.ToHexString(ReadFlags(new TestClient(ensemble[1]).Connect())!));
    }

    [Fact]
    public void Node_keeper_of_the_users_replaces_the_features()
    {
        _client.Create("/keeper", "ours");
        _client.Create("/keeper/api_version", "mine");

        Assert.Null(ReadFlags(_client));
        Assert.Equal(("ours", "mine"), (_client.Get("/keeper").Data, _client.Get("/keeper/api_version").Data));
        Assert.Equal(["keeper", "zookeeper"], _client.Children("/"));
        Assert.StartsWith("the tree has a node /keeper", _ensemble.Follower.Core.Status.KeeperFeaturesObstacle);

        // Such nodes exist if a program has copied all nodes of a ClickHouse Keeper. ClickHouse then assumes that this server is a ClickHouse Keeper, so the
        // reply must have Keeper's format.
        Assert.Equal(["GetData -101"], _client.Ask(OpCode.MultiRead, Frames.Multi((OpCode.GetData, Frames.PathWatch("/missing")))).Results);

        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/keeper", 2)));
        Assert.NotNull(ReadFlags(_client));
    }

    [Fact]
    public void MultiRead_has_the_results_of_ClickHouse_Keeper_after_the_features_were_read()
    {
        _client.Create("/a", "data");
        _client.Ask(OpCode.Create, Frames.Create("/hidden", acl: WithoutRead));
        var reads = Frames.Multi((OpCode.GetData, Frames.PathWatch("/a")), (OpCode.GetData, Frames.PathWatch("/missing")), (OpCode.GetChildren, Frames.PathWatch("/hidden")));
        Assert.Equal(["GetData data", "Error -101", "Error -102"], _client.Ask(OpCode.MultiRead, reads).Results);

        ReadFlags(_client);
        Assert.Equal(["GetData data", "GetData -101", "GetChildren -102"], _client.Ask(OpCode.MultiRead, reads).Results);
        var all = Frames.Multi(
            (OpCode.Exists, Frames.PathWatch("/missing")), (OpCode.Exists, Frames.PathWatch("/a")), (OpCode.GetChildren2, Frames.PathWatch("/")), (OpCode.FilteredList, Frames.FilteredList("/a")));
        Assert.Equal(["Exists -101", "Exists v0", "GetChildren2 3", "FilteredList 0"], _client.Ask(OpCode.MultiRead, all).Results);
        Assert.Equal(ErrorCode.MarshallingError, _client.Error(OpCode.MultiRead, Frames.Multi((OpCode.GetAcl, Frames.Path("/a")))));
        Assert.Equal(["Error -101"], new TestClient(_ensemble.Follower).Connect().Ask(OpCode.MultiRead, Frames.Multi((OpCode.GetData, Frames.PathWatch("/missing")))).Results);
    }

    [Fact]
    public void MultiRead_of_ClickHouse_sets_watches()
    {
        _client.Create("/a");
        var reads = Frames.Multi((OpCode.GetData, Frames.PathWatch("/a", watch: true)), (OpCode.Exists, Frames.PathWatch("/b", watch: true)), (OpCode.FilteredList, Frames.FilteredList("/", watch: true)));
        ReadFlags(_client);
        Assert.Equal(["GetData ", "Exists -101", "FilteredList 2"], _client.Ask(OpCode.MultiRead, reads).Results);
        _client.Received.Clear();

        new TestClient(_ensemble.Leader).Connect().Ask(OpCode.Multi, Frames.Multi((OpCode.SetData, Frames.SetData("/a", "x")), (OpCode.Create, Frames.Create("/b"))));
        Assert.Equal(["NodeChildrenChanged /", "NodeCreated /b", "NodeDataChanged /a"], _client.TakeReceived().Order(StringComparer.Ordinal));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void MultiRead_that_examines_too_many_children_fails()
    {
        _client.Create("/a");
        _client.Ask(OpCode.Multi, Frames.Multi([.. Enumerable.Range(0, 1_100).Select(i => (OpCode.Create, Frames.Create($"/a/{i}")))]));
        ReadFlags(_client);
        byte[] Reads(int count) => Frames.Multi([.. Enumerable.Repeat((OpCode.FilteredList, Frames.FilteredList("/a", ChildFilter.Ephemeral)), count)]);

        Assert.Equal(Enumerable.Repeat("FilteredList 0", 100), _client.Ask(OpCode.MultiRead, Reads(100)).Results);
        Assert.Equal(ErrorCode.MarshallingError, _client.Error(OpCode.MultiRead, Reads(1_000)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void MultiRead_ends_after_a_list_that_is_too_large()
    {
        var server = new TestEnsemble(1, new ReplicaOptions { MaxReplyBytes = 40_000_000 })[1];
        var client = new TestClient(server).Connect();
        client.Create("/a");
        for (var i = 0; i < 17; i++)
        {
            client.Create($"/a/{i}", new string('x', 1_000_000));
        }

        // ClickHouse reads the metadata of a whole database by one request.
        var list = (OpCode.FilteredListWithStatsAndData, Frames.DetailedList("/a", withStat: false, withData: true));
        Assert.Equal(ErrorCode.MarshallingError, client.Error(list.Item1, list.Item2));
        ReadFlags(client);
        Assert.Equal(["FilteredListWithStatsAndData 17", "FilteredListWithStatsAndData 17"], client.Ask(OpCode.MultiRead, Frames.Multi(list, list)).Results);
        Assert.Equal(ErrorCode.MarshallingError, client.Error(OpCode.MultiRead, Frames.Multi(list, list, list)));

        // The memory for replies first decreases because the trees have grown, and then increases again.
        server.Step(new ReplicaInput.ReplyMemoryChanged(30_000_000));
        Assert.Equal(17, client.Ask(list.Item1, list.Item2).Strings.Length);
        Assert.Equal(ErrorCode.MarshallingError, client.Error(OpCode.MultiRead, Frames.Multi(list, list)));
        server.Step(new ReplicaInput.ReplyMemoryChanged(1_000_000_000));
        Assert.Equal(2, client.Ask(OpCode.MultiRead, Frames.Multi(list, list)).Results.Length);
        Assert.Equal(
            new[] { 16 << 20, 40_000_000, 30_000_000 }.Select(limit => new ReplicaEffect.ReadRefused(client.SessionId, $"its reply exceeds {limit} bytes")),
            server.RefusedReads);
    }

    [Fact]
    public void FilteredList_returns_the_selected_children_and_the_stat_of_the_node()
    {
        _client.Create("/a");
        _client.Create("/a/p");
        _client.Create("/a/e", flags: 1);
        string[] List(ChildFilter filter)
        {
            var reply = _client.Ask(OpCode.FilteredList, Frames.FilteredList("/a", filter));
            Assert.Equal(2, StatAfterStrings(reply).NumChildren);
            return reply.Strings;
        }

        Assert.Equal(["e", "p"], List(ChildFilter.All));
        Assert.Equal(["p"], List(ChildFilter.Persistent));
        Assert.Equal(["e"], List(ChildFilter.Ephemeral));
        Assert.Equal(ErrorCode.NoNode, _client.Error(OpCode.FilteredList, Frames.FilteredList("/missing")));
        Assert.Equal(ErrorCode.MarshallingError, _client.Error(OpCode.FilteredList, Frames.FilteredList("/a", (ChildFilter)3)));
    }

    [Fact]
    public void FilteredList_that_reveals_more_than_names_needs_permission_for_each_child()
    {
        _client.Create("/a");
        _client.Ask(OpCode.Create, Frames.Create("/a/hidden", acl: WithoutRead));

        Assert.Equal(["hidden"], _client.Ask(OpCode.FilteredList, Frames.FilteredList("/a")).Strings);
        Assert.Equal(["hidden"], _client.Ask(OpCode.FilteredListWithStatsAndData, Frames.DetailedList("/a", withStat: false, withData: false)).Strings);
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.FilteredList, Frames.FilteredList("/a", ChildFilter.Persistent)));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.FilteredListWithStatsAndData, Frames.DetailedList("/a", withStat: true, withData: false)));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.FilteredListWithStatsAndData, Frames.DetailedList("/a", withStat: false, withData: true)));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.FilteredList, Frames.FilteredList("/a/hidden")));
    }

    [Fact]
    public void FilteredListWithStatsAndData_returns_what_was_requested_in_the_same_order()
    {
        _client.Create("/a");
        _client.Create("/a/x", "1");
        _client.Create("/a/y", "22");
        _client.Create("/a/e", "333", flags: 1);

        Assert.Equal(["x 1 1", "y 2 22"], Details(withStat: true, withData: true));
        Assert.Equal(["x 1 -", "y 2 -"], Details(withStat: true, withData: false));
        Assert.Equal(["x - 1", "y - 22"], Details(withStat: false, withData: true));
        Assert.Equal(["x - -", "y - -"], Details(withStat: false, withData: false));
    }

    [Fact]
    public void ListRecursive_omits_what_may_not_be_read_and_ends_at_the_limit()
    {
        foreach (var path in new[] { "/a", "/a/b", "/a/b/c", "/a/d", "/ab" })
        {
            _client.Create(path);
        }

        _client.Ask(OpCode.Create, Frames.Create("/a/hidden", acl: WithoutRead));
        _client.Create("/a/hidden/below");

        Assert.Equal(["/a/b", "/a/b/c", "/a/d"], _client.Ask(OpCode.ListRecursive, Frames.PathLimit("/a", 100)).Strings);
        Assert.Equal(2, _client.Ask(OpCode.ListRecursive, Frames.PathLimit("/a", 2)).Strings.Length);
        Assert.Equal(["/a", "/a/b", "/a/b/c", "/a/d", "/ab", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"], _client.Ask(OpCode.ListRecursive, Frames.PathLimit("/", uint.MaxValue)).Strings);
        Assert.Empty(_client.Ask(OpCode.ListRecursive, Frames.PathLimit("/ab", 10)).Strings);
        Assert.Equal(ErrorCode.NoNode, _client.Error(OpCode.ListRecursive, Frames.PathLimit("/missing", 10)));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.ListRecursive, Frames.PathLimit("/a/hidden", 10)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void ListRecursive_fails_if_the_reply_is_too_large()
    {
        var client = new TestClient(new TestEnsemble(1)[1]).Connect();
        var top = "/" + new string('x', 900_000);
        client.Create(top);
        for (var i = 0; i < 19; i++)
        {
            client.Create($"{top}/{i}");
        }

        Assert.Equal(3, client.Ask(OpCode.ListRecursive, Frames.PathLimit(top, 3)).Strings.Length);
        Assert.Equal(ErrorCode.MarshallingError, client.Error(OpCode.ListRecursive, Frames.PathLimit(top, uint.MaxValue)));
    }

    private static byte[]? ReadFlags(TestClient client)
    {
        var reply = client.Get("/keeper/feature_flags");
        if (reply.Error == ErrorCode.NoNode)
        {
            return null;
        }

        var reader = new JuteReader(reply.Body);
        var data = reader.ReadBuffer().ToArray();
        Assert.Equal(data.Length, Stat.Read(ref reader).DataLength);
        Assert.Equal(0, reader.Remaining);
        return data;
    }

    private static Stat StatAfterStrings(Reply reply)
    {
        var reader = new JuteReader(reply.Body);
        StringVector.Read(ref reader);
        return Stat.Read(ref reader);
    }

    /// <summary>The persistent children of <c>/a</c>, each with the length in its stat and its data.</summary>
    private string[] Details(bool withStat, bool withData)
    {
        var reader = new JuteReader(_client.Ask(OpCode.FilteredListWithStatsAndData, Frames.DetailedList("/a", withStat, withData, ChildFilter.Persistent)).Body);
        var names = new List<string>();
        foreach (var name in StringVector.Read(ref reader))
        {
            names.Add(Encoding.UTF8.GetString(name));
        }

        Assert.Equal(3, Stat.Read(ref reader).NumChildren);
        var stats = new string[reader.ReadInt()];
        for (var i = 0; i < stats.Length; i++)
        {
            stats[i] = $"{Stat.Read(ref reader).DataLength}";
        }

        var data = new string[reader.ReadInt()];
        for (var i = 0; i < data.Length; i++)
        {
            data[i] = reader.ReadString();
        }

        Assert.Equal(0, reader.Remaining);
        return [.. names.Select((name, i) => $"{name} {(withStat ? stats[i] : "-")} {(withData ? data[i] : "-")}").Order(StringComparer.Ordinal)];
    }
}

using System.Runtime.InteropServices;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests the writes that ClickHouse Keeper has added to ZooKeeper's protocol. The client is connected to a follower.</summary>
public class KeeperWriteTests
{
    private static readonly Stat AnyStat = new(-1, -1, -1, -1, -1, -1, -1, -1, -1, -1, -1);
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;

    public KeeperWriteTests() => _client = new TestClient(_ensemble.Follower).Connect();

    private static AclList WithoutDelete => Frames.Acl(Permissions.All & ~Permissions.Delete, "world", "anyone");

    private static AclList WithoutRead => Frames.Acl(Permissions.All & ~Permissions.Read, "world", "anyone");

    [Fact]
    public void CreateIfNotExists_returns_the_path_whether_or_not_the_node_exists()
    {
        var created = _client.Ask(OpCode.CreateIfNotExists, Frames.Create("/a", "1"));
        var existing = _client.Ask(OpCode.CreateIfNotExists, Frames.Create("/a", "2"));

        Assert.Equal((ErrorCode.Ok, "/a", ErrorCode.Ok, "/a"), (created.Error, created.Path, existing.Error, existing.Path));
        Assert.Equal("1", _client.Get("/a").Data);
        Assert.Equal(created.Zxid, _client.Exists("/a").Stat.Czxid);
    }

    [Fact]
    public void CreateIfNotExists_can_create_an_ephemeral_node_but_no_sequential_one()
    {
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.CreateIfNotExists, Frames.Create("/e", flags: 1)));
        Assert.Equal(_client.SessionId, _client.Exists("/e").Stat.EphemeralOwner);
        Assert.Equal(ErrorCode.BadArguments, _client.Error(OpCode.CreateIfNotExists, Frames.Create("/s", flags: 2)));
        Assert.Equal(ErrorCode.BadArguments, _client.Error(OpCode.CreateIfNotExists, Frames.Create("/s", flags: 3)));
        Assert.Equal(ErrorCode.NoNode, _client.Error(OpCode.CreateIfNotExists, Frames.Create("/missing/a")));
        Assert.Equal(ErrorCode.NoChildrenForEphemerals, _client.Error(OpCode.CreateIfNotExists, Frames.Create("/e/a")));
        Assert.Equal(["e", "zookeeper"], _client.Children("/"));
    }

    [Fact]
    public void CheckNotExists_fails_if_the_node_exists_with_the_version()
    {
        _client.Create("/a");
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.CheckNotExists, Frames.PathVersion("/b")));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.CheckNotExists, Frames.PathVersion("/b/c")));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.CheckNotExists, Frames.PathVersion("/a", 1)));
        Assert.Equal(ErrorCode.NodeExists, _client.Error(OpCode.CheckNotExists, Frames.PathVersion("/a", 0)));
        Assert.Equal(ErrorCode.NodeExists, _client.Error(OpCode.CheckNotExists, Frames.PathVersion("/a")));
        _client.Ask(OpCode.Create, Frames.Create("/hidden", acl: WithoutRead));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.CheckNotExists, Frames.PathVersion("/hidden/a")));
    }

    [Fact]
    public void CheckStat_compares_every_field_with_all_outstanding_changes()
    {
        _client.Create("/a", "data");
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        _client.Send(OpCode.SetData, Frames.SetData("/a", "longer"));
        _client.Send(OpCode.Create, Frames.Create("/a/b"));
        _client.Send(OpCode.Create, Frames.Create("/a/c"));
        _client.Send(OpCode.Delete, Frames.PathVersion("/a/b"));
        _client.Send(OpCode.Create, Frames.Create("/e", flags: 1));
        _client.Received.Clear();
        _ensemble.Run();
        var any = _client.Send(OpCode.CheckStat, Frames.CheckStat("/a", AnyStat with { Version = 1, NumChildren = 1, CVersion = 3, DataLength = 6 }));
        var owner = _client.Send(OpCode.CheckStat, Frames.CheckStat("/e", AnyStat with { EphemeralOwner = _client.SessionId }, version: 0));
        _ensemble.Run();
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();
        Assert.Equal([$"{any}:Ok", $"{owner}:Ok"], _client.TakeReceived()[^2..]);

        var stat = _client.Exists("/a").Stat;
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.CheckStat, Frames.CheckStat("/a", stat)));
        Stat[] others =
        [
            stat with { Czxid = 1 }, stat with { Mzxid = 1 }, stat with { Ctime = 1 }, stat with { Mtime = 1 }, stat with { Version = 5 }, stat with { CVersion = 5 }, stat with { AVersion = 5 },
            stat with { EphemeralOwner = 1 }, stat with { DataLength = 5 }, stat with { NumChildren = 5 }, stat with { Pzxid = 1 },
        ];
        Assert.All(others, other => Assert.Equal(ErrorCode.BadVersion, _client.Error(OpCode.CheckStat, Frames.CheckStat("/a", other))));
        Assert.Equal(ErrorCode.BadVersion, _client.Error(OpCode.CheckStat, Frames.CheckStat("/a", AnyStat, version: 5)));
        Assert.Equal(ErrorCode.NoNode, _client.Error(OpCode.CheckStat, Frames.CheckStat("/missing", AnyStat)));
        _client.Ask(OpCode.Create, Frames.Create("/hidden", acl: WithoutRead));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.CheckStat, Frames.CheckStat("/hidden", AnyStat)));
    }

    [Fact]
    public void CheckStat_knows_the_stat_that_outstanding_changes_lead_to()
    {
        _client.Create("/a");
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        _client.Send(OpCode.Create, Frames.Create("/a/new", "x"));
        _ensemble.Run();
        var leader = _ensemble.Leader.Core.Status.LastLogged.Value;
        var time = _ensemble.Now.Wall;
        var created = new Stat(leader, leader, time, time, 0, 0, 0, 0, 1, 0, leader);
        var exact = _client.Send(OpCode.CheckStat, Frames.CheckStat("/a/new", created));
        var parent = _client.Send(OpCode.CheckStat, Frames.CheckStat("/a", AnyStat with { Pzxid = leader }));
        _ensemble.Run();
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();

        Assert.Equal([$"{exact}:Ok", $"{parent}:Ok"], _client.TakeReceived()[^2..]);
        Assert.Equal(created, _client.Exists("/a/new").Stat);
    }

    [Fact]
    public void TryRemove_succeeds_without_a_change_where_a_delete_fails()
    {
        _client.Create("/a");
        _client.Create("/a/b");
        string[] paths = ["/missing", "/missing/a", "/a"];
        Assert.All(paths, path => Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.TryRemove, Frames.PathVersion(path))));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.TryRemove, Frames.PathVersion("/a/b", 7)));
        Assert.Equal(["b"], _client.Children("/a"));

        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.TryRemove, Frames.PathVersion("/a/b", 0)));
        Assert.Empty(_client.Children("/a"));
        Assert.Equal(ErrorCode.BadArguments, _client.Error(OpCode.TryRemove, Frames.PathVersion("/")));
        _client.Ask(OpCode.Create, Frames.Create("/kept", acl: WithoutDelete));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.TryRemove, Frames.PathVersion("/kept/a")));
    }

    [Fact]
    public void RemoveRecursive_removes_a_subtree_up_to_its_limit()
    {
        Build("/a", "/a/b", "/a/b/c", "/a/d", "/ab");

        Assert.Equal(ErrorCode.NotEmpty, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", 3)));
        Assert.Equal(ErrorCode.NotEmpty, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", 0)));
        Assert.Equal(["b", "d"], _client.Children("/a"));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", 4)));
        Assert.Equal(["ab", "zookeeper"], _client.Children("/"));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", uint.MaxValue)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/missing/a", 1)));
        string[] permanent = ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config", "/zookeeper/trees"];
        Assert.All(permanent, path => Assert.Equal(ErrorCode.BadArguments, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit(path, uint.MaxValue))));
    }

    [Fact]
    public void RemoveRecursive_needs_permission_for_the_parent_and_every_node()
    {
        Build("/a", "/a/b");
        _client.Ask(OpCode.Create, Frames.Create("/a/b/c", acl: WithoutDelete));
        _client.Ask(OpCode.Create, Frames.Create("/kept", acl: WithoutDelete));
        _client.Create("/kept/a");

        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", 100)));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/kept/a", 100)));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/kept", 100)));
        Assert.Equal(["b"], _client.Children("/a"));
        Assert.Equal(["a"], _client.Children("/kept"));
    }

    [Fact]
    public void RemoveRecursive_notifies_the_watchers_of_every_node_and_ends_ephemeral_nodes()
    {
        Build("/a", "/a/b");
        _client.Create("/a/e", flags: 1);
        var watcher = new TestClient(_ensemble.Leader).Connect();
        watcher.Get("/a", watch: true);
        watcher.Children("/a/b", watch: true);
        watcher.Exists("/a/e", watch: true);
        watcher.Children("/", watch: true);
        watcher.Received.Clear();

        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", 100)));
        Assert.Equal(["NodeChildrenChanged /", "NodeDeleted /a", "NodeDeleted /a/b", "NodeDeleted /a/e"], watcher.TakeReceived().Order(StringComparer.Ordinal));
        Assert.All(_ensemble.Servers, s => Assert.Equal(0, s.Core.Status.Ephemerals));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.CloseSession, []));
    }

    [Fact]
    public void RemoveRecursive_includes_outstanding_changes_and_later_requests_see_it()
    {
        Build("/a", "/a/old", "/a/gone", "/a/again", "/a/again/x");
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        _client.Received.Clear();
        int[] sent =
        [
            _client.Send(OpCode.Create, Frames.Create("/a/new")),
            _client.Send(OpCode.Create, Frames.Create("/a/new/deep", flags: 1)),
            _client.Send(OpCode.Delete, Frames.PathVersion("/a/gone")),
            _client.Send(OpCode.RemoveRecursive, Frames.PathLimit("/a/again", 2)),
            _client.Send(OpCode.Create, Frames.Create("/a/again")),
            _client.Send(OpCode.RemoveRecursive, Frames.PathLimit("/a", 5)),
            _client.Send(OpCode.Create, Frames.Create("/a/old")),
            _client.Send(OpCode.Create, Frames.Create("/a", "new")),
            _client.Send(OpCode.Create, Frames.Create("/a/old", "new")),
            _client.Send(OpCode.SetData, Frames.SetData("/a/new", "x")),
            _client.Send(OpCode.CheckNotExists, Frames.PathVersion("/a/again/x")),
        ];
        _ensemble.Run();
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();

        ErrorCode[] expected = [.. Enumerable.Repeat(ErrorCode.Ok, 6), ErrorCode.NoNode, ErrorCode.Ok, ErrorCode.Ok, ErrorCode.NoNode, ErrorCode.Ok];
        Assert.Equal(sent.Zip(expected, (xid, error) => $"{xid}:{error}"), _client.TakeReceived());
        Assert.Equal(["old"], _client.Children("/a"));
        Assert.All(_ensemble.Servers, s => Assert.Equal(0, s.Core.Status.Ephemerals));
    }

    [Fact]
    public void RemoveRecursive_in_a_failed_multi_removes_nothing()
    {
        Build("/a", "/a/b");
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        _client.Received.Clear();
        _client.Send(OpCode.Multi, Frames.Multi(
            (OpCode.RemoveRecursive, Frames.PathLimit("/a", 10)), (OpCode.CreateIfNotExists, Frames.Create("/a")), (OpCode.RemoveRecursive, Frames.PathLimit("/a", 10)), (OpCode.Delete, Frames.PathVersion("/missing"))));
        var check = _client.Send(OpCode.SetData, Frames.SetData("/a/b", "still here"));
        _ensemble.Run();
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();

        Assert.Equal(["Error 0", "Error 0", "Error 0", "Error -101"], _client.Received[0].Results);
        Assert.Equal($"{check}:Ok", _client.Received[1].ToString());
        Assert.Equal("still here", _client.Get("/a/b").Data);
    }

    [Fact]
    public void RemoveRecursive_returns_the_quota_of_all_removed_nodes()
    {
        var ensemble = new TestEnsemble(1, new Core.Replica.ReplicaOptions { EnforceQuota = true });
        var client = new TestClient(ensemble[1]).Connect();
        string[] nodes = ["/a", "/a/b", "/a/b/c", "/zookeeper/quota/a", "/zookeeper/quota/a/b"];
        Assert.All(nodes, path => client.Create(path));
        client.Create("/zookeeper/quota/a/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=3");
        client.Create("/zookeeper/quota/a/b/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=2");
        Assert.Equal(ErrorCode.QuotaExceeded, client.Error(OpCode.CreateIfNotExists, Frames.Create("/a/d")));

        ensemble[1].ConfirmsWrites = false;
        client.Received.Clear();
        int[] sent =
        [
            client.Send(OpCode.RemoveRecursive, Frames.PathLimit("/a/b", 10)),
            client.Send(OpCode.Create, Frames.Create("/a/b")),
            client.Send(OpCode.Create, Frames.Create("/a/b/c")),
            client.Send(OpCode.Create, Frames.Create("/a/b/d")),
        ];
        ensemble.Run();
        ensemble[1].ConfirmsWrites = true;
        ensemble.Run();

        Assert.Equal([$"{sent[0]}:Ok", $"{sent[1]}:Ok", $"{sent[2]}:Ok", $"{sent[3]}:QuotaExceeded"], client.TakeReceived());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Removals_of_one_request_share_a_limit()
    {
        var half = RequestPreparer.MaxRemovedNodes / 2;
        foreach (var top in new[] { "/a", "/b" })
        {
            _client.Create(top);
            for (var i = 0; i < half; i += 10_000)
            {
                _client.Ask(OpCode.Multi, Frames.Multi([.. Enumerable.Range(i, Math.Min(10_000, half - i)).Select(n => (OpCode.Create, Frames.Create($"{top}/{n}")))]));
            }
        }

        var both = Frames.Multi((OpCode.RemoveRecursive, Frames.PathLimit("/a", uint.MaxValue)), (OpCode.RemoveRecursive, Frames.PathLimit("/b", uint.MaxValue)));
        Assert.Equal(["Error 0", "Error -111"], _client.Ask(OpCode.Multi, both).Results);
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", (uint)half + 1)));
        Assert.Equal(["b", "zookeeper"], _client.Children("/"));
    }

    [Fact]
    public void Multi_has_a_result_for_each_operation()
    {
        Build("/a", "/a/b", "/gone", "/gone/x", "/gone/y", "/old");
        var reply = _client.Ask(OpCode.Multi, Frames.Multi(
            (OpCode.TryRemove, Frames.PathVersion("/missing")),
            (OpCode.CreateIfNotExists, Frames.Create("/a")),
            (OpCode.Delete, Frames.PathVersion("/a/b")),
            (OpCode.Create2, Frames.Create("/a/b")),
            (OpCode.RemoveRecursive, Frames.PathLimit("/gone", 3)),
            (OpCode.CreateIfNotExists, Frames.Create("/gone")),
            (OpCode.Check, Frames.PathVersion("/a")),
            (OpCode.CheckNotExists, Frames.PathVersion("/gone/x")),
            (OpCode.CheckStat, Frames.CheckStat("/a", AnyStat)),
            (OpCode.SetData, Frames.SetData("/a", "x")),
            (OpCode.TryRemove, Frames.PathVersion("/old")),
            (OpCode.Create, Frames.Create("/a/n-", flags: 2))));

        Assert.Equal(
            [
                "TryRemove", "CreateIfNotExists /a", "Delete", "Create2 /a/b", "RemoveRecursive", "CreateIfNotExists /gone", "Check", "CheckNotExists", "CheckStat", "SetData v1", "TryRemove",
                "Create /a/n-0000000002",
            ],
            reply.Results);
        Assert.Equal(["a", "gone", "zookeeper"], _client.Children("/"));
        Assert.Equal(
            ["Error 0", "Error -110", "Error -2"],
            _client.Ask(OpCode.Multi, Frames.Multi(
                (OpCode.CreateIfNotExists, Frames.Create("/b")), (OpCode.CheckNotExists, Frames.PathVersion("/a")), (OpCode.TryRemove, Frames.PathVersion("/a")))).Results);
    }

    [Fact]
    public void Write_sent_again_gets_the_same_reply_from_another_server()
    {
        var client = new TestClient(_ensemble[1], keptResults: 10).Connect();
        client.Write(1, OpCode.Create, Frames.Create("/a", "x"));
        (OpCode Type, byte[] Body)[] writes =
        [
            (OpCode.CreateIfNotExists, Frames.Create("/a")),
            (OpCode.CheckNotExists, Frames.PathVersion("/a")),
            (OpCode.Multi, Frames.Multi((OpCode.CreateIfNotExists, Frames.Create("/a/b")), (OpCode.Create2, Frames.Create("/a/c")), (OpCode.TryRemove, Frames.PathVersion("/missing")))),
            (OpCode.RemoveRecursive, Frames.PathLimit("/a", 10)),
        ];
        var first = writes.Select((w, i) => client.Write(i + 2, w.Type, w.Body)!).ToArray();
        Assert.Equal([ErrorCode.Ok, ErrorCode.NodeExists, ErrorCode.Ok, ErrorCode.Ok], first.Select(r => r.Error));

        var again = new TestClient(_ensemble[2], keptResults: 10).Connect(session: client.SessionId, password: client.Password);
        Assert.Equal(first.Select(r => Convert.ToHexString(r.Frame)), writes.Select((w, i) => Convert.ToHexString(again.Write(i + 2, w.Type, w.Body)!.Frame)));
    }

    [Fact]
    public void Write_number_used_for_another_request_closes_only_that_connection()
    {
        var check = Frames.Multi((OpCode.Check, Frames.PathVersion("/")));
        var notExists = (OpCode.CheckNotExists, Frames.PathVersion("/missing"));
        _client.Create("/a");
        foreach (var server in _ensemble.Servers)
        {
            (OpCode Type, byte[] Body, OpCode OtherType, byte[] OtherBody)[] cases =
            [
                (OpCode.Multi, check, OpCode.Multi, Frames.Multi(notExists, notExists)),
                (OpCode.Multi, Frames.Multi(notExists, notExists), OpCode.CheckNotExists, Frames.PathVersion("/missing")),
                (OpCode.SetAcl, Frames.SetAcl("/a", AclList.Open), OpCode.TryRemove, Frames.PathVersion("/a")),
                (OpCode.Create, Frames.Create($"/{server.Id}"), OpCode.CreateIfNotExists, Frames.Create("/b")),
                (OpCode.Delete, Frames.PathVersion($"/{server.Id}"), OpCode.RemoveRecursive, Frames.PathLimit("/a", 10)),
            ];
            foreach (var (type, body, otherType, otherBody) in cases)
            {
                var client = new TestClient(server, keptResults: 10).Connect();
                Assert.Equal(ErrorCode.Ok, client.Write(1, type, body)!.Error);
                client.Write(1, otherType, otherBody);
                Assert.Single(client.Received);
                Assert.StartsWith("write 1 of the session was another request", client.CloseReason);
            }
        }

        Assert.Equal(["a", "zookeeper"], _client.Children("/"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Removals_of_one_request_examine_a_limited_number_of_changes()
    {
        static byte[] CreateAndRemove(int tops) => Frames.Multi(
        [
            .. Enumerable.Range(0, tops).SelectMany(i => new[] { (OpCode.Create, Frames.Create($"/{i}")), (OpCode.Create, Frames.Create($"/{i}/a")) }),
            .. Enumerable.Range(0, tops).Select(i => (OpCode.RemoveRecursive, Frames.PathLimit($"/{i}", 2))),
        ]);

        Assert.DoesNotContain(_client.Ask(OpCode.Multi, CreateAndRemove(1_000)).Results, r => r.StartsWith("Error", StringComparison.Ordinal));
        Assert.Single(_client.Ask(OpCode.Multi, CreateAndRemove(4_000)).Results, "Error -111");
        Assert.Equal(["zookeeper"], _client.Children("/"));
    }

    [Fact]
    public void Failed_removal_leaves_a_small_transaction()
    {
        Build("/a");
        _client.Ask(OpCode.Multi, Frames.Multi([.. Enumerable.Range(0, 9_000).Select(i => (OpCode.Create, Frames.Create($"/a/{i}")))]));
        _client.Ask(OpCode.Create, Frames.Create("/a/kept", acl: WithoutDelete));
        Assert.Equal(ErrorCode.NoAuth, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", 10_000)));

        Assert.All(_ensemble.Servers, server => Assert.InRange(MemoryMarshal.TryGetArray(server.Log[^1].Payload, out var array) ? array.Array!.Length : 0, 1, 100_000));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Watchers_with_too_many_events_of_one_removal_are_closed_before_they_get_a_reply()
    {
        var ensemble = new TestEnsemble(1, new Core.Replica.ReplicaOptions { Audit = true });
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/a");
        for (var i = 0; i < 28; i++)
        {
            client.Create($"/a/{i}{new string('x', 1_000_000)}");
        }

        TestClient[] watchers = [client, .. Enumerable.Range(0, 2).Select(_ => new TestClient(ensemble[1]).Connect())];
        Assert.All(watchers, w => Assert.Equal(ErrorCode.Ok, w.Error(OpCode.AddWatch, Frames.PathMode("/a", 1))));
        var other = new TestClient(ensemble[1]).Connect();
        other.Exists("/a", watch: true);
        Array.ForEach([.. watchers, other], w => w.Received.Clear());
        client.Send(OpCode.RemoveRecursive, Frames.PathLimit("/a", 100));
        ensemble.Run();

        Assert.All(watchers, w => Assert.Equal("a transaction has too many watch events", w.CloseReason));
        Assert.All(watchers, w => Assert.All(w.TakeReceived(), r => Assert.StartsWith("NodeDeleted /a/", r)));
        Assert.Equal(["NodeDeleted /a"], other.TakeReceived());
        Assert.Equal(["zookeeper"], other.Children("/"));
        Assert.EndsWith("operation=delete\tznode=/a\tresult=success", ensemble[1].Audit[^1], StringComparison.Ordinal);
    }

    [Fact]
    public void Large_subtree_with_quota_ACLs_and_ephemeral_nodes_is_removed_at_once_with_all_events()
    {
        const int Count = 2_000;
        Build("/a", "/zookeeper/quota/a", "/zookeeper/quota/a/zookeeper_stats");
        _client.Ask(OpCode.Multi, Frames.Multi([.. Enumerable.Range(0, Count).Select(i => (OpCode.Create, Frames.Create($"/a/{i}", "x", flags: i % 100 == 7 ? 1 : 0, acl: i % 10 == 3 ? WithoutRead : null)))]));
        Assert.Equal($"count={Count + 1},bytes={Count}", _client.Get("/zookeeper/quota/a/zookeeper_stats").Data);
        var watcher = new TestClient(_ensemble.Leader).Connect();
        Assert.Equal(ErrorCode.Ok, watcher.Error(OpCode.AddWatch, Frames.PathMode("/a", 1)));
        watcher.Received.Clear();

        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", Count + 1)));
        Assert.All(_ensemble.Servers, s => Assert.Equal((true, 0), (s.State.Tree.HasFreeableNodes, s.Core.Status.Ephemerals)));
        string[] readable = ["NodeDeleted /a", .. Enumerable.Range(0, Count).Where(i => i % 10 != 3).Select(i => $"NodeDeleted /a/{i}")];
        Assert.Equal(readable.Order(StringComparer.Ordinal), watcher.TakeReceived().Order(StringComparer.Ordinal));
        Assert.Equal("count=0,bytes=0", _client.Get("/zookeeper/quota/a/zookeeper_stats").Data);
    }

    [Theory]
    [InlineData(128, 60_000_000, 80_000_000)]
    [InlineData(16, 15_000_000, 20_000_000)]
    [InlineData(1, 4_000_000, 8_000_000)]
    [Trait("Tier", "Full")]
    public void Many_watchers_of_one_removal_take_limited_memory(int replyMegabytes, long min, long max)
    {
        var ensemble = new TestEnsemble(1);
        ensemble[1].Step(new Core.Replica.ReplicaInput.ReplyMemoryChanged(replyMegabytes << 20));
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/a");
        for (var i = 0; i < 100; i++)
        {
            client.Create($"/a/{i}{new string('x', 10_000)}");
        }

        TestClient[] watchers = [.. Enumerable.Range(0, 200).Select(_ => new TestClient(ensemble[1]).Connect())];
        Assert.All(watchers, w => Assert.Equal(ErrorCode.Ok, w.Error(OpCode.AddWatch, Frames.PathMode("/a", 1))));
        Array.ForEach(watchers, w => w.Received.Clear());

        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", 200)));
        Assert.InRange(watchers.Sum(w => w.Received.Sum(r => (long)r.Frame.Length)), min, max);
        Assert.All(watchers, w => Assert.Equal("a transaction has too many watch events", w.CloseReason));
    }

    [Fact]
    public void Memory_of_a_removed_subtree_is_freed_before_time_passes()
    {
        var ensemble = new TestEnsemble(1);
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/a");
        client.Ask(OpCode.Multi, Frames.Multi([.. Enumerable.Range(0, 5_000).Select(i => (OpCode.Create, Frames.Create($"/a/{i}")))]));
        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.RemoveRecursive, Frames.PathLimit("/a", 10_000)));
        Assert.True(ensemble[1].State.Tree.HasFreeableNodes);

        for (var steps = 0; ensemble[1].Core.NextDeadline <= ensemble.Now.Monotonic; steps++)
        {
            Assert.InRange(steps, 0, 5);
            ensemble[1].Step(new Core.Replica.ReplicaInput.Tick());
        }

        Assert.False(ensemble[1].State.Tree.HasFreeableNodes);
    }

    [Fact]
    public void Malformed_write_gets_MarshallingError()
    {
        byte[] hidden = [.. Frames.PathVersion("/a"), .. Frames.Multi((OpCode.Create, Frames.Create("/b")))];
        Assert.Equal(ErrorCode.MarshallingError, _client.Error(OpCode.TryRemove, hidden));
        Assert.Equal(ErrorCode.MarshallingError, _client.Error(OpCode.RemoveRecursive, Frames.Path("/a")));
        Assert.Equal(["zookeeper"], _client.Children("/"));
    }

    [Fact]
    public void Audit_log_has_only_operations_that_changed_something_or_failed()
    {
        var ensemble = new TestEnsemble(1, new Core.Replica.ReplicaOptions { Audit = true });
        var client = new TestClient(ensemble[1]).Connect();
        client.Ask(OpCode.CreateIfNotExists, Frames.Create("/a"));
        client.Ask(OpCode.CreateIfNotExists, Frames.Create("/a"));
        client.Ask(OpCode.CreateIfNotExists, Frames.Create("/missing/a"));
        client.Ask(OpCode.Multi, Frames.Multi((OpCode.TryRemove, Frames.PathVersion("/missing")), (OpCode.CreateIfNotExists, Frames.Create("/b")), (OpCode.RemoveRecursive, Frames.PathLimit("/a", 1))));

        string[] expected = ["create\tznode=/a\tznode_type=persistent\tresult=success", "create\tznode=/missing/a\tznode_type=persistent\tresult=failure", "create\tznode=/b\tznode_type=persistent\tresult=success", "delete\tznode=/a\tresult=success"];
        Assert.Equal(expected, ensemble[1].Audit.Select(line => line[(line.IndexOf("operation=", StringComparison.Ordinal) + 10)..]));
    }

    private void Build(params string[] paths) => Array.ForEach(paths, path => _client.Create(path));
}

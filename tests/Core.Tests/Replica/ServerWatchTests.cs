using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tree;
using GrainKeeper.Testing.Shared;

namespace GrainKeeper.Core.Tests.Replica;

public class ServerWatchTests
{
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _watcher;
    private readonly TestClient _writer;

    public ServerWatchTests()
    {
        _watcher = new TestClient(_ensemble.Follower).Connect();
        _writer = new TestClient(_ensemble.Leader).Connect();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void SetWatches_delivers_all_late_events_however_many_bytes_they_have()
    {
        var server = new TestEnsemble(1, new ReplicaOptions { MaxFrame = 30_000_000, MaxReplyBytes = ReplicaOptions.MinReplyBytes })[1];
        var client = new TestClient(server).Connect();
        string[] missing = [.. Enumerable.Range(0, 20).Select(i => $"/{i}{new string('x', 1_000_000)}")];
        client.Received.Clear();

        Assert.Equal(ErrorCode.Ok, client.Error(OpCode.SetWatches, Frames.SetWatches(0, missing, [], [])));
        Assert.Equal(missing.Select(p => $"NodeDeleted {p}"), client.TakeReceived()[..^1]);
        client.Create("/a");
        Assert.Null(client.CloseReason);
    }

    [Fact]
    public void A_watch_fires_once_and_only_for_its_own_client()
    {
        _writer.Create("/a");
        _watcher.Get("/a", watch: true);
        _watcher.Exists("/new", watch: true);
        _watcher.Children("/", watch: true);
        Assert.Equal(3, _watcher.Received.Count);
        _watcher.Received.Clear();
        _writer.Received.Clear();

        _writer.Create("/new");
        _writer.Error(OpCode.SetData, Frames.SetData("/a", "1"));
        _writer.Error(OpCode.SetData, Frames.SetData("/a", "2"));
        _writer.Create("/more");

        Assert.Equal(["NodeCreated /new", "NodeChildrenChanged /", "NodeDataChanged /a"], _watcher.TakeReceived());
        Assert.DoesNotContain(_writer.Received, r => r.IsEvent);
    }

    [Fact]
    public void An_event_comes_before_any_answer_that_shows_its_change()
    {
        _watcher.Create("/a", "0");
        _watcher.Get("/a", watch: true);
        _watcher.Received.Clear();
        var write = _watcher.Send(OpCode.SetData, Frames.SetData("/a", "1"));
        var read = _watcher.Send(OpCode.GetData, Frames.PathWatch("/a", watch: true));
        var second = _watcher.Send(OpCode.SetData, Frames.SetData("/a", "2"));
        _ensemble.Run();

        Assert.Equal(["NodeDataChanged /a", $"{write}:Ok", $"{read}:Ok", "NodeDataChanged /a", $"{second}:Ok"], _watcher.TakeReceived());
    }

    [Fact]
    public void A_notification_has_the_xid_minus_one_and_the_zxid_of_its_change()
    {
        _watcher.Exists("/a", watch: true);
        _writer.Create("/a");

        var e = Assert.Single(_watcher.Received, r => r.IsEvent);
        Assert.Equal(new ReplyHeader(-1, _writer.Received[^1].Zxid, ErrorCode.Ok), e.Header);
    }

    [Fact]
    public void Failed_GetData_and_GetChildren_set_no_watch()
    {
        _watcher.Get("/a", watch: true);
        _watcher.Ask(OpCode.GetChildren, Frames.PathWatch("/a", watch: true));
        _watcher.Received.Clear();
        _writer.Create("/a");
        Assert.Empty(_watcher.TakeReceived());
    }

    [Fact]
    public void Closing_a_session_fires_the_watches_of_its_ephemerals_on_all_servers()
    {
        var owner = new TestClient(_ensemble[1]).Connect();
        owner.Create("/e", flags: 1);
        var watchers = _ensemble.Servers.Select(s => new TestClient(s).Connect()).ToList();
        watchers.ForEach(w => w.Exists("/e", watch: true));
        watchers.ForEach(w => w.Received.Clear());
        owner.Error(OpCode.CloseSession, []);

        Assert.All(watchers, w => Assert.Equal(["NodeDeleted /e"], w.TakeReceived()));
    }

    [Fact]
    public void Persistent_and_recursive_watches_fire_repeatedly()
    {
        _writer.Create("/p");
        Assert.Equal(ErrorCode.Ok, _watcher.Error(OpCode.AddWatch, Frames.PathMode("/p", 0)));
        var other = new TestClient(_ensemble.Follower).Connect();
        Assert.Equal(ErrorCode.Ok, other.Error(OpCode.AddWatch, Frames.PathMode("/p", 1)));
        Assert.Equal(ErrorCode.MarshallingError, other.Error(OpCode.AddWatch, Frames.PathMode("/p", 2)));
        _watcher.Received.Clear();
        other.Received.Clear();

        _writer.Create("/p/x");
        _writer.Error(OpCode.SetData, Frames.SetData("/p/x", "1"));
        _writer.Error(OpCode.SetData, Frames.SetData("/p", "1"));
        _writer.Error(OpCode.SetData, Frames.SetData("/p", "2"));

        Assert.Equal(["NodeChildrenChanged /p", "NodeDataChanged /p", "NodeDataChanged /p"], _watcher.TakeReceived());
        Assert.Equal(["NodeCreated /p/x", "NodeDataChanged /p/x", "NodeDataChanged /p", "NodeDataChanged /p"], other.TakeReceived());
    }

    [Fact]
    public void Watches_can_be_checked_and_removed()
    {
        _watcher.Get("/zookeeper", watch: true);

        Assert.Equal(ErrorCode.Ok, _watcher.Error(OpCode.CheckWatches, Frames.PathMode("/zookeeper", 2)));
        Assert.Equal(ErrorCode.NoWatcher, _watcher.Error(OpCode.CheckWatches, Frames.PathMode("/zookeeper", 1)));
        Assert.Equal(ErrorCode.MarshallingError, _watcher.Error(OpCode.CheckWatches, Frames.PathMode("/zookeeper", 9)));
        Assert.Equal(ErrorCode.Ok, _watcher.Error(OpCode.RemoveWatches, Frames.PathMode("/zookeeper", 3)));
        Assert.Equal(ErrorCode.NoWatcher, _watcher.Error(OpCode.RemoveWatches, Frames.PathMode("/zookeeper", 3)));
        Assert.Equal(0, _ensemble.Follower.Core.Status.Watches);
    }

    [Fact]
    public void Reconnected_client_immediately_receives_the_watch_events_that_it_missed()
    {
        foreach (var path in new[] { "/same", "/changed", "/gone", "/parent" })
        {
            _writer.Create(path);
        }

        var seen = _watcher.Exists("/same").Zxid;
        _watcher.Disconnect();
        _writer.Error(OpCode.SetData, Frames.SetData("/changed", "1"));
        _writer.Error(OpCode.Delete, Frames.PathVersion("/gone"));
        _writer.Create("/new");
        _writer.Create("/parent/x");
        var again = new TestClient(_ensemble[1]).Connect(session: _watcher.SessionId, password: _watcher.Password, seen: seen);
        again.SendRaw(Frames.Request(ReservedXid.SetWatches, OpCode.SetWatches, Frames.SetWatches(
            seen, ["/same", "/changed", "/gone"], ["/new", "/still-missing"], ["/parent", "/zookeeper"])));

        Assert.Equal(
            ["NodeDataChanged /changed", "NodeDeleted /gone", "NodeCreated /new", "NodeChildrenChanged /parent", "-8:Ok"],
            again.TakeReceived());
        _writer.Error(OpCode.SetData, Frames.SetData("/same", "1"));
        _writer.Create("/still-missing");
        Assert.Equal(["NodeDataChanged /same", "NodeCreated /still-missing"], again.TakeReceived());
    }

    [Theory]
    [InlineData("close set", "data", null)]
    [InlineData("set close", "data", null)]
    [InlineData("close child", "child", null)]
    [InlineData("close seen delete", "data", null)]
    [InlineData("close seen delete", "child", null)]
    [InlineData("delete replace", "exist", null)]
    [InlineData("close seen delete replace", "data", null)]
    [InlineData("delete replace", "data", "NodeDeleted")]
    [InlineData("delete replace", "child", "NodeDeleted")]
    [InlineData("delete create close", "data", "NodeDeleted")]
    [InlineData("delete create close delete", "child", "NodeDeleted")]
    [InlineData("close open delete", "data", "NodeDeleted")]
    [InlineData("set close open", "data", "NodeDataChanged")]
    public void Reconnected_client_receives_no_missed_event_of_an_unreadable_node(
        string steps, string watch, string? expected)
    {
        var closed = Frames.Acl(Permissions.All & ~Permissions.Read, "world", "anyone");
        _writer.Create("/n");
        var seen = _watcher.Exists("/n").Zxid;
        foreach (var step in steps.Split(' '))
        {
            Assert.Equal(ErrorCode.Ok, step switch
            {
                "close" => _writer.Error(OpCode.SetAcl, Frames.SetAcl("/n", closed)),
                "open" => _writer.Error(OpCode.SetAcl, Frames.SetAcl("/n", AclList.Open)),
                "set" => _writer.Error(OpCode.SetData, Frames.SetData("/n", "1")),
                "seen" => _watcher.Exists("/").Error,
                "create" => _writer.Error(OpCode.Create, Frames.Create("/n")),
                "child" => _writer.Error(OpCode.Create, Frames.Create("/n/x")),
                "delete" => _writer.Error(OpCode.Delete, Frames.PathVersion("/n")),
                _ => _writer.Error(OpCode.Create, Frames.Create("/n", acl: closed)),
            });
            seen = step == "seen" ? _watcher.Exists("/").Zxid : seen;
        }

        _watcher.Received.Clear();
        _watcher.SendRaw(Frames.Request(
            ReservedXid.SetWatches, OpCode.SetWatches, Frames.SetWatches(seen, Of("data"), Of("exist"), Of("child"))));

        Assert.Equal(expected is null ? ["-8:Ok"] : [$"{expected} /n", "-8:Ok"], _watcher.TakeReceived());
        Assert.Equal(expected is null ? 1 : 0, _ensemble.Follower.Core.Status.Watches);

        string[] Of(string list) => list == watch ? ["/n"] : [];
    }

    [Fact]
    public void Watch_does_not_fire_for_a_client_without_READ_permission()
    {
        _watcher.Exists("/hidden", watch: true);
        _watcher.Received.Clear();
        _writer.Ask(OpCode.Create, Frames.Create("/hidden", acl: Frames.Acl(Permissions.Delete, "world", "anyone")));

        Assert.Empty(_watcher.TakeReceived());
    }

    [Fact]
    public void Watches_end_with_their_connection()
    {
        _watcher.Exists("/a", watch: true);
        Assert.Equal(1, _ensemble.Follower.Core.Status.Watches);
        _watcher.Disconnect();
        Assert.Equal(0, _ensemble.Follower.Core.Status.Watches);
        _writer.Create("/a");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Client_with_a_million_watches_gets_no_further_one_of_any_kind()
    {
        var client = new TestClient(new TestEnsemble(1).Leader).Connect();
        foreach (var paths in Enumerable.Range(0, 1_000_000).Select(i => $"/{i}").Chunk(50_000))
        {
            Assert.Equal(
                ErrorCode.Ok, client.Error(OpCode.SetWatches, Frames.SetWatches(long.MaxValue, [], paths, [])));
        }

        byte[] Persistent(bool isRecursive) =>
            new IndependentJuteWriter().Raw(Frames.SetWatches(long.MaxValue, [], [], []))
            .Texts(isRecursive ? [] : ["/"]).Texts(isRecursive ? ["/"] : []).ToArray();
        (OpCode Type, byte[] Body)[] requests =
        [
            (OpCode.Exists, Frames.PathWatch("/", watch: true)), (OpCode.GetData, Frames.PathWatch("/", watch: true)),
            (OpCode.GetChildren, Frames.PathWatch("/", watch: true)), (OpCode.AddWatch, Frames.PathMode("/", 0)),
            (OpCode.FilteredList, Frames.FilteredList("/", watch: true)),
            (OpCode.SetWatches, Frames.SetWatches(long.MaxValue, ["/"], [], [])),
            (OpCode.SetWatches, Frames.SetWatches(long.MaxValue, [], ["/missing"], [])),
            (OpCode.SetWatches, Frames.SetWatches(long.MaxValue, [], [], ["/"])),
            (OpCode.SetWatches2, Persistent(isRecursive: false)), (OpCode.SetWatches2, Persistent(isRecursive: true)),
            (OpCode.ResumeWatches, Frames.ResumeWatches(-1, WatchEventPosition.End, 9, ["/"], [])),
            (OpCode.ResumeWatches, Frames.ResumeWatches(-1, WatchEventPosition.End, 9, [], ["/"])),
        ];

        Assert.All(requests, request => Assert.Equal(ErrorCode.Throttled, client.Error(request.Type, request.Body)));
    }


    [Fact]
    public void Recursive_watch_on_an_ancestor_reports_each_node_of_a_large_removal()
    {
        var client = new TestClient(new TestEnsemble(1).Leader).Connect();
        string[] paths = ["/a/b", .. Enumerable.Range(0, 2_000).Select(i => $"/a/b/{i}")];
        client.Create("/a");
        client.Ask(OpCode.Multi, Frames.Multi([.. paths.Select(path => (OpCode.Create, Frames.Create(path)))]));
        client.Ask(OpCode.AddWatch, Frames.PathMode("/a", 1));

        client.Ask(OpCode.RemoveRecursive, Frames.PathLimit("/a/b", 3_000));

        Assert.Equal(
            paths.Select(path => $"NodeDeleted {path}").Order(),
            client.Received.Where(reply => reply.IsEvent).Select(reply => reply.Event).Order());
    }

    [Fact]
    public void Listing_without_the_flag_sets_no_watch()
    {
        var client = new TestClient(new TestEnsemble(1).Leader).Connect();
        client.Children("/");
        client.Ask(OpCode.FilteredList, Frames.FilteredList("/"));

        client.Create("/a");

        Assert.Equal(["1:Ok", "2:Ok", "3:Ok"], client.TakeReceived());
    }
}

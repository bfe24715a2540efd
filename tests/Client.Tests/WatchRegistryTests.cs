using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Tests;

public sealed class WatchRegistryTests
{
    private readonly WatchRegistry _registry = new();
    private long _zxid;

    [Fact]
    public void One_shot_watch_stays_registered_until_its_callback_is_queued()
    {
        var calls = new List<string>();
        var change = new WatchEvent(WatchEventType.NodeDeleted, "/a", 1);
        _registry.Add(ClientWatchKind.Data, "/a", _ => calls.Add("first"));
        _registry.Add(ClientWatchKind.Data, "/a", _ => calls.Add("second"));

        Assert.False(_registry.Deliver(change, callback => calls.Count == 0 && Call(callback), Call));
        Assert.Equal(["/a"], _registry.Paths(ClientWatchKind.Data));
        Assert.True(_registry.Deliver(change, Call, Call));

        Assert.Equal(["first", "second"], calls);
        Assert.Empty(_registry.Paths(ClientWatchKind.Data));

        bool Call(Action<WatchEvent> callback)
        {
            callback(change);
            return true;
        }
    }

    [Fact]
    public void Event_of_a_server_without_a_quorum_does_not_reach_persistent_watches()
    {
        var queued = 0;
        AddLive(ClientWatchKind.Recursive, "/", _ => { });
        _registry.Add(ClientWatchKind.Data, "/a", _ => { });

        _registry.Deliver(new WatchEvent(WatchEventType.NodeDataChanged, "/a", 150), _ => ++queued > 0, null);

        Assert.Equal(1, queued);
    }

    [Theory]
    [InlineData(WatchEventType.NodeCreated, new[] { "data", "exist", "persistent", "recursive", "above" }, new[] { "child" })]
    [InlineData(WatchEventType.NodeDataChanged, new[] { "data", "exist", "persistent", "recursive", "above" }, new[] { "child" })]
    [InlineData(WatchEventType.NodeDeleted, new[] { "data", "exist", "child", "persistent", "recursive", "above" }, new string[0])]
    [InlineData(WatchEventType.NodeChildrenChanged, new[] { "child", "persistent" }, new[] { "data", "exist" })]
    public void Event_calls_the_matching_watches_and_removes_one_shot_watches(WatchEventType type, string[] called, string[] left)
    {
        var calls = new List<string>();
        _registry.Add(ClientWatchKind.Data, "/a/b", _ => calls.Add("data"));
        _registry.Add(ClientWatchKind.Exist, "/a/b", _ => calls.Add("exist"));
        _registry.Add(ClientWatchKind.Child, "/a/b", _ => calls.Add("child"));
        AddLive(ClientWatchKind.Persistent, "/a/b", _ => calls.Add("persistent"));
        AddLive(ClientWatchKind.Recursive, "/a/b", _ => calls.Add("recursive"));
        AddLive(ClientWatchKind.Recursive, "/", _ => calls.Add("above"));
        AddLive(ClientWatchKind.Persistent, "/a", _ => calls.Add("never"));
        AddLive(ClientWatchKind.Recursive, "/a/bc", _ => calls.Add("never"));

        Fire(type);
        Assert.Equal(called.Order(), calls.Order());

        calls.Clear();
        Fire(WatchEventType.NodeDeleted);
        Assert.Equal(left.Concat(["persistent", "recursive", "above"]).Order(), calls.Order());
    }

    [Fact]
    public void Callback_registered_several_times_is_called_once_per_event()
    {
        var calls = 0;
        Action<WatchEvent> callback = _ => calls++;
        _registry.Add(ClientWatchKind.Data, "/a/b", callback);
        _registry.Add(ClientWatchKind.Data, "/a/b", callback);
        _registry.Add(ClientWatchKind.Exist, "/a/b", callback);
        Fire(WatchEventType.NodeDataChanged);
        Assert.Equal(1, calls);
    }

    [Fact]
    public void Remove_returns_true_only_for_the_last_watch_of_a_path()
    {
        var one = AddLive(ClientWatchKind.Persistent, "/a", _ => { });
        var other = AddLive(ClientWatchKind.Persistent, "/a", _ => Assert.Fail("called"));
        Assert.False(_registry.Remove(other));
        Assert.Equal(["/a"], _registry.Paths(ClientWatchKind.Persistent));
        Assert.True(_registry.Remove(one));
        Assert.False(_registry.Remove(one));
        Assert.Empty(_registry.Paths(ClientWatchKind.Persistent));
    }

    [Fact]
    public void Event_that_could_not_be_delivered_is_delivered_once_during_catch_up()
    {
        var calls = new List<int>();
        var watch = AddLive(ClientWatchKind.Recursive, "/a", e => calls.Add(e.Index));
        Assert.True(_registry.Deliver(Event(7, 1), _ => false, c => Run(c, Event(7, 1))));
        Assert.False(_registry.Deliver(Event(7, 2), _ => false, _ => false));
        Assert.Equal([watch], _registry.SuspendLive(lastZxid: 6));
        Assert.True(_registry.Deliver(Event(8, 1), _ => false, c => Run(c, Event(8, 1))));

        Assert.Equal(new WatchEventPosition(new Zxid(7), 1), _registry.GetResumePosition([watch]));
        Assert.True(_registry.DeliverMissed([watch], Event(7, 1), c => Run(c, Event(7, 1))));
        Assert.True(_registry.DeliverMissed([watch], Event(7, 2), c => Run(c, Event(7, 2))));
        Assert.True(_registry.DeliverMissed([watch], Event(7, 2), c => Run(c, Event(7, 2))));

        Assert.Equal([1, 2], calls);
    }

    [Fact]
    public void Only_live_watches_resume_at_the_last_received_zxid()
    {
        var live = AddLive(ClientWatchKind.Persistent, "/a", _ => { });
        var later = new PersistentWatch(ClientWatchKind.Persistent, "/a", _ => { }, WatchEventPosition.After(new Zxid(3)));
        _registry.Add(later);

        Assert.Equal([live], _registry.SuspendLive(lastZxid: 9));

        Assert.Equal(WatchEventPosition.After(new Zxid(9)), _registry.GetResumePosition([live]));
        Assert.Equal(WatchEventPosition.After(new Zxid(3)), _registry.GetResumePosition([live, later]));
        Assert.Empty(_registry.SuspendLive(lastZxid: 12));
    }

    private static WatchEvent Event(long zxid, int index) => new(WatchEventType.NodeDataChanged, "/a/b", zxid) { Index = index };

    private PersistentWatch AddLive(ClientWatchKind slot, string path, Action<WatchEvent> callback)
    {
        var watch = new PersistentWatch(slot, path, callback);
        _registry.Add(watch);
        _registry.GoLive([watch], WatchEventPosition.After(Zxid.Zero));
        return watch;
    }

    private void Fire(WatchEventType type)
    {
        var happened = new WatchEvent(type, "/a/b", ++_zxid) { Index = 1 };
        Assert.True(_registry.Deliver(happened, c => Run(c, happened), c => Run(c, happened)));
    }

    private static bool Run(Action<WatchEvent> callback, WatchEvent change)
    {
        callback(change);
        return true;
    }
}

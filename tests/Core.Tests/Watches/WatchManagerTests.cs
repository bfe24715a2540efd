using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Core.Tests.Watches;

public class WatchManagerTests
{
    private readonly RecordingWatchSink _recordingWatchSink = new();
    private readonly DataTree _tree = new();
    private readonly WatchManager _watches;

    public WatchManagerTests()
    {
        _watches = new WatchManager(_recordingWatchSink);
        _tree.ApplyNext(TestTransactions.Create(_tree, "/a", [1]));
        _tree.ApplyNext(TestTransactions.Create(_tree, "/a/b", [1]));
    }

    [Fact]
    public void Data_watch_fires_once_and_is_removed()
    {
        Add(1, "/a/b", WatchKind.Data);

        Assert.Equal(["1 NodeDataChanged /a/b"], After(TestTransactions.SetData("/a/b", [2], 1)));
        Assert.Empty(After(TestTransactions.SetData("/a/b", [2], 2)));
        AssertEmpty();
    }

    [Fact]
    public void Removed_watches_that_are_not_freed_yet_cause_no_events_and_their_watcher_can_return()
    {
        Add(1, "/a/b", WatchKind.Data);
        Add(1, "/a", WatchKind.PersistentRecursive);
        for (var i = 0; i < 2 * WatchTable.RemovalsPerStep; i++)
        {
            Add(1, $"/{i}", WatchKind.Data);
        }

        _watches.RemoveWatcher(1);
        Assert.Equal((0, 0, true), (_watches.Count, _watches.CountOf(1), _watches.HasRemoved));
        Assert.Empty(After(TestTransactions.SetData("/a/b", [2], 1)));
        Add(1, "/a/b", WatchKind.Data);
        for (var step = 0; step < 3; step++)
        {
            _watches.FreeRemoved();
        }

        Assert.Equal((1, 1, false), (_watches.Count, _watches.PathCount, _watches.HasRemoved));
        Assert.Equal(["1 NodeDataChanged /a/b"], After(TestTransactions.SetData("/a/b", [2], 2)));
        AssertEmpty();
    }

    [Fact]
    public void Muted_watcher_gets_no_event_until_it_is_removed()
    {
        Add(1, "/a", WatchKind.PersistentRecursive);
        Add(1, "/a/b", WatchKind.Data);
        Add(2, "/a", WatchKind.PersistentRecursive);
        _watches.Mute(1);
        Assert.Equal(["2 NodeDataChanged /a/b"], After(TestTransactions.SetData("/a/b", [2], 1)));

        _watches.RemoveWatcher(1);
        Add(1, "/a", WatchKind.PersistentRecursive);
        Assert.Equal(["1 NodeDataChanged /a/b", "2 NodeDataChanged /a/b"], After(TestTransactions.SetData("/a/b", [2], 2)).Order(StringComparer.Ordinal));
    }

    [Theory]
    [InlineData("/x", WatchKind.PersistentRecursive, false)]
    [InlineData("/", WatchKind.Child, false)]
    [InlineData("/a/b", WatchKind.Data, true)]
    [InlineData("/a", WatchKind.Child, true)]
    [InlineData("/", WatchKind.PersistentRecursive, true)]
    internal void Events_after_a_deleted_subtree_have_the_same_positions_whether_or_not_it_is_watched(string path, WatchKind kind, bool isWatched)
    {
        string[] children = ["/a/b", "/a/c", "/a/d", "/a/e"];
        Array.ForEach(children[1..], child => _tree.ApplyNext(TestTransactions.Create(_tree, child)));
        Add(1, "/z", WatchKind.Data);
        Add(2, path, kind);
        Assert.Equal(!isWatched, _watches.TryDescendantsDeleted(new Zxid(1), "/a"u8, 10));

        _tree.SmallestSubtree = 2;
        _tree.ApplyNext(
            TestTransactions.Make(OpCode.Multi, w =>
            {
                Array.ForEach([.. children, "/a"], deleted => w.Delete(OpCode.Delete, TreeText.Utf8(deleted)));
                TestTransactions.Create(w, _tree, "/z", []);
            }),
            _watches);
        Assert.Equal(new WatchEventPosition(_tree.LastApplied, 11), _recordingWatchSink.Positions["NodeCreated /z"]);
    }

    [Fact]
    public void ACL_change_triggers_no_watch()
    {
        Add(1, "/a/b", WatchKind.Data);
        Add(2, "/a", WatchKind.PersistentRecursive);

        Assert.Empty(After(TestTransactions.SetAcl("/a/b", AclList.ReadOnly, 1)));
        Assert.Equal(2, _watches.Count);
    }

    [Fact]
    public void Data_watch_on_a_missing_node_fires_when_the_node_is_created()
    {
        Add(1, "/a/new", WatchKind.Data);
        Add(2, "/a", WatchKind.Child);

        Assert.Equal(["1 NodeCreated /a/new", "2 NodeChildrenChanged /a"], After(TestTransactions.Create(_tree, "/a/new")));
        AssertEmpty();
    }

    [Fact]
    public void Child_watch_fires_for_a_deleted_child_but_not_for_data_changes()
    {
        Add(1, "/a", WatchKind.Child);

        Assert.Empty(After(TestTransactions.SetData("/a", [2], 1)));
        Assert.Empty(After(TestTransactions.SetData("/a/b", [2], 1)));
        Assert.Equal(["1 NodeChildrenChanged /a"], After(TestTransactions.Delete("/a/b")));
        AssertEmpty();
    }

    [Fact]
    public void Deletion_notifies_each_connection_once_and_removes_data_and_child_watches()
    {
        Add(1, "/a/b", WatchKind.Data);
        Add(1, "/a/b", WatchKind.Child);
        Add(2, "/a/b", WatchKind.Child);
        Add(3, "/a", WatchKind.Child);
        Add(3, "/a", WatchKind.Data);

        Assert.Equal(
            ["1 NodeDeleted /a/b", "2 NodeDeleted /a/b", "3 NodeChildrenChanged /a"],
            After(TestTransactions.Delete("/a/b")));
        Assert.True(Contains(3, "/a", WatcherType.Data));
        Assert.Equal(1, _watches.Count);
    }

    [Fact]
    public void Persistent_watch_reports_changes_of_node_and_child_list_and_remains_set()
    {
        Add(1, "/a/b", WatchKind.Persistent);

        Assert.Equal(["1 NodeDataChanged /a/b"], After(TestTransactions.SetData("/a/b", [2], 1)));
        Assert.Equal(["1 NodeChildrenChanged /a/b"], After(TestTransactions.Create(_tree, "/a/b/c")));
        Assert.Empty(After(TestTransactions.SetData("/a/b/c", [2], 1)));
        Assert.Equal(["1 NodeChildrenChanged /a/b"], After(TestTransactions.Delete("/a/b/c")));
        Assert.Equal(["1 NodeDeleted /a/b"], After(TestTransactions.Delete("/a/b")));
        Assert.Equal(["1 NodeCreated /a/b"], After(TestTransactions.Create(_tree, "/a/b")));
        Assert.Equal(1, _watches.Count);
    }

    [Fact]
    public void Recursive_watch_reports_all_subtree_changes_but_no_NodeChildrenChanged()
    {
        Add(1, "/a", WatchKind.PersistentRecursive);

        Assert.Equal(["1 NodeCreated /a/b/c"], After(TestTransactions.Create(_tree, "/a/b/c")));
        Assert.Equal(["1 NodeDataChanged /a/b/c"], After(TestTransactions.SetData("/a/b/c", [2], 1)));
        Assert.Equal(["1 NodeDataChanged /a"], After(TestTransactions.SetData("/a", [2], 1)));
        Assert.Equal(["1 NodeDeleted /a/b/c"], After(TestTransactions.Delete("/a/b/c")));
        Assert.Empty(After(TestTransactions.Create(_tree, "/ab")));
        Assert.Empty(After(TestTransactions.SetData("/", [2], 1)));
    }

    [Fact]
    public void Recursive_watch_on_the_root_reports_all_changes()
    {
        Add(1, "/", WatchKind.PersistentRecursive);

        Assert.Equal(["1 NodeCreated /x"], After(TestTransactions.Create(_tree, "/x")));
        Assert.Equal(["1 NodeDataChanged /"], After(TestTransactions.SetData("/", [2], 1)));
    }

    [Fact]
    public void Connection_with_several_matching_watches_receives_one_event()
    {
        Add(1, "/", WatchKind.PersistentRecursive);
        Add(1, "/a", WatchKind.PersistentRecursive);
        Add(1, "/a/b", WatchKind.PersistentRecursive);
        Add(1, "/a/b", WatchKind.Persistent);
        Add(1, "/a/b", WatchKind.Data);
        Add(1, "/a/b", WatchKind.Child);

        Assert.Equal(["1 NodeDataChanged /a/b"], After(TestTransactions.SetData("/a/b", [2], 1)));
        Assert.Equal(["1 NodeDeleted /a/b"], After(TestTransactions.Delete("/a/b")));
        Assert.Equal(3, _watches.Count);
    }

    [Fact]
    public void Persistent_and_recursive_watch_on_the_parent_each_report_a_new_child()
    {
        Add(1, "/a", WatchKind.Persistent);
        Add(1, "/a", WatchKind.PersistentRecursive);

        Assert.Equal(["1 NodeCreated /a/x", "1 NodeChildrenChanged /a"], After(TestTransactions.Create(_tree, "/a/x")));
    }

    [Fact]
    public void Watcher_without_read_permission_gets_no_event_but_its_watch_is_removed()
    {
        var acl = new AclList([new AclEntry(Permissions.All, "digest", "bob:x")]);
        _tree.ApplyNext(TestTransactions.SetAcl("/a/b", acl, 1));
        Add(1, "/a/b", WatchKind.Data);
        Add(2, "/a/b", WatchKind.Persistent);
        Add(3, "/a", WatchKind.PersistentRecursive);
        Add(4, "/a", WatchKind.Child);
        _recordingWatchSink.Readers[acl] = [3];

        Assert.Equal(["3 NodeDataChanged /a/b"], After(TestTransactions.SetData("/a/b", [2], 1)));
        Assert.False(Contains(1, "/a/b", WatcherType.Any));
        Assert.Equal(["3 NodeDeleted /a/b", "4 NodeChildrenChanged /a"], After(TestTransactions.Delete("/a/b")));
    }

    [Fact]
    public void Closing_a_session_triggers_deletion_events_for_its_ephemeral_nodes()
    {
        _tree.ApplyNext(TestTransactions.Create(_tree, "/a/e1", kind: NodeKind.Ephemeral, lifetime: 5));
        _tree.ApplyNext(TestTransactions.Create(_tree, "/a/e2", kind: NodeKind.Ephemeral, lifetime: 5));
        Add(1, "/a/e1", WatchKind.Data);
        Add(2, "/a", WatchKind.Child);
        Add(3, "/a", WatchKind.Persistent);

        Assert.Equal(
            ["1 NodeDeleted /a/e1", "2 NodeChildrenChanged /a", "3 NodeChildrenChanged /a", "3 NodeChildrenChanged /a"],
            After(TestTransactions.CloseSession(5, "/a/e1", "/a/e2")));
    }

    [Fact]
    public void Watches_are_removed_by_type()
    {
        foreach (var kind in new[] { WatchKind.Data, WatchKind.Child, WatchKind.Persistent, WatchKind.PersistentRecursive })
        {
            Add(1, "/a", kind);
        }

        Assert.Equal(1, _watches.Count);
        Assert.True(Remove(1, "/a", WatcherType.Data));
        Assert.False(Remove(1, "/a", WatcherType.Data));
        Assert.False(Contains(1, "/a", WatcherType.Data));
        Assert.True(Contains(1, "/a", WatcherType.Children));
        Assert.True(Remove(1, "/a", WatcherType.Children));
        Assert.True(Remove(1, "/a", WatcherType.PersistentRecursive));
        Assert.True(Contains(1, "/a", WatcherType.Persistent));
        Assert.True(Contains(1, "/a", WatcherType.Any));
        Assert.False(Remove(2, "/a", WatcherType.Any));
        Assert.False(Remove(1, "/b", WatcherType.Any));
        Assert.True(Remove(1, "/a", WatcherType.Any));
        AssertEmpty();
    }

    [Fact]
    public void Duplicate_watch_is_stored_once_and_watches_over_the_limit_are_rejected()
    {
        var bounded = new WatchManager(_recordingWatchSink, maxPerWatcher: 2);

        Assert.Equal(WatchAddResult.Added, bounded.Add(1, "/a"u8, WatchKind.Data));
        Assert.Equal(WatchAddResult.AlreadyThere, bounded.Add(1, "/a"u8, WatchKind.Data));
        Assert.Equal(WatchAddResult.Added, bounded.Add(1, "/a"u8, WatchKind.Child));
        Assert.Equal(WatchAddResult.Added, bounded.Add(1, "/b"u8, WatchKind.Data));
        Assert.Equal(WatchAddResult.LimitReached, bounded.Add(1, "/c"u8, WatchKind.Data));
        Assert.Equal(WatchAddResult.Added, bounded.Add(2, "/c"u8, WatchKind.Data));
        Assert.Equal((3, 3, 2, 2), (bounded.Count, bounded.PathCount, bounded.WatcherCount, bounded.CountOf(1)));
    }

    [Fact]
    public void RemoveWatcher_removes_all_watches_of_the_connection()
    {
        Add(1, "/a", WatchKind.PersistentRecursive);
        Add(1, "/a/b", WatchKind.Data);
        Add(1, "/missing", WatchKind.Data);
        Add(2, "/a/b", WatchKind.Data);

        _watches.RemoveWatcher(1);
        _watches.RemoveWatcher(1);
        _watches.RemoveWatcher(77);

        Assert.Equal((1, 1, 1), (_watches.Count, _watches.PathCount, _watches.WatcherCount));
        Assert.Equal(["2 NodeDataChanged /a/b"], After(TestTransactions.SetData("/a/b", [2], 1)));
        AssertEmpty();
    }

    [Theory]
    [InlineData(ResumedWatchKind.Data, "/a", 9, "")]
    [InlineData(ResumedWatchKind.Data, "/a", 2, "")]
    [InlineData(ResumedWatchKind.Data, "/a", 0, "1 NodeDataChanged /a")]
    [InlineData(ResumedWatchKind.Data, "/none", 9, "1 NodeDeleted /none")]
    [InlineData(ResumedWatchKind.Exist, "/none", 0, "")]
    [InlineData(ResumedWatchKind.Exist, "/a", 9, "1 NodeCreated /a")]
    [InlineData(ResumedWatchKind.Child, "/a", 2, "")]
    [InlineData(ResumedWatchKind.Child, "/a", 1, "1 NodeChildrenChanged /a")]
    [InlineData(ResumedWatchKind.Child, "/none", 9, "1 NodeDeleted /none")]
    [InlineData(ResumedWatchKind.Persistent, "/a", 0, "")]
    [InlineData(ResumedWatchKind.PersistentRecursive, "/none", 0, "")]
    internal void Resumed_watch_reports_a_missed_change_immediately_or_is_set_again(ResumedWatchKind kind, string path, int counter, string expected)
    {
        var result = Resume(Zxid.Of(new Epoch(1), (uint)counter), path, kind);

        Assert.Equal(WatchAddResult.Added, result);
        Assert.Equal(expected.Length == 0 ? [] : [expected], _recordingWatchSink.TakeEvents());
        Assert.Equal(expected.Length == 0 ? 1 : 0, _watches.Count);
        var type = kind switch
        {
            ResumedWatchKind.Data or ResumedWatchKind.Exist => WatcherType.Data,
            ResumedWatchKind.Child => WatcherType.Children,
            ResumedWatchKind.Persistent => WatcherType.Persistent,
            _ => WatcherType.PersistentRecursive,
        };
        Assert.Equal(expected.Length == 0, Contains(1, path, type));
    }

    [Theory]
    [InlineData(ResumedWatchKind.Persistent, "/a")]
    [InlineData(ResumedWatchKind.PersistentRecursive, "/a")]
    [InlineData(ResumedWatchKind.Persistent, "/a/hidden")]
    [InlineData(ResumedWatchKind.PersistentRecursive, "/a/hidden")]
    internal void Resumed_persistent_watch_never_reports_events_of_unreadable_nodes(ResumedWatchKind kind, string path)
    {
        // CVE-2024-23944: paths below a watched node were reported to clients that could read only that node.
        var acl = new AclList([new AclEntry(Permissions.All, "digest", "bob:x")]);
        _recordingWatchSink.Readers[acl] = [];
        _tree.ApplyNext(TestTransactions.Create(_tree, "/a/hidden", acl: acl));
        Resume(Zxid.Zero, path, kind);
        Assert.Empty(_recordingWatchSink.TakeEvents());

        Assert.Empty(After(TestTransactions.SetData("/a/hidden", [2], 1)));
        Assert.Empty(After(TestTransactions.Create(_tree, "/a/hidden/below", acl: acl)));
        Assert.Empty(After(TestTransactions.Delete("/a/hidden/below")));

        // Every client that may read /a is notified of changes to its list of children.
        var parent = kind == ResumedWatchKind.Persistent && path == "/a" ? new[] { "1 NodeChildrenChanged /a" } : [];
        Assert.Equal(parent, After(TestTransactions.Delete("/a/hidden")));
        Assert.Equal(parent, After(TestTransactions.Create(_tree, "/a/hidden", acl: acl)));
        Assert.True(Contains(1, path, kind == ResumedWatchKind.Persistent ? WatcherType.Persistent : WatcherType.PersistentRecursive));
    }

    [Fact]
    public void Events_carry_the_zxid_of_their_transaction()
    {
        Add(1, "/a", WatchKind.Data);
        var zxid = _tree.ApplyNext(TestTransactions.SetData("/a", [2], 1), _watches);
        Assert.Equal(zxid, _recordingWatchSink.LastZxid);

        Resume(Zxid.Zero, "/a", ResumedWatchKind.Data);
        Assert.Equal(_tree.LastApplied, _recordingWatchSink.LastZxid);
    }

    [Fact]
    public void The_watches_of_a_connection_can_be_listed()
    {
        Add(1, "/a", WatchKind.Data);
        Add(1, "/b", WatchKind.Persistent);
        Add(2, "/c", WatchKind.Data);
        var seen = new List<string>();

        _watches.Visit(1, (path, kinds) => seen.Add(Encoding.UTF8.GetString(path) + " " + kinds));

        Assert.Equal(["/a Data", "/b Persistent"], seen.Order(StringComparer.Ordinal));
    }

    private void Add(long watcher, string path, WatchKind kind) => Assert.Equal(WatchAddResult.Added, _watches.Add(watcher, TreeText.Utf8(path), kind));

    private WatchAddResult Resume(Zxid seen, string path, ResumedWatchKind kind) =>
        _watches.Resume(_tree, 1, seen, TreeText.Utf8(path), kind, _ => (AclList.Open, AclList.Open));

    private bool Contains(long watcher, string path, WatcherType type) => _watches.Contains(watcher, TreeText.Utf8(path), type);

    private bool Remove(long watcher, string path, WatcherType type) => _watches.Remove(watcher, TreeText.Utf8(path), type);

    private void AssertEmpty() => Assert.Equal((0, 0, 0), (_watches.Count, _watches.PathCount, _watches.WatcherCount));

    /// <summary>The events of a transaction; those of one path and type in the order of watchers.</summary>
    private string[] After(byte[] payload)
    {
        _tree.ApplyNext(payload, _watches);
        return _recordingWatchSink.TakeEvents();
    }

    internal sealed class RecordingWatchSink : IWatchSink
    {
        private readonly List<(long Watcher, string Event)> _events = [];

        public Dictionary<AclList, long[]> Readers { get; } = [];

        public Zxid LastZxid { get; private set; }

        public Dictionary<string, WatchEventPosition> Positions { get; } = [];

        public bool MayRead(long watcher, AclList acl) => !Readers.TryGetValue(acl, out var readers) || readers.Contains(watcher);

        public void Deliver(long watcher, WatchEventType type, ReadOnlySpan<byte> path, WatchEventPosition at)
        {
            LastZxid = at.Zxid;
            Positions[$"{type} {Encoding.UTF8.GetString(path)}"] = at;
            Add(watcher, type, path);
        }

        public void Add(long watcher, WatchEventType type, ReadOnlySpan<byte> path) => _events.Add((watcher, $"{type} {Encoding.UTF8.GetString(path)}"));

        /// <summary>Consecutive events of the same kind are sorted by watcher, because their order among watchers is not defined.</summary>
        public string[] TakeEvents()
        {
            var result = new List<string>();
            for (var i = 0; i < _events.Count;)
            {
                var run = _events.Skip(i).TakeWhile(e => e.Event == _events[i].Event).ToList();
                result.AddRange(run.OrderBy(e => e.Watcher).Select(e => e.Watcher.ToString(CultureInfo.InvariantCulture) + " " + e.Event));
                i += run.Count;
            }

            _events.Clear();
            return [.. result];
        }
    }
}

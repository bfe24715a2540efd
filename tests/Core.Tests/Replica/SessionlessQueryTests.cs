using System.Net;
using System.Text;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests queries by users without a session.</summary>
public class SessionlessQueryTests
{
    private static readonly Credentials AnonymousCaller = Credentials.OfAddress(IPAddress.Parse("10.0.0.9"));
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;

    public SessionlessQueryTests() => _client = new TestClient(_ensemble.Follower).Connect();

    [Fact]
    public void Node_query_returns_the_node_with_one_page_of_its_children()
    {
        _client.Create("/a", "hello");
        foreach (var name in new[] { "c", "b1", "b2", "b3", "d" })
        {
            _client.Create("/a/" + name, "12");
        }

        _client.Create("/a/b2/x");
        var node = QueryNode(new NodeQuery(AnonymousCaller, "/a"u8.ToArray()) { MaxChildren = 2, MaxBytes = 4 });
        Assert.Equal(("hell", 5, 5, true, true), (Text(node.Data), node.Stat!.Value.DataLength, node.Stat.Value.NumChildren, node.IsReadable, node.HasMore));
        Assert.Equal("b1 0 2, b2 1 2", Names(node));
        Assert.Equal("b3 0 2, c 0 2, d 0 2", Names(QueryNode(new NodeQuery(AnonymousCaller, "/a"u8.ToArray()) { After = "b2"u8.ToArray() })));
        var some = QueryNode(new NodeQuery(AnonymousCaller, "/a"u8.ToArray()) { Prefix = "b"u8.ToArray(), After = "b1"u8.ToArray() });
        Assert.Equal(("b2 1 2, b3 0 2", false), (Names(some), some.HasMore));
    }

    [Fact]
    public void Oldest_child_is_the_first_created_one_that_is_selected()
    {
        _client.Create("/a");
        foreach (var name in new[] { "c", "b", "a" })
        {
            _client.Create("/a/" + name, name);
            _ensemble.Advance(10);
        }

        long? Oldest(string path, long before, int limit, string names) =>
            _ensemble.Follower.Core.Queries.FindOldestChild(Encoding.UTF8.GetBytes(path), before, limit, data => names.Contains((char)data[0], StringComparison.Ordinal));
        long[] created = [.. "cba".Select(n => Oldest("/a", long.MaxValue, 3, $"{n}")!.Value)];
        Assert.True(created[0] < created[1] && created[1] < created[2]);
        Assert.Equal(created[0], Oldest("/a", long.MaxValue, 3, "abc"));
        Assert.Equal(created[1], Oldest("/a", long.MaxValue, 3, "ab"));
        Assert.Null(Oldest("/a", created[1], 3, "ab"));
        Assert.Null(Oldest("/a", long.MaxValue, 0, "abc"));
        Assert.Null(Oldest("/b", long.MaxValue, 3, "abc"));
    }

    [Fact]
    public void Node_query_hides_data_and_ACL_without_READ_permission()
    {
        _client.Ask(OpCode.Create, Frames.Create("/hidden", "secret", acl: Frames.Acl(Permissions.All, "digest", "joe:aGFzaA==")));
        _client.Ask(OpCode.Create, Frames.Create("/open", "all", acl: Frames.Acl(Permissions.Read, "ip", "10.0.0.9")));
        var hidden = QueryNode(new NodeQuery(AnonymousCaller, "/hidden"u8.ToArray()));
        Assert.Equal((false, 0, 6, null), (hidden.IsReadable, hidden.Data.Length, hidden.Stat!.Value.DataLength, hidden.Acl));
        Assert.Equal("secret", Text(QueryNode(new NodeQuery(Credentials.Server, "/hidden"u8.ToArray())).Data));
        Assert.Equal("all", Text(QueryNode(new NodeQuery(AnonymousCaller, "/open"u8.ToArray())).Data));
        Assert.False(QueryNode(new NodeQuery(Credentials.None, "/open"u8.ToArray())).IsReadable);
    }

    [Fact]
    public void Node_query_masks_password_hashes_without_ADMIN_permission()
    {
        _client.Ask(OpCode.Create, Frames.Create("/a", acl: new AclList([new(Permissions.Read, "world", "anyone"), new(Permissions.All, "digest", "joe:aGFzaA==")])));
        Assert.Equal("joe:x", QueryNode(new NodeQuery(AnonymousCaller, "/a"u8.ToArray())).Acl![1].Id);
        Assert.Equal("joe:aGFzaA==", QueryNode(new NodeQuery(Credentials.Server, "/a"u8.ToArray())).Acl![1].Id);
    }

    [Fact]
    public void Node_query_without_a_leader_returns_the_local_state()
    {
        _client.Create("/a", "kept");
        _ensemble.Leader.IsDown = true;
        Assert.Equal("kept", Text(QueryNode(new NodeQuery(AnonymousCaller, "/a"u8.ToArray())).Data));
        Assert.Null(QueryNode(new NodeQuery(AnonymousCaller, "/b"u8.ToArray())).Stat);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Watched_path_with_many_missing_ancestors_is_listed_quickly_unless_an_existing_one_is_protected()
    {
        var missing = string.Concat(Enumerable.Repeat("/a", 500_000));
        _client.Ask(OpCode.Create, Frames.Create("/h", acl: Frames.Acl(Permissions.Create, "world", "anyone")));
        _client.Create("/h/open");
        foreach (var ancestor in (string[])["", "/h", "/h/open"])
        {
            _client.Exists(ancestor + missing, watch: true);
        }

        var queries = _ensemble.Follower.Core.Queries;
        var work = ProcessorWork.Of(() =>
        {
            var client = Assert.Single(queries.ListClients(AnonymousCaller, [_client.SessionId], 9));
            Assert.Equal(["/a/a/a/"], client.Paths.Select(p => p[..7]).Order(StringComparer.Ordinal));
        });

        Assert.InRange(work, 0, 10_000);
    }

    [Fact]
    public void Session_query_pages_by_id_and_lists_only_paths_that_the_caller_may_see()
    {
        _client.Ask(OpCode.Create, Frames.Create("/hidden", acl: Frames.Acl(Permissions.Create, "world", "anyone")));
        _client.Create("/lock", flags: 1);
        _client.Create("/hidden/lock", flags: 1);
        _client.Exists("/hidden/none/at/all", watch: true);
        _client.Exists("/lock", watch: true);
        var other = new TestClient(_ensemble.Leader).Connect(timeout: 5_000);
        var ids = new[] { _client.SessionId, other.SessionId };
        var core = _ensemble.Follower.Core;
        var page = core.Queries.ListSessions(AnonymousCaller, long.MinValue, 9, 9);
        Assert.Equal(
            ids.Order().Select(id => id == _client.SessionId ? (id, 4_000, 2, "/lock") : (id, 5_000, 0, string.Empty)),
            page.Sessions.Select(s => (s.Id, s.Timeout, s.Ephemerals, string.Join(' ', s.Paths))));
        Assert.Equal((2, false), (page.Total, page.HasMore));
        Assert.Equal([ids.Min()], core.Queries.ListSessions(AnonymousCaller, long.MinValue, 1, 9).Sessions.Select(s => s.Id));
        Assert.True(core.Queries.ListSessions(AnonymousCaller, long.MinValue, 1, 9).HasMore);
        Assert.Equal([ids.Max()], core.Queries.ListSessions(AnonymousCaller, ids.Min() + 1, 1, 9).Sessions.Select(s => s.Id));

        var client = Assert.Single(core.Queries.ListClients(AnonymousCaller, ids, 9));
        Assert.Equal((_client.SessionId, "10.0.0.1", 2, "/lock"), (client.Session, client.Address, client.Watches, string.Join(' ', client.Paths)));
        Assert.Equal(["/hidden/none/at/all", "/lock"], core.Queries.ListClients(Credentials.Server, ids, 9)[0].Paths);
        Assert.Single(core.Queries.ListClients(Credentials.Server, ids, 1)[0].Paths);
    }

    private NodeReport QueryNode(NodeQuery question) => _ensemble.Follower.Core.Queries.FindNode(question)!;

    private static string Names(NodeReport node) => string.Join(", ", node.Children.Select(c => $"{Text(c.Name)} {c.Children} {c.DataLength}"));

    private static string Text(ReadOnlyMemory<byte> bytes) => Encoding.UTF8.GetString(bytes.Span);
}

using System.Buffers;
using System.Text;
using System.Text.Json;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Watches;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Events;
using GrainKeeper.Core.Replica.History;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>No entry point of a replica shows a value or a name that a read would refuse.</summary>
public sealed class VisibilityTests
{
    private static readonly string[] Users = ["anna", "bob"];

    private readonly TestEnsemble _ensemble = new(1, new ReplicaOptions { SnapshotSliceBytes = 100 });
    private readonly List<Node> _nodes = [];
    private readonly List<(string Text, Node Node, string? Owner)> _values = [];
    private readonly HashSet<(string Path, string? Owner)> _owners = [];
    private TestClient _writer;

    public VisibilityTests() => _writer = Connect(Users);

    public static TheoryData<int> Seeds => [.. Enumerable.Range(0, 2)];

    public static TheoryData<int> FurtherSeeds => [.. Enumerable.Range(2, 28)];

    private TestServer Server => _ensemble[1];

    [Theory]
    [MemberData(nameof(FurtherSeeds))]
    [Trait("Tier", "Full")]
    public void Nothing_protected_appears_with_further_seeds(int seed) =>
        No_protected_value_or_name_appears_and_a_restart_changes_no_history(seed);

    [Theory]
    [MemberData(nameof(Seeds))]
    public void No_protected_value_or_name_appears_and_a_restart_changes_no_history(int seed)
    {
        var random = new Random(seed);
        for (var round = 0; round < 3; round++)
        {
            for (var i = 0; i < 40; i++)
            {
                Change(random);
            }

            Server.SaveSnapshot(() => Change(random));
            List<string> before = [.. Check("anna"), .. Check("stranger")];
            Restart();
            Assert.Equal(before, [.. Check("anna"), .. Check("stranger")]);
        }
    }

    [Fact]
    public void Value_that_was_protected_later_stays_hidden_after_a_deletion_a_new_node_and_a_restart()
    {
        _writer.Create("/a", "secret");
        _writer.Ask(OpCode.SetAcl, Frames.SetAcl("/a", AclOf("anna")));
        Assert.Empty(History("bob", "/"));
        _writer.Ask(OpCode.Delete, Frames.PathVersion("/a"));
        Assert.Empty(History("bob", "/a"));
        _writer.Create("/a", "public");
        Server.SaveSnapshot();
        Restart();
        Assert.Equal(["Create /a public"], History("bob", "/"));
        Assert.Equal(["Create /a secret", "SetAcl /a ", "Delete /a ", "Create /a public"], History("anna", "/"));
    }

    [Fact]
    public void Replay_that_withholds_the_name_of_a_readable_node_reports_lost_events()
    {
        _writer.Ask(OpCode.Create, Frames.Create("/a", acl: AclOf("anna")));
        _writer.Create("/a/open");
        _writer.Create("/b");
        Assert.Equal(["/b", "Lost"], Replay("bob", "/"));
        Assert.Equal(["/a/open", "Live"], Replay("bob", "/a/open"));
        Assert.Equal(["/a", "/a/open", "/b", "Live"], Replay("anna", "/"));
    }

    [Fact]
    public void Replay_reports_a_deletion_although_a_protected_node_has_taken_the_name()
    {
        _writer.Create("/a");
        _writer.Ask(OpCode.Multi, Frames.Multi(
            (OpCode.Delete, Frames.PathVersion("/a")), (OpCode.Create, Frames.Create("/a", acl: AclOf("anna")))));
        Assert.Equal(["/a", "Live"], Replay("bob", "/"));
        Assert.Equal(["Delete /a "], History("bob", "/"));
    }

    [Theory]
    [InlineData(1)]
    [InlineData(170)]
    [InlineData(450)]
    [InlineData(2_000)]
    public void Former_ACLs_are_exact_within_their_limit_also_if_some_are_dropped_during_a_snapshot(int searchesEach)
    {
        var (tree, history, copy) = (new DataTree(), new AclHistory(Zxid.Zero, max: 300), new AclHistory(Zxid.Zero));
        var next = 0L;
        for (var i = 1; i <= 1_000; i++)
        {
            history.NodeDeleted(new Zxid(i), OpCode.Delete, PathOf(i), AclOf($"u{i}"), tree.Root);
            if (i % searchesEach == 0)
            {
                Assert.Equal(AclOf($"u{i}"), history.Find(tree, PathOf(i), new(new Zxid(i), 0), out _).Then);
            }

            if (i % 100 == 0)
            {
                var slice = new ArrayBufferWriter<byte>();
                next = history.Write(new CompactWriter(slice), next, history.End, i < 1_000 ? 100 : int.MaxValue);
                copy.Read(slice.WrittenSpan);
            }
        }

        foreach (var acls in new[] { history, copy })
        {
            Assert.Equal(700, acls.Since.Value);
            Assert.All(Enumerable.Range(701, 300), i => Assert.Equal(
                (AclOf($"u{i}"), AclOf($"u{i}"), AclList.ReadOnly),
                acls.Find(tree, PathOf(i), new(new Zxid(i), 1), out _)));
        }

        static byte[] PathOf(int i) => Encoding.UTF8.GetBytes(i % 3 == 0 ? $"/once{i}" : "/often");
    }

    [Theory]
    [InlineData(1, 0)]
    [InlineData(40, 24)]
    public void Limit_of_former_ACLs_counts_each_path_once(int paths, int dropped)
    {
        var (tree, history) = (new DataTree(), new AclHistory(Zxid.Zero));
        for (var i = 1; i <= 40; i++)
        {
            var path = Encoding.ASCII.GetBytes($"/{i % paths}".PadRight(1024 * 1024, 'x'));
            history.NodeDeleted(new Zxid(i), OpCode.Delete, path, AclOf("bob"), tree.Root);
        }

        Assert.Equal(dropped, history.Since.Value);
    }

    [Fact]
    public void History_of_a_deep_node_examines_its_ancestors_once_and_so_stays_within_the_limit()
    {
        var path = string.Empty;
        for (var i = 0; i < 300; i++)
        {
            _writer.Create(path += "/a-name-of-20-letters");
        }

        Assert.Equal(300, History("bob", "/").Count);
    }

    [Fact]
    public void Hidden_ephemeral_node_is_no_gap_but_a_persistent_one_of_that_name_is()
    {
        foreach (var flags in new[] { 1, 0 })
        {
            _writer.Ask(OpCode.Create, Frames.Create("/a", "secret", flags: flags, AclOf("anna")));
            _writer.Ask(OpCode.SetData, Frames.SetData("/a", "other"));
            _writer.Ask(OpCode.Delete, Frames.PathVersion("/a"));
            var last = Server.State.LastApplied;
            var page = new HistoryPageBuilder(new(0, "/"u8.ToArray(), true, default, last, 1_000), Zxid.Zero);
            Server.Log.ToList().ForEach(page.Add);
            var past = new PastVisibility(Server.State, new Visibility(CredentialsOf("bob")));
            Assert.Empty(past.Filter(page).Changes);
            var expected = flags == 1 ? Zxid.Zero : last;
            Assert.Equal((expected, expected), (past.LastWithheld, past.LastGap));
        }
    }

    [Theory]
    [InlineData(2, 0, 0, "have format 2")]
    [InlineData(1, 1, 0, "that its slice lacks")]
    [InlineData(1, 0, 1, "that its slice lacks")]
    public void Malformed_former_ACLs_are_refused(byte format, byte sharedLength, byte acl, string problem)
    {
        byte[] slice = [format, .. new byte[sizeof(long)], 1, 0, sharedLength, 0, acl];

        Expect.Refusal(problem, Assert.Throws<FormatException>(() => new AclHistory(Zxid.Zero).Read(slice)).Message);
    }

    [Theory]
    [InlineData(Permissions.All, Permissions.All, true)]
    [InlineData(Permissions.Read, Permissions.All, false)]
    [InlineData(Permissions.All, Permissions.Read, false)]
    public void History_shows_the_hash_of_a_password_only_with_the_permission_Admin_then_and_now(
        Permissions then, Permissions now, bool isShown)
    {
        _writer.Ask(OpCode.Create, Frames.Create("/n", acl: SharedBy("bob", then)));
        Assert.Equal(ErrorCode.Ok, _writer.Error(OpCode.SetAcl, Frames.SetAcl("/n", SharedBy("anna", now))));

        var history = TextOf(Connect().Ask(OpCode.GetHistory, Frames.History("/n")).Frame);

        Assert.Contains("bob:", history, StringComparison.Ordinal);
        Assert.Equal(isShown, history.Contains(AclOf("bob")[0].Id, StringComparison.Ordinal));

        static AclList SharedBy(string owner, Permissions others) =>
            new([.. AclOf(owner), new(others, "world", "anyone")]);
    }

    [Fact]
    public void Names_from_a_time_when_an_ancestor_was_protected_stay_hidden_after_visible_ones()
    {
        Array.ForEach(["/a", "/a/b", "/a/b/open"], path => _writer.Create(path));
        _writer.Ask(OpCode.SetAcl, Frames.SetAcl("/a/b", AclOf("bob")));
        _writer.Ask(OpCode.Delete, Frames.PathVersion(_writer.Create("/a/b/secret")));
        _writer.Ask(OpCode.SetAcl, Frames.SetAcl("/a/b", AclList.Open));

        var history = TextOf(Connect().Ask(OpCode.GetHistory, Frames.History("/a", isRecursive: true)).Frame);

        Assert.Contains("/a/b/open", history, StringComparison.Ordinal);
        Assert.DoesNotContain("secret", history, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("bob", true)]
    [InlineData("anna", false)]
    public void Names_below_a_deleted_node_are_hidden_from_those_who_may_not_list_its_successor(
        string user, bool isShown)
    {
        Array.ForEach(["/a", "/a/name"], path => _writer.Create(path));
        Array.ForEach(["/a/name", "/a"], path => _writer.Ask(OpCode.Delete, Frames.PathVersion(path)));
        _writer.Ask(OpCode.Create, Frames.Create("/a", acl: AclOf("bob")));

        Assert.Equal(isShown, History(user, "/").Exists(change => change.Contains("name", StringComparison.Ordinal)));
    }

    [Theory]
    [InlineData("/a/b", false, "/a/b", true)]
    [InlineData("/a/b", true, "/a/b", true)]
    [InlineData("/a", true, "/a", true)]
    [InlineData("/a", true, "/a/b", false)]
    [InlineData("/c", false, "/", false)]
    public void History_may_have_gaps_if_the_node_or_an_ancestor_in_the_request_was_protected(
        string path, bool isOpened, string requested, bool hasGaps)
    {
        Array.ForEach(["/a", "/a/b", "/c"], node => _writer.Create(node));
        _writer.Ask(OpCode.SetAcl, Frames.SetAcl(path, AclOf("bob")));
        if (isOpened)
        {
            _writer.Ask(OpCode.SetAcl, Frames.SetAcl(path, AclList.Open));
        }

        var past = new PastVisibility(Server.State, new Visibility(Credentials.None));

        Assert.Equal(hasGaps, past.MayHaveGaps("/a/b"u8.ToArray(), requested.Length));
    }

    private static Credentials CredentialsOf(string user) =>
        AuthSchemes.Authenticate("digest", Encoding.UTF8.GetBytes(user + ":pw"), Credentials.None, null)!;

    private static AclList AclOf(string? owner) =>
        owner is null ? AclList.Open : Frames.Acl(Permissions.All, "digest", CredentialsOf(owner).Identities[0].Id);

    private static string TextOf(ReadOnlyMemory<byte> bytes) => Encoding.Latin1.GetString(bytes.Span);

    private static T Finish<T>(T scan)
        where T : TreeScan => scan.Step() ? Finish(scan) : scan;

    private TestClient Connect(params string[] users)
    {
        var client = new TestClient(Server).Connect();
        Array.ForEach(users, user => client.Ask(OpCode.Auth, Frames.Auth("digest", user + ":pw")));
        return client;
    }

    private void Restart()
    {
        Server.Restart();
        _ensemble.Elect(1);
        _writer = Connect(Users);
    }

    /// <summary>Changes the tree and the model. Each name belongs to one path, and each value to one write.</summary>
    private void Change(Random random)
    {
        var living = _nodes.FindAll(n => n.Exists);
        var node = living.ElementAtOrDefault(random.Next(living.Count + 1));
        var (owner, value) = (Users.ElementAtOrDefault(random.Next(5)), $"value{_values.Count}.");
        switch (node is null ? -1 : random.Next(7))
        {
            case 0:
                Assert.Equal(ErrorCode.Ok, _writer.Error(OpCode.SetAcl, Frames.SetAcl(node!.Path, AclOf(owner))));
                node.Owner = owner;
                _owners.Add((node.Path, owner));
                return;
            case 1 or 2:
                node!.Exists = _writer.Error(OpCode.Delete, Frames.PathVersion(node.Path)) != ErrorCode.Ok;
                return;
            case 3:
                Assert.Equal(ErrorCode.Ok, _writer.Error(OpCode.SetData, Frames.SetData(node!.Path, value)));
                break;
            default:
                node = new Node(node, $"{node?.Id}{random.Next(2)}") { Owner = owner };
                var create = Frames.Create(node.Path, value, flags: node.Id.Length == 3 ? 1 : 0, AclOf(owner));
                if (_writer.Error(OpCode.Create, create) != ErrorCode.Ok)
                {
                    return;
                }

                _writer.Get(node.Path, watch: true);
                _nodes.Add(node);
                _owners.Add((node.Path, owner));
                break;
        }

        node.Value = value;
        _values.Add((value, node, node.Owner));
    }

    /// <returns>The user's history and replayed events.</returns>
    private List<string> Check(string user)
    {
        var secrets = _values
            .Where(v => !Reads(v.Node.Owner) || !(Reads(v.Owner) || (v.Node.Exists && v.Node.Value == v.Text)))
            .Select(v => v.Text).ToList();
        var unlisted = _nodes.GroupBy(n => n.Name).Where(g => !g.Any(IsListed)).Select(g => g.Key).ToList();
        foreach (var path in _nodes.Select(n => n.Path).Append("/").Distinct())
        {
            // A caller that already knows a protected name may list what is below it.
            var forbidden = _nodes.Where(n => n.Path == path).All(IsListed) ? [.. secrets, .. unlisted] : secrets;
            foreach (var (entry, text) in AskAll(user, path))
            {
                var shown = forbidden.Find(f => text.Contains(f, StringComparison.Ordinal));
                Assert.True(shown is null, $"{entry} of {path} shows {shown} to {user}");
            }
        }

        var history = History(user, "/");
        Assert.All(
            _values.Where(v => WasAlwaysReadable(v.Node)),
            v => Assert.Contains(history, line => line.EndsWith(v.Text, StringComparison.Ordinal)));
        return [.. history, .. Replay(user, "/")];

        bool Reads(string? owner) => owner is null || owner == user;

        bool IsListed(Node node) => node.Parent is not { } parent || (Reads(parent.Owner) && IsListed(parent));

        bool WasAlwaysReadable(Node? node) =>
            node is null || (_owners.All(o => o.Path != node.Path || Reads(o.Owner)) && WasAlwaysReadable(node.Parent));
    }

    private IEnumerable<(string Entry, string Text)> AskAll(string user, string path)
    {
        var (client, who, bytes) = (Connect(user), CredentialsOf(user), Encoding.UTF8.GetBytes(path));
        var (read, page) = (Frames.PathWatch(path), Frames.Bytes(w => new PageRequest(bytes, [], [], 1_000).Write(w)));
        (OpCode, byte[])[] requests =
        [
            (OpCode.GetData, read), (OpCode.GetChildren, read), (OpCode.GetChildren2, read),
            (OpCode.GetNode, Frames.Path(path)), (OpCode.GetEphemerals, Frames.Path(path)),
            (OpCode.GetChildrenPage, page), (OpCode.GetSubtreePage, page),
            (OpCode.MultiRead, Frames.Multi((OpCode.GetData, read), (OpCode.GetChildren, read))),
            (OpCode.FilteredList, Frames.FilteredList(path)), (OpCode.ListRecursive, Frames.PathLimit(path, 1_000)),
            (OpCode.FilteredListWithStatsAndData, Frames.DetailedList(path, withStat: true, withData: true)),
            (OpCode.GetHistory, Frames.History(path, isRecursive: true, max: 1_000)),
            (OpCode.ResumeWatches, Frames.ResumeWatches(0, WatchEventPosition.End, 1_000, [path], [path])),
        ];
        foreach (var (type, body) in requests)
        {
            var reply = client.Ask(type, body);
            Assert.True(reply.Error is ErrorCode.Ok or ErrorCode.NoAuth or ErrorCode.NoNode, $"{type}: {reply}");
            yield return (type.ToString(), TextOf(reply.Frame));
        }

        client.Disconnect();
        var (queries, inspector) = (Server.Core.Queries, Server.Core.Queries.Inspect(who)!);
        var node = queries.FindNode(new NodeQuery(who, bytes))!;
        yield return ("node", TextOf(node.Data) + string.Concat(node.Children.Select(c => TextOf(c.Name))));
        yield return ("history", string.Concat(History(user, path)));
        if (inspector.Check(bytes) == ErrorCode.Ok)
        {
            yield return ("usage", JsonSerializer.Serialize(Finish(inspector.ScanUsage(bytes, 100, false)).Result));
            var locks = Finish(inspector.ScanLocks(bytes, 100, _ensemble.Now)).GetResult();
            yield return ("locks", JsonSerializer.Serialize(locks));
        }

        if (path == "/")
        {
            var report = Server.Core.Report(ReplicaReportParts.Ephemerals | ReplicaReportParts.Watches, 1_000);
            yield return ("dump", string.Concat(report.Ephemerals.Concat(report.Watches).SelectMany(p => p.Value)));
            yield return ("sessions", JsonSerializer.Serialize(queries.ListSessions(who, 0, 1_000, 100)));
            yield return ("clients", JsonSerializer.Serialize(queries.ListClients(who, [_writer.SessionId], 100)));
            yield return ("session scan", JsonSerializer.Serialize(Finish(inspector.ScanSessions(null, 100)).Result));
            var traffic = Finish(inspector.ScanTraffic(_ensemble.Now)).GetResult(default, 100);
            yield return ("traffic", JsonSerializer.Serialize(traffic));
        }
    }

    private List<string> History(string user, string path)
    {
        var query = new HistoryQuery(0, Encoding.UTF8.GetBytes(path), true, default, Server.State.LastApplied, 1_000);
        var page = new HistoryPageBuilder(query, Zxid.Zero);
        Server.Log.ToList().ForEach(page.Add);
        var report = Server.Core.Queries.FilterHistory(page, CredentialsOf(user));
        Assert.Equal(Zxid.Zero, report.Since);
        return [.. report.Changes.Select(c => $"{c.Type} {TextOf(c.Path)} {TextOf(c.Data)}")];
    }

    /// <returns>The paths of all events, then the status.</returns>
    private List<string> Replay(string user, string path)
    {
        var (client, paths) = (Connect(user), new List<string>());
        var (status, zxid, ordinal) = (ResumeWatchesStatus.More, 0L, WatchEventPosition.End);
        while (status == ResumeWatchesStatus.More)
        {
            var request = Frames.ResumeWatches(zxid, ordinal, 1_000, [], [path]);
            var reader = new JuteReader(client.Ask(OpCode.ResumeWatches, request).Body);
            (status, zxid, ordinal) = ((ResumeWatchesStatus)reader.ReadInt(), reader.ReadLong(), reader.ReadInt());
            for (var left = reader.ReadInt(); left > 0; left--)
            {
                _ = (reader.ReadLong(), reader.ReadInt(), reader.ReadInt());
                paths.Add(reader.ReadString());
            }
        }

        client.Disconnect();
        return [.. paths, status.ToString()];
    }

    private sealed class Node(Node? parent, string id)
    {
        public Node? Parent => parent;

        public string Id => id;

        /// <summary>A name that the lock scan recognizes if the node is ephemeral.</summary>
        public string Name => $"name{id}-lock-000000000{id[^1]}";

        public string Path => $"{parent?.Path}/{Name}";

        public bool Exists { get; set; } = true;

        public string? Owner { get; set; }

        public string? Value { get; set; }
    }
}

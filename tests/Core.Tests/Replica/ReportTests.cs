using System.Net;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Inspection;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tests.Replica.Transactions;
using GrainKeeper.Core.Tests.Standby;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

public sealed class ReportTests
{
    private readonly TestServer _server = new TestEnsemble(1).Leader;

    [Theory]
    [InlineData(ReplicaReportParts.Ephemerals, 1, "/0", true)]
    [InlineData(ReplicaReportParts.Ephemerals, 2, "/0 | /1", false)]
    [InlineData(ReplicaReportParts.Watches, 1, "/0", true)]
    [InlineData(ReplicaReportParts.Watches, 2, "/0 | /1", false)]
    [InlineData(ReplicaReportParts.InDoubt, 1, "/locked0 Abort", true)]
    [InlineData(ReplicaReportParts.InDoubt, 2, "/locked0 Abort | /locked1", false)]
    [InlineData(ReplicaReportParts.UnfinishedTransactions, 1, "/locked0 Abort", true)]
    [InlineData(ReplicaReportParts.UnfinishedTransactions, 2, "/locked0 Abort | /locked1", false)]
    internal void Report_has_only_the_requested_parts_up_to_its_limit(
        ReplicaReportParts parts, int limit, string expected, bool isCut)
    {
        for (var i = 0; i < 2; i++)
        {
            var client = new TestClient(_server).Connect();
            client.Exists(client.Create($"/{i}", flags: 1), watch: true);
            _server.MustPrepare(i + 1, (OpCode.Create, Frames.Create($"/locked{i}")));
        }

        _server.WriteDecision(1, Decision.Abort);
        _server.Ensemble.Run();

        var report = _server.Core.Report(parts, limit);

        string[] entries =
        [
            .. report.Ephemerals.Concat(report.Watches).Select(session => string.Join(' ', session.Value)),
            .. report.InDoubt.Select(t => $"{t.Paths[^1]} {t.Decision}".TrimEnd()),
            .. report.UnfinishedTransactions.Select(t => $"{t.Paths[^1]} {t.Decision}".TrimEnd()),
        ];
        Assert.Equal((expected, isCut), (string.Join(" | ", entries), report.IsCut));
    }

    [Fact]
    public void Unfinished_roles_of_other_resources_are_listed_with_their_terms_and_without_paths()
    {
        var terms = TransactionLogProbe.Descriptor;
        var (id, database) = (TransactionLogProbe.Id(), TransactionLogProbe.Key().Role);
        _server.Write(new(id, TransactionRole.Coordinator, new TransactionRecord.Decided(Decision.Commit, terms, "")));
        _server.Write(new(id, database, new TransactionRecord.Announced(terms, new byte[1])));
        _server.Ensemble.Run();

        var roles = _server.Core.Report(ReplicaReportParts.UnfinishedTransactions, 9).UnfinishedTransactions;

        Assert.Equal(
            [(TransactionRole.Coordinator, terms, Decision.Commit, 0), (database, terms, null, 0)],
            roles.OrderBy(r => r.Decision is null).Select(r => (r.Key.Role, r.Terms, r.Decision, r.PathCount)));
    }

    [Fact]
    public void Sessions_are_listed_in_pages_with_a_limited_number_of_paths()
    {
        var clients = Enumerable.Range(0, 4).Select(_ => new TestClient(_server).Connect()).ToArray();
        Array.ForEach(["/a", "/b"], path => clients[1].Exists(clients[1].Create(path, flags: 1), watch: true));
        var (queries, second) = (_server.Core.Queries, clients[1].SessionId);

        var page = queries.ListSessions(Credentials.None, second, limit: 1, maxPaths: 1);
        var connected = queries.ListClients(Credentials.None, [second], maxPaths: 1).Single();

        Assert.Equal((4, true, 1), (page.Total, page.HasMore, Assert.Single(page.Sessions).Paths.Count));
        Assert.Equal(("10.0.0.1", 2, 1), (connected.Address, connected.Watches, connected.Paths.Count));
        Assert.False(queries.ListSessions(Credentials.None, second, limit: 3, maxPaths: 0).HasMore);
        foreach (var maxPaths in new[] { 0, 1 })
        {
            var scan = queries.Inspect(Credentials.None)!.ScanSessions([second], maxPaths, exactPaths: true);
            Assert.False(scan.Step());
            Assert.Equal(maxPaths == 0 ? null : 1, scan.Result.Single().Nodes?.Length);
        }
    }

    [Theory]
    [InlineData(false, false, false)]
    [InlineData(false, true, true)]
    [InlineData(true, false, true)]
    public void Reconfiguration_needs_the_permission_to_write_the_list(bool skipAcl, bool isSuper, bool expected)
    {
        var queries = new TestEnsemble(1, new ReplicaOptions { SkipAcl = skipAcl }).Leader.Core.Queries;

        Assert.Equal(expected, queries.MayReconfigure(isSuper ? Credentials.Server : Credentials.None));
    }

    [Fact]
    public void Author_of_a_transaction_is_named_when_its_own_tree_applies_it()
    {
        var caller = Credentials.OfAddress(IPAddress.Parse("10.0.0.7"));
        var operations = TransactionLogProbe.OperationsOf(caller, (OpCode.Create, Frames.Create("/a")));
        new TestClient(_server).Connect();
        _server.Prepare(1, operations);
        _server.WritePrepared(1, operations);
        _server.MustFinish(1);
        var (own, other) = (new TransactionAuthors("root"), new TransactionAuthors("shop"));

        Assert.Equal([null, null, null, "10.0.0.7"], _server.Log.Select(txn => own.Add(txn)?.Address));
        Assert.All(_server.Log, txn => Assert.Null(other.Add(txn)));
    }

    [Fact]
    public void Clients_read_the_settings_and_the_lineage_from_virtual_nodes()
    {
        var options = new ReplicaOptions { SkipAcl = true, TickTime = 700, HostSettings = "a=b=c\nnothing" };
        var server = new TestEnsemble(1, options).Leader;
        var before = new TestClient(server).Connect();
        var settings = SettingsNode.Parse(Encoding.UTF8.GetBytes(before.Get(SettingsNode.Path).Data));
        Assert.Equal(ErrorCode.NoNode, before.Get("/app/zookeeper/lineage").Error);

        server.Join(server.CreateRecord());

        string[] keys = ["skipACL", "paired", "minSessionTimeout", "a", "nothing"];
        Assert.Equal(["true", "false", "1400", "b=c", null], keys.Select(key => settings.GetValueOrDefault(key)));
        var client = new TestClient(server).Connect();
        Assert.Equal(
            ("0 0 0 7", ErrorCode.NoNode), (client.Get("/app/zookeeper/lineage").Data, client.Get("/a").Error));
    }

    [Fact]
    public void Maximum_rises_at_once_and_falls_after_a_round()
    {
        var maximum = new RollingMaximum<double?>(costOfStep: 2);
        double?[][] rounds = [[null, 1, 5], [], [3, 2, 4], [], [9, null, 1], [], []];

        var maxima = rounds.Select(items => maximum.Step(() => items, item => (item, 1)));

        Assert.Equal([1, 5, 5, 4, 9, 9, null], maxima.ToList());
    }

    [Fact]
    public void Charts_name_each_message_as_the_literature_does()
    {
        var (zxid, epoch) = (new Zxid(9), new Epoch(2));
        var delete = new Txn(zxid, TxnKind.Application, TestTransactions.Delete("/a"));
        (ZabMessage Message, string Text, bool IsRoutine)[] cases =
        [
            (new ZabMessage.FollowerInfo(epoch, false, default), "FOLLOWERINFO accepted epoch 2", false),
            (new ZabMessage.FollowerInfo(epoch, true, default), "OBSERVERINFO accepted epoch 2", false),
            (new ZabMessage.LeaderInfo(epoch), "LEADERINFO epoch 2", false),
            (new ZabMessage.AckEpoch(default, zxid, default, true, epoch), "ACKEPOCH 2, last 0x9", false),
            (new ZabMessage.SyncDiff(zxid), "DIFF up to 0x9", false),
            (new ZabMessage.SyncTruncate(zxid, default), "TRUNC to 0x9", false),
            (new ZabMessage.SyncSnapshot(zxid, default), "SNAP at 0x9", false),
            (new ZabMessage.SnapshotChunk(0, false, default), "SNAP part 1", false),
            (new ZabMessage.SnapshotChunk(1, true, default), "SNAP part 2, the last", false),
            (new ZabMessage.SnapshotChunkReceived(0), "SNAP part 1 received", false),
            (new ZabMessage.NewLeader(epoch, zxid), "NEWLEADER epoch 2", false),
            (new ZabMessage.AckNewLeader(zxid), "ACK NEWLEADER, last 0x9", false),
            (new ZabMessage.UpToDate(zxid), "UPTODATE, committed 0x9", false),
            (new ZabMessage.Proposals([delete, delete, delete], zxid),
                "PROPOSAL 0x9 delete /a, 0x9 delete /a, 0x9 delete /a", false),
            (new ZabMessage.Proposals([delete, delete, delete, delete], zxid),
                "PROPOSAL 0x9 delete /a, 0x9 delete /a, 0x9 delete /a, …", false),
            (new ZabMessage.Ack(zxid), "ACK 0x9", false),
            (new ZabMessage.Commit(zxid), "COMMIT 0x9", false),
            (new ZabMessage.Ping(zxid), "PING", true),
            (new ZabMessage.Pong(), "PONG", true),
            (new ZabMessage.HashRequest(zxid), "HashRequest", true),
            (new ZabMessage.HashReport(zxid, null), "HashReport", true),
            (new ZabMessage.ConfirmLeadership(3), "CONFIRM LEADERSHIP (round 3)", false),
            (new ZabMessage.LeadershipConfirmed(3), "LEADERSHIP CONFIRMED (round 3)", false),
            (new ZabMessage.Leaving("it stops"), "leaves: it stops", false),
            (new ZabMessage.Leaving("the connection broke"), "leaves: the connection broke", true),
            (new ZabMessage.Application(default), "replica message", false),
            (new ZabMessage.Application(new byte[] { 1 }), "forwarded request", false),
            (new ZabMessage.Application(new byte[] { 2 }), "active sessions", true),
            (new ZabMessage.Application(new byte[] { 3 }), "request to attach a session", false),
            (new ZabMessage.Application(new byte[] { 4 }), "zxid for the request", false),
            (new ZabMessage.Application(new byte[] { 5 }), "answer to the attach request", false),
        ];

        Assert.All(cases, c => Assert.Equal(
            (c.Text, c.IsRoutine),
            (ZabMessageFormatter.Format(c.Message, false, false), ZabMessageFormatter.IsRoutine(c.Message))));
        Assert.Equal("leader ACK 0x9", ZabMessageFormatter.Format(new ZabMessage.Ack(zxid), true, false));
        Assert.Equal("observer ACK 0x9", ZabMessageFormatter.Format(new ZabMessage.Ack(zxid), false, true));
        Assert.Equal(
            "INFORM 0x9 delete",
            ZabMessageFormatter.Format(new ZabMessage.Proposals([delete], zxid), true, true, false));
    }

    [Fact]
    public void Charts_name_the_operations()
    {
        OpCode[] types =
        [
            OpCode.CreateSession, OpCode.Create, OpCode.Create2, OpCode.SetData, OpCode.GetData, OpCode.Sync,
            OpCode.Error,
            OpCode.SetAcl,
        ];
        byte[][] withoutPath = [TestTransactions.CloseSession(1), TestTransactions.Make(OpCode.Multi, _ => { })];

        Assert.Equal(
            "session, create, create, set, get, sync, failed request, SetAcl",
            string.Join(", ", types.Select(ZabMessageFormatter.Name)));
        Assert.Equal(
            ["0x9 end of session", "0x9 Multi"],
            withoutPath.Select(
                payload => ZabMessageFormatter.Format(new Txn(new Zxid(9), TxnKind.Application, payload))));
    }

    [Theory]
    [InlineData("root", ReplicaReportParts.Trees, 1, "a", true)]
    [InlineData("root", ReplicaReportParts.Trees, 2, "a b", false)]
    [InlineData("root", ReplicaReportParts.Sessions, 2, "", false)]
    [InlineData("shop", ReplicaReportParts.Trees, 2, "", false)]
    internal void Only_the_root_tree_reports_trees(
        string tree, ReplicaReportParts parts, int limit, string expected, bool isCut)
    {
        var server = new TestEnsemble(1, new ReplicaOptions { Tree = tree }).Leader;
        var nodes = server.State.Tree;
        Array.ForEach(
            ["a", "b", "no name"], n => nodes.ApplyNext(TestTransactions.Create(nodes, $"/zookeeper/trees/{n}")));

        var report = server.Core.Report(parts, limit);

        Assert.Equal((expected, isCut), (string.Join(' ', report.Trees.Select(t => t.Name)), report.IsCut));
    }

    [Theory]
    [InlineData(false, false, 0)]
    [InlineData(true, false, 1)]
    [InlineData(false, true, 1)]
    public void Report_names_protected_nodes_only_on_request_or_without_ACLs(bool skipAcl, bool isRequested, int named)
    {
        var server = new TestEnsemble(1, new ReplicaOptions { SkipAcl = skipAcl }).Leader;
        var client = new TestClient(server).Connect();
        client.Ask(OpCode.Create, Frames.Create("/secret", acl: Frames.Acl(Permissions.Create, "world", "anyone")));
        client.Create("/secret/a", flags: 1);
        var parts = ReplicaReportParts.Ephemerals | (isRequested ? ReplicaReportParts.ProtectedPaths : 0);

        var report = server.Core.Report(parts | ReplicaReportParts.Digests, 9);

        Assert.Equal(named, report.Ephemerals.Single().Value.Count);
        Assert.Equal(server.State.Tree.Digest!.Log, report.Digests);
        Assert.Equal(
            skipAcl ? ErrorCode.Ok : ErrorCode.NoAuth,
            server.Core.Queries.Inspect(Credentials.None)!.Check("/secret"u8.ToArray()));
    }

    [Theory]
    [InlineData("/", "b", "", "b1 b2")]
    [InlineData("/", "b", "b1", "b2")]
    [InlineData("/zookeeper", "", "", "config quota")]
    public void Node_lists_its_children_with_a_prefix(string path, string prefix, string after, string expected)
    {
        var client = new TestClient(_server).Connect();
        Array.ForEach(["/a", "/b1", "/b2", "/c"], name => client.Create(name));
        var query = new NodeQuery(Credentials.Server, Encoding.UTF8.GetBytes(path))
        {
            Prefix = Encoding.UTF8.GetBytes(prefix), After = Encoding.UTF8.GetBytes(after),
        };

        var children = _server.Core.Queries.FindNode(query)!.Children;

        Assert.Equal(expected, string.Join(' ', children.Select(child => Encoding.UTF8.GetString(child.Name.Span))));
    }

    [Fact]
    public void Released_state_answers_no_query()
    {
        var (queries, query) = (_server.Core.Queries, new NodeQuery(Credentials.Server, "/"u8.ToArray()));

        _server.State.Release();

        Assert.Equal(
            (null, null, false),
            (queries.FindNode(query), queries.Inspect(Credentials.Server), queries.TrySortChildren(query)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Very_many_children_are_sorted_in_steps_only_for_a_caller_that_lists_them()
    {
        var (tree, queries) = (_server.State.Tree, _server.Core.Queries);
        tree.ApplyNext(TestTransactions.Create(tree, "/a", acl: Frames.Acl(Permissions.Write, "world", "anyone")));
        Enumerable.Range(0, 50_001).ToList().ForEach(i => tree.ApplyNext(TestTransactions.Create(tree, $"/a/{i}")));
        var query = new NodeQuery(Credentials.Server, "/a"u8.ToArray());
        NodeQuery[] others =
        [
            query with { MaxChildren = 0 }, query with { Credentials = Credentials.None },
            query with { Path = "/missing"u8.ToArray() },
        ];

        Assert.All(others, other => Assert.False(queries.TrySortChildren(other)));
        Assert.True(queries.FindNode(others[0]) is { Children.Count: 0, HasMore: true });
        Assert.True(queries.TrySortChildren(query));
        Assert.InRange(Enumerable.Range(0, 1_000).TakeWhile(_ => queries.TrySortChildren(query)).Count(), 1, 999);
        Assert.False(queries.FindNode(others[0] with { Path = "/a/0"u8.ToArray() })!.HasMore);
    }
}

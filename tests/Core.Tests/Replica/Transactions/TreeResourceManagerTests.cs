using GrainKeeper.Common.Jute;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

public class TreeResourceManagerTests
{
    private readonly TestEnsemble _ensemble = new(3);
    private readonly TestClient _client;

    public TreeResourceManagerTests()
    {
        _client = new TestClient(_ensemble.Follower).Connect();
        _client.Create("/a", "old");
        _client.Create("/a/x");
        _client.Create("/b");
    }

    private TestServer Leader => _ensemble.Leader;

    [Fact]
    public void Prepared_transaction_is_invisible_until_commit_and_then_applied_at_one_zxid()
    {
        var watcher = new TestClient(Leader).Connect();
        watcher.Get("/a", watch: true);
        watcher.Children("/", watch: true);
        watcher.Received.Clear();
        Leader.MustPrepare(
            1,
            (OpCode.SetData, Frames.SetData("/a", "new", 0)),
            (OpCode.Create, Frames.Create("/c", "c")),
            (OpCode.Create, Frames.Create("/c/d", "", 2)),
            (OpCode.CreateTtl, Frames.Create("/t", "", 5, ttl: 1_000)),
            (OpCode.Check, Frames.PathVersion("/b", 0)),
            (OpCode.Delete, Frames.PathVersion("/a/x")));
        Assert.Equal("old", watcher.Get("/a").Data);
        Assert.Equal(["a", "b", "zookeeper"], watcher.Children("/"));
        watcher.Received.Clear();

        Leader.MustFinish(1);
        Assert.All(_ensemble.Servers, s => Assert.Equal(0, s.Core.UnfinishedTransactionCount));
        Assert.Equal(["NodeDataChanged /a", "NodeChildrenChanged /"], watcher.TakeReceived().Where(r => r.StartsWith("Node", StringComparison.Ordinal)));
        foreach (var server in _ensemble.Servers)
        {
            var reader = new TestClient(server).Connect();
            Assert.Equal(["a", "b", "c", "t", "zookeeper"], reader.Children("/"));
            Assert.Equal(["d0000000000"], reader.Children("/c"));
            Assert.Empty(reader.Children("/a"));
            var set = reader.Exists("/a");
            Assert.Equal(("new", 1), (reader.Get("/a").Data, set.Stat.Version));
            Assert.Equal(set.Stat.Mzxid, reader.Exists("/c").Stat.Czxid);
            Assert.Equal(set.Stat.Mzxid, reader.Exists("/c/d0000000000").Stat.Czxid);
            Assert.Equal(set.Stat.Mzxid, reader.Exists("/a").Stat.Pzxid);
        }
    }

    [Fact]
    public void Aborted_transaction_changes_nothing_and_releases_its_locks()
    {
        Leader.MustPrepare(1, (OpCode.SetData, Frames.SetData("/a", "new")));
        Leader.MustFinish(1, commit: false);
        Assert.Equal("old", _client.Get("/a").Data);
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.SetData, Frames.SetData("/a", "client", 0)));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Repeated_finish_requests_succeed_and_are_applied_once(bool commit)
    {
        Leader.MustPrepare(1, (OpCode.Create, Frames.Create("/n")));
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        var logged = Leader.Log.Count + 1;
        Leader.WriteDecision(1, commit ? Decision.Commit : Decision.Abort);
        var first = Leader.Finish(1, commit);
        var second = Leader.Finish(1, commit);
        _ensemble.Run();
        Assert.Null(Leader.AnswerTo(second));
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();
        var third = Leader.Finish(1, commit);
        _ensemble.Run();
        Assert.All([first, second, third], t => Assert.Equal("Done", Leader.AnswerTo(t)));
        Assert.Equal(logged + 1, Leader.Log.Count);

        _ensemble.Elect(1);
        Assert.Equal(logged + 1, Leader.Log.Count);
        var later = Leader.Finish(1, commit);
        _ensemble.Run();
        Assert.Equal("Done", Leader.AnswerTo(later));
        Assert.All(_ensemble.Servers, s => Assert.Equal(
            [$"root:7:1 tree.root: prepared (redo 0 bytes, undo 0 bytes), {(commit ? "commit" : "abort")}"], s.Records()));
        Assert.Equal(commit, new TestClient(_ensemble[2]).Connect().Exists("/n").Error == ErrorCode.Ok);
    }

    [Fact]
    public void Commit_requires_a_logged_decision_and_a_committed_transaction_cannot_be_aborted()
    {
        Assert.Equal("Refused: root:7:1 is not prepared here", Leader.AnswerTo(Leader.Finish(1, commit: true)));
        var payload = TransactionLogProbe.Operations((OpCode.Create, Frames.Create("/n")));
        Assert.Equal("Refused: root:7:1 is not prepared here, or was not recorded within 60000 ms", Leader.AnswerTo(Leader.WritePrepared(1, payload)));
        Assert.Equal("Yes", Leader.VoteOf(Leader.Prepare(1, payload)));
        Assert.Equal("Refused: root:7:1 is not prepared here", Leader.AnswerTo(Leader.Finish(1, commit: true)));
        var other = TransactionLogProbe.Operations((OpCode.Create, Frames.Create("/other")));
        Assert.Equal("Refused: root:7:1 is not prepared here, or was not recorded within 60000 ms", Leader.AnswerTo(Leader.WritePrepared(1, other)));
        Leader.WritePrepared(1, payload);
        _ensemble.Run();
        Assert.Equal("Refused: the decision to commit root:7:1 is not in the log", Leader.AnswerTo(Leader.Finish(1, commit: true)));
        Assert.Equal("Refused: root:7:1 tree.root holds locks: finish it first", Leader.AnswerTo(Leader.Forget(TransactionLogProbe.TreeKey())));
        Assert.Equal("No (root:7:1 is already known to this tree)", Leader.VoteOf(Leader.Prepare(1, payload)));
        Leader.WriteDecision(1);
        _ensemble.Run();
        Assert.Equal("Refused: root:7:1 is committed: it cannot be aborted", Leader.AnswerTo(Leader.Finish(1, commit: false)));
        Leader.MustFinish(1);
        var forget = Leader.Forget(TransactionLogProbe.TreeKey());
        _ensemble.Run();
        Assert.Equal("Done", Leader.AnswerTo(forget));
        Assert.All(_ensemble.Servers, s => Assert.Equal(0, s.State.TransactionRecordTable.RoleCount));
    }

    [Fact]
    public void Aborted_transaction_cannot_be_committed()
    {
        Assert.Equal("Refused: root:7:1 holds no locks here: it cannot be committed", Leader.AnswerTo(Leader.WriteDecision(1)));
        Leader.MustPrepare(1, (OpCode.Create, Frames.Create("/n")));
        var undo = Leader.Finish(1, commit: false);
        _ensemble.Run();
        Assert.Equal("Done", Leader.AnswerTo(undo));
        Assert.Equal("Refused: root:7:1 holds no locks here: it cannot be committed", Leader.AnswerTo(Leader.WriteDecision(1)));
        Leader.MustFinish(1, commit: false);
    }

    public static TheoryData<string, string, bool> Conflicts => new()
    {
        { "set /a", "set /a", true },
        { "set /a", "delete /a", true },
        { "set /a", "acl /a", true },
        { "set /a", "check /a", true },
        { "set /a", "create /a/n", false },
        { "set /a", "set /a/x", false },
        { "set /a", "set /b", false },
        { "check /b", "check /b", false },
        { "check /b", "set /b", true },
        { "check /b", "delete /b", true },
        { "check /b", "create /b/n", false },
        { "create /b/n", "create /b/n", true },
        { "create /b/n", "create /b/m", false },
        { "create /b/n", "create /b/n/o", true },
        { "create /b/n", "delete /b", true },
        { "create /b/n", "acl /b", true },
        { "create /b/n", "set /b", false },
        { "create /b/n", "create* /b/n", true },
        { "create* /b/n", "create /b/n0000000000", true },
        { "create* /b/n", "create* /b/n", true },
        { "create* /b/n", "delete /b", true },
        { "create* /a/n", "delete /a/x", false },
        { "delete /a/x", "create /a/x/n", true },
        { "delete /a/x", "set /a/x", true },
        { "delete /a/x", "delete /a/x", true },
        { "delete /a/x", "acl /a", true },
        { "delete /a/x", "create /a/n", false },
        { "delete /b", "create /b/n", true },
        { "delete /b", "create* /b/n", true },
    };

    [Theory]
    [MemberData(nameof(Conflicts))]
    [InlineData("set /a/x", "remove /a", true)]
    [InlineData("set /a/x", "remove /b", false)]
    [InlineData("set /a", "remove /a/x", false)]
    [InlineData("create /a/x/n", "remove /a", true)]
    [InlineData("create /b/n", "remove /a", false)]
    [InlineData("create /b/n", "ensure /b/n", true)]
    [InlineData("create /b/n", "absent /b/n", true)]
    [InlineData("set /b", "try /b", true)]
    public void Prepared_operation_blocks_only_conflicting_client_requests(string prepared, string other, bool waits)
    {
        var (type, body) = Operation(prepared);
        Leader.MustPrepare(1, (type, body));
        var (otherType, otherBody) = Operation(other);
        var xids = new List<int>();
        if (otherType != OpCode.Check)
        {
            xids.Add(_client.Send(otherType, otherBody));
        }

        var second = new TestClient(_ensemble[1]).Connect();
        if (otherType != OpCode.SetAcl)
        {
            xids.Add(100 + second.Send(OpCode.Multi, Frames.Multi((OpCode.Check, Frames.PathVersion("/")), (otherType, otherBody))));
        }

        _ensemble.Run();
        bool IsAnswered(int xid) => xid > 100 ? second.Received.Exists(r => r.Xid == xid - 100) : _client.Received.Exists(r => r.Xid == xid);
        Assert.NotEmpty(xids);
        Assert.All(xids, xid => Assert.Equal(waits, !IsAnswered(xid)));
        Leader.MustFinish(1, commit: false);
        Assert.All(xids, xid => Assert.True(IsAnswered(xid)));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Later_transactions_do_not_overtake_one_that_waits_for_the_same_path(bool isAborted)
    {
        var (a, b) = ((OpCode.SetData, Frames.SetData("/a", "x")), (OpCode.SetData, Frames.SetData("/b", "x")));
        Leader.MustPrepare(1, a);
        var both = Leader.Prepare(2, TransactionLogProbe.Operations(a, b));
        var later = Leader.Prepare(3, TransactionLogProbe.Operations(b));
        var attempt = Leader.Prepare(4, TransactionLogProbe.Operations(b), lockWait: 0);
        Assert.Equal((null, "No (others wait for /b)"), (Leader.VoteOf(later), Leader.VoteOf(attempt)));

        Leader.MustFinish(isAborted ? 2 : 1, commit: !isAborted);
        Assert.Equal(isAborted ? ("No (aborted)", "Yes") : ("Yes", null), (Leader.VoteOf(both), Leader.VoteOf(later)));
    }

    [Fact]
    public void Transaction_that_waits_for_a_stalled_holder_does_not_block_its_other_paths()
    {
        var (a, b) = ((OpCode.SetData, Frames.SetData("/a", "x")), (OpCode.SetData, Frames.SetData("/b", "x")));
        Leader.MustPrepare(1, a);
        var both = Leader.Prepare(2, TransactionLogProbe.Operations(a, b));
        var later = Leader.Prepare(3, TransactionLogProbe.Operations(b));
        _ensemble.Advance(1_010);
        Assert.Equal((null, "Yes"), (Leader.VoteOf(both), Leader.VoteOf(later)));
    }

    [Fact]
    public void Prepared_operation_blocks_only_conflicting_transactions()
    {
        foreach (var (prepared, other, waits) in Conflicts.Select(c => ((string)c[0], (string)c[1], (bool)c[2])))
        {
            if (other.StartsWith("acl", StringComparison.Ordinal))
            {
                continue;
            }

            var ensemble = new TestEnsemble(1);
            var client = new TestClient(ensemble[1]).Connect();
            client.Create("/a");
            client.Create("/a/x");
            client.Create("/b");
            var (type, body) = Operation(prepared);
            ensemble.Leader.MustPrepare(1, (type, body));
            var vote = ensemble.Leader.Prepare(2, TransactionLogProbe.Operations(Operation(other)), lockWait: 0);
            var answer = ensemble.Leader.VoteOf(vote);
            var isLock = answer!.StartsWith("No (root:7:2 waited too long for root:7:1, which has locked /", StringComparison.Ordinal);
            Assert.True(waits == isLock, $"{prepared} against {other}: {answer}");
        }
    }

    [Fact]
    public void Write_waiting_for_a_lock_blocks_only_its_session_and_sees_the_committed_result()
    {
        foreach (var server in _ensemble.Servers)
        {
            var number = server.Id.Value;
            var path = $"/s{number}";
            var waiting = new TestClient(server).Connect();
            waiting.Create(path, "old");
            waiting.Received.Clear();
            Leader.MustPrepare(number, (OpCode.SetData, Frames.SetData(path, "new")));
            var first = waiting.Send(OpCode.SetData, Frames.SetData(path, "client", 0));
            var second = waiting.Send(OpCode.Create, Frames.Create($"/second{number}"));
            var read = waiting.Send(OpCode.GetData, Frames.PathWatch(path, false));
            var sync = waiting.Send(OpCode.Sync, Frames.Path("/"));
            var other = new TestClient(server).Connect();
            other.Create($"/other{number}");
            Assert.Empty(waiting.TakeReceived());
            Assert.Equal(ErrorCode.NoNode, other.Exists($"/second{number}").Error);

            Leader.MustFinish(number);
            Assert.Equal([$"{first}:BadVersion", $"{second}:Ok", $"{read}:Ok", $"{sync}:Ok"], waiting.TakeReceived());
            Assert.Equal("new", other.Get(path).Data);
        }
    }

    [Fact]
    public void Write_sent_after_its_session_has_moved_is_not_executed_when_the_session_returns()
    {
        Leader.MustPrepare(1, (OpCode.SetData, Frames.SetData("/a", "new")));
        var old = new TestClient(Leader).Connect();
        var moved = new TestClient(_ensemble.Follower).Connect(session: old.SessionId, password: old.Password);
        moved.Send(OpCode.SetData, Frames.SetData("/a", "waits"));
        _ensemble.Run();
        old.Send(OpCode.SetData, Frames.SetData("/b", "late"));
        _ensemble.Run();
        var back = new TestClient(Leader).Connect(session: old.SessionId, password: old.Password);
        Leader.MustFinish(1);
        Assert.Equal(("new", ""), (back.Get("/a").Data, back.Get("/b").Data));
    }

    [Fact]
    public void Replies_to_requests_that_waited_for_locks_reach_their_own_clients()
    {
        Leader.MustPrepare(1, (OpCode.SetData, Frames.SetData("/a", "new")));
        Leader.MustPrepare(2, (OpCode.SetData, Frames.SetData("/b", "new")));
        var clients = Enumerable.Range(0, 9).Select(i => new TestClient(_ensemble.Servers[i % 3]).Connect(timeout: 40_000)).ToArray();
        var expected = clients.Select(_ => new List<string>()).ToArray();
        for (var round = 0; round < 4; round++)
        {
            for (var i = 0; i < clients.Length; i++)
            {
                var path = ((i + round) % 3) switch { 0 => "/a", 1 => "/b", _ => $"/free{i}-{round}" };
                var type = path.StartsWith("/free", StringComparison.Ordinal) ? OpCode.Create : OpCode.SetData;
                expected[i].Add($"{clients[i].Send(type, type == OpCode.Create ? Frames.Create(path) : Frames.SetData(path, "x"))}:Ok");
            }
        }

        _ensemble.Run();
        Leader.MustFinish(2);
        Leader.MustFinish(1, commit: false);
        for (var i = 0; i < clients.Length; i++)
        {
            Assert.Equal(expected[i], clients[i].TakeReceived());
        }
    }

    [Fact]
    public void Request_that_waits_too_long_for_a_lock_fails_and_changes_nothing()
    {
        var patient = new TestClient(_ensemble[1]).Connect(timeout: 40_000);
        Leader.MustPrepare(1, (OpCode.SetData, Frames.SetData("/a", "new")));
        _client.Received.Clear();
        var single = _client.Send(OpCode.SetData, Frames.SetData("/a", "client"));
        var behind = _client.Send(OpCode.Create, Frames.Create("/behind"));
        var multi = patient.Send(OpCode.Multi, Frames.Multi(
            (OpCode.Create, Frames.Create("/m")), (OpCode.SetData, Frames.SetData("/a", "m")), (OpCode.Delete, Frames.PathVersion("/b"))));
        _ensemble.Run();
        void Ping() => new[] { _client, patient }.ToList().ForEach(c => c.SendRaw(Frames.Request(ReservedXid.Ping, OpCode.Ping, [])));
        _ensemble.Advance(1_332, Ping);
        Assert.Empty(_client.Received);
        _ensemble.Advance(10, Ping);
        Assert.Equal([$"{single}:OperationTimeout", $"{behind}:Ok"], _client.Received.Where(r => r.Xid > 0).Select(r => r.ToString()));

        _ensemble.Advance(3_600, Ping);
        Assert.DoesNotContain(patient.Received, r => r.Xid == multi);
        _ensemble.Advance(100, Ping);
        Assert.Equal(["Error 0", "Error -7", "Error -2"], Assert.Single(patient.Received, r => r.Xid == multi).Results);
        Assert.Equal("old", patient.Get("/a").Data);
        Leader.MustFinish(1);
        Assert.Equal("new", patient.Get("/a").Data);
        Assert.Equal(["a", "b", "behind", "zookeeper"], patient.Children("/"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void New_leader_restores_locks_before_it_accepts_writes(bool restarts)
    {
        Leader.MustPrepare(1, (OpCode.SetData, Frames.SetData("/a", "new")), (OpCode.Create, Frames.Create("/n")));
        var old = Leader;
        if (restarts)
        {
            foreach (var server in _ensemble.Servers)
            {
                _ensemble.Kill(server);
            }

            _ensemble.Servers.ForEach(s => s.Restart());
        }
        else
        {
            _ensemble.Kill(old);
        }

        _ensemble.Elect(1);
        var client = new TestClient(_ensemble[2]).Connect();
        Assert.Equal("old", client.Get("/a").Data);
        client.Received.Clear();
        var xid = client.Send(OpCode.SetData, Frames.SetData("/a", "client", 0));
        _ensemble.Run();
        Assert.Empty(client.Received);
        Assert.Equal(
            "No (root:7:2 waited too long for root:7:1, which has locked /n)",
            Leader.VoteOf(Leader.Prepare(2, TransactionLogProbe.Operations((OpCode.Create, Frames.Create("/n"))), lockWait: 0)));
        var doubt = Assert.Single(Leader.Core.Report(ReplicaReportParts.InDoubt, 10).InDoubt);
        Assert.Equal((TransactionLogProbe.Id(), (Decision?)null), (doubt.Id, doubt.Decision));
        Assert.Equal(["/", "/a", "/n"], doubt.Paths);

        Leader.MustFinish(1);
        Assert.Equal([$"{xid}:BadVersion"], client.TakeReceived());
        Assert.Empty(Leader.Core.Report(ReplicaReportParts.InDoubt, 10).InDoubt);
    }

    [Fact]
    public void Lock_without_a_logged_record_is_released_at_leader_change_or_after_one_minute()
    {
        var payload = TransactionLogProbe.Operations((OpCode.SetData, Frames.SetData("/a", "new")));
        Assert.Equal("Yes", Leader.VoteOf(Leader.Prepare(1, payload)));
        _ensemble.Advance(59_000);
        Assert.StartsWith("No (root:7:2 waited", Leader.VoteOf(Leader.Prepare(2, payload, lockWait: 0)), StringComparison.Ordinal);
        _ensemble.Advance(2_000);
        Assert.StartsWith("Refused: root:7:1 is not prepared here", Leader.AnswerTo(Leader.WritePrepared(1, payload)), StringComparison.Ordinal);
        Assert.Equal("Yes", Leader.VoteOf(Leader.Prepare(2, payload)));
        _ensemble.Kill(Leader);
        _ensemble.Elect(2);
        Assert.Equal("Yes", Leader.VoteOf(Leader.Prepare(3, payload)));
        Assert.Equal("Done", Leader.AnswerTo(Leader.Finish(3, commit: false)));
        Assert.Equal("Yes", Leader.VoteOf(Leader.Prepare(4, payload)));
    }

    [Fact]
    public void Prepare_that_waits_for_a_lock_is_refused_when_the_leadership_ends()
    {
        var leader = Leader;
        leader.MustPrepare(1, Operation("set /a"));
        var waiting = leader.Prepare(2, TransactionLogProbe.Operations(Operation("set /a")));

        _ensemble.Servers[..2].ForEach(follower => _ensemble.Cut(leader, follower));

        Assert.Equal("Refused: this server no longer leads the tree: ask the new leader", leader.AnswerTo(waiting));
    }

    [Fact]
    public void Prepare_waits_for_a_lock_and_votes_No_with_the_holders_id_after_a_timeout()
    {
        Leader.MustPrepare(1, (OpCode.SetData, Frames.SetData("/a", "1")));
        Leader.MustPrepare(2, (OpCode.SetData, Frames.SetData("/b", "2")));
        var slow = Leader.Prepare(3, TransactionLogProbe.Operations((OpCode.SetData, Frames.SetData("/a", "3", 1))), lockWait: 4_000);
        var never = Leader.Prepare(4, TransactionLogProbe.Operations((OpCode.SetData, Frames.SetData("/b", "4"))), lockWait: 2_000);
        var givenUp = Leader.Prepare(5, TransactionLogProbe.Operations((OpCode.SetData, Frames.SetData("/b", "5"))), lockWait: 2_000);
        _ensemble.Advance(1_900);
        Assert.All([slow, never, givenUp], t => Assert.Null(Leader.VoteOf(t)));
        Leader.Finish(5, commit: false);
        Assert.Equal("No (aborted)", Leader.VoteOf(givenUp));
        _ensemble.Advance(200);
        Assert.Equal("No (root:7:4 waited too long for root:7:2, which has locked /b)", Leader.VoteOf(never));
        Leader.MustFinish(1);
        Assert.Equal("Yes", Leader.VoteOf(slow));
    }

    [Theory]
    [InlineData("set /missing", "No (operation 2 on /missing: NoNode)")]
    [InlineData("create /a", "No (operation 2 on /a: NodeExists)")]
    [InlineData("delete /a", "No (operation 2 on /a: NotEmpty)")]
    [InlineData("create /secret/n", "No (operation 2 on /secret/n: NoAuth)")]
    [InlineData("create /ephemeral", "No (operation 2 on /ephemeral: EphemeralOnLocalSession)")]
    [InlineData("set /zookeeper/config", "No (operation 2 uses /zookeeper/config, which is reserved for the servers)")]
    [InlineData("delete /zookeeper", "No (operation 2 uses /zookeeper, which is reserved for the servers)")]
    public void Prepare_that_fails_votes_No_with_the_operation_and_error_and_holds_no_locks(string operation, string vote)
    {
        _client.Ask(OpCode.Create, Frames.Create("/secret", acl: new AclList([new AclEntry(Permissions.Read, "world", "anyone")])));
        var payload = TransactionLogProbe.Operations((OpCode.SetData, Frames.SetData("/b", "new")), Operation(operation));
        Assert.Equal(vote, Leader.VoteOf(Leader.Prepare(1, payload)));
        Assert.Equal(ErrorCode.Ok, _client.Error(OpCode.SetData, Frames.SetData("/b", "client", 0)));
    }

    [Fact]
    public void Prepare_with_a_malformed_payload_votes_No()
    {
        var payload = TransactionLogProbe.Operations((OpCode.SetData, Frames.SetData("/b", "new")));
        for (var cut = 0; cut < payload.Length; cut++)
        {
            Assert.StartsWith("No (", Leader.VoteOf(Leader.Prepare(1, payload[..cut])), StringComparison.Ordinal);
        }

        Assert.StartsWith("No (", Leader.VoteOf(Leader.Prepare(1, [9, .. payload[1..]])), StringComparison.Ordinal);
        Assert.StartsWith("No (", Leader.VoteOf(Leader.Prepare(1, TransactionLogProbe.Operations((OpCode.SetAcl, Frames.PathVersion("/b"))))), StringComparison.Ordinal);
        Assert.StartsWith("No (", Leader.VoteOf(Leader.Prepare(1, TransactionLogProbe.Operations((OpCode.TryRemove, Frames.PathVersion("/b"))))), StringComparison.Ordinal);
        Assert.Equal("ReadOnly", Leader.VoteOf(Leader.Prepare(1, TransactionLogProbe.Operations())));
    }

    [Fact]
    public void Participant_without_operations_completes_all_phases()
    {
        var nothing = TransactionLogProbe.Operations();
        var record = Leader.WritePrepared(1, nothing);
        Leader.WritePrepared(2, nothing);
        _ensemble.Run();
        Assert.Equal("Done", Leader.AnswerTo(record));
        Leader.MustFinish(1);
        Leader.MustFinish(2, commit: false);
        Assert.Empty(Leader.Core.Report(ReplicaReportParts.InDoubt, 10).InDoubt);
        Assert.Equal("Refused: root:7:3 is not prepared here, or was not recorded within 60000 ms", Leader.AnswerTo(Leader.WritePrepared(3, new byte[] { 9 })));
    }

    [Fact]
    public void Transaction_has_the_permissions_of_its_identities_at_prepare_time()
    {
        var caller = Credentials.None.With(new Identity("digest", "bob:x"));
        var acl = new AclList([new AclEntry(Permissions.All, "digest", "bob:x")]);
        _client.Ask(OpCode.Create, Frames.Create("/bobs", acl: acl));
        var auth = Frames.Acl(Permissions.All, "auth", "");
        Assert.Equal("No (operation 1 on /bobs/n: NoAuth)", Leader.VoteOf(Leader.Prepare(1, TransactionLogProbe.Operations((OpCode.Create, Frames.Create("/bobs/n", acl: acl))))));
        var payload = TransactionLogProbe.OperationsOf(caller, (OpCode.Create, Frames.Create("/bobs/n", acl: auth)));
        Assert.Equal("Yes", Leader.VoteOf(Leader.Prepare(2, payload)));
        Leader.WritePrepared(2, payload);
        _ensemble.Run();
        Leader.MustFinish(2);
        Assert.True(Leader.State.Tree.TryFind("/bobs/n"u8, out var node));
        Assert.Equal(acl, node.Acl);
    }

    [Theory]
    [InlineData(true, "writes in this tree are paused, and 1024 others already wait")]
    [InlineData(false, "found 1024 others waiting")]
    public void Number_of_waiting_transactions_is_limited(bool isPaused, string refusal)
    {
        var server = new TestEnsemble(1).Leader;
        var operations = TransactionLogProbe.Operations((OpCode.Create, Frames.Create("/a")));
        server.Prepare(1, operations);
        server.Step(isPaused ? new ReplicaInput.PauseWrites(1) : new ReplicaInput.Tick());

        var tickets = Enumerable.Range(2, 1_025).Select(number => server.Prepare(number, operations)).ToList();

        Assert.Null(server.VoteOf(tickets[^2]));
        Expect.Refusal(refusal, server.VoteOf(tickets[^1]));
        Expect.Refusal("is already known to this tree", server.VoteOf(server.Prepare(2, operations)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Tree_refuses_further_transactions_while_10_000_hold_locks()
    {
        var tickets = Enumerable.Range(1, 10_001)
            .Select(n => Leader.Prepare(n, TransactionLogProbe.Operations(Operation("check /b")))).ToList();

        Assert.Equal("Yes", Leader.VoteOf(tickets[^2]));
        Expect.Refusal("10000 transactions hold locks", Leader.VoteOf(tickets[^1]));
    }

    [Fact]
    public void Vote_is_recorded_only_once()
    {
        Leader.MustPrepare(1, Operation("set /a"));

        var again = Leader.WritePrepared(1, TransactionLogProbe.Operations(Operation("set /a")));
        _ensemble.Run();

        Expect.Refusal("is not prepared here", Leader.AnswerTo(again));
    }

    [Fact]
    public void Locks_of_a_recorded_vote_outlast_the_limit_for_unrecorded_ones()
    {
        Leader.MustPrepare(1, Operation("set /a"));

        _ensemble.Advance(61_000);

        Leader.MustFinish(1);
        Assert.Equal("t", new TestClient(Leader).Connect().Get("/a").Data);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Transaction_is_not_prepared_a_second_time(bool isCommitted)
    {
        Leader.Prepare(1, TransactionLogProbe.Operations(Operation("set /a")));
        if (isCommitted)
        {
            Leader.WritePrepared(1, TransactionLogProbe.Operations(Operation("set /a")));
            Leader.MustFinish(1);
        }

        var again = Leader.Prepare(1, TransactionLogProbe.Operations(Operation("set /b")));

        Expect.Refusal("is already known to this tree", Leader.VoteOf(again));
    }

    [Fact]
    public void Commit_needs_the_record_of_the_operations_that_were_prepared()
    {
        Leader.Prepare(1, TransactionLogProbe.Operations(Operation("set /a")));
        var empty = Leader.WritePrepared(1, TransactionLogProbe.Operations());
        Leader.MustFinish(1, commit: false);

        var commit = Leader.Finish(1, commit: true);
        _ensemble.Run();

        Assert.All([empty, commit], ticket => Expect.Refusal("is not prepared here", Leader.AnswerTo(ticket)));
    }

    private static (OpCode Type, byte[] Body) Operation(string text)
    {
        var parts = text.Split(' ');
        return parts[0] switch
        {
            "set" => (OpCode.SetData, Frames.SetData(parts[1], "t")),
            "create" => (OpCode.Create, Frames.Create(parts[1], flags: parts[1] == "/ephemeral" ? 1 : 0)),
            "create*" => (OpCode.Create, Frames.Create(parts[1], flags: 2)),
            "delete" => (OpCode.Delete, Frames.PathVersion(parts[1])),
            "check" => (OpCode.Check, Frames.PathVersion(parts[1])),
            "remove" => (OpCode.RemoveRecursive, Frames.PathLimit(parts[1], 100)),
            "ensure" => (OpCode.CreateIfNotExists, Frames.Create(parts[1])),
            "absent" => (OpCode.CheckNotExists, Frames.PathVersion(parts[1])),
            "try" => (OpCode.TryRemove, Frames.PathVersion(parts[1])),
            "acl" => (OpCode.SetAcl, Frames.SetAcl(parts[1], AclList.Open)),
            _ => throw new ArgumentException(text, nameof(text)),
        };
    }
}

using System.Buffers;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica.Transactions;

public class TransactionRecordTests
{
    private readonly TestEnsemble _ensemble = new(3);

    private TestServer Leader => _ensemble.Leader;

    [Fact]
    public void Transaction_records_are_acknowledged_after_commit_and_replicated_in_order()
    {
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        var first = Leader.Write(TransactionLogProbe.Entry(1, "first"));
        var other = Leader.Write(TransactionLogProbe.Entry(2, "other"));
        var second = Leader.Write(TransactionLogProbe.Entry(1, "second"));
        _ensemble.Run();
        Assert.All([first, other, second], t => Assert.Null(Leader.AnswerTo(t)));
        Assert.All(_ensemble.Servers, s => Assert.Empty(s.Records()));

        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();
        Assert.All([first, other, second], t => Assert.Equal("Done", Leader.AnswerTo(t)));
        Assert.All(_ensemble.Servers, s => Assert.Equal(["root:7:1 pg.a: abort (first), abort (second)", "root:7:2 pg.a: abort (other)"], s.Records()));

        var forget = Leader.Forget(TransactionLogProbe.Key(1));
        _ensemble.Run();
        Assert.Equal("Done", Leader.AnswerTo(forget));
        Assert.All(_ensemble.Servers, s => Assert.Equal(["root:7:2 pg.a: abort (other)"], s.Records()));
        Leader.Forget(TransactionLogProbe.Key(2));
        _ensemble.Run();
        Assert.All(_ensemble.Servers, s => Assert.Equal((0, 0L), (s.State.TransactionRecordTable.RoleCount, s.State.TransactionRecordTable.Bytes)));
    }

    [Fact]
    public void Settled_role_ages_on_every_server_from_its_last_record_while_the_tree_has_a_leader()
    {
        static long AgeOf(TestServer server, int number) =>
            server.Core.StoredTransactionRecords.AgeOf(TransactionLogProbe.Key(number));
        Leader.Write(TransactionLogProbe.Entry(1));
        Leader.Write(TransactionLogProbe.Entry(2));
        _ensemble.Run();
        _ensemble.Advance(20_000);
        Leader.Write(TransactionLogProbe.Entry(2));
        _ensemble.Run();
        _ensemble.Advance(10_000);

        Assert.All(_ensemble.Servers, server => Assert.InRange(AgeOf(server, 1), 27_000, 30_000));
        Assert.All(_ensemble.Servers, server => Assert.InRange(AgeOf(server, 2), 7_000, 10_000));

        var survivor = _ensemble.Follower;
        _ensemble.Servers.FindAll(server => server != survivor).ForEach(_ensemble.Kill);
        _ensemble.Advance(120_000);
        Assert.InRange(AgeOf(survivor, 1), 27_000, 45_000);
    }

    [Fact]
    public void Restarted_server_takes_ages_from_its_snapshot_and_log_and_never_counts_time_twice()
    {
        Leader.Write(TransactionLogProbe.Entry(1));
        _ensemble.Run();
        _ensemble.Advance(30_000);
        _ensemble.Servers.ForEach(server => server.SaveSnapshot());
        for (var mark = 1; mark <= 6; mark++)
        {
            _ensemble.Advance(AgeMark.MaxOfLog);
            Leader.Write(TransactionLogProbe.Entry(1 + mark));
            Leader.Forget(AgeMark.Of(AgeMark.MaxOfLog));
            _ensemble.Run();
        }

        AssertAges((1, 58_000, 60_000), (2, 23_000, 25_000), (7, 0, 0));
        _ensemble.Servers.ForEach(_ensemble.Kill);
        _ensemble.Servers.ForEach(server => server.Restart());
        _ensemble.Elect(3);
        AssertAges((1, 50_000, 60_000), (2, 23_000, 25_000), (7, 0, 0));

        void AssertAges(params (int Role, long Least, long Most)[] ages) => Assert.All(ages, age => Assert.All(
            _ensemble.Servers.Select(s => s.Core.StoredTransactionRecords.AgeOf(TransactionLogProbe.Key(age.Role))),
            found => Assert.InRange(found, age.Least, age.Most)));
    }

    [Fact]
    public void Every_server_knows_the_newest_forgotten_coordinator_that_had_records()
    {
        foreach (var number in new[] { 2, 1 })
        {
            var id = TransactionLogProbe.Id(number);
            Leader.Write(new KeyedTransactionRecord(id, TransactionRole.Coordinator, new TransactionRecord.End()));
            Leader.Forget(new(id, TransactionRole.Coordinator));
        }

        Leader.Write(TransactionLogProbe.Entry(3));
        Leader.Forget(TransactionLogProbe.Key(3));
        Leader.Forget(new(TransactionLogProbe.Id(4), TransactionRole.Coordinator));
        _ensemble.Run();

        Assert.All(_ensemble.Servers, server =>
            Assert.Equal(TransactionLogProbe.Id(2), server.Core.StoredTransactionRecords.LastForgotten));
    }

    [Fact]
    public void Size_in_a_snapshot_includes_the_packed_roles_until_they_are_forgotten()
    {
        const int Roles = 200;
        for (var number = 1; number <= Roles; number++)
        {
            Leader.Write(TransactionLogProbe.Entry(number, new string('x', 100)));
        }

        _ensemble.Run();
        var (table, snapshot) = (Leader.State.TransactionRecordTable, new ArrayBufferWriter<byte>());
        new TransactionRecordSerializer(table.Snapshot()).WriteNext(snapshot, int.MaxValue);
        Assert.Equal((0, Roles), (table.Unsettled.Count, table.Size.Roles));
        Assert.InRange(table.Size.SnapshotBytes, snapshot.WrittenCount, snapshot.WrittenCount * 11 / 10);
        Assert.Equal(table.Size.SnapshotBytes, table.Copy().Size.SnapshotBytes);

        for (var number = 1; number <= Roles; number++)
        {
            Leader.Forget(TransactionLogProbe.Key(number));
        }

        _ensemble.Run();
        Assert.Equal(0, table.Size.SnapshotBytes);
    }

    [Theory]
    [InlineData(false, 0)]
    [InlineData(true, 3)]
    public void Completed_commit_drops_the_data_of_a_grain_but_not_what_identifies_it_in_a_database(
        bool isDatabase, int kept)
    {
        var (key, terms) = (TransactionLogProbe.Key(), TransactionLogProbe.Descriptor);
        var commit = new TransactionRecord.Decided(Decision.Commit, null, "");
        TransactionRecord[] records =
        [
            new TransactionRecord.Announced(terms, new byte[1]),
            new TransactionRecord.Prepared(terms, new byte[3], default), commit with { Descriptor = terms }, commit,
        ];

        Array.ForEach(records[(isDatabase ? 0 : 1)..], record => Leader.Write(new(key.Id, key.Role, record)));
        _ensemble.Run();

        var stored = Leader.State.TransactionRecordTable.Find(key)!.Records();
        Assert.Equal(kept, stored.OfType<TransactionRecord.Prepared>().Single().Redo.Length);
    }

    [Fact]
    public void Transaction_is_unfinished_while_undecided_or_while_its_decision_must_still_be_sent()
    {
        var terms = new TransactionDescriptor(CommitProtocol.TwoPhase, [new ParticipantId("pg.a")], 0);
        var (participant, coordinator) = (TransactionLogProbe.Key().Role, TransactionRole.Coordinator);
        void Write(long number, TransactionRole owner, TransactionRecord record, int open)
        {
            Leader.Write(new KeyedTransactionRecord(TransactionLogProbe.Id(number), owner, record));
            _ensemble.Run();
            Assert.All(_ensemble.Servers, s => Assert.Equal(open, s.Core.UnfinishedTransactionCount));
        }

        Write(1, participant, new TransactionRecord.Announced(terms, new byte[] { 1 }), 1);
        Write(1, participant, new TransactionRecord.Prepared(terms, default, default), 1);
        Write(2, participant, new TransactionRecord.Prepared(terms, default, default), 2);
        Write(2, participant, new TransactionRecord.PreCommitted(), 2);
        Write(3, participant, new TransactionRecord.Decided(Decision.Abort, terms, "no"), 2);
        Write(4, coordinator, new TransactionRecord.Decided(Decision.Commit, terms, ""), 3);
        Write(5, coordinator, new TransactionRecord.Decided(Decision.Commit, null, ""), 3);
        Assert.All(_ensemble.Servers, s =>
        {
            var copy = new TransactionRecordTable();
            var slices = new TransactionRecordSerializer(s.State.TransactionRecordTable.ToArray());
            while (!slices.IsDone)
            {
                var slice = new ArrayBufferWriter<byte>();
                slices.WriteNext(slice, 50);
                TransactionRecordSerializer.Read(slice.WrittenSpan, copy);
            }

            Assert.Equal((3, s.State.TransactionRecordTable.RoleCount), (copy.UnfinishedCount, copy.RoleCount));
        });
        Write(4, coordinator, new TransactionRecord.End(), 2);
        Write(2, participant, new TransactionRecord.Decided(Decision.Commit, null, "") { ByHand = true }, 1);
        Leader.Forget(TransactionLogProbe.Key(1));
        _ensemble.Run();
        Assert.All(_ensemble.Servers, s => Assert.Equal(0, s.Core.UnfinishedTransactionCount));
    }

    [Theory]
    [InlineData("postgres.a", Decision.Commit, false, true)]
    [InlineData("account.7", Decision.Commit, true, true)]
    [InlineData("account.7", Decision.Abort, false, false)]
    [InlineData("tree.other", Decision.Commit, false, false)]
    public void Log_tree_is_needed_until_a_grain_or_database_has_applied_its_commit(string name, Decision decision, bool byHand, bool isNeeded)
    {
        var terms = new TransactionDescriptor(CommitProtocol.TwoPhase, [new ParticipantId(name)], 0);
        var role = TransactionRole.Of(terms.Participants[0]);
        void Write(long number, TransactionRecord record, bool expected)
        {
            Leader.Write(new KeyedTransactionRecord(TransactionLogProbe.Id(number), role, record));
            _ensemble.Run();
            Assert.All(_ensemble.Servers, s => Assert.Equal(expected, s.Core.IsNeededByTransactions));
        }

        Write(1, new TransactionRecord.Decided(decision, terms, "") { ByHand = byHand }, isNeeded);
        Write(1, new TransactionRecord.End(), isNeeded);
        Write(1, new TransactionRecord.Decided(decision, null, ""), false);

        Write(2, new TransactionRecord.Decided(decision, terms, ""), isNeeded);
        Leader.Forget(new TransactionRoleKey(TransactionLogProbe.Id(2), role));
        _ensemble.Run();
        Assert.All(_ensemble.Servers, s => Assert.False(s.Core.IsNeededByTransactions));
    }

    [Fact]
    public void Transaction_records_are_visible_to_clients_only_as_a_higher_zxid()
    {
        var client = new TestClient(_ensemble.Follower).Connect();
        client.Create("/a");
        var before = client.Exists("/a");
        Leader.Write(TransactionLogProbe.Entry());
        _ensemble.Run();

        var after = client.Exists("/a");
        Assert.Equal(before.Stat, after.Stat);
        Assert.Equal(before.Zxid + 1, after.Zxid);
        Assert.Equal(["a", "zookeeper"], client.Children("/"));
    }

    [Fact]
    public void Only_the_established_leader_accepts_record_requests_of_its_own_epoch()
    {
        var follower = _ensemble.Follower.Write(TransactionLogProbe.Entry());
        Assert.Equal($"Refused: server {_ensemble.Follower.Id} does not lead the tree, server 3 does", _ensemble.Follower.AnswerTo(follower));

        var earlier = Leader.Ask((t, _) => new TransactionLogRequest.Write(new Epoch(7), t, TransactionLogProbe.Entry()));
        Assert.Equal("Refused: the request is of epoch 7, this server leads in epoch 1", Leader.AnswerTo(earlier));

        var alone = new TestEnsemble(3, elect: false)[1];
        Assert.Equal("Refused: server 1 knows no leader of the tree: try again later", alone.AnswerTo(alone.Write(TransactionLogProbe.Entry())));
        _ensemble.Run();
        Assert.All(_ensemble.Servers, s => Assert.Empty(s.Records()));
    }

    [Fact]
    public void New_leader_reports_all_records_and_the_old_one_fails_its_pending_requests()
    {
        Leader.Write(TransactionLogProbe.Entry(1, "kept"));
        _ensemble.Run();
        var old = Leader;
        old.ConfirmsWrites = false;
        _ensemble.Hold(old, _ensemble[1]);
        _ensemble.Hold(old, _ensemble[2]);
        var lost = old.Write(TransactionLogProbe.Entry(2, "lost"));
        var read = old.Read(TransactionLogProbe.Key(1), barrier: true);
        var unfenced = old.Read(TransactionLogProbe.Key(2), barrier: false);
        _ensemble.Run();
        Assert.Null(old.AnswerTo(lost));

        foreach (var other in _ensemble.Servers.Where(s => s != old))
        {
            _ensemble.Cut(old, other);
        }

        old.ConfirmsWrites = true;
        _ensemble.Run();
        const string over = "this server no longer leads the tree: ask the new leader";
        Assert.Equal($"Unknown: {over}", old.AnswerTo(lost));
        Assert.Equal($"Refused: {over}", old.AnswerTo(read));
        Assert.Equal($"Refused: {over}", old.AnswerTo(unfenced));
        Assert.Equal(new Epoch(1), Assert.IsType<TransactionLogEvent.LeadershipEnded>(old.TransactionLogEvents[^1]).Epoch);

        _ensemble[1].Step(new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(2))));
        _ensemble[2].Step(new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(2))));
        _ensemble.Run();
        var leadershipStarted = Assert.IsType<TransactionLogEvent.LeadershipStarted>(_ensemble[2].TransactionLogEvents.Single());
        Assert.Equal(new Epoch(2), leadershipStarted.Epoch);
        Assert.Equal(["root:7:1 pg.a: abort (kept)"], TransactionLogProbe.Describe(leadershipStarted.Records));

        // The missing record never reappears, not even on the server that has it on its disk.
        Assert.Contains(old.Log, t => t.Zxid.Epoch == new Epoch(1) && t.Payload.Span.IndexOf("lost"u8) >= 0);
        _ensemble.Servers.ForEach(s => _ensemble.Heal(old, s));
        old.Step(new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(2))));
        _ensemble.Run();
        Assert.All(_ensemble.Servers, s => Assert.Equal(["root:7:1 pg.a: abort (kept)"], s.Records()));
    }

    [Fact]
    public void New_leader_finds_an_unacknowledged_record_that_a_quorum_has_stored()
    {
        var old = Leader;
        _ensemble.Hold(_ensemble[1], old);
        _ensemble.Hold(_ensemble[2], old);
        var unknown = old.Write(TransactionLogProbe.Entry(1, "kept"));
        _ensemble.Run();
        Assert.Null(old.AnswerTo(unknown));
        _ensemble.Kill(old);
        _ensemble.Elect(1);

        Assert.Equal(["root:7:1 pg.a: abort (kept)"], TransactionLogProbe.Describe(Assert.IsType<TransactionLogEvent.LeadershipStarted>(_ensemble[1].TransactionLogEvents.Single()).Records));
    }

    [Fact]
    public void Record_read_waits_for_earlier_writes_but_not_for_later_ones()
    {
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        Leader.Write(TransactionLogProbe.Entry(1, "before"));
        var read = Leader.Read(TransactionLogProbe.Key(1), barrier: false);
        Leader.Write(TransactionLogProbe.Entry(1, "behind"));
        Assert.Null(Leader.AnswerTo(read));
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();
        Assert.Equal("root:7:1 pg.a: abort (before)", Leader.AnswerTo(read));

        var idle = Leader.Read(TransactionLogProbe.Key(1), barrier: false);
        Assert.Equal("root:7:1 pg.a: abort (before), abort (behind)", Leader.AnswerTo(idle));
        Assert.Equal("nothing", Leader.AnswerTo(Leader.Read(TransactionLogProbe.Key(5), barrier: false)));
    }

    [Fact]
    public void Record_read_with_barrier_waits_for_a_new_commit_by_a_quorum()
    {
        Leader.Write(TransactionLogProbe.Entry(1));
        _ensemble.Run();
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        var logged = Leader.Log.Count;
        var first = Leader.Read(TransactionLogProbe.Key(1), barrier: true);
        Assert.Null(Leader.AnswerTo(first));
        Assert.Equal(logged + 1, Leader.Log.Count);
        _ensemble.Run();
        Assert.Null(Leader.AnswerTo(first));
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();
        Assert.Equal("root:7:1 pg.a: abort (r)", Leader.AnswerTo(first));
    }

    [Fact]
    public void Transaction_records_are_proposed_before_waiting_client_requests()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { Zab = new ZabOptions { MaxOutstanding = 2 } });
        var client = new TestClient(ensemble[1]).Connect();
        ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        for (var i = 0; i < 6; i++)
        {
            client.Send(OpCode.Create, Frames.Create($"/n{i}"));
        }

        ensemble.Run();
        ensemble.Advance(10);
        var ticket = ensemble.Leader.Write(TransactionLogProbe.Entry());
        Assert.Equal(2, ensemble.Leader.Core.Status.Proposals);
        ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        ensemble.Run();
        Assert.Equal("Done", ensemble.Leader.AnswerTo(ticket));
        var types = ensemble.Leader.Log.Select(t => new Core.Tree.TxnReader(Membership.ChangeOf(t)).Header.Type).ToList();
        Assert.Equal(2, types.Take(types.IndexOf(OpCode.CommitRecord)).Count(t => t == OpCode.Create));
        Assert.Equal(6, types.Count(t => t == OpCode.Create));
    }

    [Fact]
    public void Record_limits_reject_new_transactions_but_let_started_ones_finish()
    {
        var ensemble = new TestEnsemble(3, new ReplicaOptions { MaxCommits = 2, MaxCommitBytes = 65_536 });
        var leader = ensemble.Leader;
        leader.Write(TransactionLogProbe.Entry(1));
        leader.Write(TransactionLogProbe.Entry(2));
        ensemble.Run();
        Assert.Equal(
            "Refused: the tree holds records of 2 parties, at most 2: wait until older transactions are forgotten, or raise transactions.maxRecords on all servers",
            leader.AnswerTo(leader.Write(TransactionLogProbe.Entry(3))));
        Assert.Equal(
            "No (the tree holds records of 2 parties, at most 2: wait until older transactions are forgotten, or raise transactions.maxRecords on all servers)",
            leader.VoteOf(leader.Prepare(3, TransactionLogProbe.Operations((OpCode.Create, Frames.Create("/n"))))));

        leader.Forget(TransactionLogProbe.Key(2));
        var big = new KeyedTransactionRecord(TransactionLogProbe.Id(1), TransactionLogProbe.Key().Role, Prepared(60_000));
        var known = leader.Write(big);
        ensemble.Run();
        Assert.Equal("Done", leader.AnswerTo(known));
        var newcomer = leader.AnswerTo(leader.Write(new KeyedTransactionRecord(TransactionLogProbe.Id(3), TransactionLogProbe.Key().Role, Prepared(6_000))));
        Assert.StartsWith("Refused: the records of atomic commit would take ", newcomer, StringComparison.Ordinal);
        Assert.EndsWith("at most 65536: wait until older transactions are forgotten, or raise transactions.maxRecordBytes on all servers", newcomer, StringComparison.Ordinal);
        var end = leader.Write(new KeyedTransactionRecord(TransactionLogProbe.Id(1), TransactionLogProbe.Key().Role, Prepared(6_000)));
        ensemble.Run();
        Assert.Equal("Done", leader.AnswerTo(end));
    }

    [Fact]
    public void Records_that_arrive_during_a_round_share_the_next_one()
    {
        _ensemble.Run();
        var before = Leader.Log.Count;
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        var tickets = Enumerable.Range(1, 20).Select(i => Leader.Write(TransactionLogProbe.Entry(i))).ToArray();
        _ensemble.Run();
        Assert.All(_ensemble.Servers, s => Assert.Equal(before + 1, s.Log.Count));

        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();

        Assert.All(tickets, ticket => Assert.Equal("Done", Leader.AnswerTo(ticket)));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Record_request_is_rejected_while_8192_others_are_pending()
    {
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = false);
        var tickets = Enumerable.Range(0, 8_193).Select(i => Leader.Write(TransactionLogProbe.Entry(i + 1))).ToArray();
        Assert.Equal("Refused: 8192 atomic commit requests are pending: try again later", Leader.AnswerTo(tickets[^1]));
        _ensemble.Servers.ForEach(s => s.ConfirmsWrites = true);
        _ensemble.Run();
        Assert.Equal(8_192, Leader.State.TransactionRecordTable.RoleCount);
    }

    [Fact]
    public void Snapshot_contains_the_transaction_records_of_its_start_for_any_slice_size()
    {
        for (var i = 1; i <= 20; i++)
        {
            Leader.Write(TransactionLogProbe.Entry(i, new string('x', i * 10)));
            Leader.Write(TransactionLogProbe.Entry(i, "second"));
        }

        _ensemble.Run();
        var expected = Leader.Records();
        foreach (var size in new[] { 1, 64, 300, 100_000 })
        {
            var copy = new ReplicaState();
            TransactionLogProbe.Copy(Leader.State, copy, size, () =>
            {
                Leader.Write(TransactionLogProbe.Entry(1, "later"));
                _ensemble.Run();
            });
            Assert.Equal(expected, TransactionLogProbe.Describe(copy.TransactionRecordTable.ToArray()));
            foreach (var txn in Leader.Log)
            {
                copy.Replay(txn);
            }

            expected = Leader.Records();
            Assert.Equal(expected, TransactionLogProbe.Describe(copy.TransactionRecordTable.ToArray()));
            Assert.Equal(Leader.State.TransactionRecordTable.Bytes, copy.TransactionRecordTable.Bytes);
        }
    }

    [Fact]
    public void Snapshot_without_transaction_records_has_no_section_for_them()
    {
        var firsts = new List<byte>();
        TransactionLogProbe.Copy(_ensemble[1].State, new ReplicaState(), 100, null, firsts);
        Assert.DoesNotContain((byte)'A', firsts);
        Leader.Write(TransactionLogProbe.Entry());
        _ensemble.Run();
        TransactionLogProbe.Copy(_ensemble[1].State, new ReplicaState(), 100, null, firsts = []);
        Assert.Contains((byte)'A', firsts);
    }

    [Fact]
    public void Restore_rejects_damaged_slices_of_transaction_records()
    {
        Leader.Write(TransactionLogProbe.Entry());
        _ensemble.Run();
        var reader = Leader.State.OpenState();
        var slice = new ArrayBufferWriter<byte>();
        while (slice.WrittenCount == 0 || slice.WrittenSpan[0] != (byte)'A')
        {
            slice.Clear();
            reader.ReadNext(slice, 100);
        }

        for (var cut = 1; cut < slice.WrittenCount; cut++)
        {
            Assert.Throws<FormatException>(() => new ReplicaState().BeginRestore().Write(slice.WrittenSpan[..cut]));
        }

        Assert.Throws<FormatException>(() => new ReplicaState().BeginRestore().Write([.. slice.WrittenSpan, 0]));
        Assert.Throws<FormatException>(() => new ReplicaState().BeginRestore().Write([(byte)'A', 9, .. slice.WrittenSpan[2..]]));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public void Role_has_at_most_4_096_records()
    {
        var leader = new TestEnsemble(1).Leader;
        var last = Enumerable.Range(0, 4_096).Select(_ => leader.Write(TransactionLogProbe.Entry())).ToList()[^1];
        leader.Ensemble.Advance(100);

        var refused = leader.Write(TransactionLogProbe.Entry());

        Assert.Equal("Done", leader.AnswerTo(last));
        Expect.Refusal("has 4096 records, at most 4096", leader.AnswerTo(refused));
    }

    [Theory]
    [InlineData(false, false, "the log lacks a vote")]
    [InlineData(true, false, "Done")]
    [InlineData(true, true, "the log lacks a vote")]
    public void Decision_needs_an_early_vote_that_is_still_in_the_log(bool isYes, bool isWithdrawn, string expected)
    {
        var (leader, voter) = (new TestEnsemble(1).Leader, TransactionLogProbe.Key());
        var yes = new TransactionRecord.Prepared(TransactionLogProbe.Descriptor, default, default);
        leader.Write(new(voter.Id, voter.Role, isYes ? yes : TransactionLogProbe.Entry().Record) { MayWait = true });
        if (isWithdrawn)
        {
            leader.Forget(voter);
            leader.Ensemble.Advance(1_000);
        }

        var commit = new TransactionRecord.Decided(Decision.Commit, TransactionLogProbe.Descriptor, "");
        var decision = leader.Write(new(voter.Id, TransactionRole.Coordinator, commit) { EarlyVoters = [voter] });
        leader.Ensemble.Advance(100);

        Expect.Refusal(expected, leader.AnswerTo(decision));
    }

    [Fact]
    public void Record_that_exceeds_the_largest_transaction_is_not_proposed()
    {
        var (leader, key) = (new TestEnsemble(1, new() { MaxTxnBytes = 3 << 20 }).Leader, TransactionLogProbe.Key());
        var (before, part) = (leader.Peer.LastLogged, new byte[3 << 19]);

        var ticket = leader.Write(
            new(key.Id, key.Role, new TransactionRecord.Prepared(TransactionLogProbe.Descriptor, part, part)));

        Expect.Refusal("exceeds the largest transaction", leader.AnswerTo(ticket));
        Assert.Equal(before, leader.Peer.LastProposed);
    }

    private static TransactionRecord.Prepared Prepared(int bytes) =>
        new(new TransactionDescriptor(CommitProtocol.TwoPhase, [new ParticipantId("pg.a")], 0), new byte[bytes], default);
}

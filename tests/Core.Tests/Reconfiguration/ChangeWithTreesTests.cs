using System.Buffers;
using System.Text;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Tests.Replica.Transactions;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Reconfiguration;

/// <summary>
/// Changes the servers of a root tree and a second tree. The test decides when a server passes the list to the second
/// tree. Most tests run a sequence that loses a write or the tree's quorum if one rule is missing.
/// </summary>
public class ChangeWithTreesTests
{
    private readonly TestEnsemble _root = ServerChanges.Start(ServerChanges.Options);
    private readonly TestClient _administrator;
    private TestEnsemble _tree = ServerChanges.Start(ServerChanges.Options with { Tree = "t" });

    public ChangeWithTreesTests()
    {
        _administrator = new TestClient(_root[2]).Connect(40_000);
        var created = new Zxid(_administrator.Ask(OpCode.Create, Frames.Create("/zookeeper/trees/t", "", 0)).Zxid);
        foreach (var server in _root.Servers)
        {
            server.LedTrees = () =>
                _tree[server.Id.Value] is { IsDown: false } own && own.Core.DescribeLeadership(created) is { } led
                    ? [led]
                    : [];
        }
    }

    [Theory]
    [InlineData(new[] { 1, 2, 3 }, new[] { 1, 2 }, false)]
    [InlineData(new[] { 2, 3, 9 }, new[] { 1, 2 }, true)]
    [InlineData(new[] { 1, 8, 9 }, new[] { 1, 2 }, false)]
    public void Change_endangers_a_transaction_only_if_it_removes_an_acceptor_and_leaves_no_majority(
        int[] acceptors, int[] remaining, bool endangers)
    {
        var next = new QuorumConfiguration(default, remaining.Select(s => new Member(new(s), MemberRole.Participant)));

        Assert.Equal(
            endangers,
            ServerChangeGuard.Endangers(_root.Configuration, next, [.. acceptors.Select(s => new ServerId(s))]));
    }

    [Fact]
    public void Tree_keeps_its_nodes_and_shows_the_list_when_a_server_is_replaced()
    {
        Write(1, "/before");

        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
        Adopt(1, 2, 3, 4, 5);
        Assert.True(_tree.TryElect(2, 1, 3, 4));
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 4));
        Adopt(1, 2, 4);

        Assert.True(_tree.TryElect(4, 2));
        var client = new TestClient(_tree[4]).Connect();
        Assert.Equal(ErrorCode.Ok, client.Exists("/before").Error);
        var lines = client.Get("/zookeeper/config").Data.Split('\n');
        Assert.Equal(ServerChanges.Lines(1, 2, 4), string.Join(',', lines[..^1]));
    }

    [Fact]
    public void Lists_with_disjoint_quorums_are_refused()
    {
        var answer = _administrator.Change(1, 2, 3, 4, 5);
        Adopt(3, 4, 5);

        var leads = _tree.TryElect(3, 4, 5);

        Write(1, "/x");
        Assert.False(leads, "two leaders serve");
        AssertRefused(ErrorCode.Unimplemented, answer, "one voter at a time");
    }

    [Theory]
    [InlineData("1 1 1", "1 1 1 1", true)]
    [InlineData("1 1 1 1", "0 1 1 1 1", true)]
    [InlineData("1 1 1", "0 1 1 1", false)]
    [InlineData("2 1 1", "2 1 1 1", true)]
    [InlineData("1 1 1", "1 1 1 2", false)]
    [InlineData("1 1 1 1 1 1 1 1 1 1 1 1 1", "1 1 1 1 1 1 1 1 1 1 1 1 1 1", true)]
    [InlineData("1 1 1 1 1 1 1 1 1 1 1 1 1", "1 1 1 1 1 1 1 1 1 1 1 1 1 1 1", false)]
    public void Overlap_of_quorums_depends_on_the_weights(string one, string other, bool overlaps)
    {
        Assert.Equal(overlaps, QuorumOverlap.IsCertain(Weighted(one), Weighted(other)));

        static QuorumConfiguration Weighted(string weights) => new(Zxid.Zero, weights.Split(' ')
            .Select((weight, i) => new Member(new ServerId(i), MemberRole.Participant, weight[0] - '0')));
    }

    [Fact]
    public void Server_that_has_missed_two_changes_cannot_lead()
    {
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
        Adopt(2, 3, 4, 5);
        Assert.True(_tree.TryElect(3, 1, 2, 4, 5));
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4, 5));
        Adopt(3, 4, 5);
        Assert.True(_tree.TryElect(3, 4, 5));
        Write(3, "/x");

        Assert.False(_tree.TryElect(1, 2), "two leaders serve");
    }

    [Fact]
    public void Next_change_waits_until_the_tree_has_an_epoch_under_the_present_list()
    {
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
        WriteOnFirstTwoServers("/x");

        var answer = _administrator.Change(1, 2, 3, 4, 5);

        _tree.Kill(_tree[1]);
        _tree.Kill(_tree[2]);
        Adopt(3, 4, 5);
        Assert.False(_tree.TryElect(3, 4, 5), "a leader without /x serves");
        AssertRefused(ErrorCode.ReconfigInProgress, answer, "tree t has no leader under the present list");
    }

    [Fact]
    public void Change_needs_a_synchronized_quorum_of_the_new_list_in_every_tree()
    {
        _tree.Kill(_tree[3]);
        _tree.Kill(_tree[4]);

        var answer = _administrator.Change(1, 2, 3, 4);

        Adopt(1, 2);
        Assert.True(_tree.TryElect(1, 2), "the tree has lost its quorum");
        AssertRefused(ErrorCode.NewConfigNoQuorum, answer, "have tree t");
    }

    [Fact]
    public void Emptied_voter_does_not_complete_the_first_quorum_of_a_new_list()
    {
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
        WriteOnFirstTwoServers("/x");
        _tree.Kill(_tree[1]);
        _tree.Kill(_tree[2]);
        _tree[2].Empty(EmptyReason.JoinedLater);
        _tree[2].Restart();
        Adopt(2, 3, 4);

        Assert.False(_tree.TryElect(3, 2, 4), "a leader without /x serves");

        _tree[1].Restart();
        Adopt(1);
        Assert.True(_tree.TryElect(1, 2, 3, 4));
        Assert.Equal(ErrorCode.Ok, new TestClient(_tree[3]).Connect().Exists("/x").Error);
    }

    [Fact]
    public void Change_from_three_voters_to_two_is_refused()
    {
        _tree.Hold(_tree[1], _tree[2]);
        Write(1, "/x");

        var answer = _administrator.Change(1, 2);

        _tree.Kill(_tree[1]);
        _tree[1].Empty(EmptyReason.JoinedLater);
        _tree[1].Restart();
        _tree.Release(_tree[1], _tree[2]);
        Adopt(1, 2, 3);
        Assert.False(_tree.TryElect(2, 1), "a leader without /x serves");
        AssertRefused(ErrorCode.Unimplemented, answer, "keep three voters");
    }

    [Theory]
    [InlineData(true, ErrorCode.Ok, "Refused: most of the acceptors")]
    [InlineData(false, ErrorCode.ReconfigInProgress, "Done")]
    public void Root_alone_waits_for_a_young_transaction_and_admits_no_further_one(
        bool ends, ErrorCode expected, string later)
    {
        Assert.Equal(ErrorCode.Ok, _administrator.Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/t")));
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
        var key = Prepare(_root[1], 3, 4, 1);

        var xid = _administrator.Send(OpCode.Reconfig, ServerChanges.Request(ServerChanges.Lines(1, 2)));
        _root.Run();
        Assert.StartsWith("Refused: most of the acceptors", Vote(2, 1, 3, 4), StringComparison.Ordinal);
        Assert.Equal("Done", Vote(3, 1, 2, 3));
        Assert.DoesNotContain(_administrator.Received, r => r.Xid == xid);
        if (ends)
        {
            _root[1].State.TransactionRecordTable.Remove(key);
        }

        _root.Advance(2_100);
        Assert.Equal(expected, _administrator.Received.Single(r => r.Xid == xid).Error);
        Assert.StartsWith(later, Vote(4, 1, 3, 4), StringComparison.Ordinal);

        string? Vote(int number, params int[] sites) => VoteAt(_root[1], number, sites);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Removal_waits_for_a_transaction_that_would_lose_the_majority_of_its_acceptors(bool isInRoot)
    {
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
        Adopt(1, 2, 3, 4);
        Assert.True(_tree.TryElect(2, 1, 3, 4));
        var server = isInRoot ? _root[1] : _tree[2];
        var key = Prepare(server, 3, 4, 9);

        AssertRefused(ErrorCode.ReconfigInProgress, _administrator.Change(1, 2, 4), "the servers 3, 4, 9");

        server.State.TransactionRecordTable.Remove(key);
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 4));
    }

    [Fact]
    public void Change_waits_for_a_tree_whose_creation_is_not_applied_yet()
    {
        _root.Servers.ForEach(s => s.ConfirmsWrites = false);
        _administrator.Send(OpCode.Create, Frames.Create("/zookeeper/trees/u", "", 0));
        var xid = _administrator.Send(OpCode.Reconfig, ServerChanges.Request(ServerChanges.Lines(1, 2, 3, 4)));
        _root.Run();
        _root.Advance(100);
        _root.Servers.ForEach(s => s.ConfirmsWrites = true);
        _root.Advance(100);

        AssertRefused(ErrorCode.ReconfigInProgress, _administrator.Received.Single(r => r.Xid == xid).Error, "created");
        AssertRefused(ErrorCode.ReconfigInProgress, _administrator.Change(1, 2, 3, 4), "tree u has no leader");
        Assert.Equal(ErrorCode.Ok, _administrator.Error(OpCode.Delete, Frames.PathVersion("/zookeeper/trees/u")));
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
    }

    [Fact]
    public void Change_does_not_wait_forever_for_a_silent_server()
    {
        _root[3].LedTrees = null;
        var xid = _administrator.Send(OpCode.Reconfig, ServerChanges.Request(ServerChanges.Lines(1, 2, 3, 4)));
        _root.Run();

        _root.Advance(2_100);

        Assert.Equal(ErrorCode.Ok, _administrator.Received.Single(r => r.Xid == xid).Error);
    }

    [Fact]
    public void Learner_that_gets_the_list_after_its_leader_joins_without_another_election()
    {
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
        Adopt(1, 2);
        Assert.False(_tree.TryElect(1, 2, 4));

        Adopt(4);

        Assert.True(_tree[4].Core.Status is { Role: ReplicaRole.Following, Serving: true });
    }

    [Fact]
    public void Another_tree_admits_no_endangered_vote_between_its_report_and_the_new_list()
    {
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
        Adopt(1, 2, 3, 4);
        Assert.True(_tree.TryElect(2, 1, 3, 4));
        _tree.Advance(10_000);
        Assert.Equal("Done", VoteAt(_tree[2], 1, 1));

        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 4));

        Assert.StartsWith("Refused: the servers may be", VoteAt(_tree[2], 2, 3), StringComparison.Ordinal);
        Assert.StartsWith("Refused: the servers may be", VoteAt(_tree[2], 3, 3, 4, 9), StringComparison.Ordinal);
        Assert.Equal("Done", VoteAt(_tree[2], 4, 2, 3, 4));
        Adopt(1, 2, 4);
        Assert.True(_tree.TryElect(2, 1, 4));
        Assert.Equal("Done", VoteAt(_tree[2], 5, 4));
    }

    [Fact]
    public void Next_leader_of_another_tree_admits_no_endangered_vote_until_a_report_has_expired()
    {
        Assert.Equal(ErrorCode.Ok, _administrator.Change(1, 2, 3, 4));
        Adopt(1, 2, 3, 4);
        Assert.True(_tree.TryElect(2, 1, 3, 4));
        Assert.NotNull(_tree[2].Core.DescribeLeadership(Zxid.Zero));

        _tree.Kill(_tree[2]);
        Assert.True(_tree.TryElect(4, 1, 3));

        Assert.StartsWith("Refused: the servers may be", VoteAt(_tree[4], 1, 3), StringComparison.Ordinal);
        Assert.Equal("Done", VoteAt(_tree[4], 2, 1, 3, 4));
        _tree.Advance(10_000);
        Assert.Equal("Done", VoteAt(_tree[4], 3, 3));
    }

    [Fact]
    public void Next_leader_assumes_a_report_although_its_file_spells_the_list_differently()
    {
        _tree = new TestEnsemble(4, OptionsOfFourVoters("h4"), elect: false);
        _tree[4].Options = _tree.Options with { Membership = OptionsOfFourVoters("0.0.0.0").Membership };
        _tree[4].Restart();
        _tree.Elect(1);
        Assert.Equal("Done", VoteAt(_tree[1], 1, 3));
        Assert.NotNull(_tree[1].Core.DescribeLeadership(Zxid.Zero));

        _tree.Kill(_tree[1]);
        Assert.True(_tree.TryElect(4, 2, 3));

        Assert.StartsWith("Refused: the servers may be", VoteAt(_tree[4], 2, 2), StringComparison.Ordinal);
    }

    [Fact]
    public void First_leader_of_a_tree_reports_only_after_its_list_is_committed()
    {
        _tree = new TestEnsemble(4, OptionsOfFourVoters("h4"), elect: false);
        _tree.Sent = (_, _) =>
            _tree.Servers.ForEach(s => s.ConfirmsWrites = _tree[1].Peer.Phase != ZabPhase.Broadcast);
        _tree.TryElect(1, 2, 3, 4);
        Assert.Equal(ZabPhase.Broadcast, _tree[1].Peer.Phase);
        Assert.Null(_tree[1].Core.DescribeLeadership(Zxid.Zero));

        _tree.Sent = null;
        _tree.Servers.ForEach(s => s.ConfirmsWrites = true);
        _tree.Advance(100);

        Assert.NotNull(_tree[1].Core.DescribeLeadership(Zxid.Zero));
    }

    [Fact]
    public void Survey_counts_each_server_once_and_no_answer_to_an_earlier_one()
    {
        var peer = new TestEnsemble(1).Leader.Peer;
        var survey = new LeaderSurvey(peer, number: 1);
        survey.Begin();

        foreach (var (number, tree) in new[] { (1, 10), (2, 20), (2, 30) })
        {
            survey.OnDescribed(peer.Self, number, [new LedTree(new Zxid(tree), default, [], [])], []);
        }

        Assert.Equal(20, Assert.Single(survey.Trees).Created.Value);
    }

    private static ReplicaOptions OptionsOfFourVoters(string lastHost) => ServerChanges.Options with
    {
        Tree = "t",
        Membership = Encoding.ASCII.GetBytes(
            ServerChanges.Lines(1, 2, 3, 4).Replace(',', '\n').Replace("h4", lastHost, StringComparison.Ordinal)),
    };

    private static string? VoteAt(TestServer leader, int number, params int[] sites)
    {
        var (id, role) = TransactionLogProbe.Key(number);
        var terms = new TransactionDescriptor(CommitProtocol.PaxosCommit, [role.Participant], sites.Length);
        var vote = new TransactionRecord.Prepared(terms with { Sites = sites }, default, default);
        var ticket = leader.Write(new(id, role, vote));
        leader.Ensemble.Advance(100);
        return leader.AnswerTo(ticket);
    }

    /// <summary>Adds a prepared participant of Paxos Commit to the state of one server.</summary>
    private static TransactionRoleKey Prepare(TestServer server, params int[] acceptors)
    {
        var participant = new ParticipantId("db.x");
        var terms = new TransactionDescriptor(CommitProtocol.PaxosCommit, [participant], 3) { Sites = [.. acceptors] };
        var key = new TransactionRoleKey(new TransactionId("t", 1, 1), TransactionRole.Of(participant));
        var entry = new ArrayBufferWriter<byte>();
        var prepared = new TransactionRecord.Prepared(terms, default, default);
        TransactionRecordCodec.Encode(entry, new KeyedTransactionRecord(key.Id, key.Role, prepared));
        server.State.TransactionRecordTable.Append(key, entry.WrittenMemory, server.Ensemble.Now.Wall);
        return key;
    }

    private void AssertRefused(ErrorCode expected, ErrorCode answer, string reason)
    {
        Assert.Equal(expected, answer);
        Assert.Contains(reason, _root[1].RefusedChanges[^1], StringComparison.Ordinal);
    }

    /// <summary>Passes the root tree's list to the second tree of some servers, as their hosts do.</summary>
    private void Adopt(params int[] servers)
    {
        if (_root[1].State.LatestMembership is not { } list)
        {
            return;
        }

        foreach (var id in servers)
        {
            _tree[id].Committed = list.Quorum;
            _tree[id].Step(new ReplicaInput.ServerListChanged(list));
        }

        _tree.Run();
    }

    private void Write(int server, string path) => new TestClient(_tree[server]).Connect().Create(path);

    private void WriteOnFirstTwoServers(string path)
    {
        _tree.Servers[2..].ForEach(s => _tree.Hold(_tree[1], s));
        Write(1, path);
    }
}

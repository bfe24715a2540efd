using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests what a leader takes from witness 3, and when it may do without it.</summary>
public sealed class WitnessTransferTests
{
    [Fact]
    public void Invalid_answer_is_not_logged_and_does_not_count_as_a_promise()
    {
        HistoryPart[] answers =
        [
            new(Z(1, 4), []), new(Z(1, 2), [T(1, 3)]), new(Z(1, 3), Ts(1, 4, 6)), new(Z(1, 3), [T(1, 5)]),
        ];

        foreach (var answer in answers)
        {
            var leader = Fetching(Z(1, 5));
            Assert.Equal(["3: LEAVING"], leader.Answer(3, answer));
            Assert.Equal((1, 0, Discovering), (leader.Faults.Count, leader.Disk.Waiting, leader.State));
            leader.Promise(2, Z(1, 4)).AssertLeft("server 2 has more history");
        }
    }

    [Fact]
    public void Fetched_history_is_durable_before_the_epoch_and_on_a_quorum_before_its_commit()
    {
        var leader = Fetching(Z(1, 4)).Receive(3, new HistoryPart(Z(1, 3), [T(1, 4)]));

        Assert.Equal(Discovering, leader.Promise(2, Z(1, 3)).State);
        Assert.Equal(["2: UPTODATE at 1.4"], leader.FlushAll().Answer(2, new AckNewLeader(Z(1, 4))));
        Assert.Equal(Leading, leader.Disconnect(3).State);
    }

    [Fact]
    public void Answer_that_was_not_requested_is_a_fault_and_the_leader_still_waits_for_its_disk()
    {
        var leader = Fetching(Z(1, 4)).Receive(3, new HistoryPart(Z(1, 3), [T(1, 4)]), new HistoryPart(Z(1, 3), []));

        Assert.Equal((Discovering, 1), (leader.Promise(2, Z(1, 3)).State, leader.Faults.Count));
        Assert.Equal(Synchronizing, leader.FlushAll().State);
    }

    [Fact]
    public void Leader_that_has_truncated_its_log_cannot_do_without_the_witness()
    {
        var server = Started("ppw").Follow().Receive(3, new Proposals(Ts(2, 1, 2), default)).Disconnect(3);
        server.Elect(2).Receive(2, new LeaderInfo(new(3))).FlushAll().Disconnect(2);
        var leader = Fetching(Z(3, 1), server).Receive(3, new HistoryPart(Z(2, 1), [])).FlushAll();

        Assert.Equal(Discovering, leader.Promise(2, Z(1, 3)).State);
        leader.Receive(3, new HistoryPart(Z(2, 1), [])).AssertLeft("has dropped transactions");
    }

    [Fact]
    public void Longest_promised_history_decides_whether_the_witness_is_needed()
    {
        var leader = Fetching(Z(1, 5), Started("ppwpp").Join(4, 1));

        Assert.Equal(Discovering, leader.Promise(2, Z(1, 4)).Promise(4, Z(1, 3)).State);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Leader_truncates_neither_commits_nor_its_snapshot(bool isCommitted)
    {
        var server = isCommitted ? Started("ppw").Follow().Disconnect(3) : Started("ppw");
        server.Step(new ZabInput.Persisted(0, isCommitted ? default : Z(1, 3)));

        var leader = Fetching(Z(2, 1), server).Receive(3, new HistoryPart(Z(1, 2), []));

        AssertRefused(leader, "cannot be truncated");
    }

    [Fact]
    public void Leader_keeps_transactions_of_an_epoch_that_the_witness_has_missed()
    {
        var server = new ZabProbe(1, Servers("ppw")).Seed(3, T(1, 1), T(3, 1));
        server.Disk.Image.CurrentEpoch = new(1);

        AssertRefused(Fetching(Z(2, 1), server.Start()).Receive(3, new HistoryPart(Z(3, 0), [])), "has missed epoch 3");
    }

    [Fact]
    public void Leader_finds_the_last_common_transaction_on_its_disk()
    {
        var leader = Scanning().CompleteAllReads();

        Assert.Equal((1, Z(1, 3)), (leader.Restarts, leader.Disk.Last));
        AssertRefused(Scanning().CompleteRead(null), "does not reach back");
    }

    [Fact]
    public void Late_read_truncates_nothing_after_the_leader_has_done_without_the_witness()
    {
        var leader = Scanning().Promise(2, Z(2, 1)).CompleteAllReads().FlushAll();

        Assert.Equal((Synchronizing, Z(2, 1)), (leader.State, leader.Disk.Last));
    }

    [Theory]
    [InlineData("ppw", false, true, true)]
    [InlineData("ppp", true, true, true)]
    [InlineData("ppw", true, false, false)]
    [InlineData("ppo", true, true, false)]
    [InlineData("ppo", false, true, false)]
    public void History_is_fetched_only_from_a_voting_witness_with_a_new_promise(
        string roles, bool saysWitness, bool isNew, bool fetches)
    {
        var leader = Started(roles).Discover(2).Join(3, 1, witness: saysWitness);

        Assert.Equal(
            fetches ? ["3: HISTORY after 1.3"] : [],
            leader.Answer(3, new AckEpoch(new(1), Z(1, 4), default, isNew)));
        Assert.Equal(Discovering, leader.State);
    }

    [Fact]
    public void Shorter_history_of_the_witness_is_not_fetched_and_a_second_witness_ends_the_attempt()
    {
        Assert.Equal(Synchronizing, Started("ppw").Discover(3).Promise(3, Z(1, 2)).State);
        Fetching(Z(1, 4)).Join(2, 1, witness: true).Promise(2, Z(1, 5)).AssertLeft("than witness 3");
    }

    [Theory]
    [InlineData(2, Looking)]
    [InlineData(3, Discovering)]
    public void Only_data_of_the_witness_extends_the_wait_for_it(int sender, string state)
    {
        var leader = Fetching(Z(1, 5)).Receive(2, new AckEpoch(new(1), Z(1, 3), default, false)).WaitWith(9_000, 2, 3);
        leader.Receive(3, new HistoryPart(Z(1, 3), [T(1, 4)])).FlushAll().WaitWith(9_000, 2, 3);

        Assert.Equal(state, leader.Step(new ZabInput.PartialMessageReceived(new(sender))).WaitWith(2_000, 2, 3).State);
    }

    [Theory]
    [InlineData(1, 1, "1.1: nothing")]
    [InlineData(1, 2, "1.2: 1.3..3.1")]
    [InlineData(1, 4, "1.3: nothing")]
    [InlineData(2, 0, "2.0: nothing")]
    public void Witness_continues_only_after_a_position_that_it_has(int epoch, uint counter, string answer)
    {
        var witness = new ZabProbe(3, Servers("ppw")).Seed(3, [.. Ts(1, 1, 3), T(3, 1)]);
        witness.Disk.Purge(Z(1, 2));
        witness.Start().Elect(1).Receive(1, new LeaderInfo(new(3)), new HistoryRequest(Z(epoch, counter))).Drain();

        Assert.Equal(
            [$"1: PART after {answer}"],
            witness.Step(new ZabInput.LogRead(0, null)).CompleteAllReads().TakeSent());
        Assert.Equal(
            ["1: PART after 1.3: nothing"],
            witness.Receive(1, new HistoryRequest(Z(1, 3))).CompleteRead(null).TakeSent());
    }

    [Fact]
    public void History_of_another_learner_is_not_taken()
    {
        var leader = Fetching(Z(1, 4)).Receive(2, new HistoryPart(Z(1, 3), [T(1, 4)]));

        Assert.Equal((1, 0), (leader.Faults.Count, leader.Disk.Waiting));
    }

    [Fact]
    public void Common_transaction_below_the_memory_needs_no_search()
    {
        var leader = Fetching(Z(2, 1), Started("ppw").Start(0)).Receive(3, new HistoryPart(Z(1, 2), []));

        Assert.Equal(Z(1, 2), leader.Disk.Last);
    }

    [Fact]
    public void Longer_log_counts_again_once_the_history_of_the_witness_is_unavailable()
    {
        Fetching(Z(1, 5)).Receive(3, new HistoryPart(Z(1, 3), [])).Promise(2, Z(1, 4)).AssertLeft("has more history");
    }

    [Fact]
    public void Short_history_is_applied_without_a_restart()
    {
        var leader = Fetching(Z(1, 6), Started("ppw", new() { RecentTxns = 1 }));

        leader.Receive(3, new HistoryPart(Z(1, 3), Ts(1, 4, 5))).FlushAll();

        Assert.Equal(Synchronizing, leader.Receive(3, new HistoryPart(Z(1, 5), [T(1, 6)])).FlushAll().State);
    }

    [Fact]
    public void Leader_is_replaceable_while_the_last_known_log_of_a_candidate_reaches_the_witness()
    {
        var leader = Started("ppw").Establish(3).Receive(3, new Pong(Z(1, 2)));

        Assert.False(leader.Join(2, 1).Peer.IsIrreplaceable);
        Assert.True(leader.Promise(2, Z(1, 1)).Peer.IsIrreplaceable);
        Assert.False(leader.Receive(2, new AckNewLeader(Z(1, 3)), new Pong(Z(9, 1))).Peer.IsIrreplaceable);
        Assert.False(leader.Join(3, 2, witness: true).Receive(3, new Pong(Z(2, 1))).Peer.IsIrreplaceable);
    }

    [Fact]
    public void Witness_sends_its_whole_log_to_a_leader_without_transactions()
    {
        var witness = Started("wpp").Elect(3).Receive(3, new LeaderInfo(new(1)), new HistoryRequest(Zxid.Zero));

        Assert.Equal(["3: PART after 0.0: 1.1..1.3"], witness.Drain().CompleteAllReads().TakeSent());
    }

    [Fact]
    public void Witness_continues_after_the_start_of_an_epoch_if_its_log_begins_there()
    {
        var witness = Started("wpp").Elect(3).Receive(3, new LeaderInfo(new(2))).FlushAll();
        witness.Receive(3, new SyncSnapshot(Z(2, 0), default), new SnapshotChunk(0, true, default));
        witness.Receive(3, new Proposals(Ts(2, 1, 2), default)).FlushAll().Disconnect(3).Elect(2);

        witness.Receive(2, new LeaderInfo(new(3))).FlushAll().Receive(2, new HistoryRequest(Z(2, 0)));

        Assert.Equal(["2: PART after 2.0: 2.1..2.2"], witness.Drain().CompleteAllReads().TakeSent());
    }

    [Fact]
    public void Search_begins_at_the_start_of_a_purged_log_and_accepts_no_further_history()
    {
        var server = Started("ppw").Seed(2, T(2, 1));
        server.Disk.Purge(Z(1, 2));
        var leader = Fetching(Z(3, 1), server.Start(0)).Receive(3, new HistoryPart(Z(2, 0), []));

        Assert.Equal(Z(1, 2), leader.Reads.Single().After);
        Assert.Equal(["3: LEAVING"], leader.Answer(3, new HistoryPart(Z(2, 1), [T(3, 1)])));
    }

    private static void AssertRefused(ZabProbe leader, string reason)
    {
        Assert.Contains(reason, leader.Peer.LeadershipObstacle, StringComparison.Ordinal);
        Assert.Equal((0, true, Discovering), (leader.Disk.Waiting, leader.Peer.IsBehindWitness, leader.State));
        Assert.Equal(Synchronizing, leader.Promise(2, Z(1, 1)).State);
    }

    private static ZabProbe Scanning() =>
        Fetching(Z(3, 1), Started("ppw").Seed(2, T(2, 1)).Start(0)).Receive(3, new HistoryPart(Z(2, 0), []));

    private static ZabProbe Fetching(Zxid ofWitness, ZabProbe? server = null) =>
        (server ?? Started("ppw")).Discover(2, 3).Promise(3, ofWitness);
}

using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;
using static GrainKeeper.Core.Zab.ZabMessage;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests the rounds in which a leader compares the hashes of the states.</summary>
public sealed class StateComparisonTests
{
    [Theory]
    [InlineData(7, 7)]
    [InlineData(7, 8, "3: HashMismatch")]
    [InlineData(8, 7, "2: HashMismatch")]
    [InlineData(8, 8, "2: LEAVING", "3: LEAVING")]
    [InlineData(8, 9)]
    public void Only_a_quorum_with_one_hash_excludes_a_server(ulong second, ulong third, params string[] sent)
    {
        var leader = Comparing().Receive(2, Hash(second));
        Assert.Null(leader.Peer.StateDifference);

        Assert.Equal(sent, leader.Receive(3, Hash(third)).TakeSent());
        Assert.Equal((sent.Length == 2, sent.Length == 2), (leader.Changed.IsExcluded, leader.Peer.IsExcluded));
        Assert.Equal(second != 7 && third != 7, leader.Peer.StateDifference is not null);
    }

    [Fact]
    public void Report_of_another_position_or_a_second_report_excludes_no_server()
    {
        var leader = Comparing().Receive(2, Hash(7));

        Assert.Empty(leader.Receive(3, new HashReport(Z(1, 2), 8), Hash(7), Hash(8)).TakeSent());
    }

    [Fact]
    public void Learner_that_has_joined_again_is_compared_again()
    {
        var leader = Comparing().Receive(3, Hash(8)).Join(3, 2).Promise(3, Z(1, 3));

        Assert.Empty(leader.Answer(2, Hash(7)));
        Assert.Equal(0, Requests(leader, 250));
        Assert.Equal(2, Requests(leader.Receive(3, new AckNewLeader(Z(1, 3))), 250));
    }

    [Fact]
    public void Next_round_needs_a_write_or_a_missing_hash_and_only_a_complete_one_ends_a_difference()
    {
        var leader = Comparing().Receive(2, Hash(8)).Receive(3, Hash(9));
        Assert.Equal(0, Requests(leader, 2_000));

        Assert.Equal(2, Requests(leader.Propose("a").FlushAll(), 250));
        var report = new HashReport(Z(2, 1), 7);
        leader.Receive(2, new Ack(report.At), report).Receive(3, new Ack(report.At), report with { Hash = null });
        Assert.Contains("no quorum agrees", leader.Peer.StateDifference, StringComparison.Ordinal);

        Assert.Equal((0, 2), (Requests(leader, 750), Requests(leader, 250)));
        Assert.Null(leader.Receive(2, report).Receive(3, report).Peer.StateDifference);
    }

    [Theory]
    [InlineData(false, 10_000, 2)]
    [InlineData(true, 1_000, 1)]
    public void Round_ends_without_a_silent_or_lost_learner(bool isLost, int time, int asked)
    {
        var leader = Comparing().Receive(2, Hash(8)).Disconnect(isLost ? 3 : 9);

        Assert.Equal((0, asked), (Requests(leader, time - 250), Requests(leader, 250)));
        Assert.Contains(
            "server 1 differs from that of server 2",
            leader.Peer.StateDifference, StringComparison.Ordinal);
    }

    [Fact]
    public void Witnesses_are_not_asked()
    {
        var leader = Started("ppw").Establish(2, 3);
        Assert.Equal(0, Requests(leader, 250));

        leader.Application.StateHash = 7;
        Assert.Equal(1, Requests(leader, 250));
    }

    [Fact]
    public void Learner_reports_the_hash_of_the_exact_position_to_the_leader_that_has_asked()
    {
        var server = Started().Follow();
        server.Application.OnDeliver = (_, txn) => server.Application.StateHash = txn.Zxid.Counter;

        server.Receive(3, new HashRequest(Z(2, 2)), new Proposals(Ts(2, 1, 4), Z(2, 3))).Wait(1);
        server.Receive(3, new HashRequest(Z(2, 4))).Disconnect(3).Follow();

        Assert.Equal([new HashReport(Z(2, 2), 2)], server.Messages.OfType<HashReport>());
    }

    [Fact]
    public void Diverged_server_neither_leads_nor_follows()
    {
        var server = Started().Follow().Receive(3, new HashMismatch(Z(1, 3), 8, 7));

        server.Elect(1).Elect(3).Step(new ZabInput.EstablishedLeaderFound(new(3), new(2)));
        server.Survey(Report(2) with { History = Other, Serves = true }).AssertLeft(HistoryOrigin.Mismatch);
        Assert.Equal(ReplicaCondition.Diverged, server.Peer.Condition);
    }

    [Fact]
    public void Hashes_of_an_earlier_round_exclude_no_server()
    {
        var leader = Comparing().Receive(2, Hash(7)).Receive(3, Hash(7)).Propose("a").FlushAll();
        leader.Receive(2, new Ack(Z(2, 1))).Application.StateHash = 8;

        Assert.Equal(2, Requests(leader, 1_000));
        Assert.Equal(Leading, leader.State);
    }

    [Fact]
    public void Lost_learner_gets_no_verdict()
    {
        Assert.Empty(Comparing().Receive(3, Hash(8)).Disconnect(3).Answer(2, Hash(7)));
    }

    private static HashReport Hash(ulong value) => new(Z(1, 3), value);

    private static int Requests(ZabProbe leader, int ms) =>
        leader.Drain().WaitWith(ms, 2, 3).TakeSent().Count(m => m.EndsWith("HashRequest", StringComparison.Ordinal));

    private static ZabProbe Comparing()
    {
        var leader = Started().Establish(2, 3);
        leader.Application.StateHash = 7;
        Assert.Equal(2, Requests(leader, 250));
        return leader;
    }
}

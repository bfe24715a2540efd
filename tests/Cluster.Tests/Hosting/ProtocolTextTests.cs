using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Contracts.Peers;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>Tests that the facts which 0.10.0 sends only as text are understood.</summary>
public sealed class ProtocolTextTests
{
    [Theory]
    [InlineData("this ensemble does not belong to the pair", "NotInPair")]
    [InlineData("east has left the pair", "Detached")]
    [InlineData("request type 34 is unknown", "Other")]
    [InlineData("tree 'shop' has no leader", "Other")]
    public void Refusal_of_the_other_ensemble_has_its_kind(string reason, string kind) =>
        Assert.Equal(kind, new StandbyAnswer.Refused(0, null, reason).Kind.ToString());

    [Theory]
    [InlineData("this ensemble does not belong to the pair, or has another tree of this name", "NotInPair")]
    [InlineData("the answer is not signed with the key of the pair", "Other")]
    public void Error_of_a_call_has_its_kind(string error, string kind) =>
        Assert.Equal(kind, RefusalCodec.ReadCallError(error).ToString());

    [Theory]
    [InlineData(null, null)]
    [InlineData("this server does not know request 12", "UnknownRequest")]
    [InlineData("tree 'shop' has no leader", "NoLeader")]
    [InlineData("the trees have different histories: tree 'shop' has no leader", "MixedHistories")]
    [InlineData(
        "the trees have different histories: one tree was copied as a whole, and may be newer than the others, "
            + "so transactions over trees may be partially applied",
        "NewerTree")]
    [InlineData("a tree is behind", "Other")]
    public void Report_of_a_server_has_its_kind(string? text, string? kind) =>
        Assert.Equal(kind, RefusalCodec.ReadReport(text)?.ToString());

    [Theory]
    [InlineData("decides Commit", Decision.Commit)]
    [InlineData("decides Abort", Decision.Abort)]
    [InlineData("decides for all: Commit", null)]
    public void Line_of_a_timeline_has_its_decision(string line, Decision? decision) =>
        Assert.Equal(decision, TransactionReportCodec.ReadDecision(line));

    [Fact]
    public void Lost_decision_is_distinguished_from_other_doubts()
    {
        Assert.True(TransactionReportCodec.IsDecisionLost(
            "it began in another ensemble, or before a promotion, a restore or the loss of disks, so its decision "
            + "may be missing here: compare the participants' data"));
        Assert.False(TransactionReportCodec.IsDecisionLost("its coordinator has not answered"));
    }

    [Fact]
    public void Stored_lineage_shows_an_unfinished_restore()
    {
        Assert.True(LineageNode.IsRestoring("900 0 0 0 0:900 sessions=900 restoring"u8));
        Assert.False(LineageNode.IsRestoring("900 0 0 0 0:900 sessions=900"u8));
    }

    [Fact]
    public void Reset_of_an_older_link_keeps_its_text() =>
        Assert.Equal("a newer link is known", PeerBatchAck.NewerLinkKnown);

    [Theory]
    [InlineData("tree.root", "operation 1 on /locks/a: NoNode", true)]
    [InlineData("tree.root", "operation 2 on /locks/ab: NoNode", false)]
    [InlineData("tree.root", "the required lock /locks/a is not held in this tree: acquire it again", true)]
    [InlineData("grain.account.7", "refused under /locks/a: the balance is too low", false)]
    public void Only_a_tree_reports_the_failed_check_of_a_lock(string participant, string reason, bool hasFailed)
    {
        var aborted = new TransactionOutcome.Aborted("root:1:1", [new(participant, reason)], reason);

        Assert.Equal(hasFailed, NoVoteCodec.HasFailedCheck(aborted, "/locks/a", 0));
    }
}

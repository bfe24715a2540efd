using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using State = GrainKeeper.Common.AtomicCommit.Programs.EnlistedTransactionState;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>Tests the order of a worker's reads, and which records they let it change.</summary>
public sealed class WorkerRoundReadTests
{
    private static readonly Lineage Promoted = default(Lineage).WithLossBefore(new Epoch(2));
    private static readonly HashSet<string> None = [];
    private readonly ListedLineage _listed = new();
    private readonly WorkerRound<Found> _round;

    public WorkerRoundReadTests() => _round = new(_listed, f => new(f.Id, f.State, f.Record, Epoch: 1));

    [Fact]
    public void Records_and_lineage_precede_the_list_and_other_records_follow_it()
    {
        Found[] before = [new("ended", State.Committed), new("open", State.Open), new("done", State.Committed, true)];
        Found[] after = [new("open", State.Aborted), new("done", State.InDoubt)];
        string[] ids = ["ended", "open", "done", "missing", "missing"];
        RoundAnswer[] answers =
        [
            new RoundAnswer.Records<Found>(before),
            new RoundAnswer.LineageRead(Promoted),
            new RoundAnswer.Prepared(["missing/1"], ids),
            new RoundAnswer.Records<Found>(after),
        ];

        foreach (var (index, answer) in answers.Index())
        {
            Assert.Equal((RoundRead)index, _round.State);
            Assert.Throws<InvariantViolationException>(() => _round.Find("ended"));
            Assert.Throws<ArgumentException>(() => _round.Step(answers[index is 1 ? 2 : 1]));
            _round.Step(answer);
        }

        Assert.Equal(["open", "done", "missing"], _round.Unread);
        Assert.Equal([before[0], after[0], after[1], null, null], ids.Select(_round.Find));
        Assert.Equal((true, true), (_round.HasLineageChanged, _listed.MayPrecedeLoss("missing/1")));
        Assert.Equal([before[0]], _round.FindUpdatable(None, ids.ToHashSet(), isInquiring: false));
    }

    [Theory]
    [InlineData(false, true, "commit abort doubt")]
    [InlineData(false, false, "commit abort")]
    [InlineData(true, true, "commit abort")]
    public void Worker_changes_only_known_records_that_have_ended_and_are_not_prepared(
        bool isInquiring, bool hasLoss, string updatable)
    {
        Found[] all =
        [
            new("commit", State.Committed), new("abort", State.Aborted), new("doubt", State.InDoubt),
            new("open", State.Open), new("later", State.Unknown), new("new", State.Committed),
            new("prepared", State.Committed), new("done", State.Aborted, true), new("back", State.Aborted, true),
        ];
        HashSet<string> remaining = ["prepared", "back"];
        _round.Step(new RoundAnswer.Records<Found>(all));
        _round.Step(new RoundAnswer.LineageRead(hasLoss ? Promoted : default));
        _round.Step(new RoundAnswer.Prepared(["prepared/1"], ["prepared"]));

        var found = _round.FindUpdatable(remaining, all.Select(f => f.Id).Except(["new"]).ToHashSet(), isInquiring);

        Assert.Equal((updatable, hasLoss), (string.Join(' ', found.Select(f => f.Id)), _round.HasLineageChanged));
        Assert.Equal("done", _round.FindFinished(remaining).Single().Id);
    }

    private sealed record Found(string Id, State State, bool IsFinished = false)
    {
        public EnlistedTransactionRecord Record =>
            new() { Program = "shop", Databases = [new("orders", "orders") { IsFinished = IsFinished }] };
    }
}

using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests which copy a recovery keeps, what it discards, and what a consent covers.</summary>
public sealed class RecoverySourceTests
{
    private static readonly ReplicaSummary Serving = Report(1) with { Serves = true };
    private static readonly ReplicaSummary Foreign = Report(3) with { History = Other };
    private static readonly ReplicaSummary Damaged = Report(3, ReplicaCondition.Damaged);

    private static readonly ReplicaSummary Recovered =
        Report(3) with { CurrentEpoch = new(5), Loss = new(Own, new(5), LossStage.Recorded) };

    [Fact]
    public void Leader_is_the_highest_candidate_with_the_data_of_the_source()
    {
        Assert.Equal(2, Plan(Report(1), Report(2), Report(3) with { LastZxid = Z(1, 2) }, Report(4)).Leader.Value);
        Assert.Equal(4, Plan(Report(4), EmptyReport(2)).Leader.Value);
        Assert.Null(RecoveryPlan.For([Report(1)], new ServerId(2)));
    }

    [Fact]
    public void Trees_are_dropped_if_the_source_lacks_their_creation()
    {
        var source = Report(1) with { StoredTrees = [("old", Z(1, 3))] };
        static string Dropped(ReplicaSummary source, ReplicaSummary other) => string.Join(' ', Plan(
            source, other with { StoredTrees = [("old", Z(1, 3)), ("new", Z(1, 4))] }).DroppedTrees.Select(t => t.Key));

        Assert.Equal("new", Dropped(source, Damaged));
        Assert.Equal("", Dropped(Serving, Damaged));
        Assert.Equal("old new", Dropped(source, Foreign));
        Assert.Equal("new", Dropped(source with { Serves = true }, Recovered));
    }

    [Fact]
    public void Served_history_needs_neither_consent_nor_orders()
    {
        var plan = Plan(Serving with { Server = new(4), IsFuzzy = true }, Report(2) with { LastZxid = Z(1, 4) });

        Assert.Equal((false, false, false), (plan.NeedsConsent, plan.MayLoseWrites, plan.KeepsPartialWrites));
        Assert.Equal((false, null, false), (plan.IsNeeded, plan.Obstacle, plan.IsFinished));
        Assert.True(Plan(Serving).IsFinished);
        Assert.False(Plan(Serving with { StartsTrees = true }).IsFinished);
        Assert.False(Plan(Serving, Foreign with { Serves = true }).IsFinished);
    }

    [Fact]
    public void Damaged_source_needs_consent_and_is_not_set_aside()
    {
        var plan = Plan(Damaged, Report(1), Report(2));

        Assert.Equal(
            (true, 0, RecoveryStep.Salvage),
            (plan.NeedsConsent, plan.SetAside.Count, plan.NextOrders.Single().Step));
        Assert.Equal(
            RecoveryStep.SetAside,
            Plan(Damaged with { LastZxid = default }, EmptyReport(1)).NextOrders.Single().Step);
        Assert.Empty(Plan(Report(1), new(new(2), ReplicaCondition.Unknown)).SetAside);
        Assert.False(Plan(EmptyReport(1), EmptyReport(2), EmptyReport(3)).MayBeGrowing);
    }

    [Theory]
    [InlineData("ppp", "p")]
    [InlineData("p", "ppp")]
    public void Either_list_may_have_acknowledged_the_missing_writes(string committed, string proposed)
    {
        var plan = Plan(Report(1) with { Configuration = Servers(committed), Proposed = Servers(proposed) });

        Assert.Equal((true, true), (plan.MayLoseWrites, plan.NeedsConsent));
    }

    [Fact]
    public void Choice_is_needed_only_if_another_copy_could_continue()
    {
        var lost = Damaged with { History = Other };

        Assert.True(Plan(Report(1), lost).HasSeveralHistories);
        Assert.False(Plan(Report(1), Report(2), lost).HasSeveralHistories);
        Assert.False(Plan(Report(1), Report(2), Report(3) with { LastZxid = Z(1, 4) }).NeedsChoice);
        Assert.False(Plan(Report(1) with { LastZxid = default }, EmptyReport(2)).NeedsChoice);
        Assert.Null(Plan(Report(1), Foreign with { Server = new(4), LastZxid = Z(1, 4) }).LongerObserver);
    }

    [Fact]
    public void Other_history_needs_two_identities_or_two_known_branches()
    {
        var (plan, unwritten) = (Plan(Report(1)), Foreign with { LastZxid = default });

        Assert.True(plan.IsOfOtherHistory(unwritten with { Serves = true }));
        Assert.True(plan.IsOfOtherHistory(unwritten with { Condition = ReplicaCondition.Foreign }));
        Assert.False(plan.IsOfOtherHistory(Foreign with { History = default }));
        Assert.False(Plan(Report(1) with { History = default }).IsOfOtherHistory(Foreign));
        Assert.True(Plan(Recovered).IsOfOtherHistory(Report(1)));
        Assert.False(Plan(Recovered).IsOfOtherHistory(new(new(1), ReplicaCondition.Unknown)));
    }

    [Fact]
    public void Fork_names_the_earlier_side_first_and_needs_a_loss_between_the_sides()
    {
        var twin = Recovered with { Server = new(1), Loss = Recovered.Loss with { Tag = new(1) } };

        Assert.Equal((new ServerId(1), new ServerId(3)), Plan(Report(1), Recovered).Fork);
        Assert.Equal((new ServerId(1), new ServerId(3)), Plan(Recovered, Report(1)).Fork);
        Assert.Null(Plan(Report(1) with { History = Other }, Recovered).Fork);
        Assert.Null(Plan(twin, Recovered with { Loss = twin.Loss with { Tag = new(2) } }).Fork);
    }

    [Fact]
    public void Consent_covers_no_new_kind_of_loss()
    {
        var lossy = Plan(Report(1), EmptyReport(2));
        var doubtful = Plan(Report(1) with { HasStandby = true }, EmptyReport(2));
        var fuzzy = Plan(Report(1) with { IsFuzzy = true }, EmptyReport(2));
        RecoveryPlan[] rising = [Plan(Report(1), Report(2)), lossy, doubtful, fuzzy];

        foreach (var (i, j) in Enumerable.Range(0, 16).Select(n => Math.DivRem(n, 4)))
        {
            Assert.Equal(i <= j, rising[i].IsCoveredBy(rising[j]));
        }

        Assert.True(Plan(Report(1), Damaged).IsCoveredBy(Plan(Report(1), Damaged)));
        Assert.True(Plan(Report(1), EmptyReport(2) with { IsLoaded = false }).IsCoveredBy(lossy));
    }

    [Fact]
    public void Consent_follows_the_confirmed_server_into_its_new_branch_but_no_other_server()
    {
        var (confirmed, moved) = (Plan(Report(1), Damaged), Recovered with { Server = new(1) });

        Assert.True(Plan(Report(2)).IsCoveredBy(confirmed));
        Assert.True(Plan(moved with { Condition = ReplicaCondition.Damaged }).IsCoveredBy(confirmed));
        Assert.True(Plan(Recovered, moved).IsCoveredBy(confirmed));
        Assert.False(Plan(Recovered).IsCoveredBy(confirmed));
        Assert.False(Plan(Recovered, EmptyReport(1)).IsCoveredBy(confirmed));
    }

    [Fact]
    public void Best_copy_is_not_taken_from_another_history_or_from_a_leader_without_data()
    {
        static int Best(params ReplicaSummary[] reports) => RecoveryPlan.For(reports)!.Source.Server.Value;
        var (stopped, later) = (Report(3, ReplicaCondition.Foreign) with { LastZxid = Z(1, 9) }, Z(1, 9));

        Assert.Equal(1, Best(Report(1), stopped));
        Assert.Equal(3, Best(Report(4), stopped));
        Assert.Equal(3, Best(Report(1, ReplicaCondition.Damaged), stopped));
        Assert.Equal(3, Best(Report(1), stopped with { History = Other }));
        Assert.Equal(3, Best(Serving with { LastZxid = default }, Foreign));
        Assert.Equal(1, Best(Report(1), Damaged));
        Assert.Equal(1, Best(Report(1), Damaged with { History = Other, LastZxid = later }));
        Assert.Equal(4, Best(Report(1), Report(4) with { LastZxid = later }));
        Assert.Equal(Serving, Plan(stopped, Foreign with { Server = new(2), Serves = true }, Serving).Source);
    }

    [Fact]
    public void List_of_another_history_is_an_obstacle_in_the_root_tree_unless_it_is_older()
    {
        static ReplicaSummary Listed(ReplicaSummary r, int v) => r with { Configuration = Servers("ppp", new(v)) };
        var source = Listed(Report(1), 2);

        Assert.Contains("list of its own history", Plan(source, Listed(Foreign, 2)).Obstacle, StringComparison.Ordinal);
        Assert.Null(Plan(source, Listed(Foreign, 1)).Obstacle);
        Assert.Null(Plan(source, Listed(Foreign, 2) with { Created = Z(1, 1) }).Obstacle);
        Assert.Null(Plan(source, Listed(Damaged, 3)).Obstacle);
    }

    [Fact]
    public void New_witness_proves_no_history_even_if_only_its_own_list_names_it()
    {
        var witness = EmptyReport(3) with { Condition = ReplicaCondition.HistoryLost, Configuration = Servers("ppw") };

        Assert.False(witness.ProvesHistory(Servers("pp")));
    }

    [Fact]
    public void Stopped_copy_that_is_ahead_of_a_quorum_has_run_elsewhere()
    {
        Assert.True(Plan(Serving).IsOfOtherHistory(Report(3, ReplicaCondition.Foreign) with { CurrentEpoch = new(9) }));
    }

    [Fact]
    public void Abandoned_source_is_an_obstacle_only_if_data_could_be_lost()
    {
        var loss = new LossRecord(Own, new(1), LossStage.Abandoned);

        Assert.Null(Plan(Serving with { Loss = loss }).Obstacle);
        Assert.Null(Plan(EmptyReport(1) with { Loss = loss }, EmptyReport(2)).Obstacle);
    }

    [Fact]
    public void Source_without_a_server_list_uses_that_of_the_others()
    {
        var plan = Plan(Report(1) with { Configuration = null }, Report(2));

        Assert.Equal([new ServerId(3)], plan.Absent);
        Assert.Null(plan.Obstacle);
    }

    [Theory]
    [InlineData("opp", "how to move its copy")]
    [InlineData("wpp", "choose another copy")]
    public void Only_the_copy_of_an_observer_can_be_moved(string roles, string end)
    {
        var plan = Plan(Report(1) with { Configuration = Servers(roles) });

        Assert.EndsWith(end, plan.Obstacle, StringComparison.Ordinal);
    }

    private static RecoveryPlan Plan(params ReplicaSummary[] sourceFirst) =>
        RecoveryPlan.For(sourceFirst, sourceFirst[0].Server)!;
}

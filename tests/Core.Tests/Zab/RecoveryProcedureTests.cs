using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests the decisions of <c>gk recover</c> that concern several trees.</summary>
public sealed class RecoveryProcedureTests
{
    private const long Time = 1_700_000_000_000;
    private const int ClockEpoch = 122_163_200;

    private static readonly QuorumConfiguration _list = new(
        Zxid.Zero, Enumerable.Range(1, 3).Select(id => new Member(new ServerId(id), MemberRole.Participant)));

    [Theory]
    [InlineData(9, 0, ClockEpoch)]
    [InlineData(9, 20, 1_020)]
    [InlineData(ClockEpoch + 70, 0, ClockEpoch + 100_070)]
    public void All_trees_continue_in_one_epoch_above_those_of_all_trees(int ofOther, int above, int expected)
    {
        var procedure = new RecoveryProcedure(new(Above: new Zxid((long)above << 32)));
        TreeReports[] trees = [Lost("root", 4), Lost("a", ofOther)];
        procedure.Confirm(Assert.IsType<RecoveryAction.Ask>(procedure.Recover(trees, 0)));

        Assert.Equal(("root", expected), Ordered(procedure, trees));
        var later = Healthy("root", expected + 2, r => r with { Clock = Time + 9_000 });
        Assert.Equal(("a", expected), Ordered(procedure, later, trees[1]));

        // A copy that has loaded late may have later writes.
        Assert.Equal(("a", expected + 6), Ordered(procedure, later, Lost("a", expected + 5)));
    }

    [Theory]
    [InlineData(60_000, 0, "clocks differ")]
    [InlineData(0, 60_000, "the data was written at")]
    public void Wrong_clock_stops_a_recovery_unless_the_operator_names_a_token(int ahead, int written, string text)
    {
        var copy = Copy(1, 4) with { Clock = Time + ahead, LastWrite = Time + written };
        TreeReports[] trees = [new("root", [copy, Copy(2, 0)])];

        var refusal = Assert.IsType<RecoveryAction.Refuse>(new RecoveryProcedure(new()).Recover(trees, 0));

        Assert.Contains(text, refusal.Reason, StringComparison.Ordinal);
        Assert.IsType<RecoveryAction.Ask>(new RecoveryProcedure(new(Above: copy.LastZxid)).Recover(trees, 0));
    }

    [Fact]
    public void Choice_for_a_tree_without_data_does_not_empty_another_tree()
    {
        TreeReports[] trees = [Healthy("root", 4), Lost("cache", 0), Lost("orders", 4)];

        var refusal = Assert.IsType<RecoveryAction.Refuse>(new RecoveryProcedure(new()).Recover(trees, 0));
        var forAll = Assert.IsType<RecoveryAction.Ask>(new RecoveryProcedure(new(From: new(2))).Recover(trees, 0));

        Assert.Equal(new RecoveryRequest("cache", new ServerId(2)), refusal.Advice);
        Assert.Contains("add --tree cache --from 2", refusal.Reason, StringComparison.Ordinal);
        Assert.Equal([2, 1], forAll.Trees.Select(t => t.Plan.Source.Server.Value));
    }

    [Fact]
    public void Tree_of_a_server_that_has_missed_a_restore_is_not_preferred_to_the_restored_one()
    {
        var abandoned = Copy(2, 0) with { Loss = new(new HistoryId(5), new Epoch(9), LossStage.Abandoned) };
        var (restored, old) = (Copy(1, 9) with { History = new(7) }, Copy(2, 4) with { History = new(6) });
        TreeReports[] trees = [new("root", [Copy(1, 9), abandoned]), new("a", [restored, old with { Serves = true }])];

        var refusal = Assert.IsType<RecoveryAction.Refuse>(new RecoveryProcedure(new()).Recover(trees, 0));

        Assert.Equal(restored, refusal.Trees[1].Plan.Source);
    }

    [Theory]
    [InlineData(5)]
    [InlineData(6)]
    public void Only_the_operator_chooses_between_the_copies_from_before_and_after_a_loss(int history)
    {
        var (later, procedure) = (Recovered(3, 9) with { History = new(history) }, new RecoveryProcedure(new()));
        TreeReports[] met = [new("root", [Stopped(1, 4), Stopped(2, 3), later])];
        TreeReports[] before = [new("root", [Copy(1, 0), later])];
        procedure.Confirm(Assert.IsType<RecoveryAction.Ask>(procedure.Recover(before, 0)));

        Assert.EndsWith(
            "only a drill, add --from 1. If it was real, add --from 3",
            Assert.IsType<RecoveryAction.Refuse>(procedure.Recover(met, 0)).Reason,
            StringComparison.Ordinal);
    }

    [Fact]
    public void Only_the_operator_gives_up_an_unreadable_abandoned_copy()
    {
        var unreadable = Copy(1, 0) with { Loss = new(new(5), new(9), LossStage.Abandoned) };
        TreeReports[] trees = [new("root", [unreadable, Recovered(3, 9)])];

        var refusal = Assert.IsType<RecoveryAction.Refuse>(new RecoveryProcedure(new()).Recover(trees, 0));

        Assert.IsType<RecoveryAction.Ask>(new RecoveryProcedure(refusal.Advice!).Recover(trees, 0));
        Assert.IsType<RecoveryAction.Refuse>(new RecoveryProcedure(new("root", new(1))).Recover(trees, 0));
    }

    [Fact]
    public void Command_needs_no_choice_for_a_server_that_has_missed_its_own_recovery()
    {
        var procedure = new RecoveryProcedure(new());
        procedure.Confirm(Assert.IsType<RecoveryAction.Ask>(procedure.Recover([Lost("root", 4)], 0)));
        var serving = Recovered(1, Ordered(procedure, Lost("root", 4)).Epoch) with { Serves = true };
        TreeReports[] trees = [new("root", [serving, Stopped(3, 4)])];

        Assert.Empty(Assert.IsType<RecoveryAction.Wait>(procedure.Recover(trees, 0)).Orders);
        Assert.IsType<RecoveryAction.Ask>(procedure.Recover(trees, 3_000));
        Assert.IsType<RecoveryAction.Refuse>(new RecoveryProcedure(new()).Recover(trees, 0));
    }

    [Fact]
    public void Advice_also_names_a_stopped_copy_with_later_writes()
    {
        TreeReports[] trees = [new("root", [Stopped(1, 4), Copy(2, 3) with { History = new(5) }, Copy(3, 0)])];

        var refusal = Assert.IsType<RecoveryAction.Refuse>(new RecoveryProcedure(new()).Recover(trees, 0));

        Assert.EndsWith("has run elsewhere, add --tree root --from 1", refusal.Reason, StringComparison.Ordinal);
    }

    [Fact]
    public void Failed_election_of_a_recovery_does_not_raise_its_epoch()
    {
        var procedure = new RecoveryProcedure(new());
        procedure.Confirm(Assert.IsType<RecoveryAction.Ask>(procedure.Recover([Lost("root", 4)], 0)));
        var first = Ordered(procedure, Lost("root", 4));
        var failed = Copy(1, 4) with { AcceptedEpoch = new(first.Epoch), CurrentEpoch = new(first.Epoch) };

        Assert.Equal(first, Ordered(procedure, new TreeReports("root", [failed, Copy(2, 0)])));
    }

    [Fact]
    public void Consent_while_a_tree_loads_does_not_cover_its_total_loss()
    {
        var procedure = new RecoveryProcedure(new());
        var loading = Healthy("a", 0, r => r with { Condition = ReplicaCondition.Unknown, Serves = false });
        procedure.Confirm(Assert.IsType<RecoveryAction.Ask>(procedure.Recover([Lost("root", 4), loading], 0)));

        Assert.IsType<RecoveryAction.Refuse>(procedure.Recover([Healthy("root", 9), Lost("a", 0)], 0));
    }

    [Fact]
    public void Recovery_fails_if_the_standby_does_not_permit_the_ensemble_to_serve()
    {
        var (procedure, root) = (new RecoveryProcedure(new()), Healthy("root", 4) with { AwaitsPermission = true });

        Assert.IsType<RecoveryAction.Wait>(procedure.Recover([root], 0));
        var refusal = Assert.IsType<RecoveryAction.Refuse>(procedure.Recover([root], 15_000));

        Assert.Contains("gk standby promote", refusal.Reason, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(false, typeof(RecoveryAction.Wait))]
    [InlineData(true, typeof(RecoveryAction.Done))]
    public void Recovery_waits_until_the_loss_is_logged_except_in_a_standby(bool isStandby, Type action)
    {
        var procedure = new RecoveryProcedure(new());
        procedure.Confirm(Assert.IsType<RecoveryAction.Ask>(procedure.Recover([Lost("root", 4)], 0)));
        var loss = new LossRecord(new(5), new(9), LossStage.Declared);

        var root = Healthy("root", 4, r => r with { CurrentEpoch = loss.Epoch, Loss = loss, IsStandby = isStandby });

        Assert.IsType(action, procedure.Recover([root], 0));
    }

    [Theory]
    [InlineData(false, typeof(RecoveryAction.Wait))]
    [InlineData(true, typeof(RecoveryAction.Done))]
    public void Recovery_waits_until_healthy_trees_reach_its_epoch_except_in_a_pair(bool isPaired, Type action)
    {
        var (procedure, other) = (new RecoveryProcedure(new()), Healthy("a", 4, r => r with { IsPaired = isPaired }));
        procedure.Confirm(Assert.IsType<RecoveryAction.Ask>(procedure.Recover([Lost("root", 4), other], 0)));

        var root = Healthy("root", 9, r => Recovered(r.Server.Value, 9) with { Serves = true, IsPaired = isPaired });

        Assert.IsType(action, procedure.Recover([root, other], 0));
    }

    [Theory]
    [InlineData(false, typeof(RecoveryAction.Wait))]
    [InlineData(true, typeof(RecoveryAction.Done))]
    public void Clients_count_as_admitted_only_when_a_server_serves(bool serves, Type action) =>
        Assert.IsType(action, new RecoveryProcedure(new()).Admit(Healthy("root", 4, r => r with { Serves = serves })));

    private static (string Tree, int Epoch) Ordered(RecoveryProcedure procedure, params TreeReports[] trees) =>
        Assert.IsType<RecoveryAction.Wait>(procedure.Recover(trees, 0)).Orders
            .Select(o => (o.Tree, o.Details.Lost.Value + 1)).Distinct().Single();

    private static ReplicaSummary Stopped(int server, int epoch) =>
        Copy(server, epoch) with { Condition = ReplicaCondition.Foreign, History = new(5) };

    private static ReplicaSummary Recovered(int server, int epoch) =>
        Copy(server, epoch) with { History = new(5), Loss = new(new(5), new(epoch), LossStage.Recorded) };

    private static TreeReports Lost(string tree, int epoch) => new(tree, [Copy(1, epoch), Copy(2, 0)]);

    private static TreeReports Healthy(string tree, int epoch, Func<ReplicaSummary, ReplicaSummary>? change = null) =>
        new(tree, [.. Enumerable.Range(1, 2).Select(id => Copy(id, epoch) with { Serves = true })
            .Select(change ?? (r => r))]);

    private static ReplicaSummary Copy(int server, int epoch) =>
        new(new ServerId(server), epoch == 0 ? ReplicaCondition.Empty : ReplicaCondition.Complete)
        {
            Configuration = _list,
            IsLoaded = true,
            Clock = Time,
            AcceptedEpoch = new Epoch(epoch),
            CurrentEpoch = new Epoch(epoch),
            LastZxid = epoch == 0 ? Zxid.Zero : Zxid.Of(new Epoch(epoch), 7),
        };
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using static GrainKeeper.Core.Tests.Zab.TxnText;
using static GrainKeeper.Core.Tests.Zab.ZabSteps;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests the orders and refusals of the commands that found, restore and recover trees.</summary>
public sealed class RecoveryCommandTests
{
    private static readonly ReplicaSummary Serving = Report(1) with { Serves = true };
    private static readonly ReplicaSummary Unknown = EmptyReport(3) with { Condition = ReplicaCondition.Unknown };
    private static readonly TreeReports Healthy = Root(Serving);
    private static readonly TreeReports Lost = Root(Report(2), EmptyReport(1));
    private static readonly TreeReports Empty = Root(EmptyReport(1), EmptyReport(2), EmptyReport(3));
    private RecoveryProcedure _procedure = new(new());

    [Fact]
    public void Founding_needs_all_voters_and_no_trace_of_data()
    {
        Assert.Equal("no answer of root", Show(_procedure.Found(Root())));
        Assert.Equal("unchanged", Show(_procedure.Found(Root(Serving, Report(2)))));
        Assert.Contains("not new", Show(_procedure.Found(Lost)), StringComparison.Ordinal);
        Assert.Equal("wait for root", Show(_procedure.Found(Root(Report(1), Report(2), Report(3)))));
        Assert.Equal(
            "server 3 does not answer: start it",
            Show(_procedure.Found(Root(EmptyReport(1), EmptyReport(2)))));

        Assert.Equal("Elect root/3 root/1 root/2", Show(_procedure.Found(Empty)));
        Assert.Equal("wait for root", Show(_procedure.Found(Root(Serving, Report(2), Report(3)))));
        Assert.Equal("done", Show(_procedure.Found(Healthy)));
    }

    [Theory]
    [InlineData(1, 1)]
    [InlineData(50, 49)]
    public void Founding_for_a_restore_states_the_lost_epochs_and_the_replaced_history(int first, int lost)
    {
        var wait = (RecoveryAction.Wait)_procedure.Found(Empty, new Epoch(first), Other);

        Assert.Equal(
            new(new ServerId(3)) { Lost = new(lost), Declares = LossStage.Restoring, Replaces = Other },
            wait.Orders[0].Details);
    }

    [Fact]
    public void Clients_are_admitted_when_no_serving_replica_is_restoring()
    {
        var restoring = Root(Serving with { IsRestoring = true });

        Assert.Equal("no answer of root", Show(_procedure.Admit(Root())));
        Assert.Equal("unchanged", Show(_procedure.Admit(Healthy)));
        Assert.Equal(RestoreSession.Unfinished, Recover(restoring));
        Assert.Equal("AdmitClients root/1", Show(_procedure.Admit(restoring)));
        Assert.Equal("wait for root", Show(_procedure.Admit(Root(Serving with { Configuration = Servers("wpp") }))));
        Assert.Equal("done", Show(_procedure.Admit(Healthy)));
    }

    [Fact]
    public void Root_tree_is_recovered_first_and_the_others_together()
    {
        TreeReports[] others = [Named("a", Lost), Named("b", Lost)];

        Assert.Equal("ask root a b", Recover([Lost, .. others]));
        Assert.Equal("Elect root/2 root/1", Recover([Lost, .. others]));
        Assert.Equal("Elect a/2 a/1 b/2 b/1", Recover([Healthy, .. others]));
        Assert.Equal("wait for root", Recover(Root(Serving, Report(2))));
        Assert.Equal("done", Recover(Healthy));
    }

    [Fact]
    public void Tree_that_elects_or_loads_is_awaited_without_a_question()
    {
        Assert.Equal("wait for root", Recover(Root(Report(1), Report(2) with { Clock = 1 })));
        Assert.Equal("wait for root", Recover(Root(Report(1), Unknown)));
        Assert.Equal("unchanged", Recover(Root(Serving, Report(2))));
        Assert.Equal("no answer of a", Recover(Healthy, Named("a", Root())));
    }

    [Fact]
    public void Dry_run_neither_asks_nor_waits()
    {
        _procedure = new(new(IsDryRun: true, IsRolledBack: true));

        Assert.Equal("show", Recover(Lost));
        Assert.Equal("unchanged", Recover(Healthy));
        Assert.IsType<RecoveryAction.Refuse>(_procedure.Recover([Healthy with { AwaitsPermission = true }], 0));
    }

    [Fact]
    public void Named_tree_is_the_only_one_and_uses_the_named_server()
    {
        _procedure = new(new(Tree: "a", From: new(1)));

        Assert.Equal("unchanged", Recover(Lost with { AwaitsPermission = true }, Named("a", Healthy)));
        Assert.Equal("ask a", Recover(Lost, Named("a", Lost)));
        Assert.Equal("SetAside a/2", Recover(Lost, Named("a", Lost)));
    }

    [Fact]
    public void Named_server_costs_no_healthy_tree_but_decides_for_a_lost_one()
    {
        _procedure = new(new(From: new(1)));
        var later = Report(2) with { LastZxid = Z(1, 9) };
        var (electing, split) = (Root(Report(1), later), Root(Report(1), later with { History = Other }));

        Assert.Equal("wait for a", Recover(Healthy, Named("a", electing)));
        Assert.Equal("ask root", Recover(electing));
        Assert.Equal("ask a", Recover(Healthy, Named("a", split)));
        Assert.Equal("SetAside a/2", Recover(Healthy, Named("a", split)));
        Assert.Equal("ask b", Recover(Healthy, Named("b", Empty)));
        Assert.Equal("no answer of a", Recover(Healthy, Named("a", Root(later))));
    }

    [Theory]
    [InlineData(true, false, 0, "unchanged")]
    [InlineData(false, false, 0, "unchanged")]
    [InlineData(true, false, 2, "unchanged")]
    [InlineData(false, false, 2, "wait for a")]
    [InlineData(true, true, 2, "wait for a")]
    public void Copy_of_an_ambiguous_tree_counts_only_if_its_server_follows_the_root_tree(
        bool serves, bool startsTrees, long created, string action)
    {
        var root = Root(Serving, Report(2) with { Serves = serves, StartsTrees = startsTrees });
        var tree = Root(Report(1) with { Created = new(created) }, Serving with { Server = new(2), Created = new(1) });

        Assert.Equal(action, Recover(root, Named("a", tree)));
    }

    [Fact]
    public void Consent_covers_a_loading_tree_only_if_its_plan_is_already_clear()
    {
        var (fuzzy, unwritten) = (Report(1) with { IsFuzzy = true }, Report(1) with { LastZxid = default });
        ReplicaSummary[] sources = [Report(1), fuzzy, unwritten, Report(1) with { Configuration = Servers("ppppp") }];

        Assert.Equal("ask root 0 1 2 3", Recover([Lost, .. sources.Select((r, i) => Named($"{i}", Root(r, Unknown)))]));
        Assert.Equal("ask 1 2 3", Recover([Healthy, .. sources.Select((_, i) => Named($"{i}", Lost))]));
    }

    [Fact]
    public void Growth_waits_for_all_servers_and_declares_no_loss()
    {
        _procedure = new(new(Grows: true));
        var all = Root([.. Lost.Replicas, EmptyReport(3) with { Clock = 1 }]);

        Assert.Equal("server 3 does not answer: start it", Recover(Lost));
        Assert.Equal("ask root", Recover(all));
        Assert.Equal(new(new ServerId(2)) { Lost = new(1), AreEmptyVotersNew = true }, FirstOrder(all));
    }

    [Fact]
    public void Salvage_declares_a_loss_even_if_the_other_copies_are_complete()
    {
        _procedure = new(new(From: new(3)));
        var root = Root(Report(1) with { Clock = 0 }, Report(2), Report(3, ReplicaCondition.Damaged));

        Assert.Equal("ask root", Recover(root));
        Assert.Equal(new(new ServerId(3)) { Lost = new(499), Declares = LossStage.Declared }, FirstOrder(root));
    }

    [Fact]
    public void Pair_needs_no_correct_clock()
    {
        Assert.Equal("ask root", Recover(Root(Report(2) with { IsPaired = true }, EmptyReport(1) with { Clock = 1 })));
    }

    [Fact]
    public void Tree_whose_tokens_may_be_too_low_fails_the_command_unless_another_was_recovered()
    {
        _procedure = new(new(Above: Z(1, 9)));
        var raised = Root(Serving with { CurrentEpoch = new(2) });

        Assert.Contains("gk raise-epoch", Recover(Healthy), StringComparison.Ordinal);
        Assert.Equal("ask root", Recover(Lost));
        Assert.Contains("gk raise-epoch", Recover(Healthy), StringComparison.Ordinal);
        Assert.Equal("done", Recover(raised, Named("a", Healthy)));
    }

    [Fact]
    public void Healthy_tree_is_awaited_only_for_a_final_loss()
    {
        var loss = new LossRecord(Own, new(5), LossStage.Recorded);
        var root = Serving with { CurrentEpoch = new(5), LastZxid = Z(5, 1), Loss = loss };
        Assert.Equal("unchanged", Recover(Root(root), Named("a", Healthy)));
        Recover(Lost);

        Assert.Equal("wait for a", Recover(Root(root), Named("a", Healthy)));
        Assert.Equal(
            "done",
            Recover(Root(root with { Loss = loss with { Stage = LossStage.Declared } }), Named("a", Healthy)));
    }

    [Fact]
    public void Rollback_needs_an_active_ensemble_with_correct_clocks()
    {
        _procedure = new(new(IsRolledBack: true));

        Assert.Equal("wait for root", Recover(Root(Serving, Report(2))));
        Assert.Equal("ask root", Recover(Healthy));
        Assert.Contains("is a standby", Recover(Root(Serving with { IsStandby = true })), StringComparison.Ordinal);
        Assert.Contains("set the clocks", Recover(Root(Serving with { Clock = 1 })), StringComparison.Ordinal);
    }

    [Fact]
    public void Rollback_reaches_leaders_and_the_root_tree_last_and_is_not_declared_twice()
    {
        _procedure = new(new(IsRolledBack: true));
        static ReplicaSummary With(int epoch, LossStage stage) =>
            Serving with { Loss = new(Own, new(epoch), stage), SessionsFrom = new(1) };
        var pair = Root(Serving, Serving with { Server = new(2) }) with { Leader = new(1) };
        var finished = Root(Serving with { CurrentEpoch = new(500), SessionsFrom = new(500) });

        Assert.Equal("ask root a", Recover(Healthy, Named("a", pair)));
        Assert.Equal("DeclareRollback a/2 a/1", Recover(Healthy, Named("a", pair)));
        Assert.Equal(new(new ServerId(1)) { Lost = new(499) }, FirstOrder(Healthy, Named("a", finished)));
        Assert.Equal("DeclareRollback root/1", Recover(Root(With(1, LossStage.Recorded))));
        Assert.Equal("DeclareRollback root/1", Recover(Root(With(500, LossStage.Declared))));
        Assert.Equal("wait for root", Recover(Root(With(500, LossStage.RolledBack))));
        Assert.Equal("done", Recover(finished, Named("a", finished), Named("new", Healthy)));
    }

    [Theory]
    [InlineData("root", 500, false)]
    [InlineData("root", 499, true)]
    [InlineData("a", 500, true)]
    public void Split_needs_a_choice_unless_the_own_branch_of_this_command_serves(string name, int epoch, bool serves)
    {
        Recover(Lost);
        Recover(Lost);
        var loss = new LossRecord(Own, new(epoch), LossStage.Recorded);
        var split = Root(Report(1), Report(2) with { Loss = loss, CurrentEpoch = loss.Epoch, Serves = serves });
        TreeReports[] trees = name == "root" ? [split] : [Healthy, Named(name, split)];

        Assert.Equal(serves, _procedure.Recover(trees, 0) is RecoveryAction.Refuse);
        var refusal = Assert.IsType<RecoveryAction.Refuse>(_procedure.Recover(trees, 3_000));
        Assert.Equal(new(name == "root" ? null : name, new ServerId(2)), refusal.Advice);
    }

    [Fact]
    public void Wait_for_a_permission_starts_again_after_it_was_given()
    {
        TreeReports[] waiting = [Healthy with { AwaitsPermission = true }];
        Recover(waiting);
        Recover(Healthy);

        Assert.IsType<RecoveryAction.Wait>(_procedure.Recover(waiting, 20_000));
    }

    [Theory]
    [InlineData(false, false, 4, true)]
    [InlineData(false, false, 3, false)]
    [InlineData(true, false, 4, false)]
    [InlineData(false, true, 4, false)]
    public void Advice_names_only_a_longer_stopped_copy_of_a_history_that_does_not_serve(
        bool serves, bool isOther, uint last, bool isNamed)
    {
        var stopped =
            Report(3, ReplicaCondition.Foreign) with { LastZxid = Z(1, last), History = isOther ? Other : Own };

        var reason = Recover(Root(Report(1) with { Serves = serves, CurrentEpoch = new(2) }, stopped));

        Assert.Contains("--from 1", reason, StringComparison.Ordinal);
        Assert.Equal(isNamed, reason.Contains("Server 3 has later writes", StringComparison.Ordinal));
    }

    private static TreeReports Root(params ReplicaSummary[] replicas) => new("root", replicas);

    private static TreeReports Named(string name, TreeReports tree) => tree with { Tree = name };

    private static string Show(RecoveryAction action) => action switch
    {
        RecoveryAction.Wait { Orders: [var first, ..] all } =>
            first.Step + string.Concat(all.Select(o => $" {o.Tree}/{o.Replica.Server}")),
        RecoveryAction.Wait wait => wait.Reason ?? $"wait for {wait.Tree.Tree}",
        RecoveryAction.Ask ask => $"ask {string.Join(' ', ask.Trees.Select(t => t.Tree))}",
        RecoveryAction.Refuse refusal => refusal.Reason ?? "show",
        RecoveryAction.Done done => done.HasChanged ? "done" : "unchanged",
        _ => $"no answer of {((RecoveryAction.Unanswered)action).Tree}",
    };

    private ZabInput.RecoveryOrdered FirstOrder(params TreeReports[] trees) =>
        ((RecoveryAction.Wait)_procedure.Recover(trees, 0)).Orders[0].Details;

    /// <summary>Runs one step. The operator agrees to each question.</summary>
    private string Recover(params TreeReports[] trees)
    {
        var action = _procedure.Recover(trees, 0);
        if (action is RecoveryAction.Ask question)
        {
            _procedure.Confirm(question);
        }

        return Show(action);
    }
}

using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Core.AtomicCommit.CommitProtocol;
using static GrainKeeper.Core.AtomicCommit.TransactionMessage;
using static GrainKeeper.Core.Tests.AtomicCommit.CommitRoles;
using static GrainKeeper.Core.Tests.AtomicCommit.TransactionStateMachineProbe;

namespace GrainKeeper.Core.Tests.AtomicCommit;

/// <summary>Tests how the roles of 3PC replace a coordinator, and spread a decision.</summary>
public sealed class ThreePhaseTerminationTests
{
    private static readonly TransactionDescriptor All = CreateDescriptor(ThreePhase);
    private static readonly StateReport Live = new(PreCommitted: false, Recovered: false);
    private static readonly StateReport Restarted = Live with { Recovered = true };

    [Fact]
    public void Substitute_commits_without_a_participant_that_falls_silent_after_its_report()
    {
        var p = Substitute();
        p.From("b", Live with { PreCommitted = true });
        Assert.Equal(["force pre-committed"], p.From("c,coordinator", Live));
        Assert.Equal(["c ← PreCommit"], p.CompleteForcedWrite());

        Assert.Empty(p.From("b", new PreCommitAck()));
        Assert.Empty(p.From("coordinator", new Undecided()));
        Assert.Equal(["force commit"], p.Wait(Limits.RoundTrip));
        Assert.Equal(Decided(Decision.Commit, ThreePhase), p.LastForcedRecord);
        p.CompleteForcedWrite();
        Assert.Empty(p.From("c", new PreCommitAck()));
        p.FinishResource();
        Assert.Equal(To("b,c,b,c", "Commit"), p.Wait(3 * Limits.ResendInterval));
    }

    [Fact]
    public void States_of_an_earlier_attempt_decide_nothing()
    {
        var p = Substitute();
        p.From("b,c", Live);
        p.From("coordinator", new Undecided());
        p.Wait();

        Assert.Empty(p.From("coordinator", Restarted));
        Assert.Empty(p.From("b", new Undecided()));
        Assert.Empty(p.From("b", new StandingIn()));
        Assert.Equal(["force pre-committed"], p.From("b,c", Live with { PreCommitted = true }));
    }

    [Fact]
    public void Participant_substitutes_early_only_if_all_its_predecessors_have_restarted()
    {
        var p = VotedYes("c", ThreePhase);
        p.Wait();
        p.From("b", Restarted);
        p.From("a", new StandingIn());
        Assert.Equal(To("a,b", "Elect"), p.Wait());

        Assert.Empty(p.From("a,c,coordinator", Restarted));
        Assert.Empty(p.From("b", Live));
        Assert.Equal(To("a,b,coordinator", "StateRequest"), p.From("b", Restarted));
    }

    [Theory]
    [InlineData("a", 12_000)]
    [InlineData("c", 14_000)]
    [InlineData("coordinator", 14_000)]
    public void Only_a_predecessor_counts_as_the_substitute(string asker, int wait)
    {
        var p = VotedYes("b", ThreePhase);

        Assert.Equal(To(asker, "StateReport (prepared)"), p.From(asker, new StateRequest()));
        p.Wait(1);
        p.From(asker, new StateRequest());
        Assert.Equal(wait - 1, p.TimeUntilDeadline);
    }

    [Theory]
    [InlineData("c", "coordinator", 6_000)]
    [InlineData("coordinator,a", "a", 12_000)]
    public void Request_for_the_state_excludes_only_a_restarted_coordinator(string askers, string sender, int wait)
    {
        var p = VotedYes("b", ThreePhase);
        p.From(askers, new StateRequest());

        Assert.Equal(["force pre-committed"], p.From(sender, new PreCommit()));
        Assert.Equal(To(sender, "PreCommitAck"), p.CompleteForcedWrite());
        Assert.Equal(wait, p.TimeUntilDeadline);
    }

    [Fact]
    public void Restarted_participant_reports_its_PreCommit_but_never_substitutes()
    {
        var p = Start("b", ThreePhase, [Prepared(ThreePhase), new TransactionRecord.PreCommitted()]);

        Assert.Equal(["c ← StateReport (pre-committed, recovered)"], p.From("c", new Elect()));
        p.From("a", new StateRequest());
        Assert.Equal(To("a,c,coordinator", "Inquiry"), p.Wait(30_000).Distinct());
    }

    [Fact]
    public void Known_decision_outranks_a_loss_of_records_and_late_states()
    {
        var p = Start("b", ThreePhase, [Prepared(ThreePhase)], mayHaveLost: true);
        p.From("a", Commit);
        p.CompleteForcedWrite();

        Assert.Empty(p.From("a,c,coordinator", Restarted));
        Assert.Equal(["c ← Commit"], p.From("c", new StateRequest()));
    }

    [Fact]
    public void State_is_withheld_only_if_a_later_one_may_be_lost()
    {
        var deferral = Decided(Decision.Abort, ThreePhase) with { IsDeferred = true };

        Assert.Equal(["a ← Rollback"], Start("b", ThreePhase, [deferral]).From("a", new StateRequest()));
        Assert.Equal(
            ["a ← StateReport (prepared)"],
            VotedYes("b", ThreePhase, mayHaveLost: true).From("a", new StateRequest()));
    }

    [Fact]
    public void Participant_without_a_vote_acknowledges_no_PreCommit()
    {
        var p = Start("b", ThreePhase);

        Assert.Empty(p.From("a", new Ack()));
        Assert.Empty(p.From("coordinator", new PreCommit()));
        p.From("a", new StateRequest());
        Assert.Equal(["decided Abort", "a ← Rollback"], p.CompleteForcedWrite());
    }

    [Fact]
    public void Commit_is_forgotten_only_after_all_have_it_and_it_is_applied_here()
    {
        var p = Committing();

        Assert.Empty(p.From("a,c,x,coordinator", new Ack()));
        Assert.Empty(p.From("a", new Done(Decision.Abort, All)));
        p.FinishResource();
        Assert.Empty(p.Wait(Limits.SubstituteWait - 1));
        Assert.Equal([.. To("a,c,coordinator", "Done (Commit)"), "append end"], p.Wait(1));
        Assert.Empty(p.From("a", new Ack()));
        Assert.Empty(p.ReportLeaderAvailable());
    }

    [Fact]
    public void Done_does_not_remove_a_commit_that_is_not_applied()
    {
        var p = Committing();

        Assert.Equal(["append end"], p.From("a,c", new Done(Decision.Commit, All)));
        Assert.Null(p.TimeUntilDeadline);
        p.FinishResource();
        Assert.Equal(["forget"], p.Wait());
    }

    [Fact]
    public void Logged_end_stops_the_repetitions_of_a_commit()
    {
        var p = Committing(new TransactionRecord.End());
        p.FinishResource();

        Assert.Equal(["forget"], p.Wait());
    }

    [Fact]
    public void New_leader_of_a_tree_gets_a_missing_commit_at_once()
    {
        var p = Committing();
        p.FinishResource();
        p.From("a", new Ack());
        p.Wait(20_000);

        Assert.Equal(["c ← Commit"], p.ReportLeaderAvailable());
        Assert.Equal(Limits.ResendInterval, p.TimeUntilDeadline);
    }

    [Fact]
    public void Restarted_coordinator_waits_a_round_trip_before_it_considers_silent_participants_dead()
    {
        var options = Limits with { InquiryInterval = 1_500 };
        var c = new TransactionStateMachineProbe(
            TransactionStateMachineFactory.Create(Key("coordinator"), ThreePhase, options, [], false, () => 1));
        c.Submit(ThreePhase);

        Assert.Empty(c.From("b,c,x", Live));
        Assert.Equal(To("a,b,c", "Inquiry"), c.Wait());
        Assert.Equal(To("a,b,c", "Inquiry"), c.ReportLeaderAvailable());
        Assert.Equal(["b ← Elect", .. To("a,b,c", "Inquiry")], c.Wait(1_500));
        c.From("b", Commit);
        c.CompleteForcedWrite();
        Assert.DoesNotContain("forget", c.Wait(Limits.Retention));
    }

    [Fact]
    public void Running_coordinator_ignores_states_and_early_acknowledgements()
    {
        var c = Begin(ThreePhase);

        Assert.Empty(c.From("a,b,c", Restarted));
        Assert.Empty(c.From("a,b,c", new PreCommitAck()));
        Assert.Empty(c.From("a", new StandingIn()));
        Assert.Equal(To("a,b,c", "PreCommit"), c.From("a,b,c", Yes));
        Assert.Empty(c.ReportLeaderAvailable());
        c.From("a", Rollback);
        Assert.Equal(To("a,b,c", "Done (Abort)"), c.From("a,b,c", new Ack()));
        Assert.True(c.Machine.IsFinished);
    }

    [Fact]
    public void PreCommit_of_a_substitute_has_its_own_round_trip()
    {
        var p = Substitute();
        p.From("b", Live with { PreCommitted = true });
        p.From("c", Live);
        p.Wait();

        Assert.Equal(["c ← PreCommit"], p.CompleteForcedWrite());
        Assert.Equal(Limits.RoundTrip, p.TimeUntilDeadline);
    }

    [Fact]
    public void Substitute_that_withdraws_its_vote_decides_nothing_by_the_old_states()
    {
        var p = Start("a", ThreePhase);
        p.From("coordinator", new CanCommit(All, default) { Turn = LockTurn.Try });
        p.ReceiveResourceVote(TransactionVote.Yes);
        p.CompleteForcedWrite();
        p.Wait();
        p.From("coordinator", new Withdraw());
        p.CompleteForcedWrite();
        p.CompleteForcedWrite();
        p.From("coordinator", new CanCommit(All, default) { Turn = LockTurn.InOrder });
        p.ReceiveResourceVote(TransactionVote.Yes);
        p.CompleteForcedWrite();

        Assert.Equal(To("b,c,coordinator", "StateRequest"), p.Wait());
    }

    [Fact]
    public void Decision_by_hand_is_kept_for_the_others_after_one_has_confirmed_it()
    {
        var p = VotedYes("b", ThreePhase);
        p.Resolve(Decision.Commit);
        p.CompleteForcedWrite();

        Assert.Empty(p.From("a", Commit));
        Assert.Empty(p.ReportLeaderAvailable());
    }

    [Fact]
    public void Coordinator_awaits_no_acknowledgement_if_all_have_restarted()
    {
        var c = Begin(ThreePhase);
        c.From("a,b,c", new Inquiry(All));

        Assert.Equal([.. To("a,b,c", "PreCommit"), "force commit"], c.From("a,b,c", Yes));
    }

    private static TransactionStateMachineProbe Committing(params TransactionRecord[] later) =>
        Start("b", ThreePhase, [Prepared(ThreePhase), Decided(Decision.Commit, ThreePhase), .. later]);

    private static TransactionStateMachineProbe Substitute()
    {
        var p = VotedYes("a", ThreePhase);
        Assert.Equal(To("b,c,coordinator", "StateRequest"), p.Wait());
        return p;
    }
}

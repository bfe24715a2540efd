using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>The program's side of a transaction without connections.</summary>
public sealed class ServerCommitTests
{
    private static readonly ServerCommitInput.Commit _plain = new(["grain", "tree"], "tree");
    private ServerCommit _core = new(isContinued: false);

    [Theory]
    [InlineData(false, false, "tree", "tree")]
    [InlineData(false, false, "other", "")]
    [InlineData(false, false, null, "")]
    [InlineData(true, false, "tree", "grain,tree")]
    [InlineData(false, true, null, "grain,tree")]
    public void Submission_awaits_the_sessions_tree_and_under_a_lock_all_participants(
        bool requiresLocks, bool waits, string? tree, string awaited)
    {
        var commit = _plain with { RequiresLocks = requiresLocks, WaitsForAll = waits, SessionTree = tree };
        Assert.Equal(($"unfinished; submit [{awaited}]", null), (Step(commit), _core.HasCommitted));
    }

    [Theory]
    [InlineData("", false, "finished; delete barriers")]
    [InlineData("grain", false, "")]
    [InlineData("grain,tree", false, "late tree")]
    [InlineData("grain", true, "late grain")]
    [InlineData(null, false, "")]
    [InlineData(null, true, "late grain,tree")]
    public void Barriers_go_only_when_all_participants_have_applied_the_commit(
        string? unfinished, bool waits, string expected)
    {
        Step(_plain with { RequiresLocks = true, WaitsForAll = waits });
        var answer = new ServerCommitInput.Answered(
            Decision.Commit, unfinished?.Split(',', StringSplitOptions.RemoveEmptyEntries));

        Assert.Equal((expected, true), (Step(answer), _core.HasCommitted));
    }

    [Theory]
    [InlineData(Decision.Abort, "finished", false)]
    [InlineData(null, "", null)]
    public void Abort_and_doubt_delete_no_barrier_and_only_the_abort_keeps_the_locks(
        Decision? outcome, string expected, bool? hasCommitted)
    {
        Step(_plain with { RequiresLocks = true });
        Assert.Equal((expected, hasCommitted), (Step(new ServerCommitInput.Answered(outcome, [])), _core.HasCommitted));
    }

    [Fact]
    public void Repeated_submission_may_have_run_unless_the_servers_have_rejected_the_first()
    {
        Step(_plain);
        Assert.Equal(("finished", false), (Step(new ServerCommitInput.Rejected()), _core.HasCommitted));

        Assert.Equal(("unfinished; submit [tree]", "submit [tree] again"), (Step(_plain), Step(_plain)));
    }

    [Theory]
    [InlineData(false, true, "unfinished; submit [tree]", "finished")]
    [InlineData(true, false, "unfinished; submit [tree]", "unfinished")]
    [InlineData(true, true, "unfinished; submit [tree] again", "unfinished")]
    public void Rejection_proves_nothing_about_the_ticket_of_another_process(
        bool isContinued, bool isExpired, string submission, string rejection)
    {
        _core = new(isContinued);
        Assert.Equal(
            (submission, rejection),
            (Step(_plain with { IsTicketExpired = isExpired }), Step(new ServerCommitInput.Rejected())));
    }

    [Fact]
    public void Participants_outside_of_the_holders_tree_need_barriers_and_these_need_2PC()
    {
        Assert.False(ServerCommit.NeedsBarriers(["tree"], "tree"));
        Assert.True(ServerCommit.NeedsBarriers(["grain"], "tree"));
        Assert.Equal(CommitProtocol.TwoPhase, ServerCommit.ProtocolOf(CommitProtocol.PaxosCommit, hasBarriers: true));
        Assert.Equal(CommitProtocol.ThreePhase, ServerCommit.ProtocolOf(CommitProtocol.ThreePhase, hasBarriers: false));
    }

    private string Step(ServerCommitInput input)
    {
        List<ServerCommitEffect> effects = [];
        _core.Step(input, effects);
        return string.Join("; ", effects.Select(effect => effect switch
        {
            ServerCommitEffect.Submit submit =>
                $"submit [{string.Join(',', submit.Awaited)}]{(submit.MayRun ? " again" : null)}",
            ServerCommitEffect.NoteFinished note => note.IsFinished ? "finished" : "unfinished",
            ServerCommitEffect.ReportLate late => $"late {string.Join(',', late.Participants)}",
            _ => "delete barriers",
        }));
    }
}

using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Common.AtomicCommit.Programs.EnlistedTransactionState;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>The caller is <c>t</c>. Each test states all records, and the whole step that follows from them.</summary>
public sealed class OperatorDecisionTests
{
    private static readonly KnownRecord Caller = new("t", InDoubt, new() { Databases = [new("orders", "orders")] });
    private static readonly OperatorDecision Commit = new("t", Decision.Commit);
    private static readonly OperatorDecision Abort = new("t", Decision.Abort);

    [Fact]
    public void Abort_includes_every_branch_in_doubt_even_without_the_record_of_the_caller()
    {
        KnownRecord[] branches = [Branch("a"), Branch("b", continues: true), Branch("c") with { State = Aborted }];

        Assert.Equal("Decide t abort, a abort, b abort", Step(Abort, [Caller, .. branches]));
        Assert.Equal("Decide a abort, b abort", Step(Abort, branches));
    }

    [Fact]
    public void Open_branches_follow_their_senders()
    {
        KnownRecord[] open = [Caller, Branch("a", continues: true), Branch("b", sender: "a", continues: true)];
        KnownRecord[] below = [.. open, Branch("c", request: 2), Branch("d", sender: "c", continues: true)];

        Assert.Equal("Decide t commit, a commit, b commit", Step(Commit, open));
        Assert.Equal("Ambiguous c, d", Step(Commit, below));
        Assert.Equal("Decide t commit, a commit, b commit, c commit, d commit", Step(Naming("c"), below));
        Assert.Equal("Decide t commit, a commit, b commit, c omit, d omit", Step(Naming(), below));
        Assert.Equal("Failed d", Step(Naming("d"), below));
    }

    [Fact]
    public void Branch_is_a_choice_unless_it_continues_below_a_known_sender()
    {
        var unnumbered = new KnownRecord("a", InDoubt, new() { Caller = "t", Continues = true });

        Assert.Equal("Ambiguous a", Step(Commit, [Caller, Branch("a")]));
        Assert.Equal("Ambiguous a", Step(Commit, [Caller, unnumbered]));
        Assert.Equal("Ambiguous a", Step(Commit, [Caller, Branch("a", sender: "lost", continues: true)]));
        Assert.Equal("Ambiguous a", Step(Commit, [Caller, Branch("a", sender: "a", continues: true)]));
        Assert.Equal("Foreign x", Step(Naming("a", "x"), [Caller, Branch("a")]));
    }

    [Theory]
    [InlineData(1, 2, new int[0], "stock", "Repeated a, b")]
    [InlineData(2, 2, new[] { 1 }, "stock", "Repeated a, b")]
    [InlineData(1, 1, new int[0], "stock", "Decide t commit, a commit, b commit")]
    [InlineData(2, 2, new int[0], "stock", "Decide t commit, a commit, b commit")]
    [InlineData(2, 2, new[] { 1 }, "billing", "Decide t commit, a commit, b commit")]
    public void Call_never_commits_together_with_its_retry(
        int request, int run, int[] failed, string program, string expected)
    {
        var second = Branch("b", request: request).Record with { Run = run, Failed = failed, Program = program };
        KnownRecord[] records = [Caller, Branch("a"), new("b", InDoubt, second)];

        Assert.Equal("Ambiguous a, b", Step(Commit, records));
        Assert.Equal(expected, Step(Naming("a", "b"), records));
        Assert.Equal("Decide t commit, a omit, b commit", Step(Naming("b"), records));
    }

    [Fact]
    public void Retry_that_has_committed_excludes_the_lost_call()
    {
        var retry = Branch("b").Record with { Run = 2 };
        var committed = new KnownRecord("b", Committed, retry with { Decision = EnlistedTransactionRecord.Commit });
        var deleted = new KnownRecord("b", null, retry);

        Assert.Equal("Repeated a, b", Step(Naming("a"), [Branch("a"), committed]));
        Assert.Equal("Ambiguous a, b", Step(Commit, [Branch("a"), deleted]));
        Assert.Equal("Decide a omit", Step(Naming("b"), [Branch("a"), deleted]));
    }

    [Fact]
    public void Deciding_write_in_the_log_names_the_branches()
    {
        KnownRecord[] records = [Branch("a", continues: true), Branch("b") with { WasCommitted = true }];

        Assert.Equal("Decide a omit, b commit", Step(Commit, records));
        Assert.Equal("Failed a", Step(Naming("a"), records));
    }

    [Fact]
    public void Decision_follows_when_the_standby_has_its_note()
    {
        var decision = Naming() with { HasStandby = true };
        var note = Assert.IsType<OperatorStep.Note>(decision.Step([Caller, Branch("a")]));
        KnownRecord[] noted = [.. note.Verdicts.Select(v => v.Found with { Record = v.Noted })];
        KnownRecord[] copied = [.. noted.Select(r => r with { Copied = r.Record.Chosen })];

        Assert.All(noted, r => Assert.Equal(InDoubt, EnlistedTransactionRecord.StateOf(r.Record, false, false)));
        Assert.Equal("AwaitStandby t commit, a omit", Step(decision, noted));
        Assert.Equal("AwaitStandby t commit, a omit", Step(decision, [copied[0], noted[1]]));
        Assert.Equal("Note t commit, a omit, b omit", Step(decision, [.. copied, Branch("b", request: 2)]));
        Assert.Equal(
            [("commit", null), ("abort", null)],
            Assert.IsType<OperatorStep.Decide>(decision.Step(copied)).Verdicts
                .Select(v => (v.Decided.Decision, v.Decided.Chosen)));
    }

    [Fact]
    public void Noted_decision_never_changes()
    {
        Assert.Equal("Noted t", Step(Commit, [Noted(Caller, "abort")]));
        Assert.Equal("Noted t", Step(Abort, [Noted(Caller, "commit")]));
        Assert.Equal("Noted a", Step(Abort, [Noted(Branch("a"), "omit")]));
        Assert.Equal("Failed a", Step(Naming("a"), [Noted(Branch("a"), "omit")]));
        Assert.Equal("Decide a commit", Step(Naming(), [Noted(Branch("a"), "commit")]));

        static KnownRecord Noted(KnownRecord record, string choice) =>
            record with { Record = new OperatorVerdict(record, choice).Noted };
    }

    [Fact]
    public void Decision_needs_a_doubt_that_nothing_contradicts()
    {
        var finished = Caller with { State = Committed, Record = Caller.Record.WithFinished(["orders"]) };

        Assert.Equal("NoDoubt ", Step(Commit, []));
        Assert.Equal("NoDoubt t", Step(Abort, [Caller with { State = Committed }]));
        Assert.Equal("DeleteOwner", Step(Abort, [Caller with { State = Open }, Branch("a")]));
        Assert.Equal("Running t", Step(Commit, [Caller with { State = Open }, Branch("a")]));
        Assert.Equal("Running a", Step(Abort, [Caller, Branch("a") with { State = Open }]));
        Assert.Equal("Unreadable a", Step(Abort, [Caller, Branch("a") with { State = Unknown }]));
        Assert.Equal("Branch a", Step(new("a", Decision.Abort), [Branch("a")]));
        Assert.Equal("Contradicted t", Step(Commit, [Caller with { State = Aborted }, Branch("a", continues: true)]));
        Assert.Equal("Contradicted t", Step(Abort, [Caller with { State = Committed }, Branch("a")]));

        // A restore may have taken the finished commit away again.
        Assert.Equal("Decide a abort", Step(Abort, [finished, Branch("a")]));
    }

    [Fact]
    public void Delegated_branches_count_and_those_that_the_delegation_has_left_unchanged_do_not()
    {
        KnownRecord[] records = [Delegated(Caller), Delegated(Branch("a")), Branch("b", request: 2, continues: true)];
        var probed = Delegated(Branch("a"), InDoubt, EnlistedTransactionRecord.Lost);

        Assert.Equal("Decide t commit, a commit, b omit", Step(Commit, records));
        Assert.Equal("Decide t abort, a abort, b abort", Step(Abort, records));
        Assert.Equal("Decide a commit, b omit", Step(Commit, [probed, records[2]]));
        Assert.Equal("Decide t commit, a commit, b omit", Step(Naming(), records));
        Assert.Equal("Failed b", Step(Naming("b"), records));
        Assert.Equal("Branch a", Step(new("a", Decision.Abort), [records[1]]));
        Assert.Equal("Note t commit, a commit", Step(Commit with { HasStandby = true }, records[..2]));
    }

    [Fact]
    public void Branch_is_a_choice_if_no_record_shows_what_the_delegation_has_included()
    {
        var rewritten = Branch("a") with { Record = Branch("a").Record with { Decision = "unknown" } };
        var earlier = Caller with { Record = Caller.Record with { DecidedBy = new("orders.db") } };

        Assert.Equal("Ambiguous a", Step(Commit, [Delegated(Caller), rewritten]));
        Assert.Equal("Ambiguous a", Step(Commit, [earlier, Branch("a")]));
    }

    [Fact]
    public void Outcome_of_one_delegated_record_binds_the_others()
    {
        var aborted = Delegated(Branch("a"), Aborted, EnlistedTransactionRecord.Abort);
        var committed = Delegated(Branch("a"), Committed, EnlistedTransactionRecord.Commit);
        var finished = committed with { Record = committed.Record.WithFinished(["orders"]) };

        Assert.Equal("Contradicted a", Step(Commit, [Delegated(Caller), aborted]));
        Assert.Equal("Contradicted a", Step(Abort, [Delegated(Caller), finished]));
        Assert.Equal("Contradicted a", Step(Abort, [Delegated(Caller), finished with { State = null }]));
        Assert.Equal("Decide t abort", Step(Abort, [Delegated(Caller), aborted]));
        Assert.Equal("Decide t commit", Step(Commit, [Delegated(Caller), finished]));
    }

    [Fact]
    public void Note_and_decision_keep_the_members_of_later_versions()
    {
        var verdict = new OperatorVerdict(Caller, EnlistedTransactionRecord.Omit);
        var noted = verdict.Noted.EncodeDecisionInto("""{"decision":"last","later":[1]}"""u8);

        Assert.Equal("""{"decision":"unknown","later":[1],"chosen":"omit"}"""u8.ToArray(), noted);
        Assert.Equal("""{"decision":"abort","later":[1]}"""u8.ToArray(), verdict.Decided.EncodeDecisionInto(noted));
    }

    private static KnownRecord Delegated(
        KnownRecord known, EnlistedTransactionState state = Deciding, string decision = "last") => known with
        {
            State = state,
            Record = known.Record with { Decision = decision, DecidedBy = new("orders.db", Guid.Empty) },
        };

    private static OperatorDecision Naming(params string[] branches) => Commit with { Branches = branches };

    private static KnownRecord Branch(string id, string sender = "t", int request = 1, bool continues = false) => new(
        id,
        InDoubt,
        Caller.Record with
        {
            Program = "stock",
            Caller = "t",
            Continues = continues,
            Sender = EnlistedTransactionRecord.SenderOf(sender),
            Request = request,
            Run = 1,
        });

    private static string Step(OperatorDecision decision, KnownRecord[] records) => decision.Step(records) switch
    {
        OperatorStep.Refuse refusal => $"{refusal.Reason} {string.Join(", ", refusal.Records.Select(r => r.Id))}",
        OperatorStep.Plan plan =>
            $"{plan.GetType().Name} {string.Join(", ", plan.Verdicts.Select(v => $"{v.Found.Id} {v.Choice}"))}",
        var other => other.GetType().Name,
    };
}

using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>A branch that several calls continue, and what its caller knows about it.</summary>
public sealed class OpenBranchTests
{
    private const string Key = "stock";
    private readonly OpenBranch _branch = new("own", Key);

    [Fact]
    public void Branch_keeps_the_calls_that_count_and_undoes_the_later_ones()
    {
        Assert.Equal(["run 1", "run 2", "run 3"], [Call(1), Call(2), Call(3)]);
        Assert.Equal(("undo 2, prepare", OpenBranchState.Closed), (Prepare(1), _branch.State));
        Assert.Equal("refuse Ended", Request(4));
    }

    [Theory]
    [InlineData(2)]
    [InlineData(1, 3)]
    [InlineData(1, 2, 3, 4)]
    public void Branch_aborts_unless_the_calls_that_count_are_its_first_ones(params int[] counted)
    {
        Assert.Equal(["run 1", "run 2", "run 3"], [Call(1), Call(2), Call(3)]);
        Assert.Equal(("abort", OpenBranchState.Aborted), (Prepare(counted), _branch.State));
        Assert.Equal(("refuse Ended", string.Empty), (Request(4), Prepare(1)));
    }

    [Fact]
    public void Failed_call_is_undone_at_once_and_its_number_is_not_used_again()
    {
        Assert.Equal(["run 1", "run 2"], [Call(1), Request(2)]);
        Assert.Equal("undo 2", Step(new OpenBranchInput.Ended(HasSucceeded: false, IsReversible: true)));
        Assert.Equal(("run 3", "prepare"), (Call(3), Prepare(1, 3)));
    }

    [Fact]
    public void Call_does_not_see_one_that_has_failed_at_the_caller()
    {
        Assert.Equal(["run 1", "run 2", "run 3"], [Call(1), Call(2), Call(3)]);
        Assert.Equal(("undo 2, run 4", "prepare"), (Call(4, 2, 3), Prepare(1, 4)));
    }

    [Fact]
    public void Late_request_is_refused_if_an_earlier_arrival_has_reported_its_failure()
    {
        Assert.Equal(("run 1", "refuse NotUndone"), (Call(2, 1), Request(1)));
        Assert.Equal("prepare", Prepare(1));
    }

    [Fact]
    public void Repeated_request_replaces_its_run_only_while_that_is_the_last()
    {
        Assert.False(_branch.IsRepetition(RequestOf(1)));
        Assert.Equal("run 1", Call(1));
        Assert.Equal((true, false), (_branch.IsRepetition(RequestOf(1)), _branch.IsRepetition(RequestOf(2))));
        Assert.Equal(("undo 1, run 2", "run 3"), (Call(1), Call(2)));
        Assert.Equal(("refuse NotUndone", "prepare"), (Request(1), Prepare(2, 3)));
    }

    [Theory]
    [InlineData("it fails", "abort")]
    [InlineData("it is repeated", "abort, refuse NotUndone")]
    [InlineData("it does not count", "abort")]
    public void Branch_aborts_if_it_must_undo_a_call_with_grains(string cause, string expected)
    {
        Assert.Equal(["run 1", "run 2"], [Call(1), Request(2)]);
        var ended = Step(new OpenBranchInput.Ended(HasSucceeded: cause != "it fails", IsReversible: false));
        var effects = cause switch { "it fails" => ended, "it is repeated" => Request(2), _ => Prepare(1) };
        Assert.Equal((expected, OpenBranchState.Aborted), (effects, _branch.State));
    }

    [Theory]
    [InlineData(true, "refuse Misdirected, abort")]
    [InlineData(false, "refuse Misdirected")]
    public void Request_for_another_branch_of_the_service_is_refused(bool isFirst, string expected)
    {
        _ = isFirst ? null : Call(1);
        var request = RequestOf(2) with { Open = new Dictionary<string, string> { [Key] = "other" } };
        Assert.Equal(expected, Step(new OpenBranchInput.Request(request)));
    }

    [Theory]
    [InlineData(Key, "refuse Separate, abort")]
    [InlineData("payment", "run 1")]
    public void Request_after_a_separate_branch_of_the_same_service_is_refused(string key, string expected)
    {
        var ledger = new CallLedger();
        ledger.NoteKeys(0, [key], []);
        Assert.Equal(expected, Step(new OpenBranchInput.Request(ledger.Begin(7))));
    }

    [Fact]
    public void Request_lists_the_keys_of_calls_that_may_count_and_of_callers_except_for_own_open_branches()
    {
        var ledger = new CallLedger { Inherited = ["caller's", "open"] };
        ledger.NoteKeys(ledger.Begin(7).Number, ["twice"], []);
        ledger.NoteKeys(ledger.Begin(7).Number, ["twice", "dropped"], []);
        ledger.NoteKeys(ledger.Begin(7).Number, ["failed"], []);
        ledger.NoteKeys(ledger.Begin(7).Number, [], ["open"]);

        ledger.Fail(2);
        ledger.Fail(3);

        Assert.Equal(["twice", "caller's"], ledger.Begin(7).Separate);
        Assert.Equal(["twice", "open"], ledger.KeysAfter(0));
        Assert.Equal(["open"], ledger.KeysAfter(1));
    }

    [Theory]
    [InlineData("open", false, false)]
    [InlineData("separate", true, false)]
    [InlineData("separate", false, true)]
    [InlineData("other", true, true)]
    public void Separate_branch_may_follow_another_only_if_it_is_independent(string key, bool follows, bool isAdmitted)
    {
        var open = new Dictionary<string, string> { ["open"] = "record" };
        var request = new CallRequest(7, 3, [], open) { Separate = ["separate"] };
        Assert.Equal(isAdmitted, request.AdmitsSeparate(key, follows));
    }

    [Fact]
    public void Branch_has_a_limit_of_calls()
    {
        Assert.All(Enumerable.Range(1, OpenBranch.MaxCalls), number => Assert.Equal($"run {number}", Call(number)));
        Assert.Equal("refuse TooMany", Request(OpenBranch.MaxCalls + 1));
    }

    [Fact]
    public void Broken_branch_aborts_while_a_call_runs()
    {
        Assert.Equal(("run 1", "abort"), (Request(1), Step(new OpenBranchInput.Broken())));
        Assert.Equal((string.Empty, string.Empty), (Step(new OpenBranchInput.Ended(true, true)), Prepare(1)));
    }

    [Fact]
    public void Host_must_not_prepare_while_a_call_runs()
    {
        Request(1);
        Assert.Throws<InvariantViolationException>(() => Prepare(1));
    }

    [Fact]
    public void Ledger_names_the_open_branches_the_last_failures_and_the_calls_that_count()
    {
        var ledger = new CallLedger();
        var first = ledger.Begin(7);
        Assert.True(ledger.Receive("b", new(Key, 2)) && ledger.Receive("b", new(Key, 1)));
        Assert.True(ledger.Receive("a", new("payment", 1)));
        ledger.Count("b", new(Key, 2));
        ledger.Count("b", new(Key, 1));
        Enumerable.Range(1, CallRequest.MaxFailed + 1).ToList().ForEach(ledger.Fail);

        var second = ledger.Begin(7);

        Assert.Equal((7, 1, 0, 0), (first.Sender, first.Number, first.Failed.Count, first.Open.Count));
        Assert.Equal((2, "b", "a", false), (second.Number, second.Open[Key], second.Open["payment"], ledger.HasMissed));
        Assert.Equal(Enumerable.Range(2, CallRequest.MaxFailed), second.Failed);
        Assert.Equal(["b 1,2"], ledger.Counted.Select(c => $"{c.Record} {string.Join(',', c.Numbers)}"));
        Assert.Equal(["a", "b"], ledger.Known.Order());
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Ledger_remembers_that_a_call_has_missed_its_branch(bool isRefused)
    {
        var ledger = new CallLedger();
        Assert.True(ledger.Receive("a", new(Key, 1)));
        if (isRefused)
        {
            ledger.NoteMisdirected();
        }
        else
        {
            Assert.False(ledger.Receive("b", new(Key, 1)));
        }

        Assert.True(ledger.Receive("a", new(Key, 2)) && ledger.HasMissed);
    }

    [Fact]
    public void Commit_aborts_before_it_prepares_if_a_call_has_missed_its_branch()
    {
        List<CommitEffect> effects = [];
        var request = new CommitInput.Commit(Decider.Program, [], []) { HasMissedCall = true };
        new ProgramCommit(false).Step(request, 0, effects);
        Assert.Equal([new CommitEffect.Aborted(MayBePrepared: false)], effects);
    }

    [Theory]
    [InlineData("a,inner,b", "id,prepared,a,inner,b")]
    [InlineData("a,inner", null)]
    public void Commit_decides_only_with_the_vote_of_each_open_branch(string voted, string? decided)
    {
        var (commit, effects) = (new ProgramCommit(false), new List<CommitEffect>());
        CountedCalls[] open = [new("a", [1]), new("b", [1, 2])];
        commit.Step(new CommitInput.Commit(Decider.Program, [], [new("prepared", [])]) { Open = open }, 0, effects);
        commit.Step(new CommitInput.Recorded("id", new(), default), 0, effects);
        Assert.Equal(open, Assert.IsType<CommitEffect.Prepare>(effects[^1]).Open);

        CommittedRecord[] votes = [.. voted.Split(',').Select(id => new CommittedRecord(id, []))];
        commit.Step(new CommitInput.Prepared([], false, default) { Votes = votes }, 0, effects);

        Assert.Equal(
            (decided, decided is null ? ProgramCommitState.RollingBack : ProgramCommitState.Deciding),
            (effects[^1] is CommitEffect.Decide own ? string.Join(',', own.Write.Parts.Select(p => p.Id)) : null,
                commit.State));
    }

    private static CallRequest RequestOf(int number, params int[] failed) =>
        new(7, number, failed, new Dictionary<string, string> { ["payment"] = "other", [Key] = "own" });

    private string Request(int number, params int[] failed) =>
        Step(new OpenBranchInput.Request(RequestOf(number, failed)));

    /// <summary>Runs a request that succeeds.</summary>
    private string Call(int number, params int[] failed) =>
        Request(number, failed) + Step(new OpenBranchInput.Ended(HasSucceeded: true, IsReversible: true));

    private string Prepare(params int[] counted) => Step(new OpenBranchInput.Prepare(counted));

    private string Step(OpenBranchInput input)
    {
        List<OpenBranchEffect> effects = [];
        _branch.Step(input, effects);
        return string.Join(", ", effects.Select(effect => effect switch
        {
            OpenBranchEffect.Run { Call.Key: Key } run => $"run {run.Call.Number}",
            OpenBranchEffect.Undo undo => $"undo {undo.Number}",
            OpenBranchEffect.Refuse refuse => $"refuse {refuse.Reason}",
            _ => effect.GetType().Name.ToLowerInvariant(),
        }));
    }
}

using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>Which votes of a caller's calls count.</summary>
public sealed class VoteLedgerTests
{
    private readonly VoteLedger _ledger = new();
    private int _branches;

    [Fact]
    public void Votes_count_when_their_call_returns_and_are_dropped_when_it_fails()
    {
        var (returned, failed, running) = (Call("a"), Call("b"), Call("c"));

        Assert.Null(_ledger.Return(returned));
        _ledger.Fail(failed);

        Assert.Equal("counts a; drops b; failed 2", Close());
        Assert.Equal(VoteRefusal.AfterClose, _ledger.Return(running));
        Assert.Equal("counts a; drops c; failed 2,3", Close());
    }

    [Theory]
    [InlineData(true, "counts outer,inner; drops ; failed ")]
    [InlineData(false, "counts ; drops outer,inner; failed 1,2")]
    public void Call_within_a_call_counts_only_if_that_returns_too(bool returns, string expected)
    {
        var outer = Call("outer");
        Assert.Null(_ledger.Return(Call("inner", outer)));

        if (returns)
        {
            Assert.Null(_ledger.Return(outer));
        }
        else
        {
            _ledger.Fail(outer);
        }

        Assert.Equal(expected, Close());
    }

    [Fact]
    public void Response_or_inner_call_after_the_end_of_its_call_is_refused_but_a_new_call_is_not()
    {
        var outer = Call("outer");
        var inner = Call("inner", outer);
        Assert.Null(_ledger.Return(outer));

        Assert.Equal(VoteRefusal.AfterCall, _ledger.Return(inner));
        Assert.Equal(VoteRefusal.AfterCall, _ledger.Receive(outer, Response("late"), []));
        Assert.Null(_ledger.Return(Call("next", outer)));

        Assert.Equal("counts outer,next; drops inner,late; failed 2,3", Close());
    }

    [Fact]
    public void Open_branch_calls_only_within_a_call_that_it_serves()
    {
        _ledger.HoldsAll = true;
        var served = new CallVotes(null);
        Assert.Null(_ledger.Return(Call("a", served)));
        var held = served.End();

        Assert.Equal((null, null), (_ledger.Begin(null), _ledger.Begin(served)));
        Assert.Null(_ledger.Count(held));
        Assert.Equal("counts a; drops ; failed ", Close());
    }

    [Fact]
    public void Withdrawn_response_is_dropped_unless_its_call_has_ended()
    {
        var (call, cut, whole) = (_ledger.Begin(null)!, Response("cut"), Response("whole"));
        Assert.Equal((null, null), (_ledger.Receive(call, cut, ["key"]), _ledger.Receive(call, whole, [])));

        _ledger.Withdraw(call, cut);
        call.End();
        _ledger.Withdraw(call, whole);

        Assert.Null(_ledger.Return(call));
        Assert.Equal(("counts whole; drops cut; failed 1", false), (Close(), _ledger.Calls.HasUsed("key")));
    }

    [Fact]
    public void Repeated_vote_counts_once_and_its_failure_does_not_end_the_branch()
    {
        Assert.Equal((null, null), (_ledger.Return(Call("a")), _ledger.Return(Call("a"))));
        _ledger.Fail(Call("a"));

        Assert.Equal("counts a; drops ; failed 3", Close());
    }

    [Fact]
    public void Open_branch_is_dropped_only_at_the_commit_and_only_without_a_call_that_counts()
    {
        Assert.Null(_ledger.Return(Call("a~1")));
        _ledger.Fail(Call("a~2"));
        _ledger.Fail(Call("b~1"));
        Assert.Equal("counts ; drops ; failed 2,3", Close());

        var open = Assert.Single(_ledger.CloseOpenBranches());

        Assert.Equal(("a", 1), (open.Record, Assert.Single(open.Numbers)));
        Assert.Null(_ledger.CountPrepared([new("a", []), new("below", [])]));
        Assert.Equal("counts a,below; drops b; failed 2,3", Close());
    }

    [Fact]
    public void Second_open_branch_of_one_service_is_refused()
    {
        var call = Call("a~1");
        BranchVote[] other = [Response("a~1")[0] with { Record = "b" }];

        Assert.Equal(VoteRefusal.Misdirected, _ledger.Receive(call, other, []));
        Assert.Equal(("a", true), (Assert.Single(call.Votes).Record, _ledger.Calls.HasMissed));
    }

    [Fact]
    public void Aborted_branch_drops_all_its_calls()
    {
        Assert.Equal((null, null), (_ledger.Return(Call("a")), _ledger.Return(Call("b~1"))));

        _ledger.DropAll();

        Assert.Equal(["a", "b"], _ledger.TakeDropped());
        Assert.Equal(VoteRefusal.AfterClose, _ledger.Return(Call("c")));
    }

    [Fact]
    public void Call_and_transaction_have_a_limit_of_branches()
    {
        var call = Call("open~1");
        Assert.All(
            Enumerable.Range(2, BranchVote.MaxBranches - 1),
            number => Assert.Null(_ledger.Receive(call, Response($"{number}"), [])));

        Assert.Equal(VoteRefusal.TooMany, _ledger.Receive(call, Response("in the call"), []));
        Assert.Null(_ledger.Return(call));
        Assert.Equal(VoteRefusal.TooMany, _ledger.Return(Call("after it")));
        Assert.Equal(VoteRefusal.TooMany, _ledger.CountPrepared([new("open", []), new("below", [])]));

        Assert.Equal(["in the call", "after it"], _ledger.TakeDropped());
        Assert.Equal(BranchVote.MaxBranches - 1, _ledger.Close().Count);
    }

    [Theory]
    [InlineData("a below", true)]
    [InlineData("below a", false)]
    [InlineData("a below~1", false)]
    public void Open_branch_must_answer_with_its_own_vote_first_and_only_with_prepared_ones(string text, bool isValid)
    {
        var refusal = VoteLedger.CheckPrepared(new("a", [1]), [.. text.Split(' ').SelectMany(Response)]);
        Assert.Equal(isValid ? null : VoteRefusal.Unprepared, refusal);
    }

    [Theory]
    [InlineData("Open", "own", "")]
    [InlineData("Open", "other", "Foreign")]
    [InlineData("Open", null, "Foreign")]
    [InlineData("Committed", "other", "Foreign")]
    [InlineData("Committed", "own", "Ended")]
    [InlineData("Aborted", "own", "Ended")]
    [InlineData("InDoubt", "own", "Ended")]
    [InlineData("Unknown", null, "Unreadable")]
    [InlineData(null, null, "Missing")]
    public void Vote_needs_an_open_record_that_names_the_caller(string? state, string? caller, string expected)
    {
        var refusal = state is null
            ? BranchVote.Verify(null, null, "own")
            : BranchVote.Verify(Enum.Parse<EnlistedTransactionState>(state), new() { Caller = caller }, "own");
        Assert.Equal(expected, $"{refusal}");
    }

    [Fact]
    public void Content_of_a_vote_must_name_the_caller_and_no_barrier()
    {
        EnlistedTransactionRecord[] all =
            [new() { Caller = "own" }, new() { Caller = "other" }, new(), new() { Caller = "own", Barriers = ["/b"] }];
        Assert.Equal([true, false, false, false], all.Select(content => BranchVote.MayWrite(content, "own")));
    }

    /// <summary>Returns the vote of a new request: RECORD, or RECORD~CALL of an open branch.</summary>
    // Semicolons separate requests. A branch is SERVICE/DATABASE, with ! if it is independent, or ~ if it is open,
    // or ? if it has only read.
    [Theory]
    [InlineData("stock/1;stock/1", "", true)]
    [InlineData("front/2,stock/1;back/3,stock/1", "", true)]
    [InlineData("stock/1~;stock/1", "", true)]
    [InlineData("stock/1", "stock/1", true)]
    [InlineData("stock/1~", "stock/1", true)]
    [InlineData("stock/1,stock/1", "", false)]
    [InlineData("stock/1;stock/1!;stock/1!", "", false)]
    [InlineData("stock/1;stock/2;billing/1", "shop/1", false)]
    [InlineData("stock/1~;stock/1~", "shop/1", false)]
    [InlineData("stock/1!", "stock/1", false)]
    [InlineData("stock/1?;stock/1?;stock/1", "", false)]
    [InlineData("stock/1?;stock/1~", "", false)]
    [InlineData("stock/1;stock/1?", "", true)]
    [InlineData("stock/1~;stock/1?", "", true)]
    [InlineData("stock/1?;stock/1;stock/1?", "", true)]
    [InlineData("stock/1?,stock/1;stock/1", "", true)]
    [InlineData("stock/1?", "stock/1", true)]
    [InlineData("stock/orleans:a;stock/orleans:a", "", false)]
    public void Two_requests_must_not_use_a_database_of_one_service_unseen(string requests, string own, bool isUnseen)
    {
        foreach (var (index, request) in requests.Split(';').Index())
        {
            Assert.Null(_ledger.Count([.. request.Split(',').Select(each => VoteOf(each, index + 1))]));
        }

        Assert.Equal(isUnseen, _ledger.HasUnseenCall(own is "" ? [] : [KeyOf(own)]));
    }

    [Theory]
    [InlineData("stock/1", true)]
    [InlineData("shop/1", true)]
    [InlineData("stock/1!", false)]
    [InlineData("stock/2,stock/2", false)]
    public void Calls_below_an_open_branch_are_compared_when_it_prepares(string below, bool isUnseen)
    {
        foreach (var (index, use) in "cart/1~;cart/1~;stock/1".Split(';').Index())
        {
            var call = _ledger.Begin(null)!;
            Assert.Equal((null, null), (_ledger.Receive(call, [VoteOf(use, index + 1)], []), _ledger.Return(call)));
        }

        Assert.False(_ledger.HasUnseenCall([KeyOf("shop/1")]));
        var refusal = _ledger.CountPrepared(
            [VoteOf("cart/1", 0) with { Record = "open" }, .. below.Split(',').Select(use => VoteOf(use, 0))]);

        Assert.Equal(isUnseen ? VoteRefusal.Unseen : null, refusal);
    }

    [Theory]
    [InlineData("stock/1?;cart/1~", "stock/1", false)]
    [InlineData("cart/1~;stock/1", "stock/1?", false)]
    [InlineData("cart/1~;stock/1?;cart/1~", "stock/1?", false)]
    [InlineData("stock/1;cart/1~", "stock/1?", true)]
    [InlineData("cart/1~;stock/1?", "stock/1", true)]
    [InlineData("cart/1~;stock/1;cart/1~", "stock/1?", true)]
    [InlineData("cart/1~;stock/1?;cart/1~", "stock/1", true)]
    public void Call_below_an_open_branch_may_have_run_in_any_of_its_calls(string requests, string below, bool isUnseen)
    {
        foreach (var (index, use) in requests.Split(';').Index())
        {
            var call = _ledger.Begin(null)!;
            Assert.Equal((null, null), (_ledger.Receive(call, [VoteOf(use, index + 1)], []), _ledger.Return(call)));
        }

        var refusal = _ledger.CountPrepared([VoteOf("cart/1", 0) with { Record = "open" }, VoteOf(below, 0)]);

        Assert.Equal(isUnseen ? VoteRefusal.Unseen : null, refusal);
    }

    [Theory]
    [InlineData("stock/1?", "stock/1?", true)]
    [InlineData("stock/1?", "stock/1", true)]
    [InlineData("stock/1", "stock/1?", false)]
    public void Without_keys_a_read_is_checked_but_does_not_block_a_later_call(string first, string second, bool counts)
    {
        Assert.Null(ReceiveWithoutKeys(first, _ledger.Calls.Begin(0)));

        Assert.Equal(counts ? null : VoteRefusal.Unseen, ReceiveWithoutKeys(second, _ledger.Calls.Begin(0)));
        Assert.False(_ledger.HasUnseenCall([]));
    }

    [Fact]
    public void Without_keys_a_read_is_not_earlier_than_the_calls_within_its_callback()
    {
        var outer = _ledger.Calls.Begin(0);

        Assert.Null(ReceiveWithoutKeys("stock/1", _ledger.Calls.Begin(0)) ?? ReceiveWithoutKeys("stock/1?", outer));

        Assert.True(_ledger.HasUnseenCall([]));
    }

    private static string KeyOf(string use) => OpenCall.KeyOf(use.Split('/')[0], use.Split('/')[1]);

    private VoteRefusal? ReceiveWithoutKeys(string use, CallRequest request)
    {
        var call = _ledger.Begin(null)!;
        return _ledger.ReceiveWithoutKeys(call, [VoteOf(use, request.Number)], request) ?? _ledger.Return(call);
    }

    private BranchVote VoteOf(string text, int request)
    {
        var use = text.TrimEnd('!', '~', '?');
        var record = new EnlistedTransactionRecord
        {
            Program = use.Split('/')[0],
            Databases = [new("name", use.Split('/')[1])],
            Follows = !text.EndsWith('!'),
            Read = text.EndsWith('?') ? [use.Split('/')[1]] : null,
        };
        return text.EndsWith('~')
            ? new("open", []) { Request = request, Call = new(KeyOf(use), request) }
            : new($"branch-{++_branches}", record.Encode()) { Request = request };
    }

    private BranchVote[] Response(string text) =>
    [
        new(text.Split('~')[0], [])
        {
            Request = _ledger.Calls.Begin(7).Number,
            Call = text.Split('~') is [var key, var call] ? new(key, int.Parse(call, provider: null)) : null,
        },
    ];

    private CallVotes Call(string vote, CallVotes? around = null)
    {
        var call = _ledger.Begin(around)!;
        Assert.Null(_ledger.Receive(call, Response(vote), []));
        return call;
    }

    private string Close() => $"counts {string.Join(',', _ledger.Close().Select(vote => vote.Record))}; "
        + $"drops {string.Join(',', _ledger.TakeDropped())}; failed {string.Join(',', _ledger.Calls.Begin(7).Failed)}";
}

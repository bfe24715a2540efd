using System.Buffers.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.Tree;
using GrainKeeper.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Transactions across services, without a transport and without databases.</summary>
public sealed class BranchTests(GrainKeeperTestServer server) : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime
{
    private readonly Row _row = new();
    private GrainKeeperClient _caller = null!;
    private GrainKeeperClient _service = null!;
    private TransactionBuilder _transaction = null!;

    public async Task InitializeAsync()
    {
        _caller = await server.ConnectAsync(o => o with { RenewSession = true });
        _service = await server.ConnectAsync();
        _transaction = await _caller.Transactions.BeginAsync();
    }

    public async Task DisposeAsync()
    {
        await _transaction.DisposeAsync();
        await _service.DisposeAsync();
        await _caller.DisposeAsync();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Concurrent_and_nested_branches_follow_a_caller_without_a_database(bool commits)
    {
        Row[] rows = [new(), new(), new()];
        var branches = await Task.WhenAll(
            CallAsync(_transaction, rows[0]), CallAsync(_transaction, rows[1], b => CallAsync(b, rows[2])));
        Assert.All(rows, row => Assert.Equal("prepared", row.State));

        await (commits ? _transaction.CommitOrThrowAsync() : _transaction.DisposeAsync().AsTask());

        await _service.Branches.Idle;
        Assert.All(rows, row => Assert.Equal(commits ? "committed" : "rolled back", row.State));
        await Eventually.Is(async () => await ReadAsync(branches[0]) is null, "the deletion of the branch's record");
        Assert.Empty(_service.Session.Watches.Paths(Sessions.ClientWatchKind.Data));
    }

    [Theory]
    [InlineData("the call throws")]
    [InlineData("the service abandons")]
    [InlineData("the service throws")]
    public async Task Failed_call_frees_the_rows_of_its_own_calls_before_the_caller_ends(string failure)
    {
        var inner = new Row();
        await Assert.ThrowsAnyAsync<Exception>(() => _transaction.CallServiceAsync<int>(async token =>
        {
            var branch = await JoinAsync(token, _row, async own =>
            {
                await CallAsync(own, inner);
                _ = failure == "the service throws" ? throw new OverflowException() : 0;
            });
            if (failure == "the call throws")
            {
                // The second vote is foreign, so the first is dropped.
                return (0, $"{branch.Vote},{Forge(Guid.NewGuid().ToString(), token[..36])}");
            }

            branch.Abandon();
            throw new IOException();
        }));

        await _service.Branches.Idle;
        Assert.Equal(("rolled back", "rolled back"), (_row.State, inner.State));
        await _transaction.CommitOrThrowAsync();
    }

    [Fact]
    public async Task Call_within_a_call_counts_only_if_that_returns_too()
    {
        var failed = new Row();
        await Assert.ThrowsAsync<IOException>(() => _transaction.CallAsync(async () =>
        {
            await CallAsync(_transaction, failed);
            throw new IOException();
        }));
        await _transaction.CallAsync(() => CallAsync(_transaction, _row));

        await _transaction.CommitOrThrowAsync();

        await _service.Branches.Idle;
        Assert.Equal(("rolled back", "committed"), (failed.State, _row.State));
    }

    [Fact]
    public async Task Branch_whose_vote_is_lost_aborts_when_the_caller_commits_its_retry()
    {
        var lost = new Row();
        await _transaction.CallServiceAsync(async token =>
        {
            await JoinAsync(token, lost);
            return (0, (await JoinAsync(token, _row)).Vote);
        });

        await _transaction.CommitOrThrowAsync();

        await _service.Branches.Idle;
        Assert.Equal(("rolled back", "committed"), (lost.State, _row.State));
    }

    [Theory]
    [InlineData("timeout", false)]
    [InlineData("timeout", true)]
    [InlineData("disposal", false)]
    [InlineData("session of the service", false)]
    [InlineData("session of the caller", false)]
    [Trait("Tier", "Full")]
    public async Task Prepared_branch_aborts_by_itself_and_its_caller_cannot_commit(string cause, bool hasOtherTree)
    {
        var options = new BranchOptions { Timeout = TimeSpan.FromSeconds(cause == "timeout" ? 2 : 300) };
        var branch = await CallAsync(_transaction, _row, options: options);
        _ = hasOtherTree ? _transaction.Tree(await CreateTreeAsync()) : null;

        await (cause switch
        {
            "timeout" => Task.CompletedTask,
            "disposal" => _service.DisposeAsync().AsTask(),
            _ => server.ExpireSessionAsync((cause == "session of the caller" ? _caller : _service).SessionId),
        });

        await branch.Finishing;
        var error = await Assert.ThrowsAsync<CommitAbortedException>(() => _transaction.CommitOrThrowAsync());
        Assert.Equal(("rolled back", true), (_row.State, error.IsTransient));
        Assert.Equal(cause != "session of the caller", error.Message.Contains(BranchRun.EndedEarly));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public async Task Commit_waits_until_the_branches_have_committed(bool hasOtherTree)
    {
        await using var transaction = await _caller.Transactions.BeginAsync();
        var (slow, path) = (new TaskCompletionSource(), $"/{Guid.NewGuid()}");
        var row = new Row { Committing = slow.Task };
        var branch = await CallAsync(transaction, row);
        transaction.Tree(hasOtherTree ? await CreateTreeAsync() : "root", TreeOperation.CreateText(path, "paid"));

        var commit = transaction.CommitOrThrowAsync();
        await Eventually.Is(
            () => _caller.Session.Watches.Paths(Sessions.ClientWatchKind.Data).Any(p => p.EndsWith(branch.Vote[..36])),
            "the wait for the branch");
        Assert.False(commit.IsCompleted);
        slow.SetResult();

        await commit;
        Assert.Equal("committed", row.State);
    }

    [Fact]
    public async Task Commit_returns_when_its_branches_and_their_branches_have_applied_it()
    {
        var slow = new TaskCompletionSource();
        var inner = new Row { Committing = slow.Task };
        PreparedBranch<int> nested = null!;
        await CallAsync(_transaction, _row, async branch => nested = await CallAsync(branch, inner));

        var commit = StateAfterCommitAsync();
        await Eventually.Is(() => IsAwaited(nested) || commit.IsCompleted, "the wait for the branch");
        slow.SetResult();

        Assert.Equal(("committed", "committed"), await commit);

        async Task<(string, string)> StateAfterCommitAsync()
        {
            await _transaction.CommitOrThrowAsync();
            return (_row.State, inner.State);
        }
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public async Task Late_branch_does_not_change_the_outcome_without_WaitForParticipants(bool isCancelled)
    {
        await _transaction.DisposeAsync();
        _transaction = await _caller.Transactions.BeginAsync(new() { WaitForParticipants = false });
        var slow = new TaskCompletionSource();
        var row = new Row { Committing = slow.Task };
        var branch = await CallAsync(_transaction, row);
        using var cancellation = new CancellationTokenSource();

        var commit = _transaction.TryCommitAsync(cancellation.Token);
        await Eventually.Is(() => IsAwaited(branch) || commit.IsCompleted, "the wait for the branch");
        await (isCancelled ? cancellation.CancelAsync() : Task.CompletedTask);

        Assert.Equal((new TransactionOutcome.Committed(_transaction.Id), "prepared"), (await commit, row.State));
        slow.SetResult();
        await _service.Branches.Idle;
        Assert.Equal("committed", row.State);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Branch_that_is_later_than_the_timeout_leaves_the_commit_in_doubt_until_it_has_committed()
    {
        var settings = new TransactionSettings { Timeout = TimeSpan.FromSeconds(2) };
        await using var transaction = await _caller.Transactions.BeginAsync(settings);
        var slow = new TaskCompletionSource();
        var row = new Row { Committing = slow.Task };
        await CallAsync(transaction, row);

        var first = (await transaction.TryCommitAsync(), row.State);
        slow.SetResult();
        await _service.Branches.Idle;
        var second = (await transaction.TryCommitAsync(), row.State);

        Assert.Equal((TransactionOutcome.NotApplied(transaction.Id, "a participant"), "prepared"), first);
        Assert.Equal((new TransactionOutcome.Committed(transaction.Id), "committed"), second);
    }

    [Theory]
    [InlineData(null, "has no transaction")]
    [InlineData("../../secret/root:1:1", "unknown form")]
    [InlineData("{record}", "unknown form")]
    [InlineData("{record}/root:1:1/more", "unknown form")]
    [InlineData("{foreign}", "another ensemble, tree or chroot")]
    [InlineData("{ended}", "has ended")]
    public async Task Wrong_or_late_token_is_refused_before_the_work(string? token, string text)
    {
        var chroot = ConnectString.Parse(await server.CreateRootAsync());
        await using var other = await server.ConnectAsync(o => o with { Servers = chroot });
        await using var foreign = await other.Transactions.BeginAsync();
        await using var ended = await _caller.Transactions.BeginAsync();
        var late = await TokenOfAsync(ended);
        token = token?.Replace("{record}", late[..36]).Replace("{ended}", late)
            .Replace("{foreign}", await TokenOfAsync(foreign));
        await ended.CommitOrThrowAsync();

        var error = await Assert.ThrowsAsync<JoinFailedException>(() => JoinAsync(token, _row));

        Assert.Contains(text, error.Message, StringComparison.Ordinal);
        Assert.Equal(("new", true, text == "has ended"), (_row.State, error.IsNotApplied, error.IsTransient));
    }

    [Theory]
    [InlineData("no vote", "has no vote")]
    [InlineData("text", "malformed")]
    [InlineData("path", "malformed")]
    [InlineData("long", "4096 characters")]
    [InlineData("many", "at most 64 branches")]
    [InlineData("vote for another transaction", "no branch of this transaction")]
    [InlineData("branch of another transaction", "no branch of this transaction")]
    [InlineData("another transaction", "no branch of this transaction")]
    [InlineData("the caller", "no branch of this transaction")]
    public async Task Wrong_vote_fails_its_call_and_changes_no_transaction(string kind, string text)
    {
        await using var other = await _caller.Transactions.BeginAsync();
        var (its, record) = (await CallAsync(other, _row), (await TokenOfAsync(_transaction))[..36]);
        var vote = kind switch
        {
            "no vote" => null,
            "text" => "yes",
            "path" => Forge("../" + record, record),
            "long" => Forge(record, record + new string(' ', 4_096)),
            "many" => string.Join(',', Enumerable.Repeat(its.Vote, 65)),
            "vote for another transaction" => its.Vote,
            "branch of another transaction" => Forge(its.Vote[..36], record),
            "another transaction" => Forge((await TokenOfAsync(other))[..36], record),
            _ => Forge(record, record),
        };

        var error = await Assert.ThrowsAnyAsync<Exception>(
            () => _transaction.CallServiceAsync(_ => Task.FromResult((0, vote))));

        Assert.Contains(text, error.Message, StringComparison.Ordinal);
        await _transaction.CommitOrThrowAsync();
        Assert.Equal((false, EnlistedTransactionState.Open), (error.IsTransient, (await ReadAsync(its))!.State));
        await other.CommitOrThrowAsync();
        await its.Finishing;
        Assert.Equal("committed", _row.State);
    }

    [Fact]
    public async Task Call_that_returns_after_the_commit_fails_and_has_no_effect()
    {
        var (voted, late) = (new TaskCompletionSource(), new TaskCompletionSource());
        var call = _transaction.CallServiceAsync(async token =>
        {
            var branch = await JoinAsync(token, _row);
            voted.SetResult();
            await late.Task;
            return (0, branch.Vote);
        });
        await voted.Task;

        await _transaction.CommitOrThrowAsync();
        late.SetResult();

        await Assert.ThrowsAnyAsync<Exception>(() => call);
        await _service.Branches.Idle;
        Assert.Equal("rolled back", _row.State);
    }

    [Fact]
    public async Task Service_that_stops_finishes_its_branches_and_refuses_new_ones()
    {
        await CallAsync(_transaction, _row);

        var stopping = _service.Branches.DrainAsync(default);
        var error = await Assert.ThrowsAsync<JoinFailedException>(() => CallAsync(_transaction, new()));
        await _transaction.CommitOrThrowAsync();

        await stopping;
        Assert.Equal(("committed", true), (_row.State, error.IsTransient));
    }

    [Fact]
    public async Task Service_waits_for_its_branches_only_until_its_shutdown_timeout()
    {
        await CallAsync(_transaction, _row);

        var stopping = _service.Branches.DrainAsync(new CancellationToken(canceled: true));

        await Eventually.Is(() => stopping.IsCompletedSuccessfully, "the end of the wait");
        Assert.Equal("prepared", _row.State);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Second_call_over_another_transport_is_refused_and_has_no_effect(bool isThroughAnother)
    {
        Row first = new(), second = new();
        await CallAsync(_transaction, first);

        var refusal = await Assert.ThrowsAsync<JoinFailedException>(() => isThroughAnother
            ? _transaction.CallServiceAsync(async token =>
            {
                var gateway = await _service.Transactions.JoinAsync(token, (own, _) => CallAgainAsync(own));
                return (0, (string?)gateway.Vote);
            })
            : CallAgainAsync(_transaction));
        await _transaction.CommitOrThrowAsync();
        await _service.Branches.Idle;

        Assert.Equal((JoinFailure.Separate, false), (refusal.Reason, refusal.IsTransient));
        Assert.Equal(("committed", "rolled back"), (first.State, second.State));

        Task<PreparedBranch<int>> CallAgainAsync(TransactionBuilder caller) =>
            CallAsync(caller, second, options: new());
    }

    [Fact]
    public async Task Waiting_branches_do_not_delay_the_writes_of_other_transactions()
    {
        for (var i = 0; i < RecordWriteGroups.MinCommits; i++)
        {
            await CallAsync(_transaction, new());
        }

        Assert.Same(Task.CompletedTask, _service.WriteGroups.Join());
    }

    [Fact]
    public async Task End_of_the_caller_cancels_the_work()
    {
        var token = await TokenOfAsync(_transaction);

        var error = await Assert.ThrowsAsync<JoinFailedException>(
            () => _service.Transactions.JoinAsync(token, async (branch, end) =>
            {
                branch.Enlist(_row);
                await _transaction.DisposeAsync();
                await Task.Delay(Timeout.Infinite, end);
                return 0;
            }));

        Assert.Equal((JoinFailure.Ended, "rolled back"), (error.Reason, _row.State));
    }

    [Fact]
    public async Task Locks_and_other_participants_are_refused_before_any_effect()
    {
        await using var held = await _caller.GetLock($"/{Guid.NewGuid()}").AcquireAsync();
        var statement = SqlStatements.Create("SELECT 1", []);
        await using var locked = (await _caller.Transactions.BeginAsync()).Require(held);
        await Assert.ThrowsAsync<NotSupportedException>(() => CallAsync(locked, _row));
        Assert.Equal("new", _row.State);

        await CallAsync(_transaction, _row, async branch =>
        {
            Assert.Throws<NotSupportedException>(() => branch.Require(held));
            Assert.Throws<NotSupportedException>(() => branch.Tree("root"));
            Assert.Throws<NotSupportedException>(() => branch.Grain("account", "ann", default));
            Assert.Throws<NotSupportedException>(() => branch.Database("shop", statement));
            await Assert.ThrowsAsync<InvalidOperationException>(() => branch.TryCommitAsync());
        });

        Assert.Throws<NotSupportedException>(() => _transaction.Require(held));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Records_that_the_other_side_cannot_read_fail_the_call_with_the_remedy(bool isCallerPrivate)
    {
        await using var own = await server.ConnectAsync(o => o with
        {
            Credentials = [ClientCredentials.Parse("digest:ann:secret")], DefaultAcl = AclList.Creator,
        });
        await TokenOfAsync(_transaction);
        await using var transaction = await (isCallerPrivate ? own : _caller).Transactions.BeginAsync();

        var error = await Assert.ThrowsAnyAsync<GrainKeeperException>(() => transaction.CallServiceAsync(async token =>
        {
            var branch = await (isCallerPrivate ? _service : own).Transactions
                .JoinAsync(token, (_, _) => Task.FromResult(0));
            return (0, branch.Vote);
        }));

        Assert.Equal((ErrorCode.NoAuth, true), (error.Code, error.Message.Contains("DefaultAcl")));
        await transaction.DisposeAsync();
    }

    private static string Forge(string record, string caller) => record + "." + Base64Url.EncodeToString(
        RecordStore.EncodeCommitted(new EnlistedTransactionRecord { Caller = caller }));

    private static Task<string> TokenOfAsync(TransactionBuilder transaction) =>
        transaction.RunCallAsync(call => Task.FromResult(call.Token.ToString()), default);

    private bool IsAwaited(PreparedBranch<int> branch) =>
        _caller.Session.Watches.Paths(Sessions.ClientWatchKind.Data).Any(p => p.EndsWith(branch.Vote[..36]));

    private Task<EnlistedTransaction?> ReadAsync(PreparedBranch<int> branch) =>
        _caller.EnlistedTransactions.ReadAsync(branch.Vote[..36], default);

    private async Task<string> CreateTreeAsync()
    {
        await using var administrator =
            await server.ConnectAsync(o => o with { Credentials = [GrainKeeperTestHost.Administrator] });
        var name = "t" + Guid.NewGuid().ToString("N")[..8];
        await new TreeDirectory(administrator).CreateAsync(name);
        return name;
    }

    private Task<PreparedBranch<int>> CallAsync(
        TransactionBuilder transaction, Row row, Func<TransactionBuilder, Task>? more = null,
        BranchOptions? options = null) =>
        transaction.CallServiceAsync(async token =>
        {
            var branch = await JoinAsync(token, row, more, options);
            return (branch, (string?)branch.Vote);
        });

    // A branch that misses its signal must not be rescued by its timeout.
    private Task<PreparedBranch<int>> JoinAsync(
        string? token, Row row, Func<TransactionBuilder, Task>? more = null, BranchOptions? options = null) =>
        _service.Transactions.JoinAsync(
            token,
            async (branch, _) =>
            {
                branch.Enlist(row);
                await (more?.Invoke(branch) ?? Task.CompletedTask);
                return 0;
            },
            options ?? new() { Timeout = TimeSpan.FromHours(1), Continues = false });

    private sealed class Row : ITransactionResource
    {
        public string Name => "stock";

        public string DatabaseId => Name;

        public string State { get; private set; } = "new";

        public Task Committing { get; init; } = Task.CompletedTask;

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(State = "prepared");

        public async Task CommitAsync(string branch, CancellationToken cancellationToken)
        {
            await Committing;
            State = "committed";
        }

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) =>
            Task.FromResult(State = "rolled back");
    }
}

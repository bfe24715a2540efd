using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Transactions;
using static GrainKeeper.Client.Tests.Transactions.UncertainTransactionTests;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests what the tree and the participants see of a program's commit.</summary>
public sealed class CommitFinishingTests : ScriptedCommitTest
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Record_precedes_each_prepare_and_the_decision_each_commit(bool enlistsLate)
    {
        await using var commit = await BeginAsync(requiresLock: true);
        var first = Enlist("a");
        await (enlistsLate ? commit.GetIdAsync() : Task.CompletedTask);
        Enlist("b");
        List<string> seen = [];
        first.Preparing = first.Committing = async _ => seen.Add(await ReadTreeAsync());

        Assert.Equal(Committed, await CommitAsync());
        Assert.Equal(Committed, await CommitAsync());

        Assert.Equal(["Open a b barrier", "Committed a b barrier"], seen);
        Assert.Equal(["prepare a/1", "prepare b/2", "commit a/1", "commit b/2"], Calls);
        Assert.True(commit.Required.IsFinished);
        await TreeBecomesAsync("missing");
    }

    [Fact]
    public async Task Failed_commit_is_left_to_a_worker_and_the_ordering_participant_learns_of_it()
    {
        await using var commit = await BeginAsync();
        Enlist(new OrderingParticipant("g", Calls));
        Enlist("a").Committing = Fail;
        Enlist("b");

        Assert.Equal(Committed, await CommitAsync());

        Assert.Equal(["commit a/2", "commit b/3", "commit early g/1"], Calls.Skip(3));
        await TreeBecomesAsync("Committed g a");
        var record = await Client.EnlistedTransactions.ReadAsync(await commit.GetIdAsync(), default);
        Assert.Equal(["xid of g", "xid of a", "xid of b"], record!.Record.Databases.Select(d => d.Xids.Single()));
    }

    [Theory]
    [InlineData(true, false)]
    [InlineData(false, true)]
    public async Task Failed_commit_is_repeated_under_a_lock_or_on_request_and_logged_once(bool locks, bool waits)
    {
        await using var commit = await BeginAsync(locks, waits);
        Enlist("a").Committing = token => Calls.Count < 6 ? Fail(token) : Task.CompletedTask;
        Enlist("b");

        Assert.Equal(Committed, await CommitAsync());

        Assert.Equal(["commit a/1", "commit b/2", "commit a/1", "commit a/1"], Calls.Skip(2));
        Assert.Equal(
            [$"Transaction {Ticket} could not be committed in a: it is down. A worker will repeat it"],
            Logged("could not"));
        await TreeBecomesAsync("missing");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Barrier_stays_while_a_participant_fails_and_a_waiting_program_may_try_again(bool waits)
    {
        await using var commit = await BeginAsync(requiresLock: true, waits, timeout: 100);
        var participant = Enlist("a");
        participant.Committing = Fail;

        Assert.Equal(waits ? TransactionOutcome.NotApplied(Ticket, "a participant") : Committed, await CommitAsync());

        Assert.Equal(("Committed a barrier", false), (await ReadTreeAsync(), commit.Required.IsFinished));
        participant.Committing = _ => Task.CompletedTask;
        Assert.Equal(Committed, await CommitAsync());
        await TreeBecomesAsync(waits ? "missing" : "Committed a barrier");
    }

    [Theory]
    [InlineData(true, "commit last g/2", "missing")]
    [InlineData(false, "commit early g/2", "Committed g barrier")]
    [InlineData(null, "commit early g/2", "Committed g barrier")]
    public async Task Ordering_participant_and_barrier_wait_for_the_servers(bool? haveApplied, string call, string tree)
    {
        await using var commit = await BeginAsync(requiresLock: true);
        Enlist("a");
        Enlist(new OrderingParticipant("g", Calls));
        var decider = new ServerDecider(
            [],
            ApplyAsync,
            _ => haveApplied is { } known ? Task.FromResult(known) : Task.FromException<bool>(new TimeoutException()));

        Assert.Equal(Committed, await commit.CommitAsync(decider, default));

        Assert.Equal(["commit a/1", call], Calls.Skip(2));
        await TreeBecomesAsync(tree);
    }

    [Theory]
    [InlineData(true, false, true)]
    [InlineData(true, true, false)]
    [InlineData(false, true, false)]
    public async Task Cancelled_wait_reports_the_commit_only_if_a_lock_alone_has_caused_the_wait(
        bool locks, bool waits, bool isReported)
    {
        await using var commit = await BeginAsync(locks, waits);
        Enlist("a");
        using var cancellation = new CancellationTokenSource();
        var decider = new ServerDecider([], ApplyAsync, async token =>
        {
            await cancellation.CancelAsync();
            await Task.Delay(Timeout.Infinite, token);
            return true;
        });

        var committing = commit.CommitAsync(decider, cancellation.Token);

        await Record.ExceptionAsync(() => committing);
        Assert.Equal(isReported ? Committed : null, committing.IsCanceled ? null : await committing);
    }

    [Fact]
    public async Task Wait_that_is_cancelled_before_the_decision_reports_nothing_and_can_be_continued()
    {
        await using var commit = await BeginAsync(requiresLock: true);
        Enlist("a");
        using var cancellation = new CancellationTokenSource();
        var stopped = new TaskCompletionSource();
        var decider = Servers(async operations =>
        {
            await cancellation.CancelAsync();
            await SoonAsync(stopped.Task);
            return await ApplyAsync(operations);
        });

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => commit.CommitAsync(decider, cancellation.Token));

        stopped.SetResult();
        await TreeBecomesAsync("Committed a barrier");
        Assert.Equal(["prepare a/1"], Calls);
        Assert.Equal(Committed, await commit.CommitAsync(decider, default));
        Assert.Equal(["prepare a/1", "commit a/1"], Calls);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Connection_in_doubt_gives_up_its_place_in_a_pooler(bool holdsPlace)
    {
        await using var commit = await BeginAsync();
        Enlist(new PooledParticipant("a", Calls) { HoldsPlace = holdsPlace });
        TransactionOutcome doubt = new TransactionOutcome.InDoubt(Ticket, "no leader");

        Assert.Same(doubt, await commit.CommitAsync(Servers(_ => Task.FromResult(doubt)), default));

        Assert.Equal(holdsPlace ? ["prepare a/1", "yield a"] : ["prepare a/1"], Calls);
        Assert.Equal("Open a", await ReadTreeAsync());
        await commit.DisposeAsync();
        await TreeBecomesAsync("Aborted a");

        // The servers may still lock the owner, so another session has deleted it.
        Assert.Equal(2, Replica.Dialled.Count);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Connection_keeps_its_place_in_a_pooler_while_another_caller_waits()
    {
        await using var commit = await BeginAsync();
        Enlist(new PooledParticipant("a", Calls));
        var answer = new TaskCompletionSource<TransactionOutcome>();
        var decider = Servers(_ => answer.Task);
        var waiting = commit.CommitAsync(decider, default);
        await Eventually.Is(() => !Calls.IsEmpty, "the prepare");

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => commit.CommitAsync(decider, new(canceled: true)));

        var calls = Calls.ToArray();
        answer.SetResult(new TransactionOutcome.InDoubt(Ticket, "no leader"));
        await waiting;
        Assert.Equal(["prepare a/1"], calls);
    }

    [Fact]
    public async Task Record_of_a_commit_without_branches_is_deleted_before_the_next_request()
    {
        await using var commit = await BeginAsync();
        Enlist("a");

        await CommitAsync();

        Assert.Equal("missing", await ReadTreeAsync());
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Disposal_does_not_prolong_a_short_wait_for_the_outcome()
    {
        await using var commit = await BeginAsync(timeout: 100);
        await using var slower = new ProgramCommitHost(Client, "root:7:2", TimeSpan.FromSeconds(2.5));
        Enlist("a");
        slower.Enlist(new FakeResource());
        await Task.WhenAll(commit.StoreAsync(), slower.StoreAsync());
        Replica.DialFailure = () => new ServerConnectionException("down");
        var answer = new TaskCompletionSource<TransactionOutcome>();
        var decider = Servers(_ => answer.Task);
        Task<TransactionOutcome>[] both = [commit.CommitAsync(decider, default), slower.CommitAsync(decider, default)];
        var disposing = commit.DisposeAsync();

        answer.SetException(new TimeoutException("no answer"));

        Assert.Same(both[0], await Task.WhenAny(both));
        Assert.All(await Task.WhenAll(both), outcome => Assert.IsType<TransactionOutcome.InDoubt>(outcome));
        await disposing;
    }

    [Theory]
    [InlineData(true, false)]
    [InlineData(true, true)]
    [InlineData(false, false)]
    [InlineData(false, true)]
    public async Task Branch_votes_when_it_is_prepared_and_then_follows_its_record(bool commits, bool mayBeLocked)
    {
        await using var commit = await BeginAsync();
        Enlist("a");
        var decider = new CallerDecider(async votes =>
        {
            Calls.Enqueue("vote");
            var vote = Assert.Single(votes);
            var write = RecordStore.CommitEncoded(vote.Record, vote.Committed);
            await (commits ? ApplyAsync(write) : Task.CompletedTask);
            return mayBeLocked;
        });

        var outcome = await commit.CommitAsync(decider, default);

        Assert.Equal(commits, outcome == Committed);
        Assert.Equal(["prepare a/1", "vote", commits ? "commit a/1" : "roll back a/1"], Calls);

        // A request for a locked node would block the program's own session.
        Assert.Equal(mayBeLocked ? 2 : 1, Replica.Dialled.Count);
        await TreeBecomesAsync("missing");
    }

    private async Task<TransactionOutcome> ApplyAsync(IReadOnlyList<TreeOperation> operations)
    {
        Assert.True((await Client.TryMultiAsync(operations)).Succeeded);
        return Committed;
    }
}

using GrainKeeper.Client.Tests.Guard;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Contracts.Transactions;
using static GrainKeeper.Client.Tests.Transactions.UncertainTransactionTests;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests what a program's commit does and reports if it cannot commit.</summary>
public sealed class CommitRefusalTests : ScriptedCommitTest
{
    [Theory]
    [InlineData("23505", false, NoVoteCause.Refusal)]
    [InlineData("P0001", true, NoVoteCause.Refusal)]
    [InlineData("40001", false, NoVoteCause.Conflict)]
    [InlineData("40P01", true, NoVoteCause.Conflict)]
    [InlineData("55P03", false, NoVoteCause.Conflict)]
    [InlineData("22012", false, NoVoteCause.Other)]
    [InlineData("2", false, NoVoteCause.Other)]
    public async Task Failed_prepare_rolls_all_back_and_names_the_error_of_a_database(
        string state, bool isWrapped, NoVoteCause cause)
    {
        await using var commit = await BeginAsync(requiresLock: true);
        Exception error = new CodedException("state", state);
        Enlist("a").Preparing = _ => Task.FromException(isWrapped ? new IOException("remedy", error) : error);
        Enlist("b").Preparing = Fail;
        Enlist("c");

        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await CommitAsync());

        Assert.Equal($"a: {(isWrapped ? "remedy" : error.Message)}; b: it is down", aborted.Reason);
        Assert.Equal([cause, NoVoteCause.Other], aborted.Votes.Select(v => v.Cause));
        Assert.Same(error, commit.Cause);
        Assert.Equal(
            ["prepare a/1", "prepare b/2", "prepare c/3", "roll back a/1", "roll back b/2", "roll back c/3"], Calls);
        Assert.True(commit.Required.IsFinished);
        await TreeBecomesAsync("missing");
    }

    [Theory]
    [InlineData(false, "a: it was not prepared within 0.05 s (TransactionSettings.Timeout)")]
    [InlineData(true, "a: the transaction was disposed of")]
    public async Task Silent_participant_is_given_up_after_the_timeout_or_at_the_disposal(bool disposes, string reason)
    {
        await using var commit = await BeginAsync(timeout: disposes ? 60_000 : 50);
        Enlist("a").Preparing = token => Task.Delay(Timeout.Infinite, token);
        var committing = CommitAsync();
        await Eventually.Is(() => !Calls.IsEmpty, "the prepare");

        await (disposes ? commit.DisposeAsync() : ValueTask.CompletedTask);

        Assert.Equal(reason, Assert.IsType<TransactionOutcome.Aborted>(await committing).Reason);
        Assert.Equal(["prepare a/1", "roll back a/1"], Calls);
    }

    [Fact]
    public async Task Disposal_during_a_prepare_that_succeeds_prevents_the_decision()
    {
        await using var commit = await BeginAsync();
        var prepared = new TaskCompletionSource();
        Enlist("a").Preparing = _ => prepared.Task;
        var committing = CommitAsync();
        await Eventually.Is(() => !Calls.IsEmpty, "the prepare");

        var disposing = commit.DisposeAsync();
        Assert.False(disposing.IsCompleted);
        prepared.SetResult();
        await disposing;

        Assert.Equal(["prepare a/1", "roll back a/1"], Calls);
        var aborted = Assert.IsType<TransactionOutcome.Aborted>(await committing);
        Assert.Equal(("the transaction was disposed of", 0), (aborted.Reason, aborted.Votes.Count));
        Assert.Throws<ObjectDisposedException>(() => Enlist("b"));
    }

    [Theory]
    [InlineData(Ticket, "roll back a")]
    [InlineData(null, "roll back a/1")]
    public async Task Work_is_rolled_back_once_and_by_its_name_only_in_a_scope(string? ticket, string call)
    {
        var commit = await BeginAsync(ticket: ticket);
        Enlist("a");
        await commit.GetIdAsync();

        await commit.DisposeAsync();
        await commit.DisposeAsync();

        await TreeBecomesAsync("missing");
        Assert.Equal([call], Calls);
    }

    [Fact]
    public async Task Record_and_barrier_stay_for_a_worker_if_a_rollback_fails()
    {
        await using var commit = await BeginAsync(requiresLock: true);
        var participant = Enlist("a");
        (participant.Preparing, participant.RollingBack) = (Fail, Fail);

        Assert.IsType<TransactionOutcome.Aborted>(await CommitAsync());

        await TreeBecomesAsync("Aborted a barrier");
        Assert.Equal(
            [$"Transaction {Ticket} could not be rolled back in a: it is down. A worker will repeat it"],
            Logged("could not"));
    }

    [Theory]
    [InlineData("one", "1", "commit")]
    [InlineData("another", "2", "commit")]
    [InlineData("one", "2", "roll back")]
    public async Task Two_servers_with_one_identity_cannot_commit_together(string id, string server, string call)
    {
        await using var commit = await BeginAsync();
        Enlist(new Participant("a", Calls) { DatabaseId = "one", Server = "1" });
        Enlist(new Participant("b", Calls) { DatabaseId = id, Server = server });

        await CommitAsync();

        string[] committed = ["prepare a/1", "prepare b/2", "commit a/1", "commit b/2"];
        Assert.Equal(call == "commit" ? committed : ["roll back a", "roll back b"], Calls);
    }

    [Fact]
    public async Task Transaction_has_at_most_64_connections()
    {
        await using var commit = await BeginAsync();
        for (var i = 0; i < 64; i++)
        {
            Enlist("a");
        }

        Assert.Throws<ArgumentException>("resource", () => Enlist("a"));

        await commit.StoreAsync();
        Assert.Equal((64, "Open a"), (commit.Count, await ReadTreeAsync()));
    }

    [Theory]
    [InlineData("create", "create /x: NodeExists", NoVoteCause.Refusal)]
    [InlineData("delete", "delete /x: NotEmpty", NoVoteCause.Refusal)]
    [InlineData("set", "setData /x: BadVersion", NoVoteCause.Refusal)]
    [InlineData("check", "check /missing: NoNode", NoVoteCause.Refusal)]
    [InlineData("child", "create /x/e/c: NoChildrenForEphemerals", NoVoteCause.Other)]
    public async Task Failed_operation_is_named(string kind, string reason, NoVoteCause cause)
    {
        await using var commit = await BeginAsync(requiresLock: true);
        await Client.CreateAsync("/x");
        await Client.TryMultiAsync([new TreeOperation.Create("/x/e", default, Core.Jute.CreateMode.Ephemeral)]);
        Enlist("a");
        TreeOperation operation = kind switch
        {
            "create" => new TreeOperation.Create("/x", default),
            "delete" => new TreeOperation.Delete("/x"),
            "set" => new TreeOperation.SetData("/x", default, 7),
            "check" => new TreeOperation.Check("/missing", -1),
            _ => new TreeOperation.Create("/x/e/c", default),
        };

        var outcome = await commit.CommitAsync(new MultiDecider([operation]), default);

        AssertRefusal(outcome, "tree.root", reason, cause);
        Assert.Equal(["prepare a/1", "roll back a/1"], Calls);
        await TreeBecomesAsync("missing");
    }

    [Fact]
    public async Task Transaction_whose_owner_was_deleted_cannot_commit()
    {
        await using var commit = await BeginAsync();
        Enlist("a").Preparing = async token =>
            await Client.EnlistedTransactions.EndAsync(await commit.GetIdAsync(), token);

        AssertRefusal(
            await CommitAsync(),
            "tree.root",
            "the session has ended since the transaction began, so other programs may have rolled it back (NoNode)",
            NoVoteCause.Other);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Lock_that_is_lost_before_the_decision_aborts(bool isPrepared)
    {
        await using var commit = await BeginAsync(requiresLock: true);
        await (isPrepared ? Task.CompletedTask : Client.DeleteAsync(Held.Path));
        Enlist("a").Preparing = token => Client.DeleteAsync(Held.Path, -1, token);

        var outcome = await CommitAsync();

        var reason = $"{NoVoteCodec.DescribeNotHeld(Held.Path)} in this tree: acquire it again";
        AssertRefusal(outcome, "tree.root", reason, NoVoteCause.Refusal);
        Assert.Equal(isPrepared ? ["prepare a/1", "roll back a/1"] : ["roll back a"], Calls);
        await TreeBecomesAsync("missing");
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Objection_of_a_scope_aborts_after_the_prepare(bool isThrown)
    {
        await using var commit = await BeginAsync();
        Enlist("a");
        commit.CheckPrepared = _ => isThrown ? throw new IOException("no") : Task.FromResult<string?>("no");

        AssertRefusal(await CommitAsync(), "the scope", "no", NoVoteCause.Other);
        Assert.Equal(["prepare a/1", "roll back a/1"], Calls);
    }

    [Fact]
    public async Task Nothing_is_prepared_without_a_record()
    {
        await using var commit = await BeginAsync();
        await Client.CreateAsync("/grainkeeper");
        await Client.CreateAsync(RecordStore.Root, "foreign"u8.ToArray());
        Enlist("a");

        var outcome = await CommitAsync();

        AssertRefusal(outcome, "tree.root", Assert.IsType<FormatException>(commit.Cause).Message, NoVoteCause.Other);
        Assert.Equal(["roll back a"], Calls);
    }

    [Fact]
    public async Task Abort_of_the_servers_is_reported_in_their_words()
    {
        await using var commit = await BeginAsync();
        Enlist("a");
        TransactionOutcome aborted = new TransactionOutcome.Aborted(Ticket, [new("account.bob", "no")], "their words");

        Assert.Same(aborted, await commit.CommitAsync(Servers(_ => Task.FromResult(aborted)), default));

        Assert.Equal(["prepare a/1", "roll back a/1"], Calls);
    }

    [Fact]
    public async Task Commit_of_the_ticket_with_other_operations_is_an_abort()
    {
        await using var commit = await BeginAsync();
        Enlist("a");

        var outcome = await commit.CommitAsync(Servers(_ => Task.FromResult(Committed)), default);

        const string Reason = "another process has committed the transaction's ticket with other operations";
        AssertRefusal(outcome, "tree.root", Reason, NoVoteCause.Other);
        Assert.Equal(["prepare a/1", "roll back a/1"], Calls);
    }

    [Fact]
    public async Task Abort_after_a_cancelled_wait_leaves_the_connections_alone_and_lets_a_worker_roll_back()
    {
        await using var commit = await BeginAsync();
        Enlist("a");
        using var cancellation = new CancellationTokenSource();
        var answer = new TaskCompletionSource<TransactionOutcome>();
        var decider = Servers(_ =>
        {
            cancellation.Cancel();
            return SoonAsync(answer.Task);
        });
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => commit.CommitAsync(decider, cancellation.Token));

        answer.SetResult(new TransactionOutcome.Aborted(Ticket, [], "no"));

        await TreeBecomesAsync("Aborted a");
        Assert.Equal(["prepare a/1"], Calls);
        await commit.DisposeAsync();
        Assert.Equal(["prepare a/1", "roll back a/1"], Calls);
    }

    private static void AssertRefusal(TransactionOutcome outcome, string by, string reason, NoVoteCause cause)
    {
        var vote = Assert.Single(Assert.IsType<TransactionOutcome.Aborted>(outcome).Votes);
        Assert.Equal((by, reason, cause), (vote.Participant, vote.Reason, vote.Cause));
    }
}

using System.Diagnostics;
using System.Transactions;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Transactions over programs' own connections whose outcome is uncertain at first.</summary>
public sealed class UncertainTransactionTests : RecipeTest
{
    private static ServerDecider Refusing =>
        Servers(_ => throw new TransactionRefusedException("no participant 'account.bob' is known on server 2"));

    /// <summary>Servers whose participants apply a commit at once.</summary>
    internal static ServerDecider Servers(Func<IReadOnlyList<TreeOperation>, Task<TransactionOutcome>> submit) =>
        new([], submit, _ => Task.FromResult(true));

    [Fact]
    public async Task Refused_repetition_reports_that_the_first_attempt_has_committed()
    {
        var client = await ConnectAsync();
        var resource = new FakeResource();
        await using var transaction = new ProgramCommitHost(client, "root:7:1", TimeSpan.FromSeconds(60));
        transaction.Enlist(resource);
        var doubt = await transaction.CommitAsync(
            Servers(async operations =>
            {
                Assert.True((await client.TryMultiAsync(operations)).Succeeded);
                return new TransactionOutcome.InDoubt("root:7:1", "the leader's answer was lost");
            }),
            default);
        Assert.IsType<TransactionOutcome.InDoubt>(doubt);
        var connections = Replica.Dialled.Count;
        Assert.Equal(new TransactionOutcome.Committed("root:7:1"), await transaction.CommitAsync(Refusing, default));

        // The client has opened another connection: the first attempt might still lock the record, and waiting for that lock would block the program's own session.
        Assert.Equal(connections + 1, Replica.Dialled.Count);
        Assert.Equal(["prepare", "commit"], resource.Calls);
    }

    [Fact]
    public async Task Refused_transaction_is_rolled_back()
    {
        var client = await ConnectAsync();
        var resource = new FakeResource();
        await using var transaction = new ProgramCommitHost(client, "root:7:1", TimeSpan.FromSeconds(60));
        transaction.Enlist(resource);
        await transaction.GetIdAsync();
        var connections = Replica.Dialled.Count;
        await Assert.ThrowsAsync<TransactionRefusedException>(() => transaction.CommitAsync(Refusing, default));
        Assert.Equal(["prepare", "roll back"], resource.Calls);
        Assert.Equal(connections, Replica.Dialled.Count);
        await Eventually.Is(async () => !await client.EnlistedTransactions.ListAsync().AnyAsync(), "the deletion of the record");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Database_that_cannot_roll_back_is_left_to_workers_while_another_one_still_rolls_back()
    {
        var client = await ConnectAsync();
        var rollingBack = new TaskCompletionSource();
        var transaction = new ProgramCommitHost(client, "root:7:1", TimeSpan.FromSeconds(60));
        transaction.Enlist(new FakeResource { RollingBack = Task.FromException(new TimeoutException("no answer")) });
        transaction.Enlist(new FakeResource { RollingBack = rollingBack.Task });
        var id = await transaction.GetIdAsync();
        var disposing = transaction.DisposeAsync().AsTask();
        await Eventually.Is(async () => (await client.EnlistedTransactions.ReadAsync(id, default))?.State == EnlistedTransactionState.Aborted, "the end of the transaction");
        Assert.False(disposing.IsCompleted);
        rollingBack.SetResult();
        await disposing;
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Abandoned_transaction_ends_when_the_quorum_returns_after_its_timeout()
    {
        var client = await ConnectAsync();
        var timeout = TimeSpan.FromMilliseconds(100);
        var transaction = await CommitInDoubtAsync("root:7:1", timeout);
        await using var longer = await CommitInDoubtAsync("root:7:2", 3 * timeout);
        var id = await transaction.GetIdAsync();
        Replica.LoseQuorum();
        await transaction.DisposeAsync();

        // Lets the first transaction's timeout pass: the second transaction tries to read its outcome until its own, longer timeout has expired.
        Assert.IsType<TransactionOutcome.InDoubt>(
            await longer.CommitAsync(Servers(_ => throw new TimeoutException("no answer")), default));
        Replica.RegainQuorum();
        await Eventually.Is(async () => (await client.EnlistedTransactions.ReadAsync(id, default))?.State == EnlistedTransactionState.Aborted, "the end of the transaction");

        async Task<ProgramCommitHost> CommitInDoubtAsync(string ticket, TimeSpan limit)
        {
            var coordinator = new ProgramCommitHost(client, ticket, limit);
            coordinator.Enlist(new FakeResource());
            await coordinator.GetIdAsync();
            var doubt = Task.FromResult<TransactionOutcome>(new TransactionOutcome.InDoubt(ticket, "no leader"));
            Assert.IsType<TransactionOutcome.InDoubt>(await coordinator.CommitAsync(Servers(_ => doubt), default));
            return coordinator;
        }
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Scope_whose_outcome_cannot_be_read_pauses_between_its_attempts()
    {
        var client = await ConnectAsync(LoopbackReplica.Options() with { MaxFrame = 4_096 });
        var coordinator = new ProgramCommitHost(client, null, TimeSpan.FromSeconds(60));

        // The long xid makes the decision too large to be sent. The record is then overwritten with an unknown format, so that the outcome cannot be read.
        var resource = new FakeResource { Xid = new string('7', 8_192) };
        coordinator.Enlist(resource);
        var id = await coordinator.GetIdAsync();
        var record = (await client.GetDataAsync(RecordStore.PathOf(id))).Data;
        await client.EnlistedTransactions.EndAsync(id, default);
        await client.SetDataAsync(RecordStore.PathOf(id), "later");
        var (requests, began) = (Replica.Requests, Stopwatch.GetTimestamp());
        var committing = Task.Run(async () =>
        {
            using var scope = new TransactionScope(
                TransactionScopeOption.Required, TimeSpan.FromMinutes(5), TransactionScopeAsyncFlowOption.Enabled);
            await new ScopeCommitter(Transaction.Current!.Clone(), coordinator).PromoteAsync(default);
            scope.Complete();
        });

        // Each attempt needs two requests.
        await Eventually.Is(() => Replica.Requests >= requests + 6, "the third attempt");
        Assert.InRange(Stopwatch.GetElapsedTime(began).TotalSeconds, 1.5, 60);
        await client.SetDataAsync(RecordStore.PathOf(id), record);
        await Assert.ThrowsAsync<TransactionAbortedException>(() => committing);
    }

    [Theory]
    [InlineData(null)]
    [InlineData("root:7:1")]
    [Trait("Tier", "Full")]
    public async Task Program_may_block_on_the_commit_right_after_a_cancellable_enlistment(string? ticket)
    {
        var client = await ConnectAsync();
        var limit = TimeSpan.FromSeconds(30);
        using var cancellation = new CancellationTokenSource();
        using var scope = new CommittableTransaction();
        await using var coordinator = new ProgramCommitHost(client, ticket, limit);
        Task<TransactionOutcome?> program = null!;

        // No answer arrives in here, so the program waits for the record before the write of the second database does.
        client.Session.Scheduler.Run(() =>
        {
            coordinator.Enlist(new FakeResource());
            var enlisting = ticket is null
                ? new ScopeCommitter(scope, coordinator).PromoteAsync(cancellation.Token)
                : coordinator.GetLastBranchAsync(cancellation.Token);
            program = enlisting.ContinueWith(
                _ => Commit(), default, TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);
            coordinator.AddDatabase(new("db2:5432/stock", "3/4"));
        });
        var outcome = await program;
        Assert.Equal(new TransactionOutcome.Committed(ticket ?? await coordinator.GetIdAsync()), outcome);

        TransactionOutcome? Commit() =>
            coordinator.CommitAsync(new MultiDecider([]), default) is var commit && commit.Wait(limit)
                ? commit.Result
                : null;
    }

    [Fact]
    public async Task Records_of_concurrent_transactions_are_created_in_one_round_trip()
    {
        var client = await ConnectAsync();
        var store = client.EnlistedTransactions;
        await store.CreateAsync(new());
        var sends = 0;
        Replica.OnFrames = batch =>
        {
            sends += batch.AsSpan().IndexOf("/owner"u8) >= 0 ? 1 : 0;
            return true;
        };
        Task<string>[] creations = [];
        client.Session.Scheduler.Run(() => creations = [store.CreateAsync(new()), store.CreateAsync(new())]);
        await Task.WhenAll(creations);
        Assert.Equal((1, 3), (sends, await store.ListAsync().CountAsync()));
    }

    [Fact]
    public async Task Second_session_ends_if_it_cannot_authenticate()
    {
        var client = await ConnectAsync();
        await client.AddAuthAsync("digest", "alice:a"u8.ToArray());
        using var cancellation = new CancellationTokenSource();
        Replica.OnFrames = batch =>
        {
            if (batch.AsSpan().IndexOf("alice:a"u8) >= 0)
            {
                // An answer that arrived before the caller began to wait would take precedence over the cancellation.
                Replica.DropsReplies = true;
                cancellation.Cancel();
            }

            return true;
        };
        Replica.OnProcessed = batch =>
        {
            if (batch.AsSpan().IndexOf("alice:a"u8) >= 0)
            {
                Replica.DropsReplies = false;
            }

            return true;
        };
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => client.ReopenAsync(cancellation.Token));
        await Eventually.Is(() => Replica.Status.Sessions == 1, "the end of the second session");
    }
}

/// <summary>A database connection that records its calls.</summary>
internal sealed class FakeResource : ITransactionResource
{
    public string Name => "db1:5432/orders";

    public string DatabaseId => "1/2";

    public string Xid { get; init; } = "700";

    public Task RollingBack { get; init; } = Task.CompletedTask;

    public List<string> Calls { get; } = [];

    public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        Calls.Add("prepare");
        return Task.FromResult<string?>(Xid);
    }

    public Task CommitAsync(string branch, CancellationToken cancellationToken)
    {
        Calls.Add("commit");
        return Task.CompletedTask;
    }

    public Task RollbackAsync(string? branch, CancellationToken cancellationToken)
    {
        Calls.Add("roll back");
        return RollingBack;
    }
}

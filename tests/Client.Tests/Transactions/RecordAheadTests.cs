using System.Collections.Concurrent;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.Jute;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A client whose transactions often call services creates their records ahead.</summary>
public sealed class RecordAheadTests : RecipeTest
{
    private readonly ConcurrentQueue<string> _calls = [];

    private WorkerRoundTests.Database Orders { get; } = new();

    [Fact]
    public async Task Token_leaves_at_once_and_the_record_has_its_content_before_the_prepare()
    {
        var (caller, service) = (await ConnectAsync(), await ConnectAsync());
        await using var transaction = await BeginAheadAsync(caller);
        EnlistedTransaction? seen = null;
        transaction.Enlist(new Participant("orders", _calls)
        {
            Preparing = async token => seen = await service.EnlistedTransactions.ReadAsync(IdOf(transaction), token),
        });

        await transaction.CallServiceAsync(async token =>
        {
            var branch = await service.Transactions.JoinAsync(
                token, (own, _) => Task.FromResult(own.Enlist(new Participant("stock", _calls))));
            return (0, (string?)branch.Vote);
        });
        await transaction.CommitAsync();

        Assert.Equal(
            (EnlistedTransactionState.Open, null, transaction.Id, "orders"),
            (seen!.State, seen.Record.Decision, seen.Record.Transaction, Assert.Single(seen.Record.Databases).Id));
        Assert.Equal(["commit orders/1", "commit stock/1", "prepare orders/1", "prepare stock/1"], _calls.Order());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Client_that_is_idle_or_disposed_of_deletes_its_records_and_creates_no_further(bool isDisposed)
    {
        var (caller, other) = (await ConnectAsync(), await ConnectAsync());
        await (await BeginAheadAsync(caller)).DisposeAsync();
        await Eventually.Is(async () => !await other.EnlistedTransactions.ListAsync().AnyAsync(), "only unused ones");

        await (isDisposed ? caller.DisposeAsync() : default);

        await Eventually.Is(async () => (await other.GetChildrenAsync(RecordStore.Root)).Names is [], "no record");
    }

    [Fact]
    public async Task Transaction_aborts_if_a_snapshot_has_brought_its_record_back_unused()
    {
        var caller = await ConnectAsync();
        await using var transaction = await BeginAheadAsync(caller);
        var id = IdOf(transaction);
        transaction.Enlist(new Participant("orders", _calls) { Preparing = _ => RestoreAsync(caller, id) });

        Assert.IsType<TransactionOutcome.Aborted>(await transaction.TryCommitAsync());
        Assert.Equal(["prepare orders/1", "roll back orders/1"], _calls);
    }

    [Fact]
    public async Task Owner_of_such_a_record_does_not_prove_that_an_unanswered_decision_is_not_applied()
    {
        var caller = await ConnectAsync();
        await using var transaction = await BeginAheadAsync(caller);
        transaction.Enlist(new Participant("orders", _calls));

        var outcome = await transaction.Enlisted!.CommitAsync(new CallerDecider(LoseAsync), default);

        Assert.IsType<TransactionOutcome.InDoubt>(outcome);
        Assert.Equal(["prepare orders/1"], _calls);

        async Task<bool> LoseAsync(IReadOnlyList<BranchVote> votes)
        {
            await RestoreAsync(caller, IdOf(transaction));
            return false;
        }
    }

    [Fact]
    public async Task Worker_deletes_the_unused_record_of_a_program_that_has_ended_and_leaves_the_others()
    {
        var (ended, client) = (await ConnectAsync(), await ConnectAsync());
        await ended.EnlistedTransactions.CreateAsync(EnlistedTransactionRecord.Unused);
        var kept = await client.EnlistedTransactions.CreateAsync(EnlistedTransactionRecord.Unused);
        await ended.DisposeAsync();

        await RunWorkerAsync(client);

        Assert.Equal([kept], (await client.GetChildrenAsync(RecordStore.Root)).Names);
        Assert.Empty(await client.EnlistedTransactions.ListAsync().ToListAsync());
    }

    [Fact]
    public async Task Worker_reports_a_prepared_transaction_whose_record_has_lost_its_owner_in_a_later_epoch()
    {
        var client = await ConnectAsync();
        var store = client.EnlistedTransactions;
        var id = await store.CreateAsync(EnlistedTransactionRecord.Unused, withZxid: true);
        Replica.LoseQuorum();
        Replica.RegainQuorum();
        await store.DeleteOwnerAsync(id, default);
        await RunWorkerAsync(client);
        Orders.Prepared = [id + "/1"];

        await RunWorkerAsync(client);

        var listed = Assert.Single(await store.ListAsync().ToListAsync());
        Assert.Equal((id, EnlistedTransactionState.InDoubt), (listed.Id, listed.State));
        Assert.Empty(Orders.Calls);
    }

    private static string IdOf(TransactionBuilder transaction) => transaction.Enlisted!.Record.Id!;

    /// <summary>Leaves the nodes as a snapshot from before the transaction has them.</summary>
    private static async Task RestoreAsync(GrainKeeperClient client, string id)
    {
        await client.EnlistedTransactions.RemoveAsync(id);
        await client.CreateAsync(RecordStore.PathOf(id), EnlistedTransactionRecord.Unused.Encode());
        await client.CreateAsync(RecordStore.OwnerOf(id), default, CreateMode.Ephemeral);
    }

    /// <summary>Begins transactions with a call, until one has its token without a wait.</summary>
    private static async Task<TransactionBuilder> BeginAheadAsync(GrainKeeperClient client)
    {
        TransactionBuilder transaction = null!;
        await Eventually.Is(TryAsync, "a record that was created ahead");
        return transaction;

        async Task<bool> TryAsync()
        {
            transaction = new((TransactionClient)client.Transactions, new(), new("root:7:1", [], 0, []));
            transaction.BeginCall();
            var token = transaction.GetCallTokenAsync(default);
            var isReady = token.IsCompletedSuccessfully && transaction.Enlisted!.Record.WasAhead;
            await token;
            await (isReady ? default : transaction.DisposeAsync());
            return isReady;
        }
    }

    private Task RunWorkerAsync(GrainKeeperClient client) =>
        new RecoveryWorker(client, TimeProvider.System, NullLogger.Instance).RecoverAsync(Orders, [], default);
}

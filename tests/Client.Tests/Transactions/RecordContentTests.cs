using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Tree;
using static GrainKeeper.Client.Tests.Transactions.UncertainTransactionTests;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests what a program's commit writes to its record and its barriers.</summary>
public sealed class RecordContentTests : ScriptedCommitTest
{
    private RecordStore Store => Client.EnlistedTransactions;

    [Fact]
    public async Task Repeated_creation_gets_the_database_that_was_added_to_the_first_one()
    {
        await using var commit = await BeginAsync(ticket: null);
        await Store.CreateAsync(new());
        await Client.SetAclAsync(RecordStore.Root, AclList.Open);

        Client.Session.Scheduler.Run(() => _ = (Enlist("a"), Enlist("b")));
        await commit.StoreAsync();

        Assert.Equal("Open a b", await ReadTreeAsync());
    }

    [Fact]
    public async Task Transaction_without_its_owner_creates_no_barrier_and_prepares_nothing()
    {
        await using var commit = await BeginAsync(requiresLock: true);
        Enlist("a");
        await Store.EndAsync(await commit.GetIdAsync(), default);

        Assert.IsType<TransactionOutcome.Aborted>(await CommitAsync());

        Assert.Equal(["roll back a"], Calls);
        await TreeBecomesAsync("missing");
    }

    [Fact]
    public async Task Barrier_names_the_transaction_of_the_servers()
    {
        await using var commit = await BeginAsync(requiresLock: true);
        Enlist("a");
        var barrier = "";

        var outcome = await commit.CommitAsync(
            Servers(async operations =>
            {
                var write = operations.OfType<TreeOperation.SetData>().Single(o => o.Path.Contains("/_tx_"));
                barrier = System.Text.Encoding.UTF8.GetString(write.Data.Span);
                Assert.True((await Client.TryMultiAsync(operations)).Succeeded);
                return Committed;
            }),
            default);

        Assert.Equal(Committed, outcome);
        Assert.Contains(Ticket, barrier, StringComparison.Ordinal);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Record_of_a_scope_states_whether_unlisted_databases_need_it(bool isDecidedWithThem)
    {
        await using var commit = await BeginAsync(ticket: null);
        var committing = new TaskCompletionSource();
        Enlist("a").Committing = _ => committing.Task;
        commit.HasUnlistedDatabases = isDecidedWithThem;

        await CommitAsync();
        var decided = await IsUnlistedAsync();
        commit.HasUnlistedDatabases = !isDecidedWithThem;
        committing.SetResult();
        await TreeBecomesAsync("Committed");

        Assert.Equal((isDecidedWithThem, !isDecidedWithThem), (decided, await IsUnlistedAsync()));

        async Task<bool> IsUnlistedAsync() => (await Store.ReadAsync(commit.Id, default))!.Record.HasUnlistedDatabases;
    }
}

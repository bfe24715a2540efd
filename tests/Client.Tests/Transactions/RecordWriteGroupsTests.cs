using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Tests.Transactions;

public sealed class RecordWriteGroupsTests : RecipeTest
{
    private readonly AdvanceableTimeProvider _time = new();

    [Fact]
    public void Writes_of_few_commits_do_not_wait() =>
        Assert.True(Committing(RecordWriteGroups.MinCommits - 1).Join().IsCompleted);

    [Fact]
    public void Group_is_sent_when_half_of_the_commits_wait_for_it()
    {
        var groups = Committing(8);
        var background = groups.Join();
        var sent = Enumerable.Range(0, 4).Select(_ => groups.Block(groups.Join()).IsCompleted).ToList();
        Assert.Equal([false, false, false, true], sent);
        Assert.True(background.IsCompleted);
    }

    [Fact]
    public async Task Group_is_sent_after_the_maximum_wait()
    {
        var joined = Committing(8).Join();
        Assert.False(joined.IsCompleted);
        _time.Advance(RecordWriteGroups.MaxWait);
        await Eventually.Is(() => joined.IsCompleted, "the end of the wait");
    }

    [Fact]
    public void Group_is_sent_when_the_commits_end()
    {
        var groups = Committing(RecordWriteGroups.MinCommits);
        var joined = groups.Join();
        for (var i = 0; i < RecordWriteGroups.MinCommits; i++)
        {
            groups.EndCommit();
        }

        Assert.True(joined.IsCompleted);
    }

    [Fact]
    public async Task Records_of_concurrent_transactions_name_all_databases_before_any_is_prepared()
    {
        var client = await ConnectAsync();
        var transactions = new TransactionClient(LoopbackReplica.Options(), new FakeRpcClientPool(), () => [], client);
        await Task.WhenAll(Enumerable.Range(0, 4 * RecordWriteGroups.MinCommits).Select(async program =>
        {
            for (var i = 0; i < 5; i++)
            {
                var ticket = new TransactionTicket($"root:7:{(program * 5) + i + 1}", [], 0, []);
                await using var transaction = new TransactionBuilder(transactions, new(), ticket);
                transaction.Enlist(new Database("orders", client));

                // The second database arrives before, during or after the creation of the record.
                await (i % 2 == 0 ? Task.CompletedTask : client.ExistsAsync("/"));
                transaction.Enlist(new Database("stock", client));
                Assert.Equal(new TransactionOutcome.Committed(ticket.Id), await transaction.TryCommitAsync());
            }
        }));
        await Eventually.Is(async () => !await client.EnlistedTransactions.ListAsync().AnyAsync(), "no records");
    }

    private RecordWriteGroups Committing(int commits)
    {
        _time.Stop();
        var groups = new RecordWriteGroups(_time);
        for (var i = 0; i < commits; i++)
        {
            groups.BeginCommit();
        }

        return groups;
    }

    /// <summary>Votes No unless the record names both databases.</summary>
    private sealed class Database(string name, GrainKeeperClient client) : ITransactionResource
    {
        public string Name => name;

        public string DatabaseId => name;

        public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
        {
            var found = await client.EnlistedTransactions.ReadAsync(branch.Split('/')[0], cancellationToken);
            Assert.Equal(["orders", "stock"], found!.Record.Databases.Select(d => d.Id));
            return null;
        }

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}

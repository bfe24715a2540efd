using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Client.Transactions;
using static GrainKeeper.Client.Tests.Transactions.UncertainTransactionTests;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A program whose record is missing rolls back only if the tree cannot have lost its decision.</summary>
public sealed class LostDecisionTests : RecipeTest
{
    private readonly FakeResource _resource = new();

    [Theory]
    [InlineData("record", true, false)]
    [InlineData("storing", true, true)]
    [InlineData("vote", true, true)]
    [InlineData("vote", false, false)]
    [InlineData("answer", false, true)]
    public async Task Promotion_leaves_doubt_after_the_write_and_in_a_branch_after_its_record(
        string promotedBefore, bool isBranch, bool isInDoubt)
    {
        var client = await ConnectAsync(LoopbackReplica.Options() with { RenewSession = true });
        await PromoteAsync("record");
        await using var commit = new ProgramCommitHost(client, "root:7:1", TimeSpan.FromSeconds(60));
        commit.Enlist(_resource);
        await commit.GetIdAsync();
        await PromoteAsync("storing");
        await commit.StoreAsync();
        await PromoteAsync("vote");

        var outcome = await commit.CommitAsync(
            isBranch ? new CallerDecider(_ => LoseRecordAsync()) : Servers(async _ =>
            {
                await LoseRecordAsync();
                throw new TimeoutException("no answer");
            }),
            default);

        AssertOutcome(isInDoubt, outcome);

        async Task<bool> LoseRecordAsync()
        {
            await PromoteAsync("answer");
            await client.EnlistedTransactions.RemoveAsync(await commit.GetIdAsync());
            return false;
        }

        async Task PromoteAsync(string step)
        {
            if (step == promotedBefore)
            {
                Replica.BecomeFormerStandby(isPromoted: true);
                await Eventually.Is(
                    async () => await Record.ExceptionAsync(() => client.SetDataAsync("/", "new")) switch
                    {
                        null => true,
                        GrainKeeperException => false,
                        var other => throw other,
                    },
                    "a write in the new epoch");
            }
        }
    }

    [Theory]
    [InlineData("abort", "roll back")]
    [InlineData("commit", "commit")]
    public async Task Decision_of_an_operator_ends_the_doubt(string decision, string call)
    {
        var client = await ConnectAsync(LoopbackReplica.Options() with { RenewSession = true });
        await using var commit = new ProgramCommitHost(client, "root:7:1", TimeSpan.FromSeconds(60));
        commit.Enlist(_resource);
        var decider = new CallerDecider(_ =>
        {
            Replica.BecomeFormerStandby(isPromoted: true);
            return Task.FromResult(true);
        });
        AssertOutcome(isInDoubt: true, await commit.CommitAsync(decider, default));
        AssertOutcome(isInDoubt: true, await commit.CommitAsync(decider, default));
        var store = (await ConnectAsync()).EnlistedTransactions;
        var found = (await store.ReadAsync(await commit.GetIdAsync(), default))!;

        await store.WriteAsync(found.Id, found.Record with { Decision = decision });

        Assert.IsType(
            decision == "commit" ? typeof(TransactionOutcome.Committed) : typeof(TransactionOutcome.Aborted),
            await commit.CommitAsync(decider, default));
        Assert.Equal(["prepare", call], _resource.Calls);
    }

    [Fact]
    public async Task Record_that_is_missing_after_a_rollback_of_the_servers_is_in_doubt()
    {
        // These servers have a copy from before the transaction, and have elected a leader since.
        var older = new LoopbackReplica();
        await using (var earlier = await older.ConnectAsync())
        {
            await earlier.EnlistedTransactions.CreateAsync(new());
        }

        older.LoseQuorum();
        older.RegainQuorum();
        var route = new Route { Servers = Replica };
        await using var client = await GrainKeeperClient.ConnectAsync(
            LoopbackReplica.Options() with { TimeProvider = Replica.Clock }, route, new Random(1), default);
        await client.EnlistedTransactions.CreateAsync(new());
        await using var commit = new ProgramCommitHost(client, "root:7:1", TimeSpan.FromSeconds(60));
        commit.Enlist(_resource);

        var outcome = await commit.CommitAsync(
            Servers(async operations =>
            {
                Assert.True((await client.TryMultiAsync(operations)).Succeeded);
                route.Servers = older;
                throw new TimeoutException("no answer");
            }),
            default);

        route.Servers = Replica;
        await older.StopAsync();
        AssertOutcome(isInDoubt: true, outcome);
        Assert.False(commit.IsForgotten);
    }

    [Fact]
    public async Task Record_that_is_missing_after_five_minutes_is_in_doubt()
    {
        var client = await ConnectAsync(LoopbackReplica.Options() with { RenewSession = true });
        await using var commit = new ProgramCommitHost(client, "root:7:1", TimeSpan.FromHours(1));
        commit.Enlist(_resource);

        var outcome = await commit.CommitAsync(
            new CallerDecider(async _ =>
            {
                await client.EnlistedTransactions.RemoveAsync(await commit.GetIdAsync());
                Replica.Clock.Advance(TimeSpan.FromMinutes(5));
                return true;
            }),
            default);

        AssertOutcome(isInDoubt: true, outcome);
        Assert.True(commit.IsForgotten);
    }

    private void AssertOutcome(bool isInDoubt, TransactionOutcome outcome)
    {
        Assert.IsType(isInDoubt ? typeof(TransactionOutcome.InDoubt) : typeof(TransactionOutcome.Aborted), outcome);
        Assert.Equal(isInDoubt ? ["prepare"] : ["prepare", "roll back"], _resource.Calls);
    }

    /// <summary>Leads new connections to one of several ensembles.</summary>
    private sealed class Route : IServerDialer
    {
        public required LoopbackReplica Servers { get; set; }

        public Task<IServerConnection> DialAsync(ServerEndpoint endpoint, CancellationToken cancellationToken) =>
            Servers.DialAsync(endpoint, cancellationToken);

        public Task<IServerRpcClient> OpenRpcClientAsync(
            ServerEndpoint endpoint, CancellationToken cancellationToken) =>
            Servers.OpenRpcClientAsync(endpoint, cancellationToken);
    }
}

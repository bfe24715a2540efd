using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Tree;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A write of a node would survive the abort of its work, so it is refused unless it is separate.</summary>
public sealed class NodeWritesInWorkTests(GrainKeeperTestServer server) : IClassFixture<GrainKeeperTestServer>
{
    private static readonly Dictionary<string, Func<GrainKeeperClient, string, Task>> _writes = new()
    {
        ["create"] = (client, root) => client.CreateAsync(root + "/new"),
        ["set"] = (client, root) => client.PutTextAsync(root + "/node", "2"),
        ["update"] = (client, root) => client.UpdateJsonAsync<int>(root + "/node", n => n + 1),
        ["acl"] = (client, root) => client.SetAclAsync(root + "/node", AclList.Open),
        ["delete"] = (client, root) => client.DeleteAsync(root + "/node"),
        ["multi"] = (client, root) => client.MultiAsync([TreeOperation.SetText(root + "/node", "2")]),
        ["counter"] = (client, root) => new DistributedCounter(client, root + "/node").AddAsync(),
        ["enqueue"] = (client, root) => new DistributedQueue(client, root).EnqueueAsync("b"),
        ["dequeue"] = (client, root) => new DistributedQueue(client, root).DequeueAsync(),
        ["process"] = (client, root) => new DistributedQueue(client, root).ProcessAsync((_, _) => Task.CompletedTask),
        ["close"] = (client, root) => new DistributedBarrier(client, root + "/new").CloseAsync(),
        ["open"] = (client, root) => new DistributedBarrier(client, root + "/node").OpenAsync(),
        ["enter"] = (client, root) => new DistributedDoubleBarrier(client, root + "/new", 1).EnterAsync(),
    };

    public static TheoryData<string> Writes => [.. _writes.Keys];

    [Theory]
    [MemberData(nameof(Writes))]
    public async Task Write_fails_a_work_that_catches_it_unless_it_is_separate(string write)
    {
        await using var client = await GrainKeeperClient.ConnectAsync(server.ConnectString);
        var root = "/" + write;
        await client.PutTextAsync(root + "/node", "1");
        await new DistributedQueue(client, root).EnqueueAsync("a");
        var before = await ReadAsync(client, root);
        await using var transaction = await client.Transactions.BeginAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => transaction.CallAsync(() => Record.ExceptionAsync(() => _writes[write](client, root))));

        Assert.Matches(@"write of .*transaction\.Tree.*AfterCommit.*Separately", error.Message);
        Assert.Equal(before, await ReadAsync(client, root));
        await transaction.CallAsync(async () =>
        {
            using var separately = TransactionWork.Separately();
            await _writes[write](client, root);
        });
        Assert.NotEqual(before, await ReadAsync(client, root));
    }

    [Fact]
    public async Task Work_commits_an_earlier_transaction_only_separately()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(server.ConnectString);
        var earlier = (await client.Transactions.BeginAsync()).Tree("root", TreeOperation.CreateText("/earlier", "a"));
        await using var transaction = await client.Transactions.BeginAsync();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => transaction.CallAsync(() => Record.ExceptionAsync(() => earlier.CommitAsync())));

        Assert.StartsWith($"the commit of transaction {earlier.Id} would not", error.Message, StringComparison.Ordinal);
        Assert.Null(await client.ExistsAsync("/earlier"));
        await transaction.CallAsync(async () =>
        {
            using var separately = TransactionWork.Separately();
            await earlier.CommitAsync();
        });
        Assert.Equal("a", await client.GetTextAsync("/earlier"));
    }

    [Fact]
    public async Task Work_may_read_release_a_lock_and_write_with_its_commit_while_other_flows_write()
    {
        await using var client = await GrainKeeperClient.ConnectAsync(server.ConnectString);
        var (counter, inside) = (new DistributedCounter(client, "/admitted"), new TaskCompletionSource());
        var held = await client.GetLock("/admitted-lock").AcquireAsync();
        var other = AddLaterAsync();
        await using var transaction = await client.Transactions.BeginAsync();

        await transaction.CallAsync(async () =>
        {
            inside.SetResult();
            await other;
            await held.DisposeAsync();

            // The record of the transaction gets a database, which is a write too.
            transaction.Enlist(new HookedResource());
            transaction.Tree("root", TreeOperation.CreateText("/joined", $"{await counter.GetAsync()}"));
            transaction.AfterCommit(token => counter.AddAsync(10, token));
        });
        await transaction.CommitAsync();

        Assert.Equal(("1", 11), (await client.GetTextAsync("/joined"), await counter.GetAsync()));
        await using var next = await client.GetLock("/admitted-lock").AcquireAsync();

        async Task AddLaterAsync()
        {
            await inside.Task;
            await counter.AddAsync();
        }
    }

    [Fact]
    public async Task Work_ends_the_branch_of_a_call_that_has_failed_after_its_response()
    {
        await using var service = await LoopbackService.StartAsync(
            server.ConnectString,
            app => app.MapPost("/", (HttpContext http) => http.JoinTransactionAsync((_, _) => Task.CompletedTask)));
        await using var transaction = await service.Keeper.Transactions.BeginAsync();

        await transaction.CallAsync(async () =>
        {
            await Assert.ThrowsAsync<InvalidDataException>(() => transaction.CallAsync(async () =>
            {
                await service.PostAsync("/");
                throw new InvalidDataException();
            }));
            await service.Keeper.Branches.Idle;
        });

        Assert.IsType<TransactionOutcome.Committed>(await transaction.TryCommitAsync());
    }

    private static async Task<string> ReadAsync(GrainKeeperClient client, string root)
    {
        var stats = await Task.WhenAll(
            client.ExistsAsync(root), client.ExistsAsync(root + "/node"), client.ExistsAsync(root + "/items"));
        return string.Join(' ', stats);
    }
}

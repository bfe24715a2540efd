using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Jute;
using GrainKeeper.Testing;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Tests which reads must catch up with the leader because of a lock or a commit.</summary>
public sealed class FreshReadsTests
{
    [Fact]
    public async Task Second_session_of_a_process_catches_up_once_after_an_acquisition_and_once_after_a_commit()
    {
        var (replica, options) = (new LoopbackReplica(), LoopbackReplica.Options() with { ClusterId = "fresh" });
        await using var holder = await replica.ConnectAsync(options);
        await using var reader = await replica.ConnectAsync(options with { Servers = ConnectString.Parse("one:1") });
        Assert.False(await CatchesUpAsync(reader));

        var held = await new DistributedLock(holder, "/lock").AcquireAsync();
        Assert.False(await CatchesUpAsync(holder));
        Assert.Equal((true, false), (await CatchesUpAsync(reader), await CatchesUpAsync(reader)));

        await using var transaction =
            new TransactionBuilder((TransactionClient)holder.Transactions, new(), new("root:1:1", [], 0, []));
        await transaction.Require(held).Enlist(new Database()).CommitOrThrowAsync();
        Assert.Equal((true, false), (await CatchesUpAsync(reader), await CatchesUpAsync(reader)));
        await replica.StopAsync();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Second_session_of_a_process_catches_up_after_a_commit_that_waits_for_its_participants()
    {
        await using var server = await GrainKeeperTestServer.StartAsync();
        await using var writer = await server.ConnectAsync();
        await using var reader = await server.ConnectAsync();
        await using var transaction = await writer.Transactions.BeginAsync();

        await transaction.Tree("root", TreeOperation.CreateText("/order", "paid")).CommitOrThrowAsync();

        Assert.True(await CatchesUpAsync(reader));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Second_session_catches_up_after_a_commit_of_connections_only_if_it_changes_nodes(bool changes)
    {
        var (replica, options) = (new LoopbackReplica(), LoopbackReplica.Options() with { ClusterId = "fresh-nodes" });
        await using var writer = await replica.ConnectAsync(options);
        await using var reader = await replica.ConnectAsync(options);
        await using var transaction =
            new TransactionBuilder((TransactionClient)writer.Transactions, new(), new("root:1:1", [], 0, []));
        _ = changes ? transaction.Tree("root", TreeOperation.CreateText("/order", "paid")) : null;

        await transaction.Enlist(new Database()).CommitOrThrowAsync();

        Assert.Equal(changes, await CatchesUpAsync(reader));
        await replica.StopAsync();
    }

    private static async Task<bool> CatchesUpAsync(GrainKeeperClient client)
    {
        var body = RequestBodies.PathWatch(client.Session.Chroot.ToServer("/"), false);
        var read = new PendingRequest<NodeData>(OpCode.GetData, body, "/", ReplyBodies.Data);
        await client.Session.SendAsync(read, default);
        return read.Marks > 0;
    }

    private sealed class Database : ITransactionResource
    {
        public string Name => "orders";

        public string DatabaseId => Name;

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => Task.CompletedTask;

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}

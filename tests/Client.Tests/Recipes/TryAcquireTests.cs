using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using Medallion.Threading;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests what tries write, and what locks leave behind.</summary>
public sealed class TryAcquireTests : RecipeTest
{
    [Theory]
    [InlineData("lock", 1)]
    [InlineData("writer", 1)]
    [InlineData("permit", 3)]
    [InlineData("reader", 20)]
    public async Task Only_the_winners_of_concurrent_tries_write_to_the_log(string kind, int winners)
    {
        var clients = await ConnectAsync(2);
        var locks = Array.ConvertAll(clients, client => new GrainKeeperLockProvider(client, "/l"));
        ValueTask<IDistributedSynchronizationHandle?> Try(GrainKeeperLockProvider provider) => kind switch
        {
            "lock" => provider.TryAcquireLockAsync("a"),
            "writer" => provider.TryAcquireWriteLockAsync("a"),
            "permit" => provider.TryAcquireSemaphoreAsync("a", 3),
            _ => provider.TryAcquireReadLockAsync("a"),
        };
        await using (var first = (GrainKeeperLockHandle)(await Try(locks[0]))!)
        {
            await clients[0].CreateAsync(first.Holding.Path[..first.Holding.Path.LastIndexOf('/')] + "/not-an-entry");
        }

        await clients[0].SyncAsync();
        var before = clients[0].LastZxid;

        var handles = await Task.WhenAll(Enumerable.Range(0, 20).Select(i => Try(locks[i % 2]).AsTask()));

        await clients[0].SyncAsync();
        Assert.Equal((winners, before + winners), (handles.Count(h => h is not null), clients[0].LastZxid));
    }

    [Fact]
    public async Task Concurrent_tries_write_each_missing_ancestor_once()
    {
        var client = await ConnectAsync();
        await client.SyncAsync();
        var (mutex, before) = (new DistributedLock(client, "/a/b/l"), client.LastZxid);

        var held = await Task.WhenAll(Enumerable.Range(0, 20).Select(_ => mutex.TryAcquireAsync(TimeSpan.Zero)));

        await client.SyncAsync();
        Assert.Equal((1, before + 4), (held.Count(h => h is not null), client.LastZxid));
    }

    [Fact]
    public async Task Writes_continue_after_any_number_of_refusals()
    {
        var client = await ConnectAsync();
        var permits = new GrainKeeperLockProvider(client).CreateSemaphore("a", 100);

        var held = await Task.WhenAll(Enumerable.Range(0, 100).Select(_ => permits.TryAcquireAsync().AsTask()));
        for (var i = 0; i < 600; i++)
        {
            Assert.Null(await permits.TryAcquireAsync());
        }

        Assert.DoesNotContain(null, held);
        await SoonAsync(client.CreateAsync("/written"));
    }

    [Fact]
    public async Task Try_fails_with_a_remedy_if_a_server_takes_it_for_a_sync()
    {
        var client = await ConnectAsync();
        Replica.OnFrames = batch =>
        {
            while (batch.AsSpan().IndexOf("create-if-free"u8) is >= 0 and var at)
            {
                batch[at] = (byte)'/';
            }

            return true;
        };

        var error = await Assert.ThrowsAsync<UnimplementedException>(
            () => new DistributedLock(client, "/l").TryAcquireAsync(TimeSpan.Zero));

        Assert.EndsWith("If a server is older than 0.10.0, upgrade it", error.Message, StringComparison.Ordinal);
        Assert.Null(await client.ExistsAsync("/l"));
    }

    [Fact]
    public async Task Try_whose_answer_is_lost_is_not_refused_because_of_its_own_entry()
    {
        var (client, syncs) = (await ConnectAsync(), 0);
        await client.CreateAsync("/l");
        Replica.OnFrames = batch =>
        {
            Replica.DropsReplies = RequestsIn(batch).Contains(OpCode.Sync) && syncs++ == 0;
            return true;
        };
        Replica.OnProcessed = _ => !Replica.DropsReplies;

        await using var held = await new DistributedLock(client, "/l").TryAcquireAsync(TimeSpan.Zero);

        Assert.EndsWith("0000000001", held!.Path, StringComparison.Ordinal);
        Assert.Single((await client.GetChildrenAsync("/l")).Names);
    }

    [Fact]
    public async Task Ancestors_disappear_with_their_locks_unless_a_program_has_used_them()
    {
        var client = await ConnectAsync();
        await client.CreateAsync("/o");
        await client.CreateAsync("/o/older");
        string[] names = ["gone/deep/a", "gone/deep/b", "older/a", "data/a", "acl/below/a", "child/a"];
        var held = await Task.WhenAll(names.Select(name => new DistributedLock(client, $"/o/{name}").AcquireAsync()));
        await client.SetDataAsync("/o/data", "kept", version: 0);
        await client.SetAclAsync(
            "/o/acl", new(AclList.Open.Select(e => e with { Permissions = Permissions.Read })));
        await client.CreateAsync("/o/child/own");

        await Task.WhenAll(held.Select(holding => holding.DisposeAsync().AsTask()));

        await Eventually.Is(async () => (await client.GetSubtreePageAsync("/o")).Paths.Count <= 6, "the collection");
        Assert.Equal(
            ["/o/acl", "/o/acl/below", "/o/child", "/o/child/own", "/o/data", "/o/older"],
            (await client.GetSubtreePageAsync("/o")).Paths);
    }
}

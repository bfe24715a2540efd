using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Tests.Recipes.Contract;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests which nodes of locks stay, which children are entries, and what may exceed a quota.</summary>
public sealed class LockNodeTests
{
    [Fact]
    public async Task Node_of_a_lock_stays_once_a_program_wants_it_but_a_container_does_not()
    {
        await using var w = await ContractWorld.StartAsync();
        await w.Other.CreateAsync("/container", mode: CreateMode.Container);
        string[] paths = ["/container", "/unused/a", "/written", "/emptied", "/multi", "/wanted", "/ancestor/a"];
        var releases = await Task.WhenAll(paths.Select(w.HoldAsync));

        await w.Client.SetDataAsync("/container", "value");
        await w.Client.SetDataAsync("/written", "value", version: 0);
        await w.Client.SetDataAsync("/emptied", string.Empty);
        await w.Client.MultiOrThrowAsync([new TreeOperation.SetData("/multi", "value"u8.ToArray())]);
        string[] wanted = ["/container", "/wanted", "/ancestor"];
        Assert.All(await Task.WhenAll(wanted.Select(path => w.Client.CreateIfMissingAsync(path))), Assert.Null);
        await Task.WhenAll(releases.Select(release => release()));
        await w.CollectAsync();

        // Backups copy the kind that a read or the history reports.
        var nodes = await w.NodesAsync();
        Assert.Equal(
            ["/ancestor 0", "/emptied 1", "/multi 1", "/wanted 0", "/written 1"],
            nodes.Select(node => $"{node.Key} {node.Value.Stat.Version}"));
        Assert.All(nodes.Values, node => Assert.Equal((NodeKind.Persistent, null), (node.Kind, node.TimeToLive)));
        Assert.Equal(NodeKind.Persistent, (await w.Client.GetHistoryPageAsync("/written")).Changes[0].Kind);
    }

    [Fact]
    public async Task Ancestor_does_not_disappear_with_the_data_below_it()
    {
        await using var w = await ContractWorld.StartAsync();
        var release = await w.HoldAsync("/jobs/lock");
        await w.Client.CreateAsync("/jobs/a");
        await release();
        await w.CollectAsync();

        await w.Client.DeleteAsync("/jobs/a");
        await w.CollectAsync();

        Assert.Equal(["/jobs"], (await w.NodesAsync()).Keys);
    }

    [Fact]
    public async Task Node_that_has_needed_no_reserve_can_be_kept_while_everything_is_full()
    {
        await using var w = await ContractWorld.StartAsync();
        var release = await w.HoldAsync("/app/lock");
        await w.LimitAsync(1);
        w.FillMemory();

        Assert.Null(await w.Client.CreateIfMissingAsync("/app"));
        await w.Client.SetDataAsync("/app/lock", "small");
        await Task.WhenAll(release(), w.FreeAsync());
        await w.CollectAsync();

        Assert.Equal(["/app", "/app/lock"], (await w.NodesAsync()).Keys);
    }

    [Theory]
    [InlineData(Bulk.ExistingNodes.SkipSame)]
    [InlineData(Bulk.ExistingNodes.Replace)]
    public async Task Empty_node_of_a_bulk_load_stays_although_a_lock_has_created_it(Bulk.ExistingNodes existing)
    {
        await using var w = await ContractWorld.StartAsync();
        var release = await w.HoldAsync("/app/lock");

        await w.Client.BulkLoadAsync(
            AsyncEnumerable.Repeat(new Bulk.BulkNode("/app"), 1), new() { Existing = existing });
        await release();
        await w.CollectAsync();

        Assert.Equal(["/app"], (await w.NodesAsync()).Keys);
    }

    [Fact]
    public async Task Released_lock_frees_the_reserve_without_a_search()
    {
        await using var w = await ContractWorld.StartAsync();
        await w.LimitAsync(1);
        w.Replica.Clock.Stop();

        for (var i = 0; i < 3; i++)
        {
            await (await w.HoldAsync($"/orders/{i}/lock"))();
            await Eventually.Is(async () => await w.Other.ExistsAsync("/orders") is null, "the deletion");
        }

        w.Replica.Clock.Resume();
    }

    [Fact]
    public async Task Data_can_shrink_and_move_but_not_grow_while_a_lock_uses_the_reserve()
    {
        await using var w = await ContractWorld.StartAsync();
        await w.WriteAsync("/a", "12345");
        await w.LimitAsync(2, bytes: 5);
        await using var leadership = await new LeaderElection(w.Other, "/e").CampaignAsync("a name");

        await w.Client.SetDataAsync("/a", "1234");
        await w.Client.MultiOrThrowAsync([new TreeOperation.Delete("/a"), TreeOperation.CreateText("/b", "1234")]);

        await Assert.ThrowsAsync<QuotaExceededException>(() => w.Client.SetDataAsync("/b", "12345"));
        await Assert.ThrowsAsync<QuotaExceededException>(() => w.Client.MultiOrThrowAsync(
            [new TreeOperation.Delete("/b"), TreeOperation.CreateText("/c", ""), TreeOperation.CreateText("/d", "")]));
        Assert.Equal("1234", await w.Client.GetTextAsync("/b"));
    }

    [Fact]
    public async Task Counter_refuses_an_empty_container_which_would_lose_its_number()
    {
        await using var w = await ContractWorld.StartAsync();
        await w.Other.CreateAsync("/c", mode: CreateMode.Container);

        await Assert.ThrowsAsync<InvalidOperationException>(() => new DistributedCounter(w.Client, "/c").AddAsync());
    }

    [Fact]
    public async Task Nodes_of_locks_disappear_below_a_parent_that_had_its_own_acl_before()
    {
        await using var w = await ContractWorld.StartAsync();
        await w.Other.CreateAsync("/l");
        await w.Other.SetAclAsync("/l", new(AclList.Open.Select(
            entry => entry with { Permissions = Permissions.Read | Permissions.Create })));

        await (await w.HoldAsync("/l/a/b"))();
        await w.CollectAsync();

        Assert.Equal(["/l"], (await w.NodesAsync()).Keys);
    }

    [Fact]
    public async Task Lock_fails_with_a_remedy_if_the_leader_knows_no_placeholders()
    {
        await using var w = await ContractWorld.StartAsync();
        w.Replica.OnFrames = batch =>
        {
            while (batch.AsSpan().IndexOf("default\0\0\u0004"u8) is >= 0 and var at)
            {
                batch[at + 9] = 8;
            }

            return true;
        };

        var error = await Assert.ThrowsAsync<BadArgumentsException>(() => w.HoldAsync("/a/b/c"));

        Assert.Equal(
            "create /a/b/c: an argument is not allowed. If a server is older than 0.10.0, upgrade it", error.Message);
        Assert.Empty(await w.NodesAsync());
    }

    [Theory]
    [InlineData("lock-", CreateMode.EphemeralSequential, true)]
    [InlineData("0123abcd__lock__", CreateMode.EphemeralSequential, true)]
    [InlineData("x-72057594-", CreateMode.EphemeralSequential, true)]
    [InlineData("", CreateMode.EphemeralSequential, true)]
    [InlineData("_c_1-lock-", CreateMode.PersistentSequential, true)]
    [InlineData("order-", CreateMode.PersistentSequential, false)]
    [InlineData("door-lock-", CreateMode.PersistentSequential, false)]
    [InlineData("worker-1204983317", CreateMode.Ephemeral, false)]
    public async Task Leader_and_client_agree_whether_a_child_holds_a_lock(string name, CreateMode mode, bool holds)
    {
        await using var w = await ContractWorld.StartAsync();
        await w.Other.CreateAsync("/l");
        await w.Other.CreateAsync("/l/" + name, mode: mode);
        var before = w.Other.LastZxid;

        await using (var byLeader = await w.Client.GetLock("/l").TryAcquireAsync(TimeSpan.Zero))
        {
            Assert.Equal((holds, holds ? 0 : 1), (byLeader is null, w.Client.LastZxid - before));
        }

        await using var byClient = await w.Client.GetLock("/l").TryAcquireAsync(TimeSpan.FromMilliseconds(1));
        Assert.Equal(holds, byClient is null);
    }

    [Theory]
    [InlineData(128)]
    [InlineData(0)]
    public async Task Reserve_of_a_quota_is_bounded_and_takes_no_data(int cachedReplies)
    {
        await using var w = await ContractWorld.StartAsync();
        w.Replica.ReplyCacheSize = cachedReplies;
        var client = await w.ConnectAsync(w.Options);
        await w.LimitAsync(1);

        for (var i = 0; i < 16; i++)
        {
            await client.GetLock($"/l{i}").AcquireAsync();
        }

        await Assert.ThrowsAsync<QuotaExceededException>(() => client.GetLock("/more").AcquireAsync());
        await Assert.ThrowsAsync<QuotaExceededException>(() => client.SetDataAsync("/l0", "value"));
        await Assert.ThrowsAsync<QuotaExceededException>(() => client.CreateIfMissingAsync("/l0"));
        Assert.Equal(32, (await w.NodesAsync()).Count);
    }

    [Theory]
    [InlineData("/q/takers/_c_1-lock-", CreateMode.EphemeralSequential)]
    [InlineData("/services/mail/one", CreateMode.Ephemeral)]
    [InlineData("/q/items/item-0000000007", CreateMode.Persistent)]
    [InlineData("/grainkeeper/transactions", CreateMode.Persistent)]
    public async Task Clients_of_ZooKeeper_get_no_reserve(string path, CreateMode mode)
    {
        await using var w = await ContractWorld.StartAsync();
        await new DistributedQueue(w.Other, "/q").EnqueueAsync("job");
        await Task.WhenAll(w.Other.CreateAsync("/q/takers"), w.Other.CreateAsync("/grainkeeper"));
        await w.WriteAsync("/services/mail", string.Empty);
        w.Replica.ReplyCacheSize = 0;
        var likeCurator = await w.ConnectAsync(w.Options);
        await w.LimitAsync(8);

        await Assert.ThrowsAsync<QuotaExceededException>(() => likeCurator.CreateAsync(path, mode: mode));
        Assert.StartsWith(path, (await w.Client.CreateAsync(path, mode: mode)).Path, StringComparison.Ordinal);
    }
}

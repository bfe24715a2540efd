using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests the limits and reports of the cache. The simulation checks its snapshots under faults.</summary>
public sealed class SubtreeCacheTests : RecipeTest
{
    /// <summary>An ACL that permits everything except reading.</summary>
    internal static AclList Unreadable { get; } =
        new(AclList.Open.Select(entry => entry with { Permissions = entry.Permissions & ~Permissions.Read }));

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Snapshot_has_the_subtree_with_the_sessions_own_writes_and_never_changes()
    {
        var client = await ConnectAsync();
        await using var cache = new SubtreeCache(client, "/a/");
        var missing = await cache.GetAsync();
        foreach (var path in (string[])["/a", "/a/b", "/a/b-c", "/a/b/d", "/ab"])
        {
            await client.CreateAsync(path, path);
        }

        var full = await cache.GetAsync();
        await client.DeleteSubtreeAsync("/a/b");

        Assert.Equal(["/a", "/a/b-c"], (await cache.GetAsync()).Nodes.Select(node => node.Path));
        Assert.Equal(["b", "b-c"], full.ChildrenOf("/a").Select(node => node.Name));
        Assert.Equal(("/a/b/d", 0, false), (full.Find("/a/b/d")?.GetText(), missing.Nodes.Count, missing.IsStale));
    }

    [Fact]
    public async Task Node_that_changes_during_the_load_has_its_children()
    {
        var client = await ConnectAsync();
        string[] paths = ["/a", "/a/b", "/a/b/c"];
        await client.TryMultiAsync([.. paths.Select(path => new TreeOperation.Create(path, new byte[1]))]);
        var copy = new SubtreeCopy("/a", new());

        copy.OnEvent(new WatchEvent(Core.Watches.WatchEventType.NodeDataChanged, "/a/b", client.LastZxid));
        while (!copy.IsComplete)
        {
            var reads = copy.NextReads(100, 10_000, 0);
            copy.OnAnswer(reads, await client.ReadManyAsync(reads));
        }

        Assert.Equal(paths, copy.Nodes.Select(node => node.Path));
    }

    [Theory]
    [InlineData(2, 1_000, "more than 2 nodes are below /a")]
    [InlineData(100, 50, "more than 50 bytes are below /a")]
    [Trait("Tier", "Full")]
    public async Task Cache_keeps_its_last_snapshot_while_the_subtree_exceeds_a_limit(int nodes, int bytes, string text)
    {
        var client = await ConnectAsync();
        await client.CreateAsync("/a");
        await client.CreateAsync("/a/1");
        await using var cache = new SubtreeCache(client, "/a", new() { MaxNodes = nodes, MaxBytes = bytes });
        var before = await cache.GetAsync();

        await client.CreateAsync("/a/2", new byte[100]);

        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => cache.GetAsync());
        Assert.StartsWith(text, error.Message, StringComparison.Ordinal);
        Assert.Equal(
            (before.Zxid, before.Nodes, true), (cache.Current.Zxid, cache.Current.Nodes, cache.Current.IsStale));
        await client.DeleteSubtreeAsync("/a");
        Replica.Clock.Advance(TimeSpan.FromSeconds(2));
        await Eventually.Is(() => cache.Current is { IsStale: false, Nodes.Count: 0 }, "a fresh snapshot");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Large_subtree_is_loaded_in_small_answers()
    {
        var client = await ConnectAsync();
        await client.CreateAsync("/a");
        await Task.WhenAll(Enumerable.Range(0, 1_500).Select(i => client.CreateAsync($"/a/{i}", new byte[20_000])));
        var before = Replica.Requests;
        await using var cache = new SubtreeCache(client, "/a");

        Assert.Equal(1_500, (await cache.GetAsync()).ChildrenOf("/a").Count(node => node.Data.Length == 20_000));
        Assert.InRange(Replica.Requests - before, 100, 150);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Unreadable_node_is_reported_instead_of_its_old_value_and_returns_with_its_permission()
    {
        var client = await ConnectAsync();
        string[] paths = ["/a", "/a/secret", "/a/secret/below"];
        await client.TryMultiAsync([.. paths.Select(path => new TreeOperation.Create(path, default))]);
        await using var cache = new SubtreeCache(client, "/a", new() { CheckInterval = TimeSpan.FromSeconds(1) });
        await cache.GetAsync();

        await client.SetAclAsync("/a/secret", Unreadable);
        await client.TryMultiAsync([.. paths.Select(path => new TreeOperation.SetData(path, "new"u8.ToArray()))]);

        var snapshot = await cache.GetAsync();
        Assert.Equal(("new", paths[1]), (Assert.Single(snapshot.Nodes).GetText(), Assert.Single(snapshot.Unreadable)));
        await client.SetAclAsync("/a/secret", AclList.Open);
        await Eventually.Is(() => cache.Current is { Nodes.Count: 3, Unreadable: [] }, "the periodic check");
    }

    [Fact]
    public async Task Creation_and_deletion_of_an_unreadable_child_are_reported()
    {
        var client = await ConnectAsync();
        await client.CreateAsync("/a");
        await using var cache = new SubtreeCache(client, "/a");
        await cache.GetAsync();

        await client.CreateAsync("/a/secret", acl: Unreadable);
        Assert.Equal(["/a/secret"], (await cache.GetAsync()).Unreadable);
        await client.DeleteAsync("/a/secret");
        Assert.Empty((await cache.GetAsync()).Unreadable);
    }

    [Fact]
    public async Task Stream_reports_an_outage_and_ends_with_the_cache()
    {
        var cache = new SubtreeCache(await ConnectAsync(), "/a");
        await using var stream = cache.ObserveAsync().GetAsyncEnumerator();
        Assert.True(await stream.MoveNextAsync() && !stream.Current.IsStale);

        Replica.SwitchOff(1, 2, 3);
        Assert.True(await stream.MoveNextAsync() && stream.Current.Problem is ConnectionLossException);
        Replica.SwitchOn(1, 2, 3);
        Assert.True(await stream.MoveNextAsync() && !stream.Current.IsStale);
        await cache.DisposeAsync();

        Assert.False(await stream.MoveNextAsync());
        await Eventually.Is(() => Replica.Status.Watches == 0, "the removal of the watch");
    }
}

using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Configuration;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests that caches and configurations of more than 100 nodes read only what has changed.</summary>
public sealed class CacheCostTests : RecipeTest
{
    private const int Keys = 300;
    private int _reads;

    [Theory]
    [InlineData(Keys, 1_000_000)]
    [InlineData(140, 1_000_000)]
    [InlineData(1_000, Keys * 100)]
    public async Task Oversized_cache_reads_only_changed_nodes_and_recovers_after_deletions(int nodes, int bytes)
    {
        var client = await CreateTreeAsync();
        await using var cache = new SubtreeCache(client, "/a", new() { MaxNodes = nodes, MaxBytes = bytes });
        await Assert.ThrowsAsync<InvalidOperationException>(() => cache.GetAsync());
        CountReads();

        for (var i = 0; i < 3; i++)
        {
            var before = cache.Current;
            await client.SetDataAsync("/a/g/0", new byte[100]);
            await AfterPauseAsync(() => cache.Current != before);
            Assert.IsType<InvalidOperationException>(cache.Current.Problem);
        }

        Assert.InRange(_reads, 0, 6);
        await client.TryMultiAsync([.. Enumerable.Range(0, 170).Select(i => new TreeOperation.Delete($"/a/g/{i}"))]);
        await AfterPauseAsync(() => !cache.Current.IsStale);
        Assert.Equal(Enumerable.Range(170, 130).Select(i => $"{i}"), cache.Current.ChildrenOf("/a/g").Select(NameOf));
    }

    [Fact]
    public async Task Oversized_cache_recovers_after_a_value_has_shrunk()
    {
        var client = await CreateTreeAsync();
        await using var cache = new SubtreeCache(client, "/a", new() { MaxBytes = 100_000 });
        await cache.GetAsync();
        await client.SetDataAsync("/a/g/7", new byte[100_000]);
        await Assert.ThrowsAsync<InvalidOperationException>(() => cache.GetAsync());
        CountReads();

        await client.SetDataAsync("/a/g/7", "small");

        await AfterPauseAsync(() => !cache.Current.IsStale);
        Assert.Equal(
            (Keys + 2, "small", 2), (cache.Current.Nodes.Count, cache.Current.Find("/a/g/7")?.GetText(), _reads));
    }

    [Fact]
    public async Task Oversized_cache_does_not_load_again_for_an_unreadable_child_of_the_top_node()
    {
        var client = await CreateTreeAsync();
        await using var cache = new SubtreeCache(client, "/a", new() { MaxNodes = Keys - 50 });
        await Assert.ThrowsAsync<InvalidOperationException>(() => cache.GetAsync());
        CountReads();

        for (var i = 0; i < 3; i++)
        {
            var before = cache.Current;
            await client.CreateAsync($"/a/secret{i}", acl: SubtreeCacheTests.Unreadable);
            await AfterPauseAsync(() => cache.Current != before);
        }

        Assert.Equal((0, true), (_reads, cache.Current.IsStale));
    }

    [Fact]
    public async Task Child_of_the_top_node_that_an_unreadable_one_has_replaced_loses_its_data()
    {
        var client = await CreateTreeAsync();
        await client.CreateAsync("/a/old", new byte[1]);
        await using var cache = new SubtreeCache(client, "/a");
        await cache.GetAsync();

        await client.SetAclAsync("/a/old", SubtreeCacheTests.Unreadable);
        var hidden = new TreeOperation.Create("/a/old", default, Acl: SubtreeCacheTests.Unreadable);
        await client.TryMultiAsync([new TreeOperation.Delete("/a/old"), hidden]);

        var snapshot = await cache.GetAsync();
        Assert.Equal((null, "/a/old"), (snapshot.Find("/a/old"), Assert.Single(snapshot.Unreadable)));
    }

    [Fact]
    public async Task Unreadable_child_of_the_top_node_costs_only_a_listing()
    {
        var client = await CreateTreeAsync();
        await client.CreateAsync("/a/withdrawn");
        await using var cache = new SubtreeCache(client, "/a");
        await cache.GetAsync();
        CountReads();

        await client.CreateAsync("/a/secret", acl: SubtreeCacheTests.Unreadable);
        Assert.Equal(["/a/secret"], (await cache.GetAsync()).Unreadable);
        await client.SetAclAsync("/a/withdrawn", SubtreeCacheTests.Unreadable);
        await client.TryMultiAsync([new TreeOperation.Delete("/a/secret"), new TreeOperation.Delete("/a/withdrawn")]);

        var snapshot = await cache.GetAsync();
        Assert.Equal((Keys + 2, 0), (snapshot.Nodes.Count, snapshot.Unreadable.Count));
        Assert.InRange(_reads, 6, 10);
    }

    [Theory]
    [InlineData("/", "a", "a0")]
    [InlineData("/a", "b", "b-c", "b0", "c")]
    [InlineData("/a/b", "d", "f")]
    [InlineData("/a/c")]
    public void Children_are_found_between_the_descendants_of_their_siblings(string path, params string[] names)
    {
        var nodes = "/ /a /a/b /a/b-c /a/b-c/x /a/b/d /a/b/d/e /a/b/f /a/b0 /a/b0/y /a/c /a0 /a0/z".Split(' ')
            .Select(node => new CachedNode(node, default, 0, 0, 0));

        Assert.Equal(
            names, new SubtreeSnapshot(1, NodeSets.Empty.Union(nodes), [], null).ChildrenOf(path).Select(NameOf));
    }

    [Fact]
    public async Task Configuration_reads_only_changed_nodes_while_acls_change_elsewhere()
    {
        var client = await CreateTreeAsync();
        using var provider = await LoadAsync();
        CountReads();

        await client.CreateAsync("/ab", acl: SubtreeCacheTests.Unreadable);
        await client.SetDataAsync("/a/g/1", "new");
        await Eventually.Is(() => provider.TryGet("g:1", out var value) && value == "new", "the change");
        await client.DeleteAsync("/a/g/2");
        await Eventually.Is(() => !provider.TryGet("g:2", out _), "the deletion");

        Assert.Equal((2, Keys - 1), (_reads, provider.GetChildKeys([], "g").Count()));
    }

    [Fact]
    public async Task Configuration_reports_a_deletion_during_the_check_of_its_acls()
    {
        var client = await CreateTreeAsync();
        var link = new LateDialer(Replica);
        using var provider = await LoadAsync(link);
        CountReads();
        Task? deletion = null;
        link.Delay = _ => _reads > 0 ? deletion ??= client.DeleteAsync("/a/g/2") : Task.CompletedTask;

        await client.SetDataAsync("/a/g/1", "new");

        await Eventually.Is(() => !provider.TryGet("g:2", out _), "the deletion");
        Assert.Equal(2, _reads);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Configuration_keeps_all_old_values_if_a_node_becomes_unreadable(bool isReplaced)
    {
        var client = await CreateTreeAsync();
        await client.SetDataAsync("/a/g/1", "old");
        using var provider = await LoadAsync();
        var change = new TreeOperation.SetData("/a/g/1", "new"u8.ToArray());

        if (isReplaced)
        {
            var create = new TreeOperation.Create("/a/g/2", default, Acl: SubtreeCacheTests.Unreadable);
            await client.TryMultiAsync([new TreeOperation.Delete("/a/g/2"), create, change]);
        }
        else
        {
            await client.SetAclAsync("/a/g/2", SubtreeCacheTests.Unreadable);
            await client.TryMultiAsync([change]);
        }

        await Eventually.Is(() => provider.Problem?.Contains("stale because of /a/g/2") == true, "the report");
        Assert.Equal((true, "old"), (provider.TryGet("g:1", out var kept), kept));
        await client.SetAclAsync("/a/g/2", AclList.Open);
        await client.SetDataAsync("/a/g/1", "newer");
        await Eventually.Is(() => provider.TryGet("g:1", out var value) && value == "newer", "the reload");
    }

    [Fact]
    public async Task Server_rules_out_hidden_changes_only_after_the_last_one_in_a_readable_subtree()
    {
        var client = await CreateTreeAsync();
        var created = (await client.CreateAsync("/a/g/secret", acl: SubtreeCacheTests.Unreadable)).Stat.Czxid;
        Task<bool> AskAsync(string top, long after) => client.Session.SendAsync(
            new PendingRequest<bool>(
                OpCode.ResumeWatches,
                HiddenChanges.Request(client.Session.Chroot.ToServer(top), after),
                top,
                HiddenChanges.AreRuledOut),
            default);

        Assert.Equal((false, true), (await AskAsync("/", created - 1), await AskAsync("/", created)));
        Assert.Equal((true, false), (await AskAsync("/a/g/s", created - 1), await AskAsync("/a/g/secret", created)));
        await client.DeleteAsync("/a/g/secret");
        Assert.Equal((false, true), (await AskAsync("/a", created), await AskAsync("/a", client.LastZxid)));
        Assert.False(await AskAsync("/other", -1));
    }

    [Fact]
    public void Updated_keys_equal_those_of_a_new_load_also_if_nodes_share_a_key()
    {
        var (random, keys, nodes) = (new Random(1), new NodeKeys("/a"), NodeSets.Empty);
        string[] paths = ["/a", "/a/b", "/a/B", "/a/b/c", "/a/b:c", "/a/d", "/a/e"];
        List<string> before = [];
        for (var step = 0; step < 2_000; step++)
        {
            for (var left = random.Next(1, 4); left > 0; left--)
            {
                var node = new CachedNode(paths[random.Next(paths.Length)], new byte[random.Next(3)], 0, 0, step);
                nodes = random.Next(2) == 0 ? nodes.Remove(node) : nodes.Remove(node).Add(node);
            }

            var (hasChanged, loaded) = (keys.Update(nodes), new NodeKeys("/a"));
            loaded.Update(nodes);

            Assert.Equal(List(loaded), List(keys));
            Assert.Equal(!before.SequenceEqual(List(keys), StringComparer.OrdinalIgnoreCase), hasChanged);
            before = List(keys);
        }

        static List<string> List(NodeKeys keys) =>
            keys.Read(all => all.Select(k => $"{k.Key}={k.Value!.Length}").Order(StringComparer.OrdinalIgnoreCase))
                .ToList();
    }

    private static string NameOf(CachedNode node) => node.Name;

    private async Task<GrainKeeperClient> CreateTreeAsync()
    {
        var client = await ConnectAsync(LoopbackReplica.Options() with { SessionTimeout = TimeSpan.FromSeconds(60) });
        await client.TryMultiAsync([
            new TreeOperation.Create("/a", default),
            new TreeOperation.Create("/a/g", default),
            .. Enumerable.Range(0, Keys).Select(i => new TreeOperation.Create($"/a/g/{i}", new byte[100]))]);
        return client;
    }

    private async Task<GrainKeeperConfigurationProvider> LoadAsync(IServerDialer? link = null)
    {
        var provider = new GrainKeeperConfigurationProvider(
            new() { Client = LoopbackReplica.Options(), Path = "/a", ReloadDelay = TimeSpan.Zero },
            options => GrainKeeperClient.Start(options, link ?? Replica, new Random(1)));
        await Task.Run(provider.Load);
        return provider;
    }

    /// <summary>Skips the pause of a cache after a failure, and waits for a condition.</summary>
    private Task AfterPauseAsync(Func<bool> condition)
    {
        Replica.Clock.Advance(TimeSpan.FromSeconds(2));
        return Eventually.Is(condition, "the next attempt of the cache");
    }

    /// <summary>Counts the reads of data and children in all later multiReads.</summary>
    private void CountReads() => Replica.OnFrames = batch =>
    {
        for (ReadOnlyMemory<byte> rest = batch; FrameWriter.TryRead(ref rest, out var frame);)
        {
            var reader = new JuteReader(frame.Span);
            var isMultiRead = RequestHeader.Read(ref reader).Type == OpCode.MultiRead;
            while (isMultiRead && !MultiHeader.Read(ref reader).Done)
            {
                _ = reader.ReadBuffer();
                _ = reader.ReadBool();
                Interlocked.Increment(ref _reads);
            }
        }

        return true;
    };
}

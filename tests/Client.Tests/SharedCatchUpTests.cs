using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Tests.Recipes;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests that caches and streams share the requests for missed events, but not their delays or gaps.</summary>
[Trait("Tier", "Full")]
public sealed class SharedCatchUpTests : RecipeTest
{
    private int _resumptions;

    [Theory]
    [InlineData(0xfffff, 1)]
    [InlineData(1_024, 2)]
    public async Task Caches_and_streams_catch_up_with_shared_requests(int maxFrame, int requests)
    {
        var (client, writer) = await ConnectBothAsync(maxFrame);
        var paths = Enumerable.Range(10, 50).Select(i => $"/tenant-{i}").ToList();
        var caches = paths.ConvertAll(path => new SubtreeCache(client, path));
        await Task.WhenAll(caches.Select(cache => cache.GetAsync()));
        var streams = await Task.WhenAll(paths.Select(path => OpenAsync(client, writer, path, 10)));

        await DuringOutageAsync(client, () => Task.WhenAll(paths.Select(path => writer.SetDataAsync(path, "new"))));

        foreach (var (path, cache, stream) in paths.Zip(caches, streams))
        {
            Assert.Equal([(WatchEventType.NodeDataChanged, path)], await ReadAsync(stream, 1));
            Assert.Equal("new", (await cache.GetAsync()).Find(path)?.GetText());
        }

        Assert.Equal(requests, _resumptions);
    }

    [Fact]
    public async Task Watches_whose_request_would_exceed_the_limit_of_the_server_are_divided()
    {
        var (chroot, writer) = ("/" + new string('c', 60_000), await ConnectAsync(LoopbackReplica.Options("writer:9")));
        await writer.CreateAsync(chroot);
        var client = await ConnectAsync(LoopbackReplica.Options("one:1" + chroot) with { MaxFrame = 4 << 20 });
        var caches = Enumerable.Range(0, 10).Select(i => new SubtreeCache(client, $"/{i}")).ToList();
        await Task.WhenAll(caches.Select(cache => cache.GetAsync()));

        await DuringOutageAsync(client, () => writer.CreateAsync(chroot + "/9"));

        Assert.Equal(("/9", 2), (Assert.Single((await caches[9].GetAsync()).Nodes).Path, _resumptions));
    }

    [Fact]
    public async Task Unread_streams_delay_no_other_watch_and_lose_no_event()
    {
        var (client, writer) = await ConnectBothAsync();
        string[] paths = ["/a", "/b", "/c"];
        var streams = await Task.WhenAll(paths.Select((path, i) => OpenAsync(client, writer, path, 1 + (4 * i))));
        await using var cache = new SubtreeCache(client, "/a");
        await cache.GetAsync();
        var children = Enumerable.Range(0, 30).SelectMany(i => paths.Select(path => $"{path}/{i}")).ToList();

        await DuringOutageAsync(client, () => Task.WhenAll(children.Select(path => writer.CreateAsync(path))));

        Assert.Equal(31, (await cache.GetAsync()).Nodes.Count);
        foreach (var (path, stream) in paths.Zip(streams).Reverse())
        {
            var expected = Enumerable.Range(0, 30).Select(i => (WatchEventType.NodeCreated, $"{path}/{i}"));
            Assert.Equal(expected, await ReadAsync(stream, 30));
            await writer.SetDataAsync(path, "last");
            Assert.Equal([(WatchEventType.NodeDataChanged, path)], await ReadAsync(stream, 1));
        }
    }

    [Fact]
    public async Task Only_the_stream_with_a_gap_reports_lost_events()
    {
        var (client, writer) = await ConnectBothAsync();
        string[] paths = ["/a", "/b", "/c"];
        var streams = await Task.WhenAll(paths.Select(path => OpenAsync(client, writer, path, 100)));
        await writer.CreateAsync("/b/closed", acl: SubtreeCacheTests.Unreadable);

        await DuringOutageAsync(client, async () =>
        {
            await writer.CreateAsync("/b/closed/unlisted", acl: Core.Tree.AclList.Open);
            await Task.WhenAll(paths.Select(path => writer.CreateAsync(path + "/1")));
        });
        await Eventually.Is(() => Volatile.Read(ref _resumptions) == 5, "the requests of the group and its parts");
        await client.SyncAsync();
        await Task.WhenAll(paths.Select(path => writer.CreateAsync(path + "/2")));

        const WatchEventType Created = WatchEventType.NodeCreated;
        Assert.Equal([(Created, "/a/1"), (Created, "/a/2")], await ReadAsync(streams[0], 2));
        Assert.Equal(
            [(Created, "/b/1"), (WatchEventType.EventsLost, "/b"), (Created, "/b/2")], await ReadAsync(streams[1], 3));
        Assert.Equal([(Created, "/c/1"), (Created, "/c/2")], await ReadAsync(streams[2], 2));
    }

    /// <summary>Creates a node, and returns its stream after the event of that creation.</summary>
    private static async Task<IAsyncEnumerator<WatchEvent>> OpenAsync(
        GrainKeeperClient client, GrainKeeperClient writer, string path, int capacity)
    {
        var before = (await writer.CreateAsync(path)).Stat.Czxid - 1;
        var stream = client.WatchAsync(path, WatchMode.PersistentRecursive, capacity, before).GetAsyncEnumerator();
        await ReadAsync(stream, 1);
        return stream;
    }

    private static async Task<List<(WatchEventType, string)>> ReadAsync(IAsyncEnumerator<WatchEvent> stream, int count)
    {
        var read = new List<(WatchEventType, string)>();
        while (read.Count < count && await SoonAsync(stream.MoveNextAsync().AsTask()))
        {
            read.Add((stream.Current.Type, stream.Current.Path));
        }

        return read;
    }

    private async Task<(GrainKeeperClient Client, GrainKeeperClient Writer)> ConnectBothAsync(int maxFrame = 0xfffff) =>
        (await ConnectAsync(LoopbackReplica.Options() with { MaxFrame = maxFrame }),
            await ConnectAsync(LoopbackReplica.Options("writer:9")));

    private async Task DuringOutageAsync(GrainKeeperClient client, Func<Task> write)
    {
        Replica.SwitchOff(1, 2, 3);
        await Eventually.Is(() => client.State != ClientState.Connected, "the outage");
        await write();
        Replica.OnFrames = batch =>
            Interlocked.Add(ref _resumptions, RequestsIn(batch).Count(type => type == OpCode.ResumeWatches)) >= 0;
        Replica.SwitchOn(1, 2, 3);
        await client.SyncAsync();
    }
}

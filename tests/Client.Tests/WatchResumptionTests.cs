using System.Collections.Concurrent;
using System.Globalization;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests that persistent watches miss no event although their connection is lost repeatedly.</summary>
public sealed class WatchResumptionTests : IAsyncLifetime
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(60);
    private readonly LoopbackReplica _replica = new(recentTxns: 20);

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _replica.StopAsync();

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [Trait("Tier", "Full")]
    public async Task Persistent_watches_deliver_each_event_once_in_order_despite_connection_losses(int seed)
    {
        var random = new Random(seed);
        await using var writer = await _replica.ConnectAsync(LoopbackReplica.Options("writer:9"));
        await using var watcher = await _replica.ConnectAsync();
        await using var slow = await _replica.ConnectAsync();
        await writer.CreateAsync("/w");
        var began = writer.LastZxid;
        var (reported, children) = (new ConcurrentQueue<WatchEvent>(), new ConcurrentQueue<WatchEvent>());
        await watcher.AddWatchAsync("/w", WatchMode.PersistentRecursive, reported.Enqueue);
        await watcher.AddWatchAsync("/w", WatchMode.Persistent, children.Enqueue);
        var streamed = new List<WatchEvent>();
        var reading = ReadAsync(slow.WatchAsync("/w", WatchMode.PersistentRecursive, capacity: 40, fromZxid: began), 900, streamed);

        var expected = new List<(WatchEventType, string, long)>();
        for (var i = 0; i < 300; i++)
        {
            if (random.Next(6) == 0)
            {
                _replica.BreakAll(port => port != 9);
            }

            // While the watch is set, new events may fill only half of the stream. While it is not set, any number of
            // events may occur: the client receives them later.
            await Eventually.Is(() => _replica.Status.Watches == 0 || expected.Count + 3 - streamed.Count <= 20 || reading.IsCompleted, "space in the stream");
            var path = $"/w/{i}";
            var created = await writer.TryMultiAsync(
                [new TreeOperation.Create(path, new byte[1]), new TreeOperation.SetData(path, new byte[2])]);
            var zxid = created.Results[0].Stat!.Value.Czxid;
            expected.Add((WatchEventType.NodeCreated, path, zxid));
            expected.Add((WatchEventType.NodeDataChanged, path, zxid));
            await writer.DeleteAsync(path);
            expected.Add((WatchEventType.NodeDeleted, path, writer.LastZxid));
        }

        await Eventually.Is(() => reported.Count >= 900 && children.Count >= 600, $"all events, seed {seed}");
        Assert.Equal(expected, reported.Select(e => (e.Type, e.Path, e.Zxid)));
        Assert.Equal(Enumerable.Repeat((WatchEventType.NodeChildrenChanged, "/w"), 600), children.Select(e => (e.Type, e.Path)));
        Assert.Equal(expected, (await reading.WaitAsync(Limit)).Select(e => (e.Type, e.Path, e.Zxid)));

        // Repeats this for a watch that is added later, from the middle of a transaction.
        var middle = reported.ElementAt(450);
        Assert.Equal(2, reported.Count(e => e.Zxid == middle.Zxid));
        await using var late = await _replica.ConnectAsync();
        var rest = reported.SkipWhile(e => e != middle).Skip(1).ToList();
        Assert.Equal(rest, await ReadAsync(late.WatchAsync("/w", WatchMode.PersistentRecursive, capacity: 1 + random.Next(20), fromZxid: middle.Position), rest.Count, []).WaitAsync(Limit));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Past_events_leave_half_of_the_capacity_to_new_events()
    {
        await using var watcher = await _replica.ConnectAsync();
        await using var writer = await _replica.ConnectAsync(LoopbackReplica.Options("writer:9"));
        await using var events = watcher.WatchAsync("/", WatchMode.PersistentRecursive, capacity: 10, fromZxid: writer.LastZxid).GetAsyncEnumerator();
        var paths = Enumerable.Range(0, 16).Select(i => $"/n{i}").ToList();
        await writer.CreateAsync(paths[0]);
        Assert.True(await events.MoveNextAsync().AsTask().WaitAsync(Limit));

        // Ten events are missed, and five more occur before the reader continues.
        _replica.SwitchOff(1, 2, 3);
        await Task.WhenAll(paths[1..11].Select(path => writer.CreateAsync(path)));
        _replica.SwitchOn(1, 2, 3);
        await Eventually.Is(() => watcher.LastZxid == writer.LastZxid, "the new connection");
        for (var i = 11; i < paths.Count; i++)
        {
            await watcher.SyncAsync();
            await writer.CreateAsync(paths[i]);
        }

        await watcher.SyncAsync();
        var read = new List<string> { events.Current.Path };
        while (read.Count < paths.Count && await events.MoveNextAsync().AsTask().WaitAsync(Limit))
        {
            read.Add(events.Current.Path);
        }

        Assert.Equal(paths, read);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Renewed_session_receives_the_events_that_the_expired_session_missed()
    {
        var options = LoopbackReplica.Options() with { RenewSession = true };
        await using var watcher = await _replica.ConnectAsync(options);
        await using var writer = await _replica.ConnectAsync(LoopbackReplica.Options("writer:9") with { SessionTimeout = TimeSpan.FromSeconds(60) });
        var reported = new ConcurrentQueue<WatchEvent>();
        await watcher.AddWatchAsync("/", WatchMode.PersistentRecursive, reported.Enqueue);
        var session = watcher.SessionId;
        _replica.SwitchOff(1, 2, 3);
        var sessions = _replica.Status.Sessions;
        await writer.CreateAsync("/a");
        _replica.Clock.Advance(watcher.SessionTimeout + TimeSpan.FromSeconds(1));
        await Eventually.Is(() => _replica.Status.Sessions < sessions, "the end of the session");
        await writer.CreateAsync("/b");
        _replica.SwitchOn(1, 2, 3);

        await Eventually.Is(() => reported.Count >= 2, "both events");
        Assert.NotEqual(session, watcher.SessionId);
        Assert.Equal(["/a", "/b"], reported.Select(e => e.Path));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Watch_stream_reports_EventsLost_and_continues_after_the_log_was_purged()
    {
        await using var watcher = await _replica.ConnectAsync();
        await using var writer = await _replica.ConnectAsync(LoopbackReplica.Options("writer:9"));
        await using var events = watcher.WatchAsync("/", WatchMode.PersistentRecursive).GetAsyncEnumerator();
        var first = events.MoveNextAsync();
        await Eventually.Is(() => _replica.Status.Watches == 1, "the watch");
        await writer.CreateAsync("/first");
        Assert.True(await first.AsTask().WaitAsync(Limit));
        _replica.SwitchOff(1, 2, 3);
        for (var i = 0; i < 40; i++)
        {
            await writer.CreateAsync($"/missed{i}");
        }

        _replica.PurgedUpTo = writer.LastZxid;
        _replica.SwitchOn(1, 2, 3);

        Assert.True(await events.MoveNextAsync().AsTask().WaitAsync(Limit));
        Assert.Equal((WatchEventType.EventsLost, "/"), (events.Current.Type, events.Current.Path));
        Assert.True(events.Current.Zxid >= _replica.PurgedUpTo);
        await writer.CreateAsync("/last");
        Assert.True(await events.MoveNextAsync().AsTask().WaitAsync(Limit));
        Assert.Equal((WatchEventType.NodeCreated, "/last"), (events.Current.Type, events.Current.Path));
    }

    [Fact]
    public async Task Watches_of_one_path_receive_events_from_their_own_start_zxid()
    {
        await using var client = await _replica.ConnectAsync();
        var zxids = new List<long>();
        for (var i = 0; i < 60; i++)
        {
            zxids.Add((await client.CreateAsync(string.Create(CultureInfo.InvariantCulture, $"/n{i:d2}"))).Stat.Czxid);
        }

        var reported = new ConcurrentQueue<WatchEvent>[] { [], [], [] };
        var watches = new List<IAsyncDisposable>
        {
            await client.AddWatchAsync("/", WatchMode.PersistentRecursive, reported[0].Enqueue, fromZxid: 0),
            await client.AddWatchAsync("/", WatchMode.PersistentRecursive, reported[1].Enqueue, fromZxid: zxids[50]),
            await client.AddWatchAsync("/", WatchMode.PersistentRecursive, reported[2].Enqueue),
        };
        await client.CreateAsync("/p");
        await Eventually.Is(() => reported[0].Count(e => e.Path.StartsWith("/n", StringComparison.Ordinal)) == 60 && reported.All(t => t.Any(e => e.Path == "/p")), "all");
        Assert.Equal(10, reported[1].Count);
        Assert.Equal("/p", Assert.Single(reported[2]).Path);

        await watches[0].DisposeAsync();
        _replica.BreakAll();
        await client.CreateAsync("/q");
        await Eventually.Is(() => reported[1].Count == 11 && reported[2].Count == 2, "the remaining events");
        Assert.DoesNotContain(reported[0], e => e.Path == "/q");
        await watches[1].DisposeAsync();
        await watches[2].DisposeAsync();
        Assert.Equal(0, _replica.Status.Watches);
    }

    [Fact]
    public async Task Negative_watch_positions_are_rejected()
    {
        await using var client = await _replica.ConnectAsync();
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => client.AddWatchAsync("/", WatchMode.Persistent, _ => { }, fromZxid: -5));
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => client.AddWatchAsync("/", WatchMode.Persistent, _ => { }, fromZxid: new WatchPosition(5, -1)));
        Assert.Equal(0, _replica.Status.Watches);
    }

    private static async Task<List<WatchEvent>> ReadAsync(IAsyncEnumerable<WatchEvent> events, int count, List<WatchEvent> read)
    {
        await foreach (var change in events)
        {
            read.Add(change);
            if (read.Count == count)
            {
                break;
            }
        }

        return read;
    }
}

using System.Collections.Concurrent;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Core.Watches;
using GrainKeeper.Process.Tests.Harness;
using Xunit.Abstractions;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests watches while their servers are killed repeatedly: the delivered events are compared with the writes.</summary>
[Trait("Tier", "Full")]
public sealed class WatchFailoverTests(ITestOutputHelper output)
{
    private static readonly int Kills = TestDepth.Of(gate: 1, whole: 3);
    private const int WritesBetween = 150;
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(90);

    [Fact]
    public async Task Watchers_receive_every_event_once_when_their_servers_are_killed()
    {
        var seed = int.Parse(Environment.GetEnvironmentVariable("GRAINKEEPER_SEED") ?? "7", CultureInfo.InvariantCulture);
        var random = new Random(seed);
        await using var ensemble = new Ensemble(3);
        await ensemble.StartAllAsync();
        var options = ensemble.ClientOfAll() with { SessionTimeout = TimeSpan.FromSeconds(30), QueueTimeout = TimeSpan.FromMinutes(2) };
        var clients = new List<GrainKeeperClient>();
        for (var i = 0; i < 6; i++)
        {
            clients.Add(await GrainKeeperClient.ConnectAsync(options));
        }

        try
        {
            var began = (await clients[0].CreateAsync("/w")).Stat.Czxid;
            var writers = clients.Take(3).Select((c, n) => new WatchedWriter(c, "/w", n)).ToList();
            var watchers = clients.Skip(3).ToList();
            var reported = watchers.ConvertAll(_ => new ConcurrentQueue<WatchEvent>());
            for (var i = 0; i < watchers.Count; i++)
            {
                await watchers[i].AddWatchAsync("/w", WatchMode.PersistentRecursive, reported[i].Enqueue, fromZxid: began);
            }

            writers.ForEach(w => w.Start());
            var cut = 0;
            for (var kill = 0; kill < Kills; kill++)
            {
                await MoreAsync(ensemble, writers, WritesBetween);
                var victim = watchers[random.Next(watchers.Count)].Server;
                cut += watchers.Count(w => w.State == ClientState.Connected && w.Server == victim);
                await ensemble.KillAsync(victim);
                await MoreAsync(ensemble, writers, WritesBetween);
                ensemble.Start(victim);
                await ensemble.AllServeAsync();
            }

            foreach (var writer in writers)
            {
                await writer.StopAsync();
            }

            var expected = writers.SelectMany(w => w.Answered).ToList();
            await Eventually.Is(() => reported.TrueForAll(t => t.Count >= expected.Count), $"all of {expected.Count} events are delivered, seed {seed}", 90_000, () => ensemble.Tails);
            output.WriteLine(string.Create(
                CultureInfo.InvariantCulture, $"seed {seed}: {Kills} kills disconnected {cut} watchers; {expected.Count} writes, delivered to each of {watchers.Count}: {string.Join(", ", reported.Select(t => t.Count))}"));
            reported.ForEach(t => AssertExpected(expected, [.. t]));

            // A client that connects for the first time receives the same events from the log.
            await using var late = await GrainKeeperClient.ConnectAsync(options);
            var again = new List<WatchEvent>();
            using var timeout = new CancellationTokenSource(Limit);
            await foreach (var change in late.WatchAsync("/w", WatchMode.PersistentRecursive, capacity: 500, fromZxid: began, cancellationToken: timeout.Token))
            {
                again.Add(change);
                if (again.Count == expected.Count)
                {
                    break;
                }
            }

            Assert.Equal(reported[0], again);
        }
        finally
        {
            await Task.WhenAll(clients.Select(c => c.DisposeAsync().AsTask()));
        }
    }

    [Fact]
    public async Task Watch_from_purged_log_position_receives_EventsLost()
    {
        await using var ensemble = new Ensemble(1, "snapCount=200", "log.segmentBytes=65536");
        await ensemble.StartAllAsync();
        await using var client = await GrainKeeperClient.ConnectAsync(ensemble.ClientOfAll());
        var began = (await client.CreateAsync("/w")).Stat.Czxid;
        var events = new ConcurrentQueue<WatchEvent>();
        await Eventually.Is(
            async () =>
            {
                await Task.WhenAll(Enumerable.Range(0, 500).Select(_ => client.SetDataAsync("/w", new byte[1])));
                events.Clear();
                await using var watch = await client.AddWatchAsync("/w", WatchMode.Persistent, events.Enqueue, fromZxid: began);
                await Eventually.Is(() => !events.IsEmpty, "an event is delivered", 60_000);
                return events.First().Type == WatchEventType.EventsLost;
            },
            "the log is purged",
            120_000);

        Assert.True(events.First().Zxid > began + 400, $"lost up to {events.First().Zxid}");
        var reported = new TaskCompletionSource<WatchEvent>(TaskCreationOptions.RunContinuationsAsynchronously);
        await client.AddWatchAsync("/w", WatchMode.Persistent, reported.SetResult, fromZxid: events.First().Position);
        var last = (await client.SetDataAsync("/w", new byte[2])).Mzxid;
        Assert.Equal((WatchEventType.NodeDataChanged, last), ((await reported.Task.WaitAsync(Limit)).Type, (await reported.Task).Zxid));
    }

    private static void AssertExpected(List<(WatchEventType Type, string Path, long Zxid)> expected, List<WatchEvent> reported)
    {
        Assert.Equal(reported.Select(e => e.Zxid).Order(), reported.Select(e => e.Zxid));
        Assert.Equal(reported.Count, reported.Select(e => e.Zxid).Distinct().Count());
        Assert.Equal(expected.Select(e => (e.Path, e.Type)).Order(), reported.Select(e => (e.Path, e.Type)).Order());
        var zxids = reported.Select(e => (e.Type, e.Path, e.Zxid)).ToHashSet();
        Assert.All(expected.Where(e => e.Zxid >= 0), e => Assert.Contains(e, zxids));
    }

    private static async Task MoreAsync(Ensemble ensemble, List<WatchedWriter> writers, int writes)
    {
        var goal = writers.Sum(w => w.Count) + writes;
        writers.ForEach(w => w.Pace.Expect(w.Count + (writes / writers.Count)));
        await Eventually.Is(
            () => writers.Exists(w => w.Failed) || writers.Sum(w => w.Count) >= goal, $"{writes} more writes have been answered", 60_000, () => ensemble.Tails);
        foreach (var failed in writers.Where(w => w.Failed))
        {
            await failed.StopAsync();
        }
    }
}

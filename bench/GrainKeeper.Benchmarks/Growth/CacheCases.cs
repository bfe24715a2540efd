using GrainKeeper.Client;
using GrainKeeper.Client.Caching;
using GrainKeeper.Client.Configuration;
using GrainKeeper.Core.Tree;
using Microsoft.Extensions.Configuration;

namespace GrainKeeper.Benchmarks.Growth;

/// <summary>The cases of watches, caches and configuration.</summary>
internal static class CacheCases
{
    public static async Task CatchUpCachesAsync(Trial trial, Meter meter)
    {
        using var relay = new Relay(trial.Port);
        var paths = trial.Children();
        var (writer, reader) = (await trial.LoadAsync(paths), await trial.ConnectAsync(relay));
        var caches = Array.ConvertAll(paths, path => new SubtreeCache(reader, path));
        await Task.WhenAll(caches.Select(cache => cache.GetAsync()));
        await meter.MeasureAsync(
            "all caches catch up after 20,000 foreign writes; caches",
            sample =>
            {
                relay.Resume();
                return Trial.UntilAsync(() => Array.TrueForAll(caches, c => c.Current.Nodes[0].Version > sample));
            },
            prepare: async _ =>
            {
                relay.Cut();
                await Trial.EachAsync(20_000, _ => writer.SetDataAsync(trial.Top, new byte[100]));
                await Trial.EachAsync(paths.Length, i => writer.SetDataAsync(paths[i], "changed"));
            },
            time: Meter.ServerTime);
    }

    public static async Task CatchUpWatchesAsync(Trial trial, Meter meter)
    {
        using var relay = new Relay(trial.Port);
        var (paths, events) = (trial.Children(), 0);
        var (writer, reader) = (await trial.LoadAsync(paths), await trial.ConnectAsync(relay));
        await Trial.EachAsync(paths.Length, i => reader.AddWatchAsync(paths[i], WatchMode.Persistent, _ => events++));
        await meter.MeasureAsync(
            "a persistent watch catches up with one event; watches",
            sample =>
            {
                relay.Resume();
                return Trial.UntilAsync(() => events == (sample + 1) * paths.Length);
            },
            paths.Length,
            _ =>
            {
                relay.Cut();
                return Trial.EachAsync(paths.Length, i => writer.SetDataAsync(paths[i], "changed"));
            },
            Meter.ClientTime);
    }

    public static async Task ChangeKeyAsync(Trial trial, Meter meter)
    {
        var writer = await trial.LoadAsync(trial.Groups());
        using var settings = new ConfigurationManager();
        settings.AddGrainKeeper(trial.Servers, trial.Top);
        await meter.MeasureAsync("a key of a configuration changes; nodes", async sample =>
        {
            var value = $"value {sample}";
            await writer.SetDataAsync($"{trial.Top}/0/10", value);
            await Trial.UntilAsync(() => settings["0:10"] == value);
        });
    }

    public static async Task UseCacheAsync(Trial trial, Meter meter)
    {
        var client = await trial.LoadAsync(trial.Groups());
        await using var cache = new SubtreeCache(client, trial.Top);
        var loaded = await cache.GetAsync();
        await meter.MeasureAsync("a cached node changes; nodes", async _ =>
        {
            await client.SetDataAsync($"{trial.Top}/0/10", "changed");
            await cache.GetAsync();
        });
        await meter.MeasureAsync(
            "`ChildrenOf` a cached node with ten children; descendants",
            _ => Trial.EachAsync(100, _ => Task.FromResult(loaded.ChildrenOf(trial.Top).Count())),
            100,
            time: Meter.ClientTime);
        var hidden = new AclList([new AclEntry(Permissions.Write, "world", "anyone")]);
        await meter.MeasureAsync("a cache's top node gets an unreadable child; nodes", async sample =>
        {
            await client.CreateAsync($"{trial.Top}/hidden-{sample}", acl: hidden);
            await Trial.UntilAsync(() => cache.Current.Unreadable.Count > sample);
        });
    }

    public static async Task ExceedLimitAsync(Trial trial, Meter meter)
    {
        var client = await trial.LoadAsync(trial.Groups());
        await using var cache = new SubtreeCache(client, trial.Top, new() { MaxNodes = trial.Size });
        await Trial.UntilAsync(() => cache.Current.Problem is InvalidOperationException);

        // A cache pauses for 2 s after a failure.
        await meter.MeasureAsync(
            "a node changes in a cache beyond its limit; nodes",
            _ => Task.WhenAll(client.SetDataAsync($"{trial.Top}/0/10", "changed"), Task.Delay(2_200)));
    }
}

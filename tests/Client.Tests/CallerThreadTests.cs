using GrainKeeper.Client.Bulk;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Tests;

/// <summary>A program that blocks its user interface thread while it waits for the client. Code that had to continue on that thread would never run.</summary>
[Trait("Tier", "Full")]
public sealed class CallerThreadTests
{
    [Fact]
    public async Task Blocking_calls_on_a_UI_thread_do_not_deadlock()
    {
        var replica = new LoopbackReplica();
        await BlockedSynchronizationContext.RunAsync(() => Use(Task.Run(() => replica.ConnectAsync()).GetAwaiter().GetResult()));
        await replica.StopAsync();
    }

    [Fact]
    public async Task Callbacks_of_recipes_and_bulk_load_run_on_the_callers_scheduler()
    {
        var replica = new LoopbackReplica();
        await using var client = await replica.ConnectAsync();
        var own = new ConcurrentExclusiveSchedulerPair().ExclusiveScheduler;
        var places = await Task.Factory.StartNew(() => RunAsync(client), CancellationToken.None, TaskCreationOptions.None, own).Unwrap().WaitAsync(TimeSpan.FromSeconds(30));
        Assert.Equal(Enumerable.Repeat(own, 5), places);
        Assert.Equal(["0", "1", "2"], (await client.GetChildrenAsync("/loaded")).Names.Order());
        await replica.StopAsync();
    }

    /// <summary>Runs a leader election, a queue consumer and a bulk load. Each calls the program's code after the client has waited for the servers.</summary>
    /// <returns>The schedulers on which the program's code ran.</returns>
    private static async Task<List<TaskScheduler>> RunAsync(GrainKeeperClient client)
    {
        var places = new List<TaskScheduler>();
        using var end = new CancellationTokenSource();
        var leading = new LeaderElection(client, "/election").RunAsync(
            default,
            async (_, _) =>
            {
                places.Add(TaskScheduler.Current);
                await end.CancelAsync();
            },
            end.Token);
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => leading);
        var queue = new DistributedQueue(client, "/queue");
        await queue.EnqueueAsync(new byte[1]);
        await queue.ProcessAsync((_, _) =>
        {
            places.Add(TaskScheduler.Current);
            return Task.CompletedTask;
        });
        await client.CreateAsync("/loaded");
        await client.BulkLoadAsync(NodesAsync(places), new BulkLoadOptions { MaxNodesPerBatch = 1, MaxInFlight = 1 });
        return places;
    }

    private static async IAsyncEnumerable<BulkNode> NodesAsync(List<TaskScheduler> places)
    {
        for (var i = 0; i < 3; i++)
        {
            places.Add(TaskScheduler.Current);
            yield return new BulkNode($"/loaded/{i}", default);
            await Task.Yield();
        }
    }

    private static void Use(GrainKeeperClient client)
    {
        client.CreateAsync("/a", "one").GetAwaiter().GetResult();
        client.SetDataAsync("/a", "two"u8.ToArray()).GetAwaiter().GetResult();
        Assert.Equal("two", client.GetTextAsync("/a").GetAwaiter().GetResult());
        Assert.Equal(["a"], client.GetChildrenAsync("/").GetAwaiter().GetResult().Names.Where(n => n != "zookeeper"));
        var watch = client.AddWatchAsync("/a", WatchMode.Persistent, _ => { }).GetAwaiter().GetResult();
        watch.DisposeAsync().AsTask().GetAwaiter().GetResult();
        var held = new DistributedLock(client, "/lock").AcquireAsync().GetAwaiter().GetResult();
        held.DisposeAsync().AsTask().GetAwaiter().GetResult();
        client.DeleteAsync("/a").GetAwaiter().GetResult();
        client.DisposeAsync().AsTask().GetAwaiter().GetResult();
    }
}

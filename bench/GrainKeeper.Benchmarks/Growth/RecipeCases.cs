using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Benchmarks.Growth;

/// <summary>The cases of locks, queues and barriers.</summary>
internal static class RecipeCases
{
    private const int Turns = 600;

    public static async Task TakeTurnsAsync(Trial trial, Meter meter)
    {
        var clients = await Task.WhenAll(Enumerable.Range(0, trial.Size).Select(_ => trial.ConnectAsync()));
        await meter.MeasureAsync("a turn of a lock; clients", _ => Task.WhenAll(clients.Select(RepeatAsync)), Turns);

        async Task RepeatAsync(GrainKeeperClient client)
        {
            for (var i = 0; i < Turns / trial.Size; i++)
            {
                await ReleaseAsync(new DistributedLock(client, trial.Top).AcquireAsync());
            }
        }
    }

    public static async Task ShareAsync(Trial trial, Meter meter)
    {
        var client = await trial.ConnectAsync();
        var semaphore = new DistributedSemaphore(client, $"{trial.Top}/semaphore", trial.Size + 1);
        await Trial.EachAsync(trial.Size, _ => semaphore.AcquireAsync());
        await meter.MeasureAsync("a free permit; holders", _ => ReleaseAsync(semaphore.AcquireAsync()));
        var shared = new DistributedReadWriteLock(client, $"{trial.Top}/lock");
        await Trial.EachAsync(trial.Size, _ => shared.AcquireReadAsync());
        await meter.MeasureAsync("a read lock; readers", _ => ReleaseAsync(shared.AcquireReadAsync()));
    }

    public static async Task ProcessItemAsync(Trial trial, Meter meter)
    {
        var queue = new DistributedQueue(await trial.ConnectAsync(), trial.Top) { ParallelConsumers = true };
        await Trial.EachAsync(trial.Size + 100, _ => queue.EnqueueAsync("item"));
        for (var i = 0; i < trial.Size; i++)
        {
            var begun = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            await await Task.WhenAny(begun.Task, queue.ProcessAsync((_, end) =>
            {
                begun.SetResult();
                return Task.Delay(Timeout.Infinite, end);
            }));
        }

        await meter.MeasureAsync(
            "an item of a queue; busy parallel consumers", _ => queue.ProcessAsync((_, _) => Task.CompletedTask));
    }

    public static async Task LeaveLateAsync(Trial trial, Meter meter)
    {
        using var relay = new Relay(trial.Port);
        var (fast, slow) = (await trial.ConnectAsync(), await trial.ConnectAsync(relay));
        var leaving = Task.CompletedTask;
        await meter.MeasureAsync(
            "a late member leaves a double barrier; members",
            _ =>
            {
                relay.Resume();
                return leaving;
            },
            prepare: sample => BeginNextRoundAsync($"{trial.Top}/{sample}"));

        async Task BeginNextRoundAsync(string path)
        {
            var members = Enumerable.Range(0, trial.Size)
                .Select(i => new DistributedDoubleBarrier(i == 0 ? slow : fast, path, trial.Size)).ToArray();
            await Task.WhenAll(members.Select(member => member.EnterAsync()));
            relay.Pause();
            leaving = members[0].LeaveAsync();
            await Task.WhenAll(members[1..].Select(member => member.LeaveAsync()));
            _ = Trial.EachAsync(trial.Size - 1, _ => new DistributedDoubleBarrier(fast, path, trial.Size).EnterAsync());
            await meter.WaitUntilIdleAsync();
        }
    }

    public static async Task LockDeepPathAsync(Trial trial, Meter meter)
    {
        var client = await trial.ConnectAsync();
        var levels = string.Concat(Enumerable.Repeat("/a", trial.Size - 1));
        await meter.MeasureAsync(
            "a lock at a new path; levels",
            sample => ReleaseAsync(new DistributedLock(client, $"{trial.Top}-{sample}{levels}").AcquireAsync()));
    }

    private static async Task ReleaseAsync(Task<Holding> acquisition) => await (await acquisition).DisposeAsync();
}

using GrainKeeper.Platform.Threads;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests a client in a program that blocks the thread-pool threads that the client needs.</summary>
[Collection(nameof(ThreadPoolStarvationTests))]
public sealed class ThreadPoolStarvationTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(15);

    [Fact]
    public async Task Requests_complete_while_application_code_blocks_the_thread_pool()
    {
        var replica = new LoopbackReplica();
        await using var client = await replica.ConnectAsync();
        await client.CreateAsync("/a");
        using var free = new ManualResetEventSlim();
        var blocked = ThreadPool.ThreadCount + 60;
        using var ended = new CountdownEvent(blocked);
        for (var i = 0; i < blocked; i++)
        {
            ThreadPool.UnsafeQueueUserWorkItem(_ => Block(free, ended), null);
        }

        // Without the monitor the runtime would need half a minute to create this many threads.
        var isAnswered = await Task.Factory.StartNew(
            () => Task.Run(() => client.SetDataAsync("/a", new byte[1])).Wait(Timeout),
            TaskCreationOptions.LongRunning);
        var problem = ThreadPoolStarvationGuard.OfProcess.Problem;
        free.Set();
        ended.Wait();
        Assert.True(isAnswered);
        Assert.StartsWith("something blocks the threads of this process (its own code, a slow disk, or too little processor time), and the thread pool was given ", problem, StringComparison.Ordinal);
        await replica.StopAsync();
    }

    private static void Block(ManualResetEventSlim free, CountdownEvent ended)
    {
        free.Wait();
        ended.Signal();
    }
}

/// <summary>Runs alone, because a blocked thread pool would delay all other tests.</summary>
[CollectionDefinition(nameof(ThreadPoolStarvationTests), DisableParallelization = true)]
public sealed class ThreadPoolStarvationDefinition;

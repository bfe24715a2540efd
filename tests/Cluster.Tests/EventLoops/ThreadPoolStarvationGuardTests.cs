using System.Diagnostics;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Platform.Threads;
using GrainKeeper.Silo.Hosting;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.EventLoops;

/// <summary>
/// Tests the detection of code that blocks the thread-pool threads on which the server runs. These tests run alone, because they block such threads themselves.
/// </summary>
[Collection(ProcessMetricsCollection.Name)]
public sealed class ThreadPoolStarvationGuardTests : IDisposable
{
    private const int Processors = 4;
    private readonly ThreadPoolStarvationGuard _guard;
    private readonly BlockedThreadMonitor _watch;
    private readonly List<int> _minimums = [];
    private ThreadPoolStatistics _reading = new(4, 4, 0, 1_000, 0);
    private long _now;
    private bool _isHeld;
    private bool _areAwake;

    public ThreadPoolStarvationGuardTests()
    {
        _guard = new ThreadPoolStarvationGuard(() => _reading, () => !_areAwake, SetMinimum, Processors);
        _watch = new BlockedThreadMonitor(_guard, NullLogger<BlockedThreadMonitor>.Instance);
    }

    /// <inheritdoc/>
    public void Dispose() => _watch.Dispose();

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Queued_work_runs_within_seconds_when_all_pool_threads_are_blocked()
    {
        ThreadPoolGuardTimer.Start();
        using var free = new ManualResetEventSlim();
        var blocked = ThreadPool.ThreadCount + 60;
        using var ended = new CountdownEvent(blocked);
        for (var i = 0; i < blocked; i++)
        {
            ThreadPool.UnsafeQueueUserWorkItem(_ => Block(free, ended), null);
        }

        // The runtime alone would need half a minute to create this number of threads.
        var watch = Stopwatch.StartNew();
        using var done = new ManualResetEventSlim();
        ThreadPool.UnsafeQueueUserWorkItem(_ => done.Set(), null);
        var isDone = await Task.Factory.StartNew(() => done.Wait(15_000), TaskCreationOptions.LongRunning);
        free.Set();
        ended.Wait();
        Assert.True(isDone, $"no work item was executed for {watch.Elapsed}");
    }

    [Fact]
    public void Expected_blocking_grows_the_pool_and_is_reported_only_if_it_continues()
    {
        _guard.ExpectsBlocking = true;
        CheckAfter(250, waiting: 300, done: 1_000);
        CheckAfter(100, waiting: 300, done: 1_000);
        _guard.ExpectsBlocking = false;
        Assert.Equal([20], _minimums);
        Assert.Null(_guard.Problem);

        CheckAfter(100, waiting: 300, done: 1_000);
        Assert.Contains("was given 60.", _guard.Problem, StringComparison.Ordinal);
    }

    [Fact]
    public void Thread_pool_grows_while_threads_are_blocked_and_shrinks_a_minute_later()
    {
        CheckAfter(250, waiting: 0, done: 1_000);
        Assert.Equal(100, CheckAfter(250, waiting: 300, done: 1_000));
        for (var i = 0; i < 3; i++)
        {
            CheckAfter(100, waiting: 300 - _reading.Threads, done: 1_000);
        }

        Assert.Equal([20, 60, 180], _minimums);
        _watch.Check();
        Assert.Contains("was given 180.", $"{_watch.Problem}", StringComparison.Ordinal);
        Assert.Contains("Give it more processor time", $"{_watch.Problem}", StringComparison.Ordinal);
        Assert.Equal(250, CheckAfter(100, waiting: 0, done: 1_300));
        CheckAfter(59_000, waiting: 0, done: 1_300);
        Assert.Equal([20, 60, 180], _minimums);
        CheckAfter(1_000, waiting: 0, done: 1_300);
        Assert.Equal([20, 60, 180, 4], _minimums);
        _watch.Check();
        Assert.Null(_watch.Problem);
    }

    [Fact]
    public void Minimum_thread_count_set_by_the_application_is_not_changed_back()
    {
        CheckAfter(250, waiting: 300, done: 1_000);
        CheckAfter(100, waiting: 300, done: 1_000);
        _reading = _reading with { MinThreads = 200 };
        CheckAfter(60_000, waiting: 0, done: 1_300);
        Assert.Equal([20], _minimums);
        Assert.Null(_guard.Problem);
    }

    [Fact]
    public void Thread_pool_grows_to_at_most_1000_threads()
    {
        CheckAfter(250, waiting: 9_000, done: 1_000);
        for (var i = 0; i < 10; i++)
        {
            CheckAfter(100, waiting: 9_000, done: 1_000);
        }

        Assert.Equal([20, 60, 180, 540, 1_000], _minimums);
        _watch.Check();
        Assert.Contains("the maximum", _watch.Problem?.Text, StringComparison.Ordinal);
    }

    [Fact]
    public void Thread_pool_size_fixed_by_the_runtime_configuration_is_reported()
    {
        _isHeld = true;
        CheckAfter(250, waiting: 300, done: 1_000);
        CheckAfter(100, waiting: 300, done: 1_000);
        Assert.Equal([20], _minimums);
        _watch.Check();
        Assert.Contains("call ThreadPool.SetMinThreads instead", _watch.Problem?.Text, StringComparison.Ordinal);
        CheckAfter(60_000, waiting: 0, done: 1_300);
        _watch.Check();
        Assert.Null(_watch.Problem);
    }

    [Theory]
    [InlineData(300, 50, false, "waiting work was executed")]
    [InlineData(50, 0, false, "more short work than the processors can execute")]
    [InlineData(1, 390, false, "long work that keeps all processors busy")]
    [InlineData(1, 50, true, "long work that waits for a processor")]
    public void Thread_pool_that_makes_progress_does_not_grow(int doneInTenth, int loadInTenth, bool areAwake, string because)
    {
        _areAwake = areAwake;
        for (var i = 1; i <= 20; i++)
        {
            _reading = _reading with { CpuTime = i * loadInTenth };
            CheckAfter(100, waiting: 200, done: 1_000 + (i * doneInTenth));
        }

        Assert.True(_minimums.Count == 0, because);
    }

    private static void Block(ManualResetEventSlim free, CountdownEvent ended)
    {
        free.Wait();
        ended.Signal();
    }

    private int CheckAfter(int after, long waiting, long done)
    {
        _reading = _reading with { PendingWorkItems = waiting, CompletedWorkItems = done };
        return _guard.CheckForStarvation(_now += after);
    }

    private bool SetMinimum(int threads)
    {
        _minimums.Add(threads);
        _reading = _isHeld ? _reading : _reading with { MinThreads = threads, Threads = threads };
        return !_isHeld;
    }
}

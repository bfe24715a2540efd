using System.Collections.Concurrent;
using GrainKeeper.Grains.EventLoops;

namespace GrainKeeper.Cluster.Tests.EventLoops;

/// <summary>Tests the executor that runs elections and transactions.</summary>
public sealed class SerialExecutorTests
{
    [Fact]
    public async Task Posted_work_runs_in_order_and_never_overlaps_with_async_methods()
    {
        var errors = new ConcurrentQueue<Exception>();
        var executor = new SerialExecutor(() => null, errors.Enqueue);
        var (log, active) = (new List<int>(), 0);
        async Task ContinueAsync(int number)
        {
            await Task.Run(() => { });
            Assert.Equal(1, Interlocked.Increment(ref active));
            log.Add(-number);
            Interlocked.Decrement(ref active);
        }

        for (var i = 1; i <= 1_000; i++)
        {
            var number = i;
            executor.Post(() =>
            {
                Assert.Equal(1, Interlocked.Increment(ref active));
                log.Add(number);
                Interlocked.Decrement(ref active);

                // This call must be last: if the awaited task has already completed, ContinueAsync continues synchronously and would count as an overlap.
                executor.Observe(ContinueAsync(number));
            });
        }

        await Eventually.Is(() => executor.InvokeAsync(() => log.Count == 2_000 || !errors.IsEmpty), () => "an async method did not continue");
        Assert.Empty(errors);
        Assert.Equal(Enumerable.Range(1, 1_000), log.Where(n => n > 0));
        Assert.Equal(Enumerable.Range(1, 1_000), log.Where(n => n < 0).Select(n => -n).Order());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task First_exception_stops_executor_and_is_reported_once(bool isAfterAwait)
    {
        var errors = new ConcurrentQueue<Exception>();
        var executor = new SerialExecutor(() => null, errors.Enqueue);
        async Task FailAsync()
        {
            if (isAfterAwait)
            {
                await Task.Run(() => { });
            }

            throw new InvalidOperationException("broken");
        }

        var ran = false;
        executor.Post(() => executor.Observe(FailAsync()));
        await Eventually.Is(() => !errors.IsEmpty, () => "the exception was not reported");
        executor.Post(() => ran = true);
        executor.Post(() => throw new InvalidOperationException("a later one"));
        Assert.False(await executor.InvokeAsync(() => ran));
        Assert.Equal("broken", Assert.Single(errors).Message);
    }

    [Fact]
    public async Task Exception_of_invoked_work_reaches_caller_and_stops_executor()
    {
        var errors = new ConcurrentQueue<Exception>();
        var executor = new SerialExecutor(() => null, errors.Enqueue);
        await Assert.ThrowsAsync<InvalidOperationException>(() => executor.InvokeAsync<int>(() => throw new InvalidOperationException("broken")));
        Assert.Equal("broken", Assert.Single(errors).Message);
    }

    [Fact]
    public async Task Tick_comes_at_each_deadline_and_never_early()
    {
        var (start, ticks) = (MonotonicClock.Milliseconds, new ConcurrentQueue<long>());
        var errors = new ConcurrentQueue<Exception>();
        var executor = new SerialExecutor(
            () =>
            {
                ticks.Enqueue(MonotonicClock.Milliseconds);
                return ticks.Count < 3 ? start + (ticks.Count * 20) : null;
            },
            errors.Enqueue);
        executor.Post(() => executor.WakeAt(start));
        await Eventually.Is(() => ticks.Count == 3, () => $"{ticks.Count} ticks");
        Assert.All(ticks.Select((at, i) => at - start - (i * 20)), late => Assert.InRange(late, 0, long.MaxValue));
        Assert.Empty(errors);
    }
}

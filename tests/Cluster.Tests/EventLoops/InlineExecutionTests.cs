using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Grains.EventLoops;

namespace GrainKeeper.Cluster.Tests.EventLoops;

/// <summary>Tests inputs that are handled inline, that is, on the posting thread while the event loop sleeps.</summary>
public sealed class InlineExecutionTests
{
    [Fact]
    public async Task Inputs_run_inline_only_while_the_event_loop_is_idle()
    {
        await using var loop = new RecordingEventLoop();
        Assert.False(loop.TryRunInline(1));
        await StartAndWaitUntilIdleAsync(loop);
        var nested = true;
        Assert.True(loop.TryRunInline(2, () => nested = loop.TryRunInline(3)));
        Assert.False(nested);
        Assert.Contains((2, false), loop.Handled);
        await loop.StopAsync();
        Assert.False(loop.TryRunInline(4));
        Assert.Empty(loop.Failures);
    }

    [Fact]
    public async Task Second_thread_waits_for_the_first_and_then_also_runs_inline()
    {
        await using var loop = new RecordingEventLoop();
        await StartAndWaitUntilIdleAsync(loop);
        var before = loop.Handled.Count;
        var isInPlace = false;
        var second = new Thread(() => isInPlace = loop.TryRunInline(2));
        Assert.True(loop.TryRunInline(1, () =>
        {
            second.Start();
            Assert.True(SpinWait.SpinUntil(() => second.ThreadState.HasFlag(ThreadState.WaitSleepJoin), Ensemble.TimeoutMilliseconds));
        }));
        second.Join();
        Assert.True(isInPlace);
        Assert.Equal([(1, false), (2, false)], loop.Handled[before..]);
    }

    [Fact]
    public async Task Batch_runs_on_the_posting_thread_unless_one_input_must_be_queued()
    {
        await using var loop = new RecordingEventLoop { CanRunInline = input => input < 100 };
        await StartAndWaitUntilIdleAsync(loop);
        var before = loop.Handled.Count;
        Bring(1, 2, 3);
        Assert.Equal([(1, false), (2, false), (3, false)], loop.Handled[before..]);
        Bring(4, 100, 5);
        await UntilAsync(() => loop.HandledOnScheduler() == before + 6);
        Assert.Equal([(4, true), (100, true), (5, true)], loop.Handled[(before + 3)..]);

        void Bring(params int[] inputs)
        {
            var bringing = new Thread(() =>
            {
                DeferredWork.Begin();
                Assert.All(inputs, input => Assert.True(loop.Post(input)));
                DeferredWork.End();
            });
            bringing.Start();
            bringing.Join();
        }
    }

    [Fact]
    public async Task Inputs_queued_during_inline_execution_are_processed_by_the_event_loop_afterwards()
    {
        await using var loop = new RecordingEventLoop();
        await StartAndWaitUntilIdleAsync(loop);
        var before = loop.Handled.Count;
        Assert.True(loop.TryRunInline(10, () =>
        {
            Assert.True(loop.Post(11));
            Assert.True(loop.Post(12));
            Assert.Equal(before + 1, loop.Handled.Count);
        }));
        await UntilAsync(() => loop.HandledOnScheduler() == before + 3);
        Assert.Equal([(10, false), (11, true), (12, true)], loop.Handled[before..]);
    }

    [Fact]
    public async Task Wake_up_during_inline_execution_starts_an_event_loop_round()
    {
        await using var loop = new RecordingEventLoop();
        await StartAndWaitUntilIdleAsync(loop);
        var rounds = loop.Rounds;
        Assert.True(loop.TryRunInline(1, loop.WakeUp));
        await UntilAsync(() => loop.Rounds > rounds);
    }

    [Theory]
    [InlineData(-5)]
    [InlineData(0)]
    [InlineData(30)]
    public async Task Deadline_set_during_inline_execution_triggers_a_tick(int wait)
    {
        await using var loop = new RecordingEventLoop();
        await StartAndWaitUntilIdleAsync(loop);
        Assert.True(loop.TryRunInline(1, wait: wait));
        await UntilAsync(() => loop.Ticks == 1);
    }

    [Fact]
    public async Task Failure_during_inline_execution_stops_the_event_loop()
    {
        await using var loop = new RecordingEventLoop();
        await StartAndWaitUntilIdleAsync(loop);
        var failure = new InvalidDataException("broken");
        Assert.True(loop.TryRunInline(1, failure: failure));
        await loop.Completion.WaitAsync(TimeSpan.FromMilliseconds(Ensemble.TimeoutMilliseconds));
        Assert.Same(failure, Assert.Single(loop.Failures));
        Assert.False(loop.Post(2));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Concurrent_inputs_are_processed_exactly_once_and_never_in_parallel()
    {
        const int Threads = 4;
        const int Each = 30_000;
        await using var loop = new RecordingEventLoop();
        await StartAndWaitUntilIdleAsync(loop);
        var begun = loop.Handled.Count;
        var inPlace = 0;
        await Task.WhenAll(Enumerable.Range(0, Threads).Select(t => Task.Run(() =>
        {
            for (var i = 0; i < Each; i++)
            {
                var input = 1_000 + (t * Each) + i;
                if (i % 50 == 0)
                {
                    Assert.True(SpinWait.SpinUntil(() => loop.TryRunInline(input), Ensemble.TimeoutMilliseconds));
                    Interlocked.Increment(ref inPlace);
                }
                else if (i % 3 != 0 && loop.TryRunInline(input))
                {
                    Interlocked.Increment(ref inPlace);
                }
                else
                {
                    Assert.True(loop.Post(input));
                }
            }
        })));
        await loop.StopAsync();

        Assert.Empty(loop.Failures);
        Assert.False(loop.Overlapped);
        var handled = loop.Handled[begun..];
        Assert.Equal(Enumerable.Range(1_000, Threads * Each), handled.Select(h => h.Input).Concat(loop.Abandoned).Order());
        Assert.Equal(inPlace, handled.Count(h => !h.InRound));
        Assert.InRange(inPlace, Threads * Each / 50, Threads * Each);
    }

    [Fact]
    public async Task Deferred_posts_do_not_wake_the_event_loop_before_End()
    {
        await using var loop = new RecordingEventLoop();
        await StartAndWaitUntilIdleAsync(loop);
        var begun = loop.Handled.Count;
        var rounds = loop.Rounds;
        var giving = new Thread(() =>
        {
            DeferredWork.Begin();
            for (var i = 1; i <= 5; i++)
            {
                loop.Post(i);
            }
        });
        giving.Start();
        giving.Join();

        // The deferred posts have not woken the loop, so this thread can still handle an input inline. The next
        // ordinary post wakes the loop, which handles all queued inputs.
        Assert.True(loop.TryRunInline(6));
        Assert.Equal(rounds, loop.Rounds);
        await Task.Run(() => loop.Post(7));
        await UntilAsync(() => loop.HandledOnScheduler() == begun + 7);
        Assert.Equal([6, 1, 2, 3, 4, 5, 7], loop.Handled[begun..].Select(h => h.Input));

        await StartAndWaitUntilIdleAsync(loop);
        begun = loop.Handled.Count;
        giving = new Thread(() =>
        {
            DeferredWork.Begin();
            loop.Post(8);
            loop.Post(9);
            DeferredWork.End();
            loop.Post(10);
        });
        giving.Start();
        giving.Join();
        await UntilAsync(() => loop.HandledOnScheduler() == begun + 3);
        Assert.Equal([8, 9, 10], loop.Handled[begun..].Select(h => h.Input));
    }

    /// <summary>Starts the loop and waits until it sleeps, so that inputs can be handled inline.</summary>
    private static async Task StartAndWaitUntilIdleAsync(RecordingEventLoop loop)
    {
        loop.Start();
        await UntilAsync(() => loop.TryRunInline(0));
    }

    private static Task UntilAsync(Func<bool> condition) => Eventually.Is(condition, () => "the loop is not as expected");
}

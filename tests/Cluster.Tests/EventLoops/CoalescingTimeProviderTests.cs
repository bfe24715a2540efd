using System.Collections.Concurrent;
using GrainKeeper.Grains.EventLoops;

namespace GrainKeeper.Cluster.Tests.EventLoops;

public sealed class CoalescingTimeProviderTests
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(30);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    [Trait("Tier", "Full")]
    public void Timers_fire_once_in_order_of_their_due_times_and_never_early(bool canWait)
    {
        using var elapsed = new BlockingCollection<(CoalescedTimer Timer, long Left)>();
        (CoalescedTimer Timer, long Due)[] timers = [];
        WhileClockIsBlocked(() => timers = [.. new[] { 120, 30, 0, 75, 30, 200 }.Select(wait =>
        {
            var (due, timer) = (MonotonicClock.Milliseconds + wait, (CoalescedTimer?)null);
            timer = CoalescingTimeProvider.Instance.Create(() => elapsed.Add((timer!, due - MonotonicClock.Milliseconds)));
            timer.Change(wait, canWait);
            return (timer, timer.Due);
        })]);

        (CoalescedTimer Timer, long Left)[] came = [.. timers.Select(_ => elapsed.TryTake(out var one, Limit) ? one : throw new TimeoutException())];
        Assert.Equal(timers.OrderBy(t => t.Due).ThenBy(t => t.Timer.Number).Select(t => t.Timer), came.Select(c => c.Timer));
        Assert.All(came, c => Assert.InRange(c.Left, long.MinValue, 0));
        Assert.All(timers, t => Assert.Equal(long.MaxValue, t.Timer.Due));
        Assert.Empty(elapsed);
    }

    [Fact]
    public void Changed_timer_does_not_fire_at_its_previous_due_time()
    {
        using var log = new BlockingCollection<string>();
        WhileClockIsBlocked(() =>
        {
            var (moved, stopped, last) = (Create("moved", log), Create("stopped", log), Create("last", log));
            moved.Change(20);
            stopped.Change(20);
            moved.Change(60_000);
            moved.Change(0);
            stopped.Change(Timeout.Infinite);

            // Elapses after the other timers, because a timer's time starts when it is set.
            last.Change(150);
        });
        Assert.Equal(["moved", "last"], Enumerable.Range(0, 2).Select(_ => log.TryTake(out var name, Limit) ? name : "nothing"));
    }

    [Fact]
    public async Task Periodic_timer_fires_with_its_execution_context_until_it_is_disposed()
    {
        var ticks = new SemaphoreSlim(0);
        var ambient = new AsyncLocal<string> { Value = "the creator's" };
        var observed = "";
        var timer = CoalescingTimeProvider.Instance.CreateTimer(
            state =>
            {
                observed = ambient.Value + (string)state!;
                ticks.Release();
            },
            " context",
            TimeSpan.FromMilliseconds(5),
            TimeSpan.FromMilliseconds(5));
        for (var i = 0; i < 3; i++)
        {
            Assert.True(await ticks.WaitAsync(Limit));
        }

        Assert.Equal("the creator's context", observed);
        await timer.DisposeAsync();
        Assert.False(timer.Change(TimeSpan.Zero, TimeSpan.Zero));
        await Assert.ThrowsAsync<TimeoutException>(() => new TaskCompletionSource().Task.WaitAsync(TimeSpan.FromMilliseconds(20), CoalescingTimeProvider.Instance));
    }

    [Fact]
    public void Timer_can_change_between_deferrable_and_exact()
    {
        using var log = new BlockingCollection<string>();
        WhileClockIsBlocked(() =>
        {
            var (patient, prompt) = (Create("patient", log), Create("prompt", log));
            patient.Change(60_000);
            patient.Change(0, canWait: true);
            prompt.Change(60_000, canWait: true);
            prompt.Change(150);
        });
        Assert.Equal(["patient", "prompt"], Enumerable.Range(0, 2).Select(_ => log.TryTake(out var name, Limit) ? name : "nothing"));
        Assert.Empty(log);
    }

    [Fact]
    public void Invalid_negative_due_time_is_rejected() =>
        Assert.Throws<ArgumentOutOfRangeException>(() => CoalescingTimeProvider.Instance.CreateTimer(_ => { }, null, TimeSpan.FromMilliseconds(-2), Timeout.InfiniteTimeSpan));

    private static CoalescedTimer Create(string name, BlockingCollection<string> log) => CoalescingTimeProvider.Instance.Create(() => log.Add(name));

    /// <summary>Runs an action while the clock's thread is blocked, so that no timer elapses before all are set.</summary>
    private static void WhileClockIsBlocked(Action set)
    {
        var (stands, goesOn) = (new TaskCompletionSource(), new TaskCompletionSource());
        CoalescingTimeProvider.Instance.Create(() =>
        {
            stands.SetResult();
            goesOn.Task.Wait(Limit);
        }).Change(0);
        Assert.True(stands.Task.Wait(Limit));
        set();
        goesOn.SetResult();
    }
}

using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Endpoint.Tests.Transport;

/// <summary>Tests when a thread uses batch scheduling.</summary>
public sealed class BatchSchedulingPolicyTests
{
    private const long Millisecond = 1_000_000;

    private readonly FakeThreadScheduling _thread = new();
    private readonly BatchSchedulingPolicy _batchSchedulingPolicy;
    private long _now = 1000;

    public BatchSchedulingPolicyTests()
    {
        _batchSchedulingPolicy = new BatchSchedulingPolicy(_thread);
        _batchSchedulingPolicy.Update(_now);
    }

    [Fact]
    public void Only_busy_threads_use_batch_scheduling()
    {
        Assert.False(AfterNext(ran: 1, waited: 1, turns: 10));
        Assert.True(AfterNext(ran: 20, waited: 20, turns: 1000));
        Assert.False(AfterNext(ran: 1, waited: 1, turns: 10));
    }

    [Fact]
    public void Pause_from_batch_scheduling_doubles_up_to_limit_when_long_waits_persist()
    {
        var breaks = Enumerable.Range(0, 9).Select(_ => BreakAfter(batchFor: 1)).ToArray();

        Assert.Equal([100, 200, 400, 800, 1600, 3200, 5000, 5000, 5000], breaks);
        Assert.Equal(BatchSchedulingPolicy.ShortestBreak, breaks[0]);
        Assert.Equal(BatchSchedulingPolicy.LongestBreak, breaks[^1]);
    }

    [Fact]
    public void Pause_from_batch_scheduling_is_shortest_again_when_long_waits_are_rare()
    {
        Assert.Equal([100, 100, 100], Enumerable.Range(0, 3).Select(_ => BreakAfter(batchFor: 10)));
        Assert.Equal([200, 400], Enumerable.Range(0, 2).Select(_ => BreakAfter(batchFor: 1)));
        Assert.Equal(100, BreakAfter(batchFor: 10));
    }

    [Fact]
    [Trait("Needs", "Linux")]
    public void Linux_reports_run_time_and_time_slices_of_current_thread()
    {
        ThreadTimes before = default, after = default;
        var thread = new Thread(() =>
        {
            var scheduling = new LinuxThreadScheduling();
            scheduling.SetBatchScheduling(true);
            before = scheduling.Times;
            Thread.Sleep(1);
            after = scheduling.Times;
        });
        thread.Start();
        thread.Join();
        Assert.InRange(before.Turns, 1, after.Turns - 1);
        Assert.InRange(before.Ran, 1, after.Ran - 1);
    }

    /// <summary>Enables batch scheduling, and then simulates a long wait after some measurements.</summary>
    /// <returns>The time in ms for which batch scheduling is suspended.</returns>
    private long BreakAfter(int batchFor)
    {
        while (!AfterNext(ran: 10, waited: 0, turns: 100))
        {
        }

        for (var i = 1; i < batchFor; i++)
        {
            Assert.True(AfterNext(ran: 10, waited: 0, turns: 100));
        }

        Assert.False(AfterNext(ran: 4, waited: 45, turns: 15));
        var from = _now;
        while (!AfterNext(ran: 10, waited: 0, turns: 100))
        {
        }

        return _now - from;
    }

    private bool AfterNext(int ran, int waited, int turns)
    {
        _now += BatchSchedulingPolicy.Interval;
        _thread.Times = new ThreadTimes(_thread.Times.Ran + (ran * Millisecond), _thread.Times.Waited + (waited * Millisecond), _thread.Times.Turns + turns);
        _batchSchedulingPolicy.Update(_now);
        return _thread.UsesBatch;
    }

    private sealed class FakeThreadScheduling : IThreadScheduling
    {
        public ThreadTimes Times { get; set; }

        public bool UsesBatch { get; private set; }

        public void SetBatchScheduling(bool usesBatch) => UsesBatch = usesBatch;
    }
}

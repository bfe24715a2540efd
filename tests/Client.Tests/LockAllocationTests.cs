using System.Collections.Concurrent;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using Xunit.Abstractions;

namespace GrainKeeper.Client.Tests;

public sealed class LockAllocationTests(ITestOutputHelper output) : IAsyncLifetime
{
    private const int Callers = 16;

    private readonly LoopbackReplica _replica = new();
    private readonly CallingThread _thread = new();
    private long _replicaBytes;

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _replica.StopAsync();

    [Fact]
    public void Free_lock_and_its_release_allocate_at_most_8_kB_in_the_client()
    {
        _replica.OnFrames = _ => CountReplica(-1);
        _replica.OnProcessed = _ => CountReplica(1);
        var options = LoopbackReplica.Options() with { SessionTimeout = TimeSpan.FromMinutes(1) };
        var client = GrainKeeperClient.Start(options, _replica, new Random(1), _thread);
        DistributedLock[] locks = [.. Enumerable.Range(0, Callers).Select(i => new DistributedLock(client, $"/l{i}"))];

        // Some rounds also create the parents, send a ping, or are slow enough for the holders to set watches.
        var bytes = Enumerable.Range(0, 50).Min(_ => MeasureRound(locks)) / Callers;
        _thread.Finish(client.DisposeAsync().AsTask());

        output.WriteLine($"{bytes} bytes");
        Assert.InRange(bytes, 1_000, 8_000);
    }

    private bool CountReplica(int sign)
    {
        _replicaBytes += sign * GC.GetAllocatedBytesForCurrentThread();
        return true;
    }

    private long MeasureRound(DistributedLock[] locks)
    {
        var before = GC.GetAllocatedBytesForCurrentThread() - _replicaBytes;
        var holdings = Array.ConvertAll(locks, each => each.AcquireAsync());
        Array.ForEach(holdings, _thread.Finish);
        Array.ForEach(Array.ConvertAll(holdings, held => held.Result.DisposeAsync().AsTask()), _thread.Finish);
        return GC.GetAllocatedBytesForCurrentThread() - _replicaBytes - before;
    }

    /// <summary>Runs a session on the test's thread, so that the allocations of other tests do not count.</summary>
    private sealed class CallingThread : SessionScheduler
    {
        private readonly ConcurrentQueue<(SendOrPostCallback Callback, object? State)> _queue = new();

        public override void Post(SendOrPostCallback d, object? state) => _queue.Enqueue((d, state));

        /// <summary>Runs queued work until a task has succeeded.</summary>
        public void Finish(Task task)
        {
            for (var end = Environment.TickCount64 + 60_000; !task.IsCompleted && Environment.TickCount64 < end;)
            {
                if (_queue.TryDequeue(out var work))
                {
                    Send(work.Callback, work.State);
                }
                else
                {
                    Thread.Yield();
                }
            }

            Assert.True(task.IsCompletedSuccessfully, task.Exception?.ToString() ?? "the call has not returned");
        }

        public override void Send(SendOrPostCallback d, object? state)
        {
            var before = Current;
            SetSynchronizationContext(this);
            d(state);
            SetSynchronizationContext(before);
        }

        internal override void Run(Action work) => Send(static work => ((Action)work!)(), work);

        internal override void RunProgram(Action work) => ThreadPool.QueueUserWorkItem(_ => work());

        internal override void Cancel(IReadOnlyList<CancellationTokenSource> sources, Action<Exception> failed) =>
            JointCancellation.Cancel(sources, failed);

        internal override Guid NewId() => Guid.NewGuid();
    }
}

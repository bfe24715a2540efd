using System.Collections.Concurrent;
using System.Diagnostics;
using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Telemetry;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests what recipes report, and what they cost.</summary>
public sealed class RecipeOutcomeTests : RecipeTest
{
    [Fact]
    public async Task TryAcquire_distinguishes_free_busy_and_unreachable()
    {
        IGrainKeeperClient client = await ConnectAsync();
        var mutex = new DistributedLock(client, "/locks/a");
        Replica.OnFrames = _ =>
        {
            Replica.Clock.Advance(TimeSpan.FromMilliseconds(300));
            return true;
        };
        var held = await mutex.TryAcquireAsync(TimeSpan.Zero, CancellationToken.None);
        var forever = mutex.TryAcquireAsync(Timeout.InfiniteTimeSpan);
        Assert.Null(await mutex.TryAcquireAsync(TimeSpan.FromMilliseconds(500)));
        await held!.DisposeAsync();
        Assert.NotNull(await SoonAsync(forever));

        Replica.SwitchOff(1, 2, 3);
        var unknown = mutex.TryAcquireAsync(TimeSpan.Zero);
        Replica.Clock.Advance(LoopbackReplica.Options().AttemptTimeout);

        var error = await Assert.ThrowsAsync<ConnectionLossException>(() => SoonAsync(unknown));
        Assert.Contains("whether the lock /locks/a is free", error.Message, StringComparison.Ordinal);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Election_throws_a_timeout_of_the_work_and_reports_an_outage_in_it()
    {
        var reported = new ConcurrentQueue<Exception>();
        var client = await ConnectAsync(LoopbackReplica.Options() with { CallbackFailed = reported.Enqueue });
        Exception[] failures = [new ConnectionLossException("outage"), new TaskCanceledException("timeout")];
        var starts = 0;

        var running = new LeaderElection(client, "/l").RunAsync(default, (_, _) => throw failures[starts++], default);

        Assert.Same(failures[1], await Record.ExceptionAsync(() => SoonAsync(running)));
        Assert.Equal([failures[0]], reported);
        await Eventually.Is(() => Replica.Status.Ephemerals == 0, "the end of the candidacy");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Cancelled_registration_leaves_the_node_of_another_session()
    {
        var (client, other) = (await ConnectAsync(), await ConnectAsync(LoopbackReplica.Options("four:4")));
        using var stop = new CancellationTokenSource();
        var running = new ServiceDirectory(client, "/s").RunAsync("web", new("a", default), stop.Token);
        await Eventually.Is(() => Replica.Status is { Ephemerals: 1, Watches: 1 }, "the registration");
        Replica.SwitchOff(1, 2, 3);
        await stop.CancelAsync();
        await SoonAsync(running);
        await other.DeleteAsync("/s/web/a");
        await other.CreateAsync("/s/web/a", mode: Core.Jute.CreateMode.Ephemeral);

        Replica.SwitchOn(1, 2, 3);

        await Eventually.Is(() => client.Session.Observers.Count == 0, "the end of the cleanup");
        Assert.Equal(other.SessionId, (await client.ExistsAsync("/s/web/a"))?.EphemeralOwner);
    }

    [Fact]
    public async Task Crashed_round_of_a_double_barrier_admits_no_later_member()
    {
        var clients = await ConnectAsync(3);
        await SoonAsync(Task.WhenAll(clients[..2].Select(c => new DistributedDoubleBarrier(c, "/d", 2).EnterAsync())));
        await Task.WhenAll(clients[..2].Select(c => c.DisposeAsync().AsTask()));
        await Eventually.Is(() => Replica.Status.Watches == 0, "the end of the old watches");

        var alone = new DistributedDoubleBarrier(clients[2], "/d", 2).EnterAsync();

        await Eventually.Is(() => Replica.Status.Watches == 3, "the member to wait");
        await clients[2].SyncAsync();
        Assert.False(alone.IsCompleted);
        await SoonAsync(Task.WhenAll(alone, new DistributedDoubleBarrier(clients[2], "/d", 2).EnterAsync()));
    }

    [Fact]
    public async Task Parallel_consumers_process_different_items_and_others_respect_their_claims()
    {
        var client = await ConnectAsync();
        var queue = new DistributedQueue(client, "/deep/q") { ParallelConsumers = true };
        await Task.WhenAll(queue.EnqueueAsync("a"), queue.EnqueueAsync("b"), queue.EnqueueAsync("c"));
        var begun = new ConcurrentDictionary<string, TaskCompletionSource>();
        var both = Task.WhenAll(queue.ProcessAsync(Begin), queue.ProcessAsync(Begin));
        await Eventually.Is(() => begun.Count == 2, "two items at once");
        var plain = new DistributedQueue(client, "/deep/q");
        Assert.Equal("c"u8.ToArray(), (await plain.DequeueAsync()).ToArray());
        var next = plain.DequeueAsync();

        begun["a"].SetResult();
        begun["b"].SetException(new FormatException());

        await Assert.ThrowsAsync<FormatException>(() => SoonAsync(both));
        Assert.Equal("b"u8.ToArray(), (await SoonAsync(next)).ToArray());
        Assert.Empty((await client.GetChildrenAsync("/deep/q/items")).Names);

        Task Begin(ReadOnlyMemory<byte> item, CancellationToken _) =>
            (begun[Encoding.UTF8.GetString(item.Span)] = new()).Task;
    }

    [Fact]
    public async Task Concurrent_additions_take_at_most_one_write_each()
    {
        var client = await ConnectAsync();
        await new DistributedCounter(client, "/n").AddAsync(0);
        var before = client.LastZxid;

        var sums = await Task.WhenAll(
            Enumerable.Range(0, 300).Select(_ => new DistributedCounter(client, "/n").AddAsync()));

        Assert.Equal(Enumerable.Range(1, 300).Select(i => (long)i), sums);
        Assert.InRange(client.LastZxid - before, 1, 300);
    }

    [Fact]
    public async Task Unanswered_addition_has_an_unknown_outcome_when_the_client_closes()
    {
        var client = await ConnectAsync();
        var counter = new DistributedCounter(client, "/n");
        await counter.AddAsync(770);
        Replica.OnFrames = batch =>
        {
            Replica.DropsReplies |= batch.AsSpan().IndexOf("771"u8) >= 0;
            return true;
        };
        var adding = counter.AddAsync();
        await Eventually.Is(() => Replica.DropsReplies, "the write");
        Replica.SwitchOff(1, 2, 3);

        await client.DisposeAsync();

        await Assert.ThrowsAsync<OutcomeUnknownException>(() => adding);
    }

    [Fact]
    public async Task Concurrent_callers_share_the_listings_of_a_lock()
    {
        var client = await ConnectAsync();
        var mutex = new DistributedLock(client, "/l");
        await mutex.AcquireAsync();
        var (before, attempts) = (Replica.Requests, new List<Task<Holding?>>());

        client.Session.Scheduler.Run(() =>
            attempts.AddRange(Enumerable.Range(0, 500).Select(_ => mutex.TryAcquireAsync(TimeSpan.Zero))));

        Assert.All(await Task.WhenAll(attempts), Assert.Null);
        await client.SyncAsync();
        Assert.InRange(Replica.Requests - before, 500, 505);
    }

    [Fact]
    public async Task Call_that_is_cancelled_just_after_its_request_has_failed_reports_the_cancellation()
    {
        var reading = RecipeCall.RunAsync(await ConnectAsync(), null, "/", ReadAsync, CancellationToken.None);

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => reading);

        static Task<NodeChildren?> ReadAsync(RecipeCall call)
        {
            var request = call.List("/");
            var result = call.RetryAsync(() => request);
            request.Fail(new ConnectionLossException("outage"));
            call.Abort(new OperationCanceledException());
            return result;
        }
    }

    [Fact]
    public async Task Acquisition_is_one_span_without_an_error()
    {
        var (client, spans) = (await ConnectAsync(), new ConcurrentQueue<Activity>());
        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name == ClientTelemetry.Name,
            Sample = (ref ActivityCreationOptions<ActivityContext> _) => ActivitySamplingResult.AllData,
            ActivityStopped = spans.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);
        using var parent = new Activity("request").Start();

        await (await new DistributedLock(client, "/new/name").AcquireAsync(CancellationToken.None)).DisposeAsync();

        var own = Assert.Single(spans, span => span.Parent == parent);
        Assert.Equal(("Lock.Acquire", ActivityStatusCode.Unset), (own.DisplayName, own.Status));
    }
}

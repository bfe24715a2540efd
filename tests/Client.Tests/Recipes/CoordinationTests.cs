using System.Collections.Concurrent;
using System.Text;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Elections, barriers, queues, counters and the service directory.</summary>
public sealed class CoordinationTests : RecipeTest
{
    [Fact]
    public async Task Oldest_candidate_leads_and_observers_see_each_leader_change()
    {
        var clients = await ConnectAsync(3);
        var elections = clients.Select(c => new LeaderElection(c, "/election")).ToArray();
        using var stop = new CancellationTokenSource();
        var observed = new ConcurrentQueue<string>();
        var observing = Task.Run(async () =>
        {
            await foreach (var leader in elections[2].ObserveAsync(stop.Token))
            {
                observed.Enqueue(leader is { } name ? Encoding.UTF8.GetString(name.Span) : "none");
            }
        });
        await Eventually.Is(() => TextOf(observed) == "none", "the observer to begin");
        var first = await elections[0].CampaignAsync("first"u8.ToArray());
        await Eventually.Is(() => TextOf(observed) == "none,first", "the first leader");
        using var step = new SemaphoreSlim(0);
        var led = 0;
        using var retire = new CancellationTokenSource();
        var second = elections[1].RunAsync(
            "second"u8.ToArray(),
            async (leadership, token) =>
            {
                Assert.True(leadership.FencingToken > first.FencingToken);
                led++;
                await step.WaitAsync(token);
            },
            retire.Token);
        await Eventually.Is(() => Replica.Status.Ephemerals == 2, "the second candidate");
        Assert.Equal("first", Encoding.UTF8.GetString((await elections[2].GetLeaderAsync())!.Value.Span));
        await first.DisposeAsync();
        await Eventually.Is(() => TextOf(observed) == "none,first,second", "the second leader");
        step.Release();
        await Eventually.Is(() => Volatile.Read(ref led) == 2, "its next leadership");
        await retire.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => second);
        await Eventually.Is(() => Replica.Status.Ephemerals == 0, "the end of the candidacy");
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => observing);
    }

    [Fact]
    public async Task Barrier_blocks_waiters_until_it_is_opened()
    {
        var clients = await ConnectAsync(2);
        var barrier = new DistributedBarrier(clients[0], "/b/one");
        await SoonAsync(barrier.WaitAsync());
        await barrier.CloseAsync();
        await barrier.CloseAsync();
        var waiting = new DistributedBarrier(clients[1], "/b/one").WaitAsync();
        await Eventually.Is(() => Replica.Status.Watches == 1, "a waiting client");
        Assert.False(waiting.IsCompleted);
        await barrier.OpenAsync();
        await barrier.OpenAsync();
        await SoonAsync(waiting);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Waiter_passes_a_barrier_that_is_closed_again_at_once(bool isDisconnected)
    {
        var client = await ConnectAsync(LoopbackReplica.Options("one:1"));
        var waiter = await ConnectAsync(LoopbackReplica.Options("two:2"));
        await new DistributedBarrier(client, "/b").CloseAsync();
        var waiting = new DistributedBarrier(waiter, "/b").WaitAsync();
        await Eventually.Is(() => Replica.Status.Watches == 1, "a waiting client");
        await client.SetDataAsync("/b", "a note is no opening");
        await Eventually.Is(() => Replica.Status.Watches == 1, "the next watch");
        await waiter.SyncAsync();
        Assert.False(waiting.IsCompleted);

        Replica.SwitchOff(isDisconnected ? [2] : []);
        await client.MultiAsync([new TreeOperation.Delete("/b"), TreeOperation.CreateText("/b", "closed")]);
        Replica.SwitchOn(2);

        await SoonAsync(waiting);
    }

    [Fact]
    public async Task Slow_member_leaves_a_double_barrier_although_the_next_round_has_begun()
    {
        var fast = await ConnectAsync(LoopbackReplica.Options("one:1"));
        var slow = await ConnectAsync(LoopbackReplica.Options("two:2"));
        DistributedDoubleBarrier[] first = [new(fast, "/d", 2), new(slow, "/d", 2)];
        await SoonAsync(Task.WhenAll(first.Select(member => member.EnterAsync())));
        var leaving = first[1].LeaveAsync();
        await Eventually.Is(() => Replica.Status.Ephemerals == 1, "the slow member to leave");
        await slow.SyncAsync();
        Assert.False(leaving.IsCompleted);

        Replica.SwitchOff(2);
        await SoonAsync(first[0].LeaveAsync());
        DistributedDoubleBarrier[] next = [new(fast, "/d", 2), new(fast, "/d", 2)];
        await SoonAsync(Task.WhenAll(next.Select(member => member.EnterAsync())));
        Replica.SwitchOn(2);

        await SoonAsync(leaving);
        Assert.Equal(2, Replica.Status.Ephemerals);
    }

    [Theory]
    [InlineData("0123abcd__lock__", true)]
    [InlineData("_c_1-lock-", true)]
    [InlineData("0123abcd__rlock__", false)]
    public async Task Reader_waits_for_each_earlier_entry_that_is_no_reader(string name, bool waits)
    {
        var clients = await ConnectAsync(2);
        await clients[0].CreateAsync("/l");
        var other = await clients[0].CreateAsync("/l/" + name, mode: CreateMode.EphemeralSequential);

        var reading = new DistributedReadWriteLock(clients[1], "/l").AcquireReadAsync();

        await Eventually.Is(() => reading.IsCompleted || Replica.Status.Watches == 1, "the reader's decision");
        if (waits)
        {
            await clients[1].SyncAsync();
            Assert.False(reading.IsCompleted);
            await clients[0].DeleteAsync(other.Path);
        }

        await using var held = await SoonAsync(reading);
    }

    [Theory]
    [InlineData(0)]
    [InlineData(128)]
    public async Task Lock_that_is_never_free_passes_on_across_the_overflow_with_rising_tokens(int cachedReplies)
    {
        Replica.ReplyCacheSize = cachedReplies;
        var client = await ConnectAsync(LoopbackReplica.Options() with { MaxWritesInFlight = cachedReplies });
        var (report, names) = (new DistributedLock(client, "/l"), new List<string>());
        await client.CreateAsync("/l");
        await client.RaiseSequenceAsync("/l", 1_999_999_999, CancellationToken.None);
        var held = await report.AcquireAsync();
        await client.RaiseSequenceAsync("/l", int.MaxValue, CancellationToken.None);

        foreach (var isFree in new[] { false, false, true })
        {
            var (token, next) = (held.FencingToken, isFree ? null : report.AcquireAsync());
            await Eventually.Is(() => isFree || Replica.Status.Ephemerals == 2, "a waiter");
            await client.SyncAsync();
            Assert.False(next?.IsCompleted ?? false);
            await held.DisposeAsync();
            held = await SoonAsync(next ?? report.AcquireAsync());
            Assert.True(held.FencingToken > token);
            names.Add(held.Path.Split("-lock-")[1]);
        }

        Assert.Equal(["2147483647", "-2147483648", "0000000000"], names);
    }

    [Fact]
    public async Task Members_of_a_double_barrier_enter_and_leave_together()
    {
        var clients = await ConnectAsync(4);
        var (entered, left) = (0, 0);
        var members = clients.Select(c => new DistributedDoubleBarrier(c, "/double", 4)).ToArray();
        async Task TakePartAsync(DistributedDoubleBarrier member)
        {
            await SoonAsync(member.EnterAsync());
            Interlocked.Increment(ref entered);
            await SoonAsync(member.LeaveAsync());
            Interlocked.Increment(ref left);
        }

        var early = members.Take(3).Select(TakePartAsync).ToList();
        await Eventually.Is(() => Replica.Status.Ephemerals == 3, "three members");
        await clients[0].SyncAsync();
        Assert.Equal(0, Volatile.Read(ref entered));
        await SoonAsync(members[3].EnterAsync());
        await Eventually.Is(() => Volatile.Read(ref entered) == 3, "all to have entered");
        Assert.Equal(0, Volatile.Read(ref left));
        await SoonAsync(members[3].LeaveAsync());
        await SoonAsync(Task.WhenAll(early));
        Assert.Empty((await clients[0].GetChildrenAsync("/double/members")).Names);
        Assert.Null(await clients[0].ExistsAsync("/double/ready"));
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Queue_delivers_each_item_to_exactly_one_consumer()
    {
        var clients = await ConnectAsync(4);
        var taken = new List<string>();
        var takers = clients.Select(async client =>
        {
            var queue = new DistributedQueue(client, "/queue");
            for (var i = 0; i < 8; i++)
            {
                var item = await SoonAsync(queue.DequeueAsync());
                lock (taken)
                {
                    taken.Add(Encoding.UTF8.GetString(item.Span));
                }
            }
        }).ToList();
        var filling = new DistributedQueue(clients[0], "/queue");
        for (var i = 0; i < 32; i++)
        {
            await filling.EnqueueAsync(Encoding.UTF8.GetBytes($"{i:00}"));
        }

        await SoonAsync(Task.WhenAll(takers));
        Assert.Equal(32, taken.Distinct().Count());
        Assert.Empty((await clients[0].GetChildrenAsync("/queue/items")).Names);
    }

    [Fact]
    public async Task Queue_keeps_an_item_whose_processing_failed()
    {
        var clients = await ConnectAsync(2);
        var queue = new DistributedQueue(clients[0], "/queue");
        await queue.EnqueueAsync("precious"u8.ToArray());
        await Assert.ThrowsAsync<FormatException>(() => queue.ProcessAsync((_, _) => throw new FormatException("not today")));
        ReadOnlyMemory<byte> seen = default;
        await SoonAsync(new DistributedQueue(clients[1], "/queue").ProcessAsync((item, _) =>
        {
            seen = item;
            return Task.CompletedTask;
        }));
        Assert.Equal("precious", Encoding.UTF8.GetString(seen.Span));
        Assert.Empty((await clients[0].GetChildrenAsync("/queue/items")).Names);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Counter_applies_each_concurrent_addition_once()
    {
        var clients = await ConnectAsync(5);
        var sums = await Task.WhenAll(clients.Select(async client =>
        {
            var own = new List<long>();
            var counter = new DistributedCounter(client, "/count/here");
            for (var i = 0; i < 10; i++)
            {
                own.Add(await SoonAsync(counter.AddAsync()));
            }

            return own;
        }));
        Assert.Equal(Enumerable.Range(1, 50).Select(i => (long)i), sums.SelectMany(s => s).Order());
        await clients[0].SyncAsync();
        Assert.Equal(50, await new DistributedCounter(clients[0], "/count/here").GetAsync());
        Assert.Equal(0, await new DistributedCounter(clients[0], "/other").GetAsync());
        Assert.Equal(-7, await new DistributedCounter(clients[0], "/other").AddAsync(-7));
        await Assert.ThrowsAsync<OverflowException>(() => new DistributedCounter(clients[0], "/other").AddAsync(long.MinValue));
    }

    [Fact]
    public async Task Service_instance_is_registered_again_after_session_expiry()
    {
        var renewing = await ConnectAsync(LoopbackReplica.Options("one:1") with { RenewSession = true });
        var watcher = await ConnectAsync(LoopbackReplica.Options("two:2") with { SessionTimeout = TimeSpan.FromSeconds(60) });
        var directory = new ServiceDirectory(watcher, "/services");
        using var stop = new CancellationTokenSource();
        using var stopObserving = new CancellationTokenSource();
        var observed = new ConcurrentQueue<string>();
        var observing = Task.Run(async () =>
        {
            await foreach (var instances in directory.ObserveAsync("web", stopObserving.Token))
            {
                observed.Enqueue(string.Join('+', instances.Select(i => $"{i.Id}={Encoding.UTF8.GetString(i.Data.Span)}")));
            }
        });
        await Eventually.Is(() => TextOf(observed) == "", "no instance at first");
        var running = new ServiceDirectory(renewing, "/services").RunAsync("web", new ServiceInstance("a", "host:1"u8.ToArray()), stop.Token);
        await Eventually.Is(() => TextOf(observed).EndsWith("a=host:1", StringComparison.Ordinal), "the instance");
        var session = renewing.SessionId;

        Replica.SwitchOff(1);
        Replica.Clock.Advance(renewing.SessionTimeout + TimeSpan.FromSeconds(1));
        await Eventually.Is(() => Replica.Status.Ephemerals == 0, "the session's end");
        await Eventually.Is(() => TextOf(observed).EndsWith(','), "the instance's end");
        Replica.SwitchOn(1);

        await Eventually.Is(() => TextOf(observed).EndsWith("a=host:1", StringComparison.Ordinal), "the instance again");
        Assert.NotEqual(session, renewing.SessionId);
        await stop.CancelAsync();
        await SoonAsync(running);
        Assert.Empty(await new ServiceDirectory(renewing, "/services").FindAsync("web"));
        await stopObserving.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => observing);
    }

    private static string TextOf(IEnumerable<string> observed) => string.Join(',', observed);
}

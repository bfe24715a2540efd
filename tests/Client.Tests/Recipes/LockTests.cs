using System.Text.RegularExpressions;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Tests.Recipes;

public sealed partial class LockTests : RecipeTest
{
    [Fact]
    [Trait("Tier", "Full")]
    public async Task Lock_has_one_holder_at_a_time_and_increasing_fencing_tokens()
    {
        var (inside, max, tokens) = (0, 0, new List<long>());
        await Task.WhenAll((await ConnectAsync(6)).Select(async client =>
        {
            var mutex = new DistributedLock(client, "/locks/a");
            for (var i = 0; i < 5; i++)
            {
                await using var held = await SoonAsync(mutex.AcquireAsync());
                max = Math.Max(max, Interlocked.Increment(ref inside));
                tokens.Add(held.FencingToken);
                await client.SyncAsync();
                Assert.False(held.Lost.IsCancellationRequested);
                Interlocked.Decrement(ref inside);
            }
        }));
        Assert.Equal(1, max);
        Assert.Equal(30, tokens.Count);
        Assert.Equal(tokens.Order(), tokens);
        Assert.Equal(30, tokens.Distinct().Count());
    }

    [Fact]
    public async Task Lock_waiters_are_served_in_order_and_use_Curator_node_names()
    {
        var clients = await ConnectAsync(5);
        var held = await new DistributedLock(clients[0], "/l").AcquireAsync();
        var waiting = new List<Task<Holding>>();
        foreach (var client in clients.Skip(1))
        {
            waiting.Add(new DistributedLock(client, "/l").AcquireAsync("me"u8.ToArray()));
            await Eventually.Is(() => Replica.Status.Watches == waiting.Count + 1, "a watch on the predecessor");
        }

        var names = (await clients[0].GetChildrenAsync("/l")).Names;
        Assert.All(names, n => Assert.Matches(CuratorName(), n));
        await held.DisposeAsync();
        for (var i = 0; i < waiting.Count; i++)
        {
            var holding = await SoonAsync(waiting[i]);
            await clients[0].SyncAsync();
            Assert.Equal(i + 1, waiting.Count(w => w.IsCompleted));
            await holding.DisposeAsync();
        }

        // The lock's node is a container, so the server may already have deleted it.
        Assert.Equal(0, (await clients[0].ExistsAsync("/l"))?.NumChildren ?? 0);
    }

    [Fact]
    public async Task Cancelled_lock_wait_deletes_its_queue_node()
    {
        var clients = await ConnectAsync(3);
        await using var held = await new DistributedLock(clients[0], "/l").AcquireAsync();
        Assert.Null(await new DistributedLock(clients[1], "/l").TryAcquireAsync(TimeSpan.Zero));
        using var cancel = new CancellationTokenSource();
        var waiting = new DistributedLock(clients[2], "/l").AcquireAsync(cancellationToken: cancel.Token);
        await Eventually.Is(() => Replica.Status.Ephemerals == 2, "the place in the queue");
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => waiting);
        await Eventually.Is(() => Replica.Status.Ephemerals == 1, "the removal of the queue entry");
        Assert.False(held.Lost.IsCancellationRequested);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Lock_wait_can_be_cancelled_immediately_while_disconnected()
    {
        var clients = await ConnectAsync(2);
        await using var held = await new DistributedLock(clients[0], "/l").AcquireAsync();
        using var cancel = new CancellationTokenSource();
        var waiting = new DistributedLock(clients[1], "/l").AcquireAsync(cancellationToken: cancel.Token);
        await Eventually.Is(() => Replica.Status.Watches == 2, "the wait for the predecessor");
        Replica.SwitchOff(1, 2, 3);
        await cancel.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => waiting.WaitAsync(TimeSpan.FromSeconds(15)));
        Replica.SwitchOn(1, 2, 3);
        await Eventually.Is(() => Replica.Status.Ephemerals == 1, "the removal of the queue entry");
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Lock_node_whose_create_reply_was_lost_is_deleted_after_reconnect()
    {
        var client = await ConnectAsync(LoopbackReplica.Options() with { SessionTimeout = TimeSpan.FromSeconds(30), QueueTimeout = TimeSpan.FromMilliseconds(300) });
        await client.CreateAsync("/l");
        Replica.DropsReplies = true;
        var waiting = new DistributedLock(client, "/l").AcquireAsync();
        await Eventually.Is(() => Replica.Status.Ephemerals == 1, "the place in the queue");
        Replica.SwitchOff(1, 2, 3);
        Assert.True((await Assert.ThrowsAnyAsync<GrainKeeperException>(() => SoonAsync(waiting))).IsOutcomeUnknown);
        Replica.DropsReplies = false;
        Replica.SwitchOn(1, 2, 3);
        await Eventually.Is(() => Replica.Status.Ephemerals == 0, "the removal of the queue entry");
        await using var held = await SoonAsync(new DistributedLock(client, "/l").AcquireAsync());
    }

    [Fact]
    public async Task Expiring_lock_is_reported_lost_before_the_next_waiter_gets_it()
    {
        var dying = await ConnectAsync(LoopbackReplica.Options("one:1") with { SessionTimeout = TimeSpan.FromSeconds(30) });
        var next = await ConnectAsync(LoopbackReplica.Options("two:2") with { SessionTimeout = TimeSpan.FromSeconds(60) });
        await using var held = await new DistributedLock(dying, "/l").AcquireAsync();
        var waiting = new DistributedLock(next, "/l").AcquireAsync();
        Replica.SwitchOff(1);

        await Eventually.Is(() => dying.State == ClientState.Connecting, "the loss of the server");
        Replica.Clock.Advance(dying.SessionTimeout * 2 / 3);
        await Eventually.Is(() => held.Lost.IsCancellationRequested, "the old holder to know");
        Assert.False(waiting.IsCompleted, "the new holder has acquired the lock too early");
        Replica.Clock.Advance(dying.SessionTimeout / 3);
        await using var taken = await SoonAsync(waiting);
        Assert.True(taken.FencingToken > held.FencingToken);
        Replica.SwitchOn(1);
    }

    [Fact]
    public async Task Long_disconnect_loses_the_lock_even_if_the_session_survives()
    {
        var client = await ConnectAsync(LoopbackReplica.Options("one:1") with { SessionTimeout = TimeSpan.FromSeconds(60) });
        var held = await new DistributedLock(client, "/l").AcquireAsync();
        var sessions = new TaskCompletionSource<long>();
        held.Lost.Register(() => sessions.SetResult(Replica.Status.Sessions));
        Replica.SwitchOff(1);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss of the server");
        Replica.Clock.Advance(client.SessionTimeout * 2 / 3);
        Assert.Equal(1, await SoonAsync(sessions.Task));
        Replica.SwitchOn(1);
        await client.SyncAsync();
        await held.DisposeAsync();
        await using var again = await SoonAsync(new DistributedLock(client, "/l").AcquireAsync());
        Assert.False(again.Lost.IsCancellationRequested);
    }

    [Fact]
    public async Task Lock_survives_a_short_disconnect()
    {
        var client = await ConnectAsync();
        await using var held = await new DistributedLock(client, "/l").AcquireAsync();
        Replica.BreakAll();
        await client.SyncAsync();
        Assert.False(held.Lost.IsCancellationRequested);
        Assert.NotNull(await client.ExistsAsync(held.Path));
    }

    [Fact]
    public async Task Deleting_the_lock_node_loses_the_lock_but_changing_its_data_does_not()
    {
        var clients = await ConnectAsync(2);
        await using var held = await new DistributedLock(clients[0], "/l").AcquireAsync();
        await clients[1].SetDataAsync(held.Path, "x"u8.ToArray());
        await clients[0].SyncAsync();
        Assert.False(held.Lost.IsCancellationRequested);
        await clients[1].DeleteAsync(held.Path);
        await Eventually.Is(() => held.Lost.IsCancellationRequested, "the lock to be lost");
    }

    [Fact]
    public async Task Write_lock_waits_for_earlier_readers_and_blocks_later_readers()
    {
        var clients = await ConnectAsync(4);
        var locks = clients.Select(c => new DistributedReadWriteLock(c, "/rw")).ToArray();
        var first = await locks[0].AcquireReadAsync();
        var second = await SoonAsync(locks[1].AcquireReadAsync());
        var writing = locks[2].AcquireWriteAsync();
        await Eventually.Is(() => Replica.Status.Ephemerals == 3, "the writer's place");
        var reading = locks[3].AcquireReadAsync();
        await Eventually.Is(() => Replica.Status.Ephemerals == 4, "the later reader's place");
        await first.DisposeAsync();
        await clients[3].SyncAsync();
        Assert.False(writing.IsCompleted || reading.IsCompleted);
        await second.DisposeAsync();
        var writer = await SoonAsync(writing);
        await clients[3].SyncAsync();
        Assert.False(reading.IsCompleted);
        await writer.DisposeAsync();
        await using var later = await SoonAsync(reading);
        Assert.True(later.FencingToken > writer.FencingToken);
    }

    [Fact]
    public async Task Semaphore_path_with_a_trailing_slash_names_the_same_semaphore()
    {
        var clients = await ConnectAsync(2);
        var first = await SoonAsync(new DistributedSemaphore(clients[0], "/sem/", 1).AcquireAsync());

        var second = new DistributedSemaphore(clients[1], "/sem", 1).AcquireAsync();
        await Eventually.Is(() => Replica.Status.Ephemerals == 3, "a waiting client with a queue entry and a lease");
        Assert.False(second.IsCompleted);

        await first.DisposeAsync();
        await using var held = await SoonAsync(second);
        Assert.True(held.FencingToken > first.FencingToken);
    }

    [Fact]
    public async Task Semaphore_limits_holders_and_rejects_a_different_number_of_permits()
    {
        var clients = await ConnectAsync(6);
        var semaphores = clients.Select(c => new DistributedSemaphore(c, "/deep/sem", 3)).ToArray();
        var held = new List<Holding>();
        foreach (var semaphore in semaphores.Take(3))
        {
            held.Add(await SoonAsync(semaphore.AcquireAsync()));
        }

        var waiting = semaphores[3].AcquireAsync();
        await Eventually.Is(() => Replica.Status.Ephemerals == 5, "a waiting client with a queue entry and a lease");
        var behind = semaphores[4].AcquireAsync();
        await Eventually.Is(() => Replica.Status.Ephemerals == 6, "a second waiting client");
        Assert.False(waiting.IsCompleted || behind.IsCompleted);
        await held[1].DisposeAsync();
        held[1] = await SoonAsync(waiting);
        await Eventually.Is(() => Replica.Status.Ephemerals == 5, "the turn of the other client");
        await clients[5].SyncAsync();
        Assert.False(behind.IsCompleted);
        await held[0].DisposeAsync();
        held[0] = await SoonAsync(behind);
        Assert.Equal(3, held.Select(h => h.FencingToken).Distinct().Count());
        foreach (var permit in held)
        {
            Assert.False(permit.Lost.IsCancellationRequested);
            await permit.DisposeAsync();
        }

        Assert.Equal(0, Replica.Status.Ephemerals);
        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => new DistributedSemaphore(clients[0], "/deep/sem", 4).AcquireAsync());
        Assert.Contains("has 3 permits, not 4", error.Message, StringComparison.Ordinal);
    }

    [GeneratedRegex("^_c_[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}-lock-[0-9]{10}$")]
    private static partial Regex CuratorName();
}

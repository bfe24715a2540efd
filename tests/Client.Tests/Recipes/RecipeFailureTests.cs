using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests recipes with sessions that end, with cancellations and failures at critical moments, and in repeated use.</summary>
public sealed class RecipeFailureTests : RecipeTest
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    [Trait("Tier", "Full")]
    public async Task Waits_fail_when_the_session_expires_or_the_client_is_closed(bool expires)
    {
        var holder = await ConnectAsync(LoopbackReplica.Options("two:2") with { SessionTimeout = TimeSpan.FromSeconds(60) });
        var client = await ConnectAsync(LoopbackReplica.Options("one:1"));
        await new DistributedLock(holder, "/lock").AcquireAsync();
        await new LeaderElection(holder, "/election").CampaignAsync("first");
        await new DistributedBarrier(holder, "/barrier").CloseAsync();
        await holder.SyncAsync();
        var watches = Replica.Status.Watches;
        Task[] waits =
        [
            new DistributedLock(client, "/lock").AcquireAsync(),
            new LeaderElection(client, "/election").RunAsync(default, (_, _) => Task.CompletedTask, CancellationToken.None),
            new LeaderElection(client, "/observed").ObserveAsync().CountAsync().AsTask(),
            new DistributedBarrier(client, "/barrier").WaitAsync(),
            new DistributedDoubleBarrier(client, "/double", members: 2).EnterAsync(),
            new ServiceDirectory(client, "/services").RunAsync("web", new ServiceInstance("a", default), CancellationToken.None),
            new ServiceDirectory(client, "/services").ObserveAsync("mail").CountAsync().AsTask(),
        ];
        await Eventually.Is(
            () => Replica.Status.Watches == watches + waits.Length + 2,
            "a watch of each wait, and three of the double barrier");

        await (expires ? ExpireAsync(client) : client.DisposeAsync().AsTask());

        foreach (var wait in waits)
        {
            var error = await Record.ExceptionAsync(() => SoonAsync(wait));

            // A write of the double barrier may still be in flight.
            Assert.True(error is OutcomeUnknownException || (expires ? error is SessionExpiredException : error is ObjectDisposedException), $"wait {Array.IndexOf(waits, wait)}: {error}");
        }
    }

    [Fact]
    public async Task Waiter_loses_its_place_if_the_node_of_the_lock_is_deleted()
    {
        var clients = await ConnectAsync(2);
        await new DistributedLock(clients[0], "/lock").AcquireAsync();
        var waiting = new DistributedLock(clients[1], "/lock").AcquireAsync();
        await Eventually.Is(() => Replica.Status.Watches == 2, "the waiter's watch");

        var entries = (await clients[0].GetChildrenAsync("/lock")).Names;
        await clients[0].TryMultiAsync(
            [.. entries.Select(name => new TreeOperation.Delete($"/lock/{name}")), new TreeOperation.Delete("/lock")]);

        await Assert.ThrowsAsync<LockLostException>(() => SoonAsync(waiting));
    }

    [Fact]
    public async Task Released_lock_is_no_longer_registered_with_the_session()
    {
        var client = await ConnectAsync();
        var held = await new DistributedLock(client, "/held").AcquireAsync();
        var released = await new DistributedLock(client, "/released").AcquireAsync();
        await released.DisposeAsync();

        await client.DisposeAsync();

        Assert.True(held.Lost.IsCancellationRequested);
        Assert.False(released.Lost.IsCancellationRequested);
    }

    [Fact]
    public async Task Cancelled_wait_leaves_no_watch_in_the_client()
    {
        var client = await ConnectAsync();
        var barrier = new DistributedBarrier(client, "/barrier");
        await barrier.CloseAsync();
        using var stop = new CancellationTokenSource();
        var waiting = barrier.WaitAsync(stop.Token);
        await client.SyncAsync();
        Assert.Equal(1, Replica.Status.Watches);

        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => waiting);

        // A new connection restores only the watches that the client still has.
        Replica.BreakAll();
        await client.SyncAsync();
        Assert.Equal(0, Replica.Status.Watches);
    }

    [Fact]
    public async Task Dequeue_returns_the_item_if_it_is_cancelled_during_the_removal()
    {
        var queue = new DistributedQueue(await ConnectAsync(), "/queue");
        await queue.EnqueueAsync("precious");
        using var stop = new CancellationTokenSource();
        var requestsForItem = 0;
        Replica.OnFrames = batch =>
        {
            // The first request reads the item, and the second one deletes it.
            if (batch.AsSpan().IndexOf("/item-"u8) >= 0 && ++requestsForItem == 2)
            {
                stop.Cancel();
            }

            return true;
        };

        Assert.Equal("precious"u8.ToArray(), (await SoonAsync(queue.DequeueAsync(stop.Token))).ToArray());
        Assert.True(stop.IsCancellationRequested);
    }

    [Fact]
    public async Task Queue_passes_every_exception_of_the_handler_to_the_caller()
    {
        var client = await ConnectAsync();
        var queue = new DistributedQueue(client, "/queue");
        await queue.EnqueueAsync("item");

        await Assert.ThrowsAsync<NoNodeException>(() => SoonAsync(queue.ProcessAsync((_, token) => client.GetDataAsync("/missing", cancellationToken: token))));
        await Assert.ThrowsAsync<BadVersionException>(() => SoonAsync(queue.ProcessAsync((_, token) => client.SetDataAsync("/queue", default, version: 7, token))));
        await Assert.ThrowsAsync<TaskCanceledException>(() => SoonAsync(queue.ProcessAsync((_, _) => throw new TaskCanceledException("a timeout of the handler"))));
        Assert.Equal("item"u8.ToArray(), (await SoonAsync(queue.DequeueAsync())).ToArray());
    }

    [Fact]
    public async Task Slow_member_leaves_a_double_barrier_after_another_has_entered_the_next_round()
    {
        var fast = await ConnectAsync(LoopbackReplica.Options("two:2"));
        var slow = await ConnectAsync(LoopbackReplica.Options("one:1"));
        var (fastMember, slowMember) = (Member(fast), Member(slow));
        var entering = slowMember.EnterAsync();
        await Eventually.Is(() => Replica.Status is { Ephemerals: 1, Watches: 3 }, "the first member to wait");
        await SoonAsync(Task.WhenAll(entering, fastMember.EnterAsync()));
        await slow.SyncAsync();
        var leaving = slowMember.LeaveAsync();
        await Eventually.Is(() => Replica.Status.Ephemerals == 1, "the slow member to leave");
        Assert.False(leaving.IsCompleted);

        Replica.SwitchOff(1);
        await SoonAsync(fastMember.LeaveAsync());
        var next = Member(fast).EnterAsync();
        await Eventually.Is(() => Replica.Status.Ephemerals == 1, "the first member of the next round");
        Replica.SwitchOn(1);

        await SoonAsync(leaving);
        await SoonAsync(Task.WhenAll(next, Member(slow).EnterAsync()));

        static DistributedDoubleBarrier Member(GrainKeeperClient client) => new(client, "/double", members: 2);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Member_of_a_double_barrier_enters_again_with_its_renewed_session()
    {
        var renewing = await ConnectAsync(LoopbackReplica.Options("one:1") with { RenewSession = true });
        var other = await ConnectAsync(LoopbackReplica.Options("two:2") with { SessionTimeout = TimeSpan.FromSeconds(60) });
        var entering = new DistributedDoubleBarrier(renewing, "/double", members: 2).EnterAsync();
        await Eventually.Is(() => Replica.Status is { Ephemerals: 1, Watches: 3 }, "the first member to wait");

        await ExpireAsync(renewing);

        await SoonAsync(Task.WhenAll(entering, new DistributedDoubleBarrier(other, "/double", members: 2).EnterAsync()));
        Assert.Equal(2, (await other.GetChildrenAsync("/double/members")).Names.Count);
    }

    [Fact]
    public async Task Observer_of_a_service_sees_instances_after_the_services_node_was_deleted()
    {
        var client = await ConnectAsync(LoopbackReplica.Options("one:1"));
        await using var observed = new ServiceDirectory(client, "/services").ObserveAsync("web").GetAsyncEnumerator();
        await observed.MoveNextAsync();
        await client.DeleteAsync("/services/web");
        await SoonAsync(observed.MoveNextAsync().AsTask());
        Assert.Empty(observed.Current);

        await client.CreateAsync("/services/web");
        await client.CreateAsync("/services/web/a");

        await SoonAsync(observed.MoveNextAsync().AsTask());
        Assert.Equal("a", Assert.Single(observed.Current).Id);
    }

    private async Task ExpireAsync(GrainKeeperClient client)
    {
        Replica.SwitchOff(1);
        await Eventually.Is(() => client.State == ClientState.Connecting, "the loss of the server");
        Replica.Clock.Advance(client.SessionTimeout + TimeSpan.FromSeconds(1));
        await Eventually.Is(() => Replica.Status.Sessions == 1, "the session's end");
        Replica.SwitchOn(1);
    }
}

using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Watches;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests that the program's own code cannot delay the report of a lost lock.</summary>
public sealed class LeaseTests : RecipeTest
{
    [Fact]
    public void Lease_counts_from_the_send_and_only_an_attachment_begins_a_new_one()
    {
        var (clock, timeout) = (new AdvanceableTimeProvider(), TimeSpan.FromSeconds(30));
        clock.Stop();
        var lease = new SessionLease(clock, _ => { });
        lease.Attached(clock.GetTimestamp(), timeout);
        clock.Advance(TimeSpan.FromSeconds(5));
        var sent = clock.GetTimestamp();
        clock.Advance(TimeSpan.FromSeconds(14));
        lease.Answered(sent);

        clock.Advance(TimeSpan.FromSeconds(5));
        Assert.True(lease.IsValid);
        clock.Advance(TimeSpan.FromSeconds(1));
        Assert.False(lease.IsValid);
        lease.Answered(clock.GetTimestamp());
        Assert.False(lease.IsValid);
        lease.Attached(clock.GetTimestamp(), timeout);
        Assert.True(lease.IsValid);
    }

    [Fact]
    public void Attachment_during_the_close_begins_no_lease()
    {
        var lease = new SessionLease(TimeProvider.System, _ => { });

        lease.Close();
        lease.Attached(TimeProvider.System.GetTimestamp(), TimeSpan.FromHours(1));

        Assert.False(lease.IsValid);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Renewed_session_does_not_continue_the_lease_of_the_expired_one()
    {
        using var holder = new CancellationTokenSource();
        await using var client = await Replica.ConnectAsync(LoopbackReplica.Options() with { RenewSession = true });
        var session = client.SessionId;
        client.Session.Scheduler.Run(() => client.Session.Lease.Add(holder));
        await client.SyncAsync();

        Replica.EndSession(session);

        await Eventually.Is(() => client.SessionId != 0 && client.SessionId != session, "the new session");
        Assert.True(holder.IsCancellationRequested);
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Closing_marks_all_tokens_before_any_callback_and_before_the_release()
    {
        var client = await ConnectAsync();
        var all = await Task.WhenAll(
            Enumerable.Range(0, 100).Select(i => new DistributedLock(client, $"/l{i}").AcquireAsync()));
        var tokens = all.Select(held => held.Lost).ToList();
        var (unmarked, called, atClose) = (0, 0, -1);
        using var slow = new ManualResetEventSlim();
        tokens[0].Register(() => slow.Wait());
        tokens.ForEach(token => token.Register(() =>
        {
            Interlocked.Add(ref unmarked, tokens.Count(other => !other.IsCancellationRequested));
            Interlocked.Increment(ref called);
        }));
        await client.SyncAsync();
        Replica.OnFrames = _ => (atClose = tokens.Count(token => token.IsCancellationRequested)) >= 0;

        await SoonAsync(client.DisposeAsync().AsTask());

        await Eventually.Is(() => Volatile.Read(ref called) == 100, "the callbacks beside the slow one");
        slow.Set();
        Assert.Equal((0, 100), (unmarked, atClose));
    }

    [Fact]
    public async Task Blocked_callback_delays_neither_locks_nor_streams()
    {
        var (client, other) = (await ConnectAsync(), await ConnectAsync());
        using var slow = new ManualResetEventSlim();
        await client.ExistsAsync("/slow", _ => slow.Wait());
        await client.CreateAsync("/slow");
        var held = await new DistributedLock(client, "/deleted").AcquireAsync();
        var before = await new DistributedLock(other, "/handed").AcquireAsync();
        var waiting = new DistributedLock(client, "/handed").AcquireAsync();
        var streamed = client.WatchAsync("/new", WatchMode.Persistent).FirstAsync().AsTask();
        await client.SyncAsync();
        Replica.BreakAll();

        await other.DeleteAsync(held.Path);
        await before.DisposeAsync();
        await other.CreateAsync("/new");

        await Eventually.Is(() => held.Lost.IsCancellationRequested, "the loss");
        Assert.False((await SoonAsync(waiting)).Lost.IsCancellationRequested);
        Assert.Equal(WatchEventType.NodeCreated, (await SoonAsync(streamed)).Type);
        slow.Set();
    }

    [Fact]
    [Trait("Tier", "Full")]
    public async Task Holder_learns_of_its_deleted_node_after_the_program_has_removed_its_watches()
    {
        var client = await ConnectAsync();
        var held = await new DistributedLock(client, "/l").AcquireAsync();

        await client.RemoveWatchesAsync(held.Path, WatcherType.Any);
        await client.DeleteAsync(held.Path);

        await Eventually.Is(() => held.Lost.IsCancellationRequested, "the loss");
    }

    [Fact]
    public void Entries_keep_their_order_when_the_sequence_number_overflows()
    {
        string[] first = ["a-lock-2147483647", "b-lock--2147483648", "c-__READ__-2147483647"];
        string[] second = ["a-lock--1000000000", "b-lock--999999999", "c-lock--000000001", "d-lock-0000000000"];

        Assert.Equal(first, QueueListing.Sort([first[2], "order-123456789", "3000000000", first[0], first[1]]));
        Assert.Equal(second, QueueListing.Sort(Enumerable.Reverse(second)));
    }
}

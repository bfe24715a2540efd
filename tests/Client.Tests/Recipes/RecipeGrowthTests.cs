using System.Runtime.InteropServices;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests that a recipe's call does not read all other contenders, and still decides correctly.</summary>
public sealed class RecipeGrowthTests : RecipeTest
{
    private const int Others = 100;

    // The names of all others would take more than 3,500 bytes in each listing.
    private const int MaxBytes = 2_500;

    private LateDialer? _link;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Lock_is_passed_through_a_long_queue_in_order(bool selects)
    {
        await using var client = await ConnectMeasuredAsync(selects);
        var other = await ConnectAsync();
        var ahead = Many(() => new DistributedLock(other, "/l").AcquireAsync());
        await HasChildrenAsync(other, "/l", Others);

        Assert.Null(await new DistributedLock(client, "/l").TryAcquireAsync(TimeSpan.Zero));
        Assert.Null(await new DistributedLock(client, "/l").TryAcquireAsync(TimeSpan.FromMilliseconds(1)));
        var waiting = new DistributedLock(client, "/l").AcquireAsync();
        await HasChildrenAsync(other, "/l", Others + 1);
        foreach (var turn in ahead)
        {
            await using var held = await SoonAsync(turn);
            Assert.False(waiting.IsCompleted);
        }

        await SoonAsync(waiting);
        AssertFewBytes(selects);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Last_permit_is_granted_and_the_next_one_waits(bool selects)
    {
        await using var client = await ConnectMeasuredAsync(selects);
        var others = new DistributedSemaphore(await ConnectAsync(), "/s", Others + 1);
        var held = await SoonAsync(Task.WhenAll(Many(() => others.AcquireAsync())));
        var semaphore = new DistributedSemaphore(client, "/s", Others + 1);

        await SoonAsync(semaphore.AcquireAsync());
        var waiting = semaphore.AcquireAsync();
        await HasChildrenAsync(held[0].Client, "/s/leases", Others + 2);
        await WaitsAsync(client);
        Assert.False(waiting.IsCompleted);
        await held[Others / 2].DisposeAsync();

        await SoonAsync(waiting);
        AssertFewBytes(selects, 2 * MaxBytes);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Reader_joins_readers_but_waits_for_a_writer_among_them(bool selects)
    {
        await using var client = await ConnectMeasuredAsync(selects);
        var other = await ConnectAsync();
        var (others, own) = (new DistributedReadWriteLock(other, "/l"), new DistributedReadWriteLock(client, "/l"));
        var held = await SoonAsync(Task.WhenAll(Many(() => others.AcquireReadAsync())));
        await (await SoonAsync(own.AcquireReadAsync())).DisposeAsync();

        var writer = others.AcquireWriteAsync();
        _ = Many(() => others.AcquireReadAsync());
        await HasChildrenAsync(other, "/l", (2 * Others) + 1);
        var reader = own.AcquireReadAsync();
        await HasChildrenAsync(other, "/l", (2 * Others) + 2);
        await Task.WhenAll(held.Select(each => each.DisposeAsync().AsTask()));
        await using (await SoonAsync(writer))
        {
            await client.SyncAsync();
            Assert.False(reader.IsCompleted);
        }

        await SoonAsync(reader);
        AssertFewBytes(selects);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Leader_is_found_among_many_candidates(bool selects)
    {
        await using var client = await ConnectMeasuredAsync(selects);
        var other = await ConnectAsync();
        await new LeaderElection(other, "/e").CampaignAsync("first"u8.ToArray());
        _ = Many(() => new LeaderElection(other, "/e").CampaignAsync("later"u8.ToArray()));
        await HasChildrenAsync(other, "/e", Others + 1);

        Assert.Equal("first", await new LeaderElection(client, "/e").GetLeaderNameAsync());
        AssertFewBytes(selects);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Consumer_beside_many_claims_gets_a_new_item_and_then_an_abandoned_one(bool selects)
    {
        await using var client = await ConnectMeasuredAsync(selects);
        var other = await ConnectAsync();
        var others = new DistributedQueue(other, "/q") { ParallelConsumers = true };
        var own = new DistributedQueue(client, "/q");
        var ends = Many(() => new TaskCompletionSource());
        await Task.WhenAll(Enumerable.Range(0, Others).Select(i => others.EnqueueAsync(new[] { (byte)i })));
        _ = Many(() => others.ProcessAsync((item, _) => ends[item.Span[0]].Task));
        await HasChildrenAsync(other, "/q/claims", Others);

        var added = own.DequeueAsync();
        await WaitsAsync(client);
        await others.EnqueueAsync(new[] { (byte)Others });
        Assert.Equal([Others], (await SoonAsync(added)).ToArray());
        var abandoned = own.DequeueAsync();
        await WaitsAsync(client);
        ends[7].SetException(new InvalidOperationException("the work fails"));

        Assert.Equal([7], (await SoonAsync(abandoned)).ToArray());
        AssertFewBytes(selects, 2 * MaxBytes);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Member_waits_for_its_round_but_not_for_the_next_one(bool selects)
    {
        await using var client = await ConnectMeasuredAsync(selects);
        var other = await ConnectAsync();
        var own = new DistributedDoubleBarrier(client, "/b", Others + 3);
        var entering = Many(() => new DistributedDoubleBarrier(other, "/b", Others + 3).EnterAsync(), Others + 2);
        await HasChildrenAsync(other, "/b/members", Others + 2);
        var round = (await other.GetChildrenAsync("/b/members")).Names.Order(StringComparer.Ordinal).ToArray();
        await SoonAsync(Task.WhenAll([own.EnterAsync(), .. entering]));
        await Task.WhenAll(round[2..].Select(name => other.DeleteAsync($"/b/members/{name}")));
        _ = Many(() => new DistributedDoubleBarrier(other, "/b", Others + 3).EnterAsync(), Others - 1);
        await HasChildrenAsync(other, "/b/members", Others + 2);
        _link!.Received = 0;

        var leaving = own.LeaveAsync();
        foreach (var name in (string[])[round[1], round[0]])
        {
            await client.SyncAsync();
            await WaitsAsync(client);
            Assert.Equal((false, true), (leaving.IsCompleted, await other.ExistsAsync("/b/ready") is not null));
            await other.DeleteAsync($"/b/members/{name}");
        }

        await SoonAsync(leaving);
        AssertFewBytes(selects, 2 * MaxBytes);
    }

    [Fact]
    public async Task Lock_at_a_deep_new_path_needs_about_one_request_for_each_level()
    {
        var (client, path) = (await ConnectAsync(), string.Concat(Enumerable.Repeat("/d", 200)));
        var before = Replica.Requests;

        await using var held = await SoonAsync(new DistributedLock(client, path).AcquireAsync());

        Assert.Equal(path, Chroot.Parent(held.Path));
        Assert.InRange(Replica.Requests - before, 200, 230);
        Assert.True((await client.GetNodeAsync(path[..100])).IsOnlyForLocks);
    }

    private static T[] Many<T>(Func<T> start, int count = Others) =>
        [.. Enumerable.Range(0, count).Select(_ => start())];

    private static Task HasChildrenAsync(GrainKeeperClient client, string path, int count) => Eventually.Is(
        async () => (await client.ExistsAsync(path))?.NumChildren == count, $"{count} children of {path}");

    /// <summary>Waits until the client's calls have no request left to send.</summary>
    private static Task WaitsAsync(GrainKeeperClient client) => Eventually.Is(
        () => client.Session.RunAsync(async () =>
        {
            // An answer reaches its call in several steps of the scheduler.
            for (var step = 0; step < 50 && client.Session.Outstanding == 0; step++)
            {
                await Task.Yield();
            }

            return client.Session.Outstanding == 0;
        }),
        "the wait");

    private void AssertFewBytes(bool selects, int limit = MaxBytes) =>
        Assert.True(_link!.Received <= limit == selects, $"the client has received {_link.Received} bytes");

    /// <param name="selects">If false, the server ignores selections, like one of 0.10.0.</param>
    private async Task<GrainKeeperClient> ConnectMeasuredAsync(bool selects)
    {
        Replica.OnFrames = selects ? null : batch =>
        {
            for (ReadOnlyMemory<byte> rest = batch; FrameWriter.TryRead(ref rest, out var frame);)
            {
                var reader = new JuteReader(frame.Span);
                if (RequestHeader.Read(ref reader).Type == OpCode.GetChildren2)
                {
                    PathWatchRequest.Read(ref reader);
                    MemoryMarshal.AsMemory(frame).Span[reader.Position..].Clear();
                }
            }

            return true;
        };
        var options = LoopbackReplica.Options() with { SessionTimeout = TimeSpan.FromMinutes(1) };
        var client = GrainKeeperClient.Start(options, _link = new LateDialer(Replica), new Random(1));
        await client.SyncAsync();
        return client;
    }
}

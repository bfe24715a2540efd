using System.Collections.Concurrent;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests.Recipes;

/// <summary>Tests queues with a backlog, and while their consumers stop.</summary>
public sealed class QueueTests : RecipeTest
{
    [Fact]
    [Trait("Tier", "Full")]
    public async Task Closing_client_first_puts_back_the_item_of_a_cancelled_dequeue()
    {
        var (other, link) = (await ConnectAsync(), new LateDialer(Replica));
        await new DistributedQueue(other, "/q").EnqueueAsync("tea"u8.ToArray());
        var client = GrainKeeperClient.Start(LoopbackReplica.Options(), link, new Random(1));
        var answer = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        using var stop = new CancellationTokenSource();
        Replica.OnFrames = batch =>
        {
            if (RequestsIn(batch).Contains(OpCode.Delete))
            {
                link.Delay = _ => answer.Task;
                stop.Cancel();
            }

            return true;
        };

        await Assert.ThrowsAnyAsync<OperationCanceledException>(
            () => new DistributedQueue(client, "/q").DequeueAsync(stop.Token));
        var closing = client.DisposeAsync().AsTask();
        await Eventually.Is(() => client.Session.Closing, "the close");
        answer.SetResult();
        await closing;

        Assert.Equal("tea", await other.GetTextAsync("/q/items/item-0000000000"));
    }

    [Fact]
    public async Task Consumer_does_not_list_the_backlog()
    {
        var queue = new DistributedQueue(await ConnectAsync(), "/q");
        await Task.WhenAll(Enumerable.Range(0, 100).Select(i => queue.EnqueueAsync(new[] { (byte)i })));
        var batches = new ConcurrentQueue<byte[]>();
        Replica.OnFrames = batch =>
        {
            batches.Enqueue(batch);
            return true;
        };

        for (byte i = 0; i < 5; i++)
        {
            Assert.Equal([i], (await queue.DequeueAsync()).ToArray());
        }

        byte[] listing = [(byte)OpCode.GetChildren2, 0, 0, 0, 8, .. "/q/items"u8];
        Assert.DoesNotContain(batches, batch => batch.AsSpan().IndexOf(listing) >= 0);
    }

    [Theory]
    [InlineData("item-2147483647", "item--2147483648")]
    [InlineData("item--000000002", "item--000000001")]
    [InlineData("qn-0000000001", "item-0000000002")]
    [InlineData("item-0000000001", "entry-0000000002")]
    public async Task Items_follow_their_numbers_whatever_the_order_of_their_names(string first, string second)
    {
        var client = await ConnectAsync();
        foreach (var path in (string[])["/q", "/q/items", $"/q/items/{first}", $"/q/items/{second}"])
        {
            await client.CreateAsync(path);
        }

        await new DistributedQueue(client, "/q").DequeueAsync();

        Assert.Equal([second], (await client.GetChildrenAsync("/q/items")).Names);
    }
}

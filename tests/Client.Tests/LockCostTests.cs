using System.Buffers.Binary;
using System.Collections.Concurrent;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests;

/// <summary>Tests the requests that locks omit or defer.</summary>
[Trait("Tier", "Full")]
public sealed class LockCostTests : IAsyncLifetime
{
    private readonly LoopbackReplica _replica = new();

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _replica.StopAsync();

    [Fact]
    public async Task Waiter_takes_over_without_another_listing()
    {
        await using var holder = await _replica.ConnectAsync();
        await using var waiter = await _replica.ConnectAsync();
        var held = await new DistributedLock(holder, "/l").AcquireAsync();
        await holder.SyncAsync();
        var requests = new ConcurrentQueue<OpCode>();
        _replica.OnProcessed = batch =>
        {
            for (ReadOnlyMemory<byte> rest = batch; FrameWriter.TryRead(ref rest, out var frame);)
            {
                requests.Enqueue((OpCode)BinaryPrimitives.ReadInt32BigEndian(frame.Span[sizeof(int)..]));
            }

            return true;
        };
        var waiting = new DistributedLock(waiter, "/l").AcquireAsync();
        await Eventually.Is(() => requests.Contains(OpCode.GetData), "the watch of the predecessor");

        await held.DisposeAsync();
        await using var next = await waiting;
        await waiter.SyncAsync();

        Assert.True(next.FencingToken > held.FencingToken);
        Assert.Single(requests, OpCode.GetChildren2);
    }

    [Fact]
    public async Task Holding_is_lost_before_any_answer_shows_the_deletion_of_its_node()
    {
        await using var client = await _replica.ConnectAsync();
        await using var other = await _replica.ConnectAsync();
        for (var i = 0; i < 200; i++)
        {
            await using var held = await new DistributedLock(client, "/l").AcquireAsync();
            await other.DeleteAsync(held.Path);

            Assert.Equal((null, true), (await client.ExistsAsync(held.Path), held.Lost.IsCancellationRequested));
        }
    }
}

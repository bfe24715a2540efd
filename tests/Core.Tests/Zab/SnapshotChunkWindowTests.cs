using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>Tests how much of a snapshot is in transit to a learner at a time, over connections of different speeds.</summary>
public sealed class SnapshotChunkWindowTests
{
    private const int MinWindow = 4;

    [Theory]
    [InlineData(30, 2)]
    [InlineData(100, 2)]
    [InlineData(100, 5)]
    [InlineData(300, 10)]
    public void Snapshot_transfer_to_a_distant_server_uses_nearly_the_full_bandwidth(int roundTrip, int perChunk)
    {
        const int chunks = 2_000;
        var (took, max) = Send(chunks, roundTrip, perChunk);
        var min = roundTrip + ((long)chunks * perChunk);
        Assert.InRange(took, min, min * 5 / 4);
        Assert.InRange(max, MinWindow + 1, 64);
    }

    [Theory]
    [InlineData(0, 1)]
    [InlineData(1, 3)]
    [InlineData(2, 30)]
    [InlineData(10, 200)]
    public void Window_stays_at_its_minimum_for_near_or_slow_servers(int roundTrip, int perChunk)
    {
        const int chunks = 500;
        var (took, max) = Send(chunks, roundTrip, perChunk);
        Assert.InRange(took, (long)chunks * perChunk, roundTrip + ((long)chunks * perChunk));
        Assert.InRange(max, MinWindow, MinWindow + 1);
    }

    /// <summary>Sends chunks over a connection that transfers one after the other.</summary>
    /// <returns>The time of the last receipt, and the maximum number of chunks in transit.</returns>
    private static (long Took, int MaxWindow) Send(int chunks, int roundTrip, int perChunk)
    {
        var window = new SnapshotChunkWindow(MinWindow);
        var receipts = new Queue<long>();
        var (now, free, max) = (0L, 0L, 0);
        while (window.Next < chunks || window.IsAwaited)
        {
            while (window.Next < chunks && window.HasCapacity)
            {
                free = Math.Max(now, free) + perChunk;
                receipts.Enqueue(free + roundTrip);
                Assert.Equal(window.Next, window.Send(now));
            }

            max = Math.Max(max, receipts.Count);
            now = receipts.Dequeue();
            window.Receive(now);
        }

        return (now, max);
    }
}

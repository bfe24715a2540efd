using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests reads that arrive together, for which the server prefetches nodes.</summary>
public class PipelinedReadTests
{
    [Theory]
    [InlineData(NodePrefetcher.MinBatchSize)]
    [InlineData((3 * NodePrefetcher.BatchSize) + 5)]
    public void Reads_that_arrive_together_get_the_same_replies_as_single_ones(int count)
    {
        var client = new TestClient(new TestEnsemble(3).Leader).Connect();
        var requests = CreateNodesAndReads(client, count);
        var single = SendOneByOne(client, requests);

        client.SendRaw(requests);

        Assert.Equal(count, single.Length);
        Assert.Equal(single, client.Received.Select(reply => reply.Frame));
    }

    [Theory]
    [InlineData(NodePrefetcher.MinBatchSize, true)]
    [InlineData((3 * NodePrefetcher.BatchSize) + 5, true)]
    [InlineData((3 * NodePrefetcher.BatchSize) + 5, false)]
    public void Reads_that_wait_for_a_write_get_the_same_replies_as_single_ones_after_it(int count, bool onLeader)
    {
        var ensemble = new TestEnsemble(3);
        var client = new TestClient(onLeader ? ensemble.Leader : ensemble.Follower).Connect();
        var requests = CreateNodesAndReads(client, count);
        client.Received.Clear();

        client.SendRaw([Frames.Request(99, OpCode.SetData, Frames.SetData("/n64", "written")), .. requests]);
        ensemble.Run();

        byte[][] replies = [.. client.Received.Select(reply => reply.Frame)];
        Assert.Equal("99:Ok", client.TakeReceived()[0]);
        Assert.Equal(count + 1, replies.Length);
        Assert.Equal(SendOneByOne(client, requests), replies[1..]);
    }

    /// <summary>Returns reads of existing, changed and missing nodes, and malformed ones.</summary>
    private static byte[][] CreateNodesAndReads(TestClient client, int count)
    {
        int[] sizes = [0, 1, 64, 65, 129, 2_000];
        foreach (var size in sizes)
        {
            client.Create($"/n{size}", new string('x', size));
        }

        client.Ask(OpCode.SetData, Frames.SetData("/n65", "changed"));
        client.Create("/deleted");
        client.Ask(OpCode.Delete, Frames.PathVersion("/deleted"));
        string[] paths = ["/deleted", "/", "", "relative", .. sizes.Select(size => $"/n{size}")];
        byte[][] bodies = [[], [0x7f, 0xff, 0xff, 0xff, 1], .. paths.Select(path => Frames.PathWatch(path))];
        return [.. Enumerable.Range(0, count).Select(i => Frames.Request(100 + i, i / bodies.Length % 2 == 0 ? OpCode.GetData : OpCode.Exists, bodies[i % bodies.Length]))];
    }

    private static byte[][] SendOneByOne(TestClient client, byte[][] requests)
    {
        client.Received.Clear();
        foreach (var request in requests)
        {
            client.SendRaw(request);
        }

        byte[][] replies = [.. client.Received.Select(reply => reply.Frame)];
        client.Received.Clear();
        return replies;
    }
}

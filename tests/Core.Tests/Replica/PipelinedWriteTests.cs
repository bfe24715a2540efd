using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tests.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests writes that arrive together, for which the servers prefetch nodes.</summary>
public class PipelinedWriteTests
{
    private static readonly byte[] HugePathLength = [0x7f, 0xff, 0xff, 0xff, 1];

    private static readonly (OpCode Type, byte[] Body)[] Writes =
    [
        (OpCode.Create, Frames.Create("/a", "first")),
        (OpCode.SetData, Frames.SetData("/a", new string('x', 2_000))),
        (OpCode.SetData, []),
        (OpCode.SetData, HugePathLength),
        (OpCode.SetData, [0xff, 0xff, 0xff, 0xff]),
        (OpCode.Multi, Frames.Multi()),
        (OpCode.Multi, Frames.Multi((OpCode.Check, HugePathLength))),
        (OpCode.Multi, Frames.Multi((OpCode.Check, Frames.PathVersion("/a")), (OpCode.Create, Frames.Create("/n", flags: 2)))),
        (OpCode.SetData, Frames.SetData(string.Empty, "empty path")),
        (OpCode.Delete, Frames.PathVersion("/a")),
        (OpCode.Delete, Frames.PathVersion("/a")),
    ];

    [Theory]
    [InlineData(NodePrefetcher.MinBatchSize, true)]
    [InlineData(NodePrefetcher.MinBatchSize, false)]
    [InlineData((3 * NodePrefetcher.BatchSize) + 5, true)]
    [InlineData((3 * NodePrefetcher.BatchSize) + 5, false)]
    public void Writes_that_arrive_together_have_the_same_results_as_single_ones(int count, bool atLeader)
    {
        byte[][] requests = [.. Enumerable.Range(0, count).Select(i => Frames.Request(100 + i, Writes[i % Writes.Length].Type, Writes[i % Writes.Length].Body))];

        var single = Run(requests.Chunk(1), atLeader);
        var together = Run([requests], atLeader);

        Assert.Equal(count, single.Replies.Length);
        Assert.Equal(single.Replies, together.Replies);
        Assert.Equal(single.Trees, together.Trees);
    }

    private static (byte[][] Replies, string[] Trees) Run(IEnumerable<byte[][]> batches, bool atLeader)
    {
        var ensemble = new TestEnsemble(3);
        var client = new TestClient(atLeader ? ensemble.Leader : ensemble.Follower).Connect();
        client.Received.Clear();
        foreach (var batch in batches)
        {
            client.SendRaw(batch);
            ensemble.Run();
        }

        return ([.. client.Received.Select(reply => reply.Frame)], [.. ensemble.Servers.Select(server => TreeText.Of(server.State.Tree))]);
    }
}

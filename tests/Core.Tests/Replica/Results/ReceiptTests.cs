using GrainKeeper.Core.Jute;

namespace GrainKeeper.Core.Tests.Replica.Results;

public sealed class ReceiptTests
{
    [Theory]
    [InlineData("/zookeeper/quota /zookeeper/quota", 1)]
    [InlineData("/zookeeper/quota", 2)]
    [InlineData("/zookeeper/quota /zookeeper/quota /zookeeper/quota", 2)]
    [InlineData("/zookeeper/quota /", 2)]
    [InlineData("/zookeeper/quota /zookeeper/quota", 2, true)]
    public void Only_a_receipt_discards_the_earlier_replies(string checkedPaths, int kept, bool writes = false)
    {
        var server = new TestEnsemble(1).Leader;
        var client = new TestClient(server, keptResults: 8).Connect();
        var multi = Frames.Multi([.. checkedPaths.Split(' ').Select(path =>
            writes ? (OpCode.SetData, Frames.SetData(path, "")) : (OpCode.Check, Frames.PathVersion(path)))]);
        client.Write(1, OpCode.Create, Frames.Create("/a"));

        Assert.Equal(ErrorCode.Ok, client.Write(2, OpCode.Multi, multi)!.Error);

        var cache = server.State.ReplyCache;
        Assert.Equal((kept, 0, null), (cache.CountOf(client.SessionId), cache.CountOf(0), cache.Find(0, 1)));
    }
}

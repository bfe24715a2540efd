using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests that the first page of very many children does not block a server's event loop.</summary>
[Trait("Tier", "Full")]
public sealed class LargeListingTests
{
    [Theory]
    [InlineData(OpCode.GetChildrenPage, "/d/many", "", "0 1 10")]
    [InlineData(OpCode.GetSubtreePage, "/d", "/d/many", "/d/many/0 /d/many/1 /d/many/10")]
    public void Page_waits_for_sorting_while_others_are_served(OpCode type, string path, string after, string names)
    {
        var ensemble = new TestEnsemble(1);
        var server = ensemble[1];
        var (client, other) = (new TestClient(server).Connect(), new TestClient(server).Connect());
        client.Create("/d");
        client.Create("/d/many");
        var creates = Enumerable.Range(0, SortedChildrenCache.MaxAtOnce + 1)
            .Select(n => (OpCode.Create, Frames.Create($"/d/many/{n}")));
        foreach (var some in creates.Chunk(2_500))
        {
            Assert.Equal(ErrorCode.Ok, client.Error(OpCode.Multi, Frames.Multi(some)));
        }

        // A page of the subtree ends before the unsorted children.
        Assert.Equal((true, "/d/many"), Read(client.Ask(OpCode.GetSubtreePage, Page("/d", string.Empty))));
        client.Received.Clear();
        var page = client.Send(type, Page(path, after));
        var delete = client.Send(OpCode.Delete, Frames.PathVersion("/d/many/0"));
        Assert.Equal(ErrorCode.Ok, other.Exists("/d/many/0").Error);
        Assert.Empty(client.Received);

        for (var step = 0; step < 60; step++)
        {
            server.Step(new ReplicaInput.Tick());
        }

        ensemble.Advance(100);
        Assert.Equal((true, names), Read(client.Received[0]));
        Assert.Equal([$"{page}:Ok", $"{delete}:Ok"], client.TakeReceived());
    }

    private static byte[] Page(string path, string after) => Frames.Bytes(writer =>
        new PageRequest(Encoding.UTF8.GetBytes(path), default, Encoding.UTF8.GetBytes(after), 3).Write(writer));

    private static (bool HasMore, string Names) Read(Reply reply)
    {
        var reader = new JuteReader(reply.Body[sizeof(long)..]);
        var hasMore = reader.ReadBool();
        var names = new string[reader.ReadInt()];
        for (var i = 0; i < names.Length; i++)
        {
            names[i] = Encoding.UTF8.GetString(reader.ReadBuffer());
        }

        return (hasMore, string.Join(' ', names));
    }
}

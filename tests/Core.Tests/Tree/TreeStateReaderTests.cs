using System.Buffers;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Tests the size of the slices of a snapshot.</summary>
public sealed class TreeStateReaderTests
{
    [Fact]
    public void Slices_of_small_nodes_with_large_distinct_ACLs_stay_near_their_target_size()
    {
        const int Target = 10_000;
        var tree = new DataTree();
        for (var i = 0; i < 100; i++)
        {
            var acl = new AclList([new AclEntry(Permissions.Read, "digest", $"{i}:{new string('x', 2_000)}")]);
            tree.ApplyNext(TestTransactions.Create(tree, $"/{i}", acl: acl));
        }

        var reader = tree.OpenState();
        for (var hasMore = true; hasMore;)
        {
            var slice = new ArrayBufferWriter<byte>();
            hasMore = reader.ReadNext(slice, Target);
            Assert.InRange(slice.WrittenCount, 1, Target + 2_100);
        }
    }
}

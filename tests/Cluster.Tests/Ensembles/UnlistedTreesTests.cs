using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.Ensembles;

/// <summary>Tests the files of trees that the root tree no longer lists.</summary>
public sealed class UnlistedTreesTests
{
    [Theory]
    [InlineData("con.x", true, "_con.x@1")]
    [InlineData("lpt1.a.b", true, "_lpt1.a.b@1")]
    [InlineData("con", true, "con@1")]
    [InlineData("config.x", true, "config.x@1")]
    [InlineData("con.x", false, "con.x@1")]
    public void Directory_is_escaped_only_if_it_would_be_a_device(string tree, bool reservesDevices, string name) =>
        Assert.Equal(name, TreeDirectories.OfCreated(string.Empty, tree, new(1), reservesDevices));

    [Fact]
    public void Only_deleted_trees_expire_and_the_space_of_kept_ones_is_reported()
    {
        using var data = new TemporaryDirectory();
        var trees = new UnlistedTrees(data.Path, isWitness: false, NullLogger.Instance);
        TreeFate[] fates = [TreeFate.Lost, TreeFate.Unlisted, .. Enumerable.Repeat(TreeFate.Deleted, 5)];
        foreach (var (index, fate) in fates.Index())
        {
            var tree = new ListedTree($"{fate}", new Zxid(index));
            var directory = Directory.CreateDirectory(TreeDirectories.Of(data.Path, tree.Name, tree.Created));
            using (var log = File.Create(Path.Combine(directory.FullName, "log.0000000100000001")))
            {
                log.SetLength(5 << 20);
            }

            trees.Add(tree, fate);
        }

        // A failed move is repeated.
        File.WriteAllText(data.Below(TreeDirectories.Deleted), "in the way");
        trees.Review(DateTimeOffset.UtcNow);
        File.Delete(data.Below(TreeDirectories.Deleted));
        trees.Review(DateTimeOffset.UtcNow);

        Assert.Equal(("Deleted Deleted Deleted Lost Unlisted", "the files of deleted trees take 20 MiB"), After(23));
        Assert.Equal(("Lost Unlisted", null), After(25));

        (string, string?) After(int hours)
        {
            var restarted = new UnlistedTrees(data.Path, isWitness: false, NullLogger.Instance);
            restarted.Review(DateTimeOffset.UtcNow.AddHours(hours));
            Assert.Equal(Assert.Single(trees.Lost), Assert.Single(restarted.Lost));
            var names = new DirectoryInfo(Path.Combine(data.Path, TreeDirectories.Deleted)).GetDirectories()
                .Select(d => d.Name.Split('@')[0]).Order(StringComparer.Ordinal);
            return (string.Join(' ', names), restarted.Problem?.Text);
        }
    }
}

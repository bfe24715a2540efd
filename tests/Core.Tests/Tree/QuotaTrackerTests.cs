using System.Text;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

public sealed class QuotaTrackerTests
{
    private const string Root = "/zookeeper/quota";
    private const string Limits = "/zookeeper_limits";
    private const string Stats = "/zookeeper_stats";
    private readonly DataTree _tree = new() { SmallestSubtree = 3 };

    [Fact]
    public void Usage_follows_each_change_and_cannot_be_overwritten()
    {
        _tree.Add("/a", "/a/b", "/ab");
        Array.ForEach(["/a", "/a/b", "/ab"], top => _tree.Add(Root + top, Root + top + Stats));
        AssertUsage(new(2, 2), new(1, 1));

        _tree.ApplyNext(TestTransactions.Create(_tree, "/a/b/c"));
        _tree.ApplyNext(TestTransactions.SetData("/a/b", new byte[5], 1));
        _tree.ApplyNext(TestTransactions.SetData($"{Root}/a{Stats}", [0], 1));
        AssertUsage(new(3, 6), new(2, 5));

        _tree.Delete("/a/b/c", "/a/b", "/a");
        AssertUsage(default, default);

        void AssertUsage(QuotaUsage outer, QuotaUsage inner) => Assert.All([_tree, _tree.Copy()], tree => Assert.Equal(
            [$"{outer}", $"{inner}", "count=1,bytes=1"],
            new[] { "/a", "/a/b", "/ab" }.Select(top => Encoding.UTF8.GetString(tree.Get(Root + top + Stats).Data))));
    }

    [Theory]
    [InlineData(Limits, Stats)]
    [InlineData(Stats, Limits)]
    public void Quota_ends_with_the_last_of_its_two_nodes(string first, string last)
    {
        _tree.Add($"{Root}/a", $"{Root}/a{first}", $"{Root}/a{last}");

        _tree.Delete($"{Root}/a{first}");
        Assert.Equal("/a"u8.ToArray(), Assert.Single(_tree.Quotas.ListTops()));
        Assert.Equal(new QuotaLimits(-1, -1, -1, -1), _tree.Quotas.LimitsOf("/a"u8));
        _tree.Add($"{Root}/a/b");
        _tree.Delete($"{Root}/a{last}", $"{Root}/a/b", $"{Root}/a");
        Assert.True(_tree.Quotas.IsEmpty);
    }

    [Theory]
    [InlineData(Root, false)]
    [InlineData(Root + "s", false)]
    [InlineData("/zookeeper/other/a", false)]
    [InlineData(Root + "/zookeeper", false)]
    [InlineData(Root + "/zookeeper/quota", false)]
    [InlineData(Root + "/zookeepers", true)]
    [InlineData(Root + "/beekeeper/a", true)]
    public void Only_subtrees_outside_of_the_system_nodes_have_quotas(string parent, bool isQuota)
    {
        _tree.Add([.. new[] { parent[..parent.LastIndexOf('/')], parent, parent + Limits }.Where(p => !_tree.Has(p))]);

        Assert.Equal(isQuota, !_tree.Quotas.IsEmpty);
    }

    [Theory]
    [InlineData("count=4,bytes=-1", 0.25)]
    [InlineData("count=4,bytes=20", 0.5)]
    [InlineData("countHardLimit=0", 1)]
    [InlineData("count=1=;byteHardLimit=5", 2)]
    [InlineData("count,bytes=x,other=1", 0)]
    public void Used_share_is_that_of_the_nearest_readable_limit(string limits, double share)
    {
        _tree.Add($"{Root}/a");
        _tree.ApplyNext(TestTransactions.Create(_tree, "/a", new byte[10]));
        Assert.Equal((0.0, 0), (_tree.Quotas.UsedShareOf("/a"u8, out var parsed), parsed));

        _tree.ApplyNext(TestTransactions.Create(_tree, $"{Root}/a{Limits}", TreeText.Utf8(limits)));

        Assert.Equal((share, limits.Length), (_tree.Quotas.UsedShareOf("/a"u8, out parsed), parsed));
    }

    [Fact]
    public void Hard_limits_are_written_only_if_one_is_set() =>
        Assert.Equal("count=1,bytes=2", new QuotaLimits(1, 2, -1, -1).ToString());
}

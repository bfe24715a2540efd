using System.Text;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>A listing in pages must return each readable node once.</summary>
public sealed class OrderedListingTests
{
    private readonly DataTree _tree = new();

    [Theory]
    [InlineData("", "", "a a/x a/x/x a/y a- b c")]
    [InlineData("", "a", "a/x a/x/x a/y a- b c")]
    [InlineData("", "a/x/x", "a/y a- b c")]
    [InlineData("", "a/x", "a/x/x a/y a- b c")]
    [InlineData("", "a/w/2", "a/x a/x/x a/y a- b c")]
    [InlineData("", "a/z", "a- b c")]
    [InlineData("", "b", "c")]
    [InlineData("", "b/a", "c")]
    [InlineData("a", "", "a a/x a/x/x a/y a-")]
    [InlineData("a", "a", "a/x a/x/x a/y a-")]
    [InlineData("c", "a", "c")]
    public void Walk_continues_after_any_path_and_enters_no_protected_node(string prefix, string after, string rest)
    {
        _tree.Add("/t", "/t/c", "/t/a", "/t/a-", "/t/a/y", "/t/a/x", "/t/a/x/x", "/t/b", "/t/b/secret");
        _tree.ApplyNext(TestTransactions.SetAcl("/t/b", AclList.ReadOnly, 1));

        Assert.Equal(rest.Split(' '), Walk(prefix, after));
    }

    [Fact]
    public void Names_with_a_long_common_start_are_sorted_by_their_ends()
    {
        _tree.Add("/t", "/t/long-name-2", "/t/long-name-1", "/t/long-name-3", "/t/z");

        Assert.Equal(["long-name-1", "long-name-2", "long-name-3", "z"], Walk());
    }

    [Fact]
    public void Children_that_change_between_the_steps_of_sorting_are_listed_correctly()
    {
        _tree.Add(["/t", .. Children(0, 2_100)]);
        var (cache, top) = (_tree.Store.SortedChildren, _tree.Store.Find("/t"u8));

        // The steps begin with the newest child, so 1099 is the next one.
        cache.Step(top);
        _tree.Delete("/t/1099", "/t/0005", "/t/2000");
        _tree.Add("/t/new");
        cache.Step(top);
        Assert.Equal(_tree.Get("/t").ChildNames(), Walk());

        _tree.Delete(Children(1_100, 900));
        _tree.Delete(Children(199, 900));
        _tree.Add("/t/0500");
        Assert.Equal(_tree.Get("/t").ChildNames(), Walk());
        Assert.Equal(1, cache.Count);
        _tree.Delete(Children(2_001, 99));
        Assert.Equal(0, cache.Count);

        static string[] Children(int first, int count) => [.. Enumerable.Range(first, count).Select(i => $"/t/{i:D4}")];
    }

    [Fact]
    public void Very_many_children_need_steps_until_all_are_sorted()
    {
        _tree.Add("/t");
        var (store, top) = (_tree.Store, _tree.Store.Find("/t"u8));
        for (var i = 0; i <= SortedChildrenCache.MaxAtOnce; i++)
        {
            Assert.False(store.SortedChildren.NeedsSteps(top));
            store.Link(top, store.Add([.. "/t/"u8, (byte)(i >> 8), (byte)i]));
        }

        var walk = new SubtreeWalk(store, _ => true);
        walk.Begin(0, "t"u8, []);
        Assert.Equal(top, walk.Next([]));
        for (var step = 0; step < 51; step++)
        {
            Assert.True(walk.NeedsSteps);
            store.SortedChildren.Step(top);
        }

        Assert.Equal((false, top + 1), (walk.NeedsSteps, walk.Next([])));
    }

    [Fact]
    public void Name_precedes_the_longer_ones_that_begin_with_it()
    {
        _tree.Add("/t", "/t/ab", "/t/a", "/t/zz");

        Assert.Equal(["a", "ab", "zz"], Walk());
    }

    private List<string> Walk(string prefix = "", string after = "")
    {
        var (walk, paths) = (new SubtreeWalk(_tree.Store, AclList.Open.Equals), new List<string>());
        walk.Begin(0, [], []);
        walk.Next([]);

        // The walk is reused after an unfinished listing.
        walk.Begin(_tree.Store.Find("/t"u8), TreeText.Utf8(prefix), TreeText.Utf8(after));
        while (!walk.NeedsSteps && walk.Next(TreeText.Utf8(prefix)) is >= 0 and var node)
        {
            paths.Add(Encoding.UTF8.GetString(_tree.Store.PathOf(node)[3..]));
        }

        return paths;
    }
}

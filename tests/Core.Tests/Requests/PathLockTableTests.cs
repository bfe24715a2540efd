using GrainKeeper.Core.Requests.Locks;
using GrainKeeper.Core.Tests.Tree;

namespace GrainKeeper.Core.Tests.Requests;

public class PathLockTableTests
{
    private const LockMode Removal = LockMode.NodeExclusive | LockMode.ChildrenExclusive | LockMode.WithDescendants;

    [Fact]
    public void Removal_of_a_subtree_conflicts_with_locks_of_others_below_it()
    {
        var table = new PathLockTable<int>(seed: 1);
        table.Lock(7, [Request("/a/b/c", LockMode.NodeShared)]);

        foreach (var top in new[] { "/a", "/a/b", "/a/b/c" })
        {
            Assert.True(table.TryFindConflict([Request("/x", Removal), Request(top, Removal, part: 3)], null, out var conflict));
            Assert.Equal((7, 3, "/a/b/c"), (conflict.Holder, conflict.Part, System.Text.Encoding.UTF8.GetString(conflict.Path.Span)));
        }

        Assert.False(table.TryFindConflict([Request("/a", Removal)], self: 7, out _));
        Assert.False(table.TryFindConflict([Request("/a/b/c/d", Removal), Request("/a/b/cc", Removal), Request("/a/bb", Removal), Request("/a", LockMode.NodeExclusive)], null, out _));
    }

    /// <summary>One request can remove 35,000 subtrees. To compare each with each locked path would take seconds.</summary>
    [Fact]
    [Trait("Tier", "Full")]
    public void Thousands_of_removals_are_compared_with_thousands_of_locks_with_little_work()
    {
        var table = new PathLockTable<int>(seed: 1);
        table.Lock(7, [.. Enumerable.Range(0, 20_000).Select(i => Request($"/locked/{i}", LockMode.NodeExclusive))]);
        List<LockRequest> removals = [.. Enumerable.Range(0, 30_000).Select(i => Request($"/r/{i}", Removal))];

        Assert.InRange(ProcessorWork.Of(() => Assert.False(table.TryFindConflict(removals, null, out _))), 0, 800);
    }

    private static LockRequest Request(string path, LockMode mode, int part = 0) => new(TreeText.Utf8(path), mode, part);
}

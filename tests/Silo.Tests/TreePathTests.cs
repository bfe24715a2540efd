using GrainKeeper.Silo.Commands;

namespace GrainKeeper.Silo.Tests;

public sealed class TreePathTests
{
    [Fact]
    public void Name_of_a_tree_selects_its_directory_unless_it_is_ambiguous()
    {
        using var trees = new TemporaryDirectory();
        var orders = Directory.CreateDirectory(trees.Below("orders@100000003")).FullName;
        Directory.CreateDirectory(trees.Below("orders2@100000004"));
        Assert.Equal(orders, TreePath.Resolve(trees.Below("orders") + "/"));

        Directory.CreateDirectory(trees.Below("orders@200000001"));
        Assert.Equal(trees.Below("orders"), TreePath.Resolve(trees.Below("orders")));
    }
}

using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>How the tree recognizes the nodes of locks and transactions by their names.</summary>
public sealed class LockNodeTests
{
    private const string Hash = "0123456789abcdef0123456789abcdef";

    [Theory]
    [InlineData("_c_1-0000000007", 7, true)]
    [InlineData("_tx_1-0000000007", 7, true)]
    [InlineData("lock-2147483647", int.MaxValue, true)]
    [InlineData("lock--2147483648", int.MinValue, true)]
    [InlineData("lock--000000007", -7, true)]
    [InlineData("a__lock__-1000000000", -1_000_000_000, true)]
    [InlineData("a__READ__-000000007", -7, true)]
    [InlineData("a__WRIT__0000000007", 7, true)]
    [InlineData("a--0000000007", 7, false)]
    [InlineData("block-0000000007", 7, false)]
    [InlineData("0000000007", 7, false)]
    [InlineData("lock-7", null, false)]
    [InlineData("lock-000000007", null, false)]
    public void Entry_has_a_number_and_is_ephemeral_or_named_by_a_recipe(string name, int? number, bool isOfRecipe)
    {
        Assert.Equal(number, LockQueue.IsEntry(TreeText.Utf8(name), isEphemeral: true, out var found) ? found : null);
        Assert.Equal(isOfRecipe, LockQueue.IsEntry(TreeText.Utf8(name), isEphemeral: false, out _));
    }

    [Theory]
    [InlineData($"/_tx_{Hash}-a0000000001", 1, 0)]
    [InlineData($"/grainkeeper/_tx_{Hash}-0000000001", 0, 0)]
    [InlineData($"/_ty_{Hash}-a0000000001", 0, 0)]
    [InlineData($"/_tx_{Hash}0a0000000001", 0, 0)]
    [InlineData("/_tx_0123456789abcdef0123456789abcdeX-a0000000001", 0, 0)]
    [InlineData("/grainkeeper/transactions", 0, 1)]
    public void Barriers_and_parents_of_records_are_indexed_while_they_exist(string path, int barriers, int parents)
    {
        var tree = new DataTree();

        tree.Add("/grainkeeper", path);
        Assert.Equal([(barriers, parents), (barriers, parents)], [Indexed(tree), Indexed(tree.Copy())]);
        tree.Delete(path);
        Assert.Equal((0, 0), Indexed(tree));

        static (int, int) Indexed(DataTree tree) => (tree.Store.Barriers.Count, tree.Store.RecordParents.Count);
    }
}

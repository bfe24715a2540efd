using System.Text;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Core.Tests.AtomicCommit;

public sealed class NameCacheTests
{
    [Fact]
    public void Each_name_is_returned_although_many_share_a_slot()
    {
        string[] names = [.. Enumerable.Range(0, 4_000).Select(i => $"account.{i % 2_000}")];
        Assert.Equal(names, names.Select(name => NameCache.Find(Encoding.UTF8.GetBytes(name))));
    }

    [Theory]
    [InlineData("")]
    [InlineData("a b")]
    [InlineData("a?")]
    [InlineData("ä")]
    public void Text_that_is_no_name_is_left_to_the_caller(string text) =>
        Assert.Null(NameCache.Find(Encoding.UTF8.GetBytes(text)));
}

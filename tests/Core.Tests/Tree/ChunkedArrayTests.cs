using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Tests.Tree;

public sealed class ChunkedArrayTests
{
    /// <summary>Enough elements for arrays with the maximum number of chunks.</summary>
    private const int Count = 1_200_000;

    [Theory]
    [InlineData(1)]
    [InlineData(70_001)]
    public void Growth_preserves_all_elements_and_adds_empty_ones(int step)
    {
        var array = new ChunkedArray<NodeExtension>();
        var notEmpty = 0;
        for (var i = 0; i < Count; i++)
        {
            if (i % step == 0)
            {
                array.EnsureCapacity(i + step);
            }

            notEmpty += array[i].Version == 0 ? 0 : 1;
            array[i].Version = i + 1;
        }

        Assert.Equal(0, notEmpty);
        Assert.Equal(Count, Enumerable.Range(0, Count).Count(i => array[i].Version == i + 1));
    }

    [Fact]
    public void A_large_array_reserves_at_most_a_32nd_more_than_needed()
    {
        var array = new ChunkedArray<NodeExtension>();
        for (var count = 70_000; count < Count; count = array.Capacity + 1)
        {
            array.EnsureCapacity(count);
            Assert.InRange(array.Capacity, count, count + (count / 32));
        }
    }

    [Theory]
    [InlineData(0)]
    [InlineData(100)]
    [InlineData(300_000)]
    public void An_index_beyond_the_capacity_is_rejected(int count)
    {
        var array = new ChunkedArray<NodeExtension>();
        array.EnsureCapacity(count);
        var error = Record.Exception(() => array[array.Capacity].Version);
        Assert.True(error is IndexOutOfRangeException or NullReferenceException, $"unexpected result: {error}");
    }
}

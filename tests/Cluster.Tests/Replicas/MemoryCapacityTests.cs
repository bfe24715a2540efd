using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Cluster.Tests.Replicas;

/// <summary>Tests how much more data fits into a server's memory.</summary>
public sealed class MemoryCapacityTests
{
    private const long Megabyte = 1 << 20;

    /// <summary>A seventh of the limit is reserved for everything except data.</summary>
    private const long Limit = 7_000 * Megabyte;

    private readonly MemoryCapacity _memory;
    private HeapUsage _reading = new(Limit, 100 * Megabyte, 1, null);
    private readonly List<int> _collected = [];

    public MemoryCapacityTests() => _memory = new MemoryCapacity(() => _reading, _collected.Add);

    [Fact]
    public void Tree_growth_since_the_last_garbage_collection_reduces_the_capacity()
    {
        Assert.Equal((5_900, 6_400), ReadCapacity(0));
        _memory.AddTreeBytes(1_000 * Megabyte);
        Assert.Equal((4_900, 5_400), ReadCapacity(1_000));
        _memory.AddTreeBytes(-500 * Megabyte);
        Assert.Equal((5_400, 5_900), ReadCapacity(2_000));

        // The measurement is below the estimate. Growth since the last check may have happened before or after the collection, so it is counted again.
        _reading = _reading with { Live = 400 * Megabyte, Collection = 2 };
        _memory.AddTreeBytes(10 * Megabyte);
        Assert.Equal((5_590, 6_090), ReadCapacity(3_000));
        Assert.Equal((5_590, 6_090), ReadCapacity(4_000));
        Assert.Empty(_collected);
    }

    [Fact]
    public void At_most_100_MB_of_tree_growth_is_counted_twice_after_a_collection()
    {
        Assert.Equal((5_900, 6_400), ReadCapacity(0));
        for (var now = 1; now <= 10; now++)
        {
            _memory.AddTreeBytes(100 * Megabyte);
            Assert.Equal((5_900 - (100 * now), 6_400 - (100 * now)), ReadCapacity(now));
        }

        _memory.AddTreeBytes(100 * Megabyte);
        _reading = _reading with { Live = 1_200 * Megabyte, Collection = 2 };
        Assert.Equal((4_700, 5_200), ReadCapacity(11));
    }

    [Fact]
    public void Memory_shortage_triggers_garbage_collections_at_increasing_intervals()
    {
        _reading = _reading with { Live = 6_500 * Megabyte };
        var at = Enumerable.Range(0, 200).Where(second =>
        {
            var before = _collected.Count;
            Assert.Equal(-500, ReadCapacity(second * 1_000).Lasting);
            return _collected.Count > before;
        });
        Assert.Equal([0, 1, 3, 7, 15, 31, 63, 123, 183], at);

        // Most of the memory was used by requests in progress.
        _reading = _reading with { Live = 100 * Megabyte, Collection = 2 };
        Assert.Equal((5_900, 6_400), ReadCapacity(1_000_000));
        Assert.Equal(Enumerable.Repeat(2, 9), _collected);
    }

    [Fact]
    public void Ephemeral_data_is_rejected_only_after_a_second_collection_freed_no_memory()
    {
        Assert.Equal((5_900, 6_400), ReadCapacity(0));
        _reading = _reading with { Live = 6_600 * Megabyte, Collection = 2 };

        // Until the second collection, ephemeral data may use a sixteenth of the reserve. This allowance is granted only once.
        Assert.Equal((-600, 62), ReadCapacity(1_000));
        _memory.AddTreeBytes(40 * Megabyte);
        Assert.Equal((-640, 22), ReadCapacity(2_000));
        _reading = _reading with { Live = 6_640 * Megabyte, Collection = 3 };
        Assert.Equal((-640, 22), ReadCapacity(3_000));
        _reading = _reading with { Collection = 4 };
        Assert.Equal((-640, -140), ReadCapacity(4_000));
        Assert.Equal([2, 2, 2], _collected);
    }

    [Fact]
    public void Ephemeral_data_gets_no_reserve_when_tree_growth_alone_used_the_memory()
    {
        Assert.Equal((5_900, 6_400), ReadCapacity(0));
        _memory.AddTreeBytes(6_500 * Megabyte);
        Assert.Equal((-600, -100), ReadCapacity(1_000));
    }

    [Fact]
    public void Data_deleted_during_a_collection_is_freed_by_the_next_collection()
    {
        Assert.Equal((5_900, 6_400), ReadCapacity(0));
        _memory.AddTreeBytes(6_000 * Megabyte);
        Assert.Equal((-100, 400), ReadCapacity(1_000));
        _memory.AddTreeBytes(-6_000 * Megabyte);
        _reading = _reading with { Live = 6_100 * Megabyte, Collection = 2 };
        Assert.Equal((-100, 400), ReadCapacity(2_000));
        Assert.Equal([2, 2], _collected);
        _reading = _reading with { Live = 100 * Megabyte, Collection = 3 };
        Assert.Equal((5_900, 6_400), ReadCapacity(3_000));
        Assert.Equal([2, 2], _collected);
    }

    [Fact]
    public void Loading_a_large_tree_triggers_one_collection_and_is_not_counted_twice()
    {
        Assert.Equal((5_900, 6_400), ReadCapacity(0));
        _memory.AddLoadedTree(3_000 * Megabyte);
        Assert.Equal((5_900, 6_400), ReadCapacity(1_000));
        Assert.Equal([2], _collected);
        _reading = _reading with { Live = 3_100 * Megabyte, Collection = 2 };
        Assert.Equal((2_900, 3_400), ReadCapacity(2_000));
        _memory.AddLoadedTree(Megabyte);
        Assert.Equal((2_900, 3_400), ReadCapacity(30_000));
        Assert.Equal([2], _collected);
    }

    [Fact]
    public void Loading_a_small_tree_triggers_no_collection()
    {
        _memory.AddLoadedTree(Megabyte);
        Assert.Equal((5_900, 6_400), ReadCapacity(0));
        Assert.Empty(_collected);
    }

    [Fact]
    public void Capacity_is_bounded_by_the_free_memory_of_the_machine()
    {
        _reading = _reading with { Live = 800 * Megabyte, Free = 300 * Megabyte };
        Assert.Equal((200, 250), ReadCapacity(0));
        _reading = _reading with { Free = 50 * Megabyte };
        Assert.Equal((-50, 0), ReadCapacity(1_000));

        // While memory is short, small collections run every two seconds, because they update the measured free memory of the machine.
        Assert.Equal([0], _collected);
        Assert.Equal((-50, 0), ReadCapacity(2_000));
        Assert.Equal([0, 0], _collected);
        _reading = _reading with { Free = 5_000 * Megabyte };
        Assert.Equal((4_900, 4_950), ReadCapacity(3_000));
        Assert.Equal((4_900, 4_950), ReadCapacity(9_000));
        Assert.Equal([0, 0], _collected);
    }

    [Fact]
    public void Memory_reserve_is_limited_to_a_third_of_the_heap_and_2_GB()
    {
        _reading = new HeapUsage(210 * Megabyte, 0, 1, null);
        Assert.Equal((146, 178), ReadCapacity(0));
        _reading = new HeapUsage(90 * Megabyte, 0, 2, null);
        Assert.Equal((60, 75), ReadCapacity(1_000));
        _reading = new HeapUsage(100_000 * Megabyte, 0, 3, null);
        Assert.Equal((97_952, 98_976), ReadCapacity(2_000));
    }

    [Theory]
    [InlineData(200, 195, 110, true)]
    [InlineData(200, 195, 180, false)]
    [InlineData(200, 140, 60, false)]
    public void Small_heap_needs_trimming_when_unused_committed_memory_nears_the_limit(long limit, long committed, long used, bool isStretched) =>
        Assert.Equal(isStretched, SmallHeapTrimmer.ShouldTrim(limit * Megabyte, committed * Megabyte, used * Megabyte));

    private (long Lasting, long Passing) ReadCapacity(long now) => _memory.GetAvailable(now) is var (lasting, passing) ? (lasting / Megabyte, passing / Megabyte) : default;
}

using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Tests.Tree;

/// <summary>Tests the retry of allocations that fail because the heap is full.</summary>
public sealed class RetryingAllocatorTests
{
    [Fact]
    public void Failed_allocation_is_retried_after_a_garbage_collection()
    {
        var tries = 0;
        var collections = GC.CollectionCount(2);
        Assert.Equal("made", RetryingAllocator.Allocate(() => ++tries == 1 ? throw new InsufficientMemoryException() : "made"));
        Assert.Equal(2, tries);
        Assert.True(GC.CollectionCount(2) > collections);
    }

    [Fact]
    public void Allocation_that_fails_twice_throws_InsufficientMemoryException()
    {
        var tries = 0;
        Assert.Throws<InsufficientMemoryException>(() => RetryingAllocator.Allocate(() => ++tries < 3 ? throw new InsufficientMemoryException() : "made"));
        Assert.Equal(2, tries);
        Assert.Equal(5, RetryingAllocator.AllocateBytes(5).Length);
    }
}

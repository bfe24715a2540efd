using GrainKeeper.Common.AtomicCommit.Grains;

namespace GrainKeeper.Core.Tests.AtomicCommit;

public sealed class EnlistedReaderTests
{
    private static readonly Guid Reader = Guid.AllBitsSet;
    private readonly EnlistedState _state = new();

    [Theory]
    [InlineData(false, false, null)]
    [InlineData(false, true, "r")]
    [InlineData(true, false, "r")]
    [InlineData(true, true, "r")]
    public void Prepared_reader_precedes_conflicting_accesses_in_each_activation(bool first, bool second, string? found)
    {
        _state.Lock(Reader, "r@1", 0).IsExclusive = first;
        Assert.Null(_state.FindPredecessor(second));

        Assert.True(_state.PrepareRead(Reader, "r@1", 0));
        var next = new EnlistedState();
        next.Loaded([], 0, _state.UnappliedAfter(null));
        _state.Loaded([], 0);

        Assert.Equal((found, found), (_state.FindPredecessor(second), next.FindPredecessor(second)));
        _state.Unapplied.Remove(Reader);
        next.Unapplied.Remove("r");
        Assert.Equal((null, null), (_state.FindPredecessor(second), next.FindPredecessor(second)));
    }

    [Fact]
    public void Reader_is_stored_only_by_a_write_that_began_after_its_request()
    {
        var earlier = _state.UnappliedAfter(null);
        _state.PrepareRead(Reader, "r@1", 0);
        var later = _state.UnappliedAfter(null);

        _state.Unapplied.Stored(earlier);
        Assert.False(_state.Unapplied.IsStored(Reader));
        _state.Unapplied.Stored(later);
        Assert.True(_state.Unapplied.IsStored(Reader));
    }

    [Fact]
    public void Write_that_contains_a_released_reader_does_not_restore_it()
    {
        _state.PrepareRead(Reader, "r@1", 0);
        var written = _state.UnappliedAfter(null);
        _state.Unapplied.Remove(Reader);

        _state.Unapplied.Stored(written);

        Assert.Equal((false, null), (_state.Unapplied.IsStored(Reader), _state.FindPredecessor(isExclusive: true)));
    }

    [Fact]
    public void Repeated_request_and_release_of_another_transaction_keep_the_reader()
    {
        _state.Lock(Reader, "r@1", 0).IsExclusive = true;
        _state.PrepareRead(Reader, "r@1", 0);

        Assert.False(_state.PrepareRead(Reader, "r@1", 0));
        _state.Unapplied.Remove(Guid.Empty);

        Assert.Equal([new("r", IsShared: false)], _state.Unapplied.All);
        Assert.True(_state.IsIdle);
    }

    [Fact]
    public void Record_of_a_silent_reader_is_read_once_in_each_interval()
    {
        const long Interval = EnlistedState.InquiryInterval;
        _state.PrepareRead(Reader, "r@1", 0);

        long[] times = [Interval - 1, Interval, (2 * Interval) - 1, 2 * Interval];

        Assert.Equal([[], ["r"], [], ["r"]], times.Select(_state.Unapplied.TakeDue));
    }

    [Theory]
    [InlineData(UnappliedTransactions.Limit - 1, false)]
    [InlineData(UnappliedTransactions.Limit, true)]
    public void State_is_full_at_the_limit_of_readers(int readers, bool isFull)
    {
        _state.Loaded([], 0, [.. Enumerable.Range(0, readers).Select(i => new UnappliedTransaction($"{i}", true))]);

        Assert.Equal(isFull, _state.Unapplied.IsFull);
    }
}

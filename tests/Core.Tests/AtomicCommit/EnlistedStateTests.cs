using GrainKeeper.Common.AtomicCommit.Grains;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Core.Tests.AtomicCommit;

public sealed class EnlistedStateTests
{
    private static readonly PendingVersion Own = new(5, new DateTime(50, DateTimeKind.Utc), Guid.AllBitsSet, "record");
    private readonly EnlistedState _state = new();

    [Theory]
    [InlineData(4, 40, null)]
    [InlineData(6, 60, 5L)]
    public void Only_the_first_stored_version_votes_Yes(long sequence, long time, long? vote)
    {
        var branch = _state.Prepare(Own.Id, "record", Own.Time, 0)!;
        Assert.Null(_state.Vote(branch));

        _state.Stored([Own, new(sequence, new DateTime(time, DateTimeKind.Utc), Guid.Empty, null)], null, null, 0);

        Assert.Equal(vote, _state.Vote(branch));
    }

    [Theory]
    [InlineData(6, null, null, true)]
    [InlineData(5, null, null, false)]
    [InlineData(6, 6L, null, false)]
    [InlineData(6, null, 4L, false)]
    public void No_version_is_stored_behind_a_cancelled_one(long sequence, long? commit, long? abort, bool isRefused)
    {
        List<PendingVersion> plain = [new(sequence, DateTime.MaxValue, Guid.Empty, null)];
        _state.Loaded([Own], 0);
        Assert.False(_state.KeepsCancelledVersion(plain, commit, abort));
        Assert.Null(_state.FindOmittedAbort(plain, commit, abort));

        _state.Release(Own.Id);

        Assert.Equal(isRefused, _state.KeepsCancelledVersion(plain, commit, abort));
        Assert.Equal(isRefused ? 4 : null, _state.FindOmittedAbort(plain, commit, abort));
    }

    [Theory]
    [InlineData(4, true, null)]
    [InlineData(6, true, 4L)]
    [InlineData(6, false, null)]
    [InlineData(7, false, 4L)]
    [InlineData(8, false, 4L)]
    public void Omitted_abort_is_written_only_if_no_other_version_can_commit(long sequence, bool isLoaded, long? last)
    {
        var other = new PendingVersion(sequence, Own.Time, Guid.Empty, null);
        _state.Loaded(isLoaded ? [Own, other] : [Own], 0);
        _state.Stored(isLoaded ? [] : [other], null, null, 0);

        _state.Release(Own.Id);

        Assert.Equal(last, _state.FindOmittedAbort([other with { Sequence = 7 }], null, null));
    }

    [Fact]
    public void Branch_is_still_cancelled_after_a_write_has_removed_its_version()
    {
        _state.Loaded([Own], 0);

        _state.Stored([], null, abortAfter: 0, 0);

        Assert.Same(Assert.Single(_state.TakeDue(0)), _state.Release(Own.Id));
    }

    [Fact]
    public void Commit_is_not_cancelled_when_its_record_disappears_during_the_write()
    {
        _state.Loaded([Own], 0);
        var branch = _state.Commit(Own.Id)!;

        Assert.Equal((Decision.Commit, null), (branch.Follow(RecordedOutcome.Abort), _state.Release(Own.Id)));

        _state.Stored([], Own.Sequence, null, 0);
        Assert.Equal((GrainBranchStage.Committed, true), (branch.Stage, _state.IsIdle));
    }

    [Fact]
    public void Lock_in_doubt_is_released_without_a_cancellation()
    {
        var branch = _state.Lock(Own.Id, "record", 0);
        Assert.Empty(_state.TakeDue(EnlistedState.InquiryInterval - 1));
        Assert.Equal([branch], _state.TakeDue(EnlistedState.InquiryInterval));

        Assert.Null(branch.Follow(RecordedOutcome.Open));
        Assert.Equal(Decision.Abort, branch.Follow(RecordedOutcome.InDoubt));
        Assert.Equal((null, true), (_state.Release(Own.Id), _state.IsIdle));
    }

    [Fact]
    public void Loaded_version_stays_prepared_in_doubt_and_after_a_repeated_request()
    {
        _state.Loaded([Own], 0);
        var branch = Assert.Single(_state.TakeDue(0));

        Assert.Null(_state.Prepare(Own.Id, "record", Own.Time, 0));
        Assert.Equal((null, GrainBranchStage.Prepared), (branch.Follow(RecordedOutcome.InDoubt), branch.Stage));
    }

    [Fact]
    public void Cancelled_version_does_not_refuse_a_write_that_prepares_nothing()
    {
        _state.Loaded([Own], 0);
        _state.Release(Own.Id);

        Assert.False(_state.KeepsCancelledVersion([], null, null));
    }

    [Fact]
    public void Cancelled_version_refuses_no_write_after_another_has_taken_its_number()
    {
        var plain = new PendingVersion(Own.Sequence, DateTime.MaxValue, Guid.Empty, null);
        _state.Loaded([Own], 0);
        _state.Release(Own.Id);

        _state.Stored([plain], null, null, 0);

        Assert.False(_state.KeepsCancelledVersion([plain with { Sequence = Own.Sequence + 1 }], null, null));
    }
}

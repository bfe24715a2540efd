using GrainKeeper.Common.AtomicCommit.Programs;
using static GrainKeeper.Common.AtomicCommit.Programs.SettlementAnswer;
using static GrainKeeper.Common.AtomicCommit.Programs.SettlementStep;
using static GrainKeeper.Core.Tests.AtomicCommit.Programs.LastRecords;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>Tests the probe, and what it writes to the records.</summary>
public sealed class LastSettlementTests
{
    private LastSettlement _core = new(hasCommitted: false);

    [Theory]
    [InlineData(true, "t commit 2, t.1 commit 1")]
    [InlineData(false, "t abort 2, t.1 abort 1")]
    public void Marker_that_exists_needs_no_insert_and_decides_each_record(bool commits, string writes)
    {
        Assert.Equal(ReadingMarker, _core.State);
        Expect(new MarkerRead(commits), ReadingRecords);
        Expect(new RecordsRead([Stored("t", "last", version: 2), Stored("t.1", "last")], default), Writing);

        Assert.Equal((writes, false), (Describe(_core.Writes), _core.IsContradicted));
        Expect(new Written(true), Done);
    }

    [Theory]
    [InlineData(true, "t commit 1")]
    [InlineData(false, "t abort 1")]
    public void Only_the_read_after_the_insert_shows_the_outcome(bool commits, string writes)
    {
        Expect(new MarkerRead(null), InsertingAbort);
        Expect(new InsertEnded(), ReadingMarker);
        Expect(new MarkerRead(commits), ReadingRecords);
        Expect(new RecordsRead([Stored("t", "last")], default), Writing);

        Assert.Equal(writes, Describe(_core.Writes));
    }

    [Fact]
    public void Marker_that_is_missing_after_the_insert_proves_nothing()
    {
        Expect(new MarkerRead(null), InsertingAbort);
        Expect(new InsertEnded(), ReadingMarker);
        Expect(new MarkerRead(null), Blocked);

        Assert.Empty(_core.Writes);
    }

    [Theory]
    [InlineData("commit")]
    [InlineData("abort")]
    [InlineData("unknown")]
    [InlineData("of a later version")]
    [InlineData(null)]
    public void Record_that_no_longer_says_last_stays_as_it_is(string? decision)
    {
        Expect(new MarkerRead(false), ReadingRecords);
        Expect(new RecordsRead([Stored("t", decision), new("t.1", [1], 1, 3)], default), Done);

        Assert.Equal((0, false), (_core.Writes.Count, _core.IsContradicted));
    }

    [Theory]
    [InlineData(true, "t commit 1, t.1 commit 1")]
    [InlineData(false, "t unknown 1, t.1 abort 1")]
    public void After_a_loss_only_the_marker_of_a_commit_is_a_proof(bool commits, string writes)
    {
        Expect(new MarkerRead(commits), ReadingRecords);
        VersionedRecord[] found = [Stored("t", "last", epoch: 3), Stored("t.1", "last", epoch: 4)];
        Expect(new RecordsRead(found, LossBefore(4)), Writing);

        Assert.Equal(writes, Describe(_core.Writes));
    }

    [Fact]
    public void Record_that_has_changed_since_its_read_needs_another_attempt()
    {
        Expect(new MarkerRead(true), ReadingRecords);
        Expect(new RecordsRead([Stored("t", "last")], default), Writing);

        Expect(new Written(false), Blocked);
    }

    [Theory]
    [InlineData("abort", true)]
    [InlineData("unknown", false)]
    public void Program_that_has_committed_needs_no_probe_and_notices_an_abort(string decision, bool isContradicted)
    {
        _core = new(hasCommitted: true);

        Expect(new RecordsRead([Stored("t", decision), Stored("t.1", "last")], default), Writing);

        Assert.Equal(("t.1 commit 1", isContradicted), (Describe(_core.Writes), _core.IsContradicted));
    }

    [Fact]
    public void Answer_to_another_request_is_refused() =>
        Assert.Throws<ArgumentException>(() => _core.Step(new RecordsRead([], default)));

    private void Expect(SettlementAnswer answer, SettlementStep state)
    {
        _core.Step(answer);
        Assert.Equal(state, _core.State);
    }
}

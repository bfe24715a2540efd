using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Standby;
using static GrainKeeper.Core.Tests.AtomicCommit.Programs.LastRecords;

namespace GrainKeeper.Core.Tests.AtomicCommit.Programs;

/// <summary>Tests for which records a worker probes, and which markers it deletes.</summary>
public sealed class MarkerRoundsTests
{
    private readonly OverdueDelegations _overdue = new();
    private readonly MarkerCleanup _cleanup = new();

    [Fact]
    public void Delegation_is_overdue_if_it_lasts_for_two_rounds_in_a_row()
    {
        Assert.Equal("", Round(Seen("a"), Seen("b"), Seen("c", null)));
        Assert.Equal("a@3: a", Round(Seen("a"), Seen("b", "commit"), Seen("c")));
        Assert.Equal("a@3: a; c@3: c", Round(Seen("a"), Seen("b"), Seen("c")));
        Assert.Equal("", Round());
    }

    [Fact]
    public void One_probe_settles_a_caller_with_its_branches_and_a_branch_needs_no_caller()
    {
        SeenRecord[] all = [Seen("a.1", epoch: 4), Seen("a"), Seen("b.1", epoch: 5), Seen("a.2", "commit")];
        Round(all);

        Assert.Equal("a@3: a.1 a; b@5: b.1", Round(all));
    }

    [Fact]
    public void Only_the_database_with_the_address_and_the_name_in_the_record_is_probed()
    {
        Round(Seen("a"));
        Round(Seen("a"));

        Assert.Equal(Shop, Assert.Single(_overdue.FindIn(Shop)).Database);
        Assert.Empty(_overdue.FindIn(Shop with { Address = "db/copy" }));
        Assert.Empty(_overdue.FindIn(Shop with { Name = Guid.Empty }));
    }

    [Fact]
    public void Without_markers_the_tree_is_not_asked()
    {
        _cleanup.Step(new CleanupAnswer.Markers([]));

        Assert.Equal((CleanupRead.Done, 0, 0), (_cleanup.State, _cleanup.Unneeded.Count, _cleanup.Kept));
    }

    [Fact]
    public void Marker_stays_while_its_caller_or_a_branch_says_last()
    {
        List(new("a", 3), new("b", 3), new("c", 3), new("d", 3));

        End(default, Seen("a"), Seen("b", "commit"), Seen("b.1"), Seen("c", "commit"), Seen("c.1", "commit"));

        Assert.Equal(("c d", 0), (string.Join(' ', _cleanup.Unneeded), _cleanup.Kept));
    }

    [Fact]
    public void Markers_from_before_a_loss_stay_for_the_operator()
    {
        List(new("of an operator", 0), new("a", 3), new("b", 4), new("c", 3));

        End(LossBefore(4), Seen("c"));

        Assert.Equal(("b", 2), (string.Join(' ', _cleanup.Unneeded), _cleanup.Kept));
    }

    [Fact]
    public void Markers_that_stay_for_the_operator_need_no_reads_in_later_rounds()
    {
        List(new Marker("a", 3));
        End(LossBefore(4));
        var next = new MarkerCleanup(_cleanup.Lineage);

        next.Step(new CleanupAnswer.Markers([new("a", 3)]));

        Assert.Equal((CleanupRead.Done, 0, 1), (next.State, next.Unneeded.Count, next.Kept));
        Assert.Equal(LossBefore(4), next.Lineage);
    }

    [Fact]
    public void No_marker_is_deleted_while_a_record_cannot_be_read()
    {
        List(new Marker("a", 3));

        _cleanup.Step(new CleanupAnswer.Records([Seen("b", "of a later version")]));

        Assert.Equal((CleanupRead.Done, 0), (_cleanup.State, _cleanup.Unneeded.Count));
    }

    [Fact]
    public void Records_count_only_after_the_session_has_caught_up_with_the_markers()
    {
        _cleanup.Step(new CleanupAnswer.Markers([new("a", 3)]));

        Assert.Throws<ArgumentException>(() => _cleanup.Step(new CleanupAnswer.Records([])));
    }

    private string Round(params SeenRecord[] records)
    {
        var hasOverdue = _overdue.Note(records);
        var found = _overdue.FindIn(Shop);
        Assert.Equal(found is not [], hasOverdue);
        return string.Join("; ", found.Select(d => $"{d.Marker.Key}@{d.Marker.Epoch}: {string.Join(' ', d.Records)}"));
    }

    private void List(params Marker[] markers)
    {
        _cleanup.Step(new CleanupAnswer.Markers(markers));
        _cleanup.Step(new CleanupAnswer.CaughtUp());
    }

    private void End(Lineage lineage, params SeenRecord[] records)
    {
        _cleanup.Step(new CleanupAnswer.Records(records));
        Assert.Empty(_cleanup.Unneeded);
        _cleanup.Step(new CleanupAnswer.LineageRead(lineage));
        Assert.Equal(CleanupRead.Done, _cleanup.State);
    }
}

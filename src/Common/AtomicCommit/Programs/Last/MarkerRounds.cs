using GrainKeeper.Common.Standby;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>Finds the delegations that a worker settles, because their programs have not done so in time.</summary>
internal sealed class OverdueDelegations
{
    private HashSet<string> _last = [];
    private List<Delegation> _overdue = [];

    /// <summary>Notes the records of a round. Returns whether one has said <c>last</c> in two in a row.</summary>
    public bool Note(IEnumerable<SeenRecord> records)
    {
        var deciding = records.Where(each => each.State == EnlistedTransactionState.Deciding).ToList();
        _overdue = [.. deciding.Where(each => _last.Contains(each.Id))
            .GroupBy(each => (Database: each.Record.DecidedBy!, Key: each.Record.MarkerOf(each.Id)))
            .Select(some => new Delegation(
                some.Key.Database, new(some.Key.Key, some.Min(r => r.Epoch)), [.. some.Select(r => r.Id)]))];
        _last = [.. deciding.Select(each => each.Id)];
        return _overdue is not [];
    }

    /// <summary>Returns those that a database decides. A copy lacks later markers, so it must not probe.</summary>
    public List<Delegation> FindIn(DecidingDatabase database) => _overdue.FindAll(each => each.Database == database);
}

/// <summary>
/// The reads after which a worker may delete markers, by rule 6 of <see cref="ProgramCommit"/>. Its state is also its
/// only effect. A failed request ends it.
/// </summary>
/// <param name="known">The <see cref="Lineage"/> of the last cleanup. The markers that it keeps need no reads.</param>
internal sealed class MarkerCleanup(Lineage known = default)
{
    private List<Marker> _markers = [];

    public CleanupRead State { get; private set; }

    /// <summary>The lineage that this cleanup or an earlier one has read last.</summary>
    public Lineage Lineage { get; private set; } = known;

    /// <summary>At the end: the keys of the markers that nothing needs any longer.</summary>
    public IReadOnlyList<string> Unneeded { get; private set; } = [];

    /// <summary>At the end: how many markers stay for an operator, because a loss may have put them in doubt.</summary>
    public int Kept { get; private set; }

    /// <summary>Handles the answer to the request that <see cref="State"/> names.</summary>
    public void Step(CleanupAnswer answer)
    {
        switch (State, answer)
        {
            case (CleanupRead.ListingMarkers, CleanupAnswer.Markers listed):
                _markers = [.. listed.OfThisTree];
                Kept = _markers.RemoveAll(each => Lineage.MayHaveLost(each.Epoch));
                State = _markers is [] ? CleanupRead.Done : CleanupRead.CatchingUp;
                break;
            case (CleanupRead.CatchingUp, CleanupAnswer.CaughtUp):
                State = CleanupRead.ListingRecords;
                break;
            case (CleanupRead.ListingRecords, CleanupAnswer.Records records):
                var needed = records.Found.Where(each => each.State == EnlistedTransactionState.Deciding)
                    .Select(each => each.Record.MarkerOf(each.Id)).ToHashSet(StringComparer.Ordinal);
                _markers.RemoveAll(each => needed.Contains(each.Key));

                // A record that cannot be read may need any marker.
                var isComplete = records.Found.All(each => each.State != EnlistedTransactionState.Unknown);
                State = isComplete ? CleanupRead.ReadingLineage : CleanupRead.Done;
                break;
            case (CleanupRead.ReadingLineage, CleanupAnswer.LineageRead read):
                Kept += _markers.RemoveAll(each => read.Lineage.MayHaveLost(each.Epoch));
                Lineage = read.Lineage;
                (Unneeded, State) = ([.. _markers.Select(each => each.Key)], CleanupRead.Done);
                break;
            default:
                throw new ArgumentException($"a cleanup is {State}, and receives {answer}", nameof(answer));
        }
    }
}

/// <summary>The states of a <see cref="MarkerCleanup"/>.</summary>
internal enum CleanupRead
{
    /// <summary>Which markers are committed? Their records have been delegated before.</summary>
    ListingMarkers,

    /// <summary>A linearizable read, after which the session sees those delegations.</summary>
    CatchingUp,

    /// <summary>Which records still say <c>last</c>?</summary>
    ListingRecords,

    /// <summary>May that list lack records, because of a promotion or restore?</summary>
    ReadingLineage,
    Done,
}

/// <summary>The answers to the requests of a <see cref="MarkerCleanup"/>.</summary>
internal abstract record CleanupAnswer
{
    public sealed record Markers(IEnumerable<Marker> OfThisTree) : CleanupAnswer;

    public sealed record CaughtUp : CleanupAnswer;

    public sealed record Records(IReadOnlyList<SeenRecord> Found) : CleanupAnswer;

    public sealed record LineageRead(Lineage Lineage) : CleanupAnswer;
}

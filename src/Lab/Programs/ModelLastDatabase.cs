using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Lab.Programs;

/// <summary>
/// A database without prepared transactions, with its markers. All have one name, so a second one is a copy at another
/// address. It never loses a commit, and so has no backups.
/// </summary>
internal sealed class ModelLastDatabase(ProgramWorld world, string name) : ModelDatabase(world, name)
{
    private readonly List<(Marker Marker, bool Commits)> _committed = [];
    private readonly Dictionary<ModelPart, Marker> _inserted = [];

    public DecidingDatabase Identity { get; } = new(name, Guid.AllBitsSet);

    /// <summary>The committed markers.</summary>
    public IEnumerable<Marker> Markers => _committed.Select(each => each.Marker);

    /// <summary>Inserts the marker of a commit, unless the transaction has ended, even unnoticed.</summary>
    public Request<bool> Mark(ModelPart part, Marker marker) => new(
        this,
        $"INSERT the marker of {marker.Key}",
        () => IsStillOpen(part) && Find(marker.Key) is null && _inserted.TryAdd(part, marker),
        isInserted => isInserted ? "inserted" : "error");

    /// <summary>Commits the rows of an open transaction together with its marker.</summary>
    public Request<bool> CommitLocally(ModelPart part) => new(
        this,
        $"COMMIT {part.Transaction.Id}",
        () =>
        {
            if (IsStillOpen(part))
            {
                Note(NoteKind.Decision, $"forces the commit of {part.Transaction.Id}");
                World.Checker.OnCommittingLast(part);
                _committed.AddRange(_inserted.Remove(part, out var marker) ? [(marker, true)] : []);
                Set(part, PartState.Committed);
            }

            return part.State == PartState.Committed;
        },
        isCommitted => isCommitted ? "committed" : "error");

    /// <summary>Answers with the outcome of a committed marker; null without one.</summary>
    public Request<bool?> ReadMarker(string key) => new(
        this,
        $"read the marker of {key}",
        () => Find(key),
        commits => commits switch { true => "commit", false => "abort", null => "none" },
        IsRead: true);

    /// <summary>Commits the marker of an abort. That times out while an open transaction holds the key.</summary>
    public Request<bool> InsertAbort(Marker marker) => new(
        this,
        $"INSERT an abort of {marker.Key}",
        () =>
        {
            if (Find(marker.Key) is not null || FindHolder(marker.Key) is not null)
            {
                return false;
            }

            _committed.Add((marker, false));
            World.NoteChange();
            return true;
        },
        isInserted => isInserted ? "inserted" : "error");

    public Request<Marker[]> ListMarkers() =>
        new(this, "list the markers", () => [.. Markers], markers => $"{markers.Length} markers", IsRead: true);

    public Request<bool> DeleteMarkers(IReadOnlyList<string> keys) => new(
        this,
        $"delete the marker of {string.Join(", ", keys)}",
        () => _committed.RemoveAll(each => keys.Contains(each.Marker.Key)) > 0,
        _ => "ok");

    /// <summary>An operator's probe. If it is blocked, the operator ends the connection of the program.</summary>
    /// <returns>False if the database is down.</returns>
    public bool TryProbe(string key)
    {
        if (!Running)
        {
            return false;
        }

        if (FindHolder(key) is { } part)
        {
            Set(part, PartState.RolledBack);
        }

        InsertAbort(new(key, 0)).Execute();
        return true;
    }

    private bool? Find(string key) =>
        _committed.Where(each => each.Marker.Key == key).Select(each => (bool?)each.Commits).SingleOrDefault();

    private ModelPart? FindHolder(string key) =>
        _inserted.FirstOrDefault(each => each.Value.Key == key && each.Key.State == PartState.Open).Key;

    // A deadlock, a deferred constraint, or the limit for idle transactions may end it.
    private bool IsStillOpen(ModelPart part)
    {
        if (part.State == PartState.Open && World.Environment.Refuses(this))
        {
            Set(part, PartState.RolledBack);
        }

        return part.State == PartState.Open;
    }
}

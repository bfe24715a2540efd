using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Common.AtomicCommit.Grains;

/// <summary>
/// The rules by which one activation of an Orleans transactional state takes part in programs' transactions. Orleans
/// locks and stores the state. This class follows its reads and writes, and decides votes, commits and cancellations.
/// Several activations of one state may exist, of which only one can write. Not thread-safe.
/// </summary>
internal sealed class EnlistedState
{
    /// <summary>The milliseconds after which an unfinished transaction reads its record, and reads it again.</summary>
    public const long InquiryInterval = 1_000;

    // A leading zero in the record's zxid, which silos up to 0.10.0 ignore. Versions store it, so it must not change.
    private const string NamedMark = "@0";

    private readonly Dictionary<Guid, GrainBranch> _branches = [];
    private readonly List<PendingVersion> _pending = [];

    /// <summary>Whether no transaction of a program holds the lock or is prepared.</summary>
    public bool IsIdle => _branches.Count == 0;

    /// <summary>The transactions that have left Orleans' queue, and whose rows or nodes may still appear.</summary>
    public UnappliedTransactions Unapplied { get; } = new();

    /// <summary>The versions that the running write prepares; null without one. A load ends a failed one.</summary>
    public List<PendingVersion>? Storing { get; set; }

    /// <summary>Returns the name of a record for the version of a state that this record names.</summary>
    public static string MarkAsNamed(string record) => record.Replace("@", NamedMark, StringComparison.Ordinal);

    /// <summary>Returns what a missing record proves. It proves an abort only if it cannot have been lost.</summary>
    /// <param name="isOwnOrigin">Whether the transaction began in this ensemble, tree and chroot.</param>
    /// <param name="isBeforeLoss">Whether a promotion or restore has followed the creation of the record.</param>
    /// <param name="isRolledBack">Whether the tree's history lacks the creation of the record.</param>
    /// <param name="mayBeRestored">See <see cref="MayBeRestored"/>.</param>
    public static RecordedOutcome JudgeMissingRecord(
        bool isOwnOrigin, bool isBeforeLoss, bool isRolledBack, bool mayBeRestored) =>
        isOwnOrigin && !isBeforeLoss && !isRolledBack && !mayBeRestored
            ? RecordedOutcome.Abort
            : RecordedOutcome.InDoubt;

    /// <summary>
    /// Returns what a record proves. A version that outlasts the delivery of its decision comes from a backup, in
    /// which other states may not have prepared yet. A decision that names no states was not delivered.
    /// </summary>
    /// <param name="record">The record.</param>
    /// <param name="state">Its state.</param>
    /// <param name="database">The id of these grains in it.</param>
    /// <param name="mayBeRestored">See <see cref="MayBeRestored"/>.</param>
    public static RecordedOutcome JudgeRecord(
        EnlistedTransactionRecord record, EnlistedTransactionState state, string database, bool mayBeRestored) =>
        state switch
        {
            { IsPending: true } => RecordedOutcome.Open,
            _ when mayBeRestored && record.Decision is not null
                && record.Databases.Any(d => d.Id == database && d is { IsFinished: true, Xids.Count: > 0 }) =>
                RecordedOutcome.InDoubt,
            EnlistedTransactionState.Committed => RecordedOutcome.Commit,
            EnlistedTransactionState.Aborted => RecordedOutcome.Abort,
            _ => RecordedOutcome.InDoubt,
        };

    /// <summary>
    /// Whether a transaction's version was loaded, and its record has named this state. That record stays until the
    /// storage has the outcome. So if the version outlasts it, the storage was restored.
    /// </summary>
    public bool MayBeRestored(Guid id) => _pending.Exists(
        p => p.Id == id && p.IsLoaded && p.Record?.Contains(NamedMark, StringComparison.Ordinal) == true);

    /// <summary>Whether this activation knows a stored version of a transaction, or may be storing one.</summary>
    public bool MayHaveVersion(Guid id) => _pending.Concat(Storing ?? []).Any(p => p.Id == id);

    /// <summary>Whether a transaction still holds the lock, so that no write of its version can have begun.</summary>
    public bool IsLocked(Guid id) => _branches.GetValueOrDefault(id)?.Stage == GrainBranchStage.Locked;

    /// <summary>Notes that a transaction holds the lock.</summary>
    /// <param name="id">Orleans' id of the transaction.</param>
    /// <param name="record">Names its record.</param>
    /// <param name="since">When it began to wait for the lock, in milliseconds.</param>
    public GrainBranch Lock(Guid id, string record, long since) => _branches.TryGetValue(id, out var known)
        ? known
        : _branches[id] = new GrainBranch(id, record) { AskAt = since + InquiryInterval };

    /// <summary>
    /// Returns the id of a record for which the holder of the lock must wait before it reads rows or nodes, or null.
    /// Orleans passes the lock on when a transaction prepares, and so before its other changes are visible.
    /// </summary>
    /// <param name="isExclusive">Whether it updates or reads exclusively. Plain readers ignore each other.</param>
    /// <param name="id">Orleans' id of the holder.</param>
    public string? FindPredecessor(bool isExclusive, Guid id = default) =>
        Unapplied.FindConflict(isExclusive, _branches.GetValueOrDefault(id)?.Siblings)
        ?? _branches.Values.FirstOrDefault(b => b is { Stage: not GrainBranchStage.Locked, IsApplied: false })
            ?.RecordId;

    /// <summary>Returns <see cref="Unapplied"/> as a write must store it for the next activation.</summary>
    public List<UnappliedTransaction> UnappliedAfter(long? commitUpTo) => [.. Unapplied.All.Union(_pending
        .Where(p => p.Sequence <= commitUpTo && _branches.GetValueOrDefault(p.Id) is { IsApplied: false })
        .Select(p => new UnappliedTransaction(_branches[p.Id].RecordId)))];

    /// <summary>
    /// Begins to prepare a read. Orleans then releases the lock, so the reader first becomes unapplied. Returns false
    /// for a repeated request, which must change nothing.
    /// </summary>
    public bool PrepareRead(Guid id, string record, long now)
    {
        var branch = Lock(id, record, now);
        Release(id);
        return Unapplied.TryAdd(new(branch.RecordId, IsShared: !branch.IsExclusive), now, id);
    }

    /// <summary>Begins to prepare a write. Returns null for a repeated request, which must change nothing.</summary>
    public GrainBranch? Prepare(Guid id, string record, DateTime time, long now)
    {
        var branch = Lock(id, record, now);
        if (branch.Stage != GrainBranchStage.Locked)
        {
            return null;
        }

        (branch.Stage, branch.Time) = (GrainBranchStage.Preparing, time);
        return branch;
    }

    /// <summary>
    /// Votes after Orleans has voted Yes. Orleans can leave an aborted version in the storage. The next activation
    /// would cancel that version together with all later ones, so the version must be the first stored one.
    /// </summary>
    /// <returns>The sequence number of the version, or null for No.</returns>
    public long? Vote(GrainBranch branch)
    {
        if (branch.Stage != GrainBranchStage.Preparing || _pending.Find(p => p.Id == branch.Id) is not { } own
            || _pending.Exists(p => p.Sequence < own.Sequence))
        {
            return null;
        }

        branch.Stage = GrainBranchStage.Prepared;
        return own.Sequence;
    }

    /// <summary>Notes a commit. Returns the branch to confirm; null if this activation has not prepared it.</summary>
    /// <param name="id">Orleans' id of the transaction.</param>
    /// <param name="isApplied">Whether its rows and nodes are known to be visible.</param>
    public GrainBranch? Commit(Guid id, bool isApplied = false)
    {
        if (_branches.GetValueOrDefault(id) is not { IsPrepared: true } branch)
        {
            return null;
        }

        branch.Stage = GrainBranchStage.Committing;
        branch.IsApplied |= isApplied;
        return branch;
    }

    /// <summary>
    /// Ends a transaction without a commit. Returns the branch to cancel, or null. A reader has no version of its own,
    /// so its cancellation would remove that of the preceding writer.
    /// </summary>
    public GrainBranch? Release(Guid id)
    {
        if (_branches.GetValueOrDefault(id) is not { Stage: not GrainBranchStage.Committing } branch)
        {
            return null;
        }

        var hasVersion = branch.Stage != GrainBranchStage.Locked;
        End(branch, GrainBranchStage.Ended);
        return hasVersion ? branch : null;
    }

    /// <summary>Returns the branches that must read their records. Call <c>Wait</c> of each afterwards.</summary>
    public List<GrainBranch> TakeDue(long now)
    {
        List<GrainBranch> due = [.. _branches.Values.Where(b => b.AskAt <= now)];
        due.ForEach(b => b.AskAt = long.MaxValue);
        return due;
    }

    /// <summary>Notes that Orleans has read the storage, and has dropped all that it knew before.</summary>
    public void Loaded(IEnumerable<PendingVersion> pending, long now, params List<UnappliedTransaction> unapplied)
    {
        unapplied.ForEach(t => Unapplied.TryAdd(t, now));
        _branches.Values.ToList().ForEach(b => End(b, GrainBranchStage.Ended));
        _pending.Clear();
        Storing = null;
        Add(pending.Select(p => p with { IsLoaded = true }), now);
    }

    /// <summary>Notes that Orleans waits for an outcome. An earlier activation may have voted Yes.</summary>
    public void Adopt(Guid id, string record, DateTime time, long now) =>
        _branches.TryAdd(id, new(id, record) { Stage = GrainBranchStage.Prepared, Time = time, AskAt = now });

    /// <summary>
    /// Whether a write would prepare a version behind a cancelled one that stays stored. It must fail, because plain
    /// transactions would vote Yes despite the rule of <see cref="Vote"/>. Orleans skips only the sequence numbers
    /// of loaded versions. It uses any other number again, and stores that version before a later one votes.
    /// </summary>
    public bool KeepsCancelledVersion(List<PendingVersion> prepared, long? commitUpTo, long? abortAfter) =>
        _pending.Exists(old => StaysCancelled(old, prepared, commitUpTo, abortAfter));

    /// <summary>
    /// Returns the number above which a separate write can first abort all versions, so that this write need not fail.
    /// Null if that is unnecessary, or if a stored version may still commit. Orleans cancels all loaded versions with
    /// the first one, and uses a number again only after it has dropped the versions from there on.
    /// </summary>
    public long? FindOmittedAbort(List<PendingVersion> prepared, long? commitUpTo, long? abortAfter) =>
        _pending.MinBy(p => p.Sequence) is { } first && StaysCancelled(first, prepared, commitUpTo, abortAfter)
        && _pending.TrueForAll(old => old.IsLoaded || prepared.Exists(p => p.Sequence <= old.Sequence))
            ? first.Sequence - 1
            : null;

    /// <summary>Notes a successful write. The storage first aborts, then prepares, and then commits.</summary>
    public void Stored(IEnumerable<PendingVersion> prepared, long? commitUpTo, long? abortAfter, long now)
    {
        // The branch of a removed version stays, because Orleans may still wait for its cancellation.
        _pending.RemoveAll(p => p.Sequence > abortAfter);
        Add(prepared, now);
        UnappliedAfter(commitUpTo).ForEach(t => Unapplied.TryAdd(t, now));
        foreach (var version in _pending)
        {
            if (version.Sequence <= commitUpTo && _branches.TryGetValue(version.Id, out var branch))
            {
                End(branch, GrainBranchStage.Committed);
            }
        }

        _pending.RemoveAll(p => p.Sequence <= commitUpTo);
    }

    private bool StaysCancelled(PendingVersion old, List<PendingVersion> prepared, long? commitUpTo, long? abortAfter)
        => old is { IsLoaded: true, Record: not null } && !_branches.ContainsKey(old.Id)
            && !(old.Sequence > abortAfter || old.Sequence <= commitUpTo)
            && prepared.Count > 0 && prepared.TrueForAll(p => p.Sequence > old.Sequence);

    private void Add(IEnumerable<PendingVersion> versions, long now)
    {
        foreach (var version in versions)
        {
            _pending.RemoveAll(p => p.Sequence == version.Sequence);
            _pending.Add(version);
            if (version.Record is { } record)
            {
                Adopt(version.Id, record, version.Time, now);
            }
        }
    }

    private void End(GrainBranch branch, GrainBranchStage stage)
    {
        branch.Stage = stage;
        _branches.Remove(branch.Id);
    }
}

/// <summary>A program's transaction in one activation of a state.</summary>
/// <param name="id">Orleans' id of the transaction.</param>
/// <param name="record">Names its record.</param>
internal sealed class GrainBranch(Guid id, string record)
{
    public Guid Id => id;

    public string Record => record;

    /// <summary>The id in the name of its record.</summary>
    public string RecordId => record.Split('@')[0];

    /// <summary>Whether it has had the lock for itself.</summary>
    public bool IsExclusive { get; set; }

    /// <summary>Whether it has committed, and its rows and nodes are visible.</summary>
    public bool IsApplied { get; set; }

    /// <summary>Orleans' timestamp of the transaction, once it prepares.</summary>
    public DateTime Time { get; set; }

    public GrainBranchStage Stage { get; set; }

    /// <summary>
    /// The records of readers that are undecided branches of its own transaction across services. They finish only
    /// after it, so it does not wait for them. Other transactions still do.
    /// </summary>
    public HashSet<string> Siblings { get; } = [];

    /// <summary>When it reads its record next, in milliseconds.</summary>
    public long AskAt { get; set; }

    /// <summary>Whether it may have voted Yes, and has not finished.</summary>
    public bool IsPrepared => Stage is GrainBranchStage.Prepared or GrainBranchStage.Committing;

    /// <summary>Returns what to do after a read of the record; null for nothing.</summary>
    public Decision? Follow(RecordedOutcome outcome) => (Stage, outcome) switch
    {
        // The record of a commit can disappear before this activation learns that its write has succeeded.
        (GrainBranchStage.Committing, _) or (GrainBranchStage.Prepared, RecordedOutcome.Commit) => Decision.Commit,
        (GrainBranchStage.Prepared, RecordedOutcome.Abort) => Decision.Abort,
        (GrainBranchStage.Locked or GrainBranchStage.Preparing, not RecordedOutcome.Open) => Decision.Abort,
        _ => null,
    };

    /// <summary>Schedules the next read of the record.</summary>
    public void Wait(long now) => AskAt = now + EnlistedState.InquiryInterval;
}

/// <summary>A stored version of a state that is not committed.</summary>
/// <param name="Sequence">Its sequence number.</param>
/// <param name="Time">The timestamp of its transaction.</param>
/// <param name="Id">Orleans' id of that transaction; may be empty without a record.</param>
/// <param name="Record">Names the record that decides it; null if Orleans decides it.</param>
internal sealed record PendingVersion(long Sequence, DateTime Time, Guid Id, string? Record)
{
    /// <summary>Whether Orleans has read it from the storage, and has not written it since.</summary>
    public bool IsLoaded { get; init; }
}

/// <summary>The result of a read of a state's storage.</summary>
/// <param name="Committed">The sequence number of the committed version.</param>
/// <param name="Time">The highest timestamp of all transactions that have used the state.</param>
/// <param name="Pending">The later versions.</param>
internal sealed record StoredVersions(long Committed, DateTime Time, IReadOnlyList<PendingVersion> Pending)
{
    /// <inheritdoc cref="EnlistedState.Unapplied"/>
    public List<UnappliedTransaction> Unapplied { get; init; } = [];

    /// <summary>
    /// Returns the sequence numbers of versions that are older than a predecessor, and so were built on an aborted one.
    /// Orleans must not load them: it would cancel them together with that predecessor, which may have committed.
    /// </summary>
    public HashSet<long> FindOrphans()
    {
        var (orphans, latest) = (new HashSet<long>(), DateTime.MinValue);
        foreach (var version in Pending.OrderBy(p => p.Sequence))
        {
            if (version.Time < latest)
            {
                orphans.Add(version.Sequence);
            }
            else
            {
                latest = version.Time;
            }
        }

        return orphans;
    }

    /// <summary>Whether a transaction is still prepared.</summary>
    public bool IsPending(Guid id) => Pending.Any(p => p.Id == id);

    /// <summary>False if this storage cannot have committed a version: it is older, or another service's.</summary>
    public bool HasReached(long sequence, DateTime time) => Committed >= sequence && Time >= time;
}

/// <summary>The progress of a <see cref="GrainBranch"/>.</summary>
internal enum GrainBranchStage
{
    Locked,
    Preparing,
    Prepared,
    Committing,

    /// <summary>A write of this activation has committed it. Any other commit needs a read as its proof.</summary>
    Committed,

    /// <summary>This activation has cancelled or forgotten it.</summary>
    Ended,
}

/// <summary>What the record of a program's transaction proves.</summary>
internal enum RecordedOutcome
{
    /// <summary>The program may still commit, or the record cannot be read.</summary>
    Open,
    Commit,
    Abort,

    /// <summary>The decision may be lost, or may be in another tree.</summary>
    InDoubt,
}

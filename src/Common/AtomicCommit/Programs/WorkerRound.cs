using GrainKeeper.Common.Standby;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// The reads of a recovery worker's round in one database, and what they allow. Their order keeps rules 4 and 5 of
/// <see cref="ProgramCommit"/>. Its state is also its only effect. A failed request ends the round.
/// </summary>
/// <typeparam name="T">The host's form of a record.</typeparam>
/// <param name="listed">What the worker has noted about the lists of this database.</param>
/// <param name="describe">Converts a record.</param>
internal sealed class WorkerRound<T>(ListedLineage listed, Func<T, SeenRecord> describe)
    where T : class
{
    private readonly OrderedDictionary<string, (T Found, SeenRecord Seen)> _ended = new(StringComparer.Ordinal);
    private readonly Dictionary<string, T> _current = new(StringComparer.Ordinal);
    private Lineage _lineage;

    public RoundRead State { get; private set; }

    /// <summary>The transactions that had ended before the database's list.</summary>
    public ICollection<string> Ended => _ended.Keys;

    /// <summary>After that list: whether a new loss may have undone the writes that finished records.</summary>
    public bool HasLineageChanged { get; private set; }

    /// <summary>The ids for <see cref="RoundRead.ReadingRecords"/>.</summary>
    public IReadOnlyList<string> Unread { get; private set; } = [];

    /// <summary>Handles the answer to the request that <see cref="State"/> names.</summary>
    public void Step(RoundAnswer answer)
    {
        switch (State, answer)
        {
            case (RoundRead.ListingRecords, RoundAnswer.Records<T> records):
                NoteEnded(records.Found);
                State = RoundRead.ReadingLineage;
                break;
            case (RoundRead.ReadingLineage, RoundAnswer.LineageRead read):
                (_lineage, State) = (read.Lineage, RoundRead.ListingDatabase);
                break;
            case (RoundRead.ListingDatabase, RoundAnswer.Prepared prepared):
                HasLineageChanged = _lineage != listed.Lineage;
                listed.Note(_lineage, prepared.Names);
                Unread = [.. prepared.Ids.Except(_current.Keys)];
                State = Unread is [] ? RoundRead.Done : RoundRead.ReadingRecords;
                break;
            case (RoundRead.ReadingRecords, RoundAnswer.Records<T> records):
                foreach (var found in records.Found)
                {
                    _current[describe(found).Id] = found;
                }

                State = RoundRead.Done;
                break;
            default:
                throw new ArgumentException($"a worker's round is {State}, and receives {answer}", nameof(answer));
        }
    }

    /// <summary>Returns the record of a prepared transaction; null if a read after the list has found none.</summary>
    public T? Find(string id)
    {
        Invariant.That(State == RoundRead.Done);
        return _current.GetValueOrDefault(id);
    }

    /// <summary>Returns the unfinished records in which the worker may mark this database as finished.</summary>
    /// <param name="remaining">The transactions of the list that may still be prepared.</param>
    /// <param name="known"><see cref="Ended"/> of the last round. Running programs delete their records sooner.</param>
    /// <param name="isInquiring">Whether the database lists nothing, which proves nothing about a doubt.</param>
    public List<T> FindUpdatable(IReadOnlySet<string> remaining, IReadOnlySet<string> known, bool isInquiring) =>
        Select(remaining, seen => !seen.IsFinished && known.Contains(seen.Id)
            && !(isInquiring && seen.State == EnlistedTransactionState.InDoubt)
            && !RecordLifetime.AwaitsOperator(seen.Record, seen.State, _lineage.MayHaveLost(seen.Epoch)));

    /// <summary>Returns the finished records that the worker may delete after their lifetime.</summary>
    /// <param name="remaining">The transactions of the list that may still be prepared.</param>
    public List<T> FindFinished(IReadOnlySet<string> remaining) => Select(remaining, seen => seen.IsFinished);

    private List<T> Select(IReadOnlySet<string> remaining, Predicate<SeenRecord> which)
    {
        Invariant.That(State == RoundRead.Done);
        return [.. _ended.Values.Where(e => !remaining.Contains(e.Seen.Id) && which(e.Seen)).Select(e => e.Found)];
    }

    private void NoteEnded(IEnumerable<T> records)
    {
        foreach (var (found, seen) in records.Select(found => (found, describe(found))))
        {
            if (seen.State.IsPending)
            {
                continue;
            }

            // A finished record changes if a worker finds its transaction prepared again, so it is read again.
            _ended[seen.Id] = (found, seen);
            if (!seen.IsFinished)
            {
                _current[seen.Id] = found;
            }
        }
    }
}

/// <summary>The states of a <see cref="WorkerRound{T}"/>.</summary>
internal enum RoundRead
{
    /// <summary>
    /// Which transactions have ended? They were prepared before, so a later list has each one that the database has not
    /// finished. This read may be stale, because an outcome is final.
    /// </summary>
    ListingRecords,

    /// <summary>Which losses precede the list? See <see cref="ListedLineage"/>.</summary>
    ReadingLineage,

    /// <summary>Which transactions are prepared?</summary>
    ListingDatabase,

    /// <summary>Do its other transactions have records? These precede the list. This read is linearizable.</summary>
    ReadingRecords,
    Done,
}

/// <summary>The answers to the requests of a <see cref="WorkerRound{T}"/>.</summary>
internal abstract record RoundAnswer
{
    public sealed record Records<T>(IEnumerable<T> Found) : RoundAnswer;

    public sealed record LineageRead(Lineage Lineage) : RoundAnswer;

    /// <summary>The database's list.</summary>
    /// <param name="Names">All prepared transactions.</param>
    /// <param name="Ids">The records of those that belong to this tree.</param>
    public sealed record Prepared(IEnumerable<string> Names, IEnumerable<string> Ids) : RoundAnswer;
}

/// <summary>A record that a worker has read.</summary>
/// <param name="Id">Its name.</param>
/// <param name="State">Its state.</param>
/// <param name="Record">Its content.</param>
/// <param name="Epoch">The epoch of its creation.</param>
internal readonly record struct SeenRecord(
    string Id, EnlistedTransactionState State, EnlistedTransactionRecord Record, int Epoch)
{
    /// <summary>Whether it is decided, and all databases have finished.</summary>
    public bool IsFinished =>
        State is EnlistedTransactionState.Committed or EnlistedTransactionState.Aborted && !Record.Unfinished.Any();
}

using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A connection that may be unable to prepare. It then votes by the insert of a marker, and its
/// <see cref="IOnePhaseResource.CommitAloneAsync"/> decides for all participants.
/// </summary>
internal interface ILastResource : IOnePhaseResource
{
    /// <summary>Whether it cannot prepare, and belongs to an outermost caller.</summary>
    bool IsLast { get; }

    /// <summary>Like <see cref="IOnePhaseResource.CheckAsync"/>, and inserts the marker in that transaction.</summary>
    /// <param name="marker">The marker.</param>
    /// <param name="commit">Has the workers, and the limit of a phase.</param>
    /// <param name="token">Cancels the attempt.</param>
    Task<HeldMarker> MarkAsync(Marker marker, ProgramCommitHost commit, CancellationToken token);

    /// <summary>Follows the wait for the other participants of its commit.</summary>
    void NoteApplied()
    {
    }

    /// <summary>Closes the connection after a failed rollback, which ends its transaction too.</summary>
    Task CloseAsync();
}

/// <summary>The marker in an open local transaction.</summary>
/// <param name="Database">Its database, as the records name it.</param>
/// <param name="Store">Probes there.</param>
internal sealed record HeldMarker(DecidingDatabase Database, IMarkerStore Store);

/// <summary>The database of a worker, in which markers may decide.</summary>
internal interface ILastDatabase : IRecoverableDatabase
{
    /// <summary>Whether it has prepared transactions, by its last answer; null before the first.</summary>
    bool? Prepares { get; }

    IMarkerStore Markers { get; }
}

/// <summary>The markers of a last database, on a connection outside of the program's pool. Thread-safe.</summary>
internal interface IMarkerStore
{
    /// <summary>Returns the database as records name it; null without its tables. It creates nothing.</summary>
    Task<DecidingDatabase?> IdentifyAsync(CancellationToken token);

    /// <summary>Answers <see cref="SettlementStep.ReadingMarker"/>.</summary>
    Task<bool?> ReadAsync(Delegation delegation, CancellationToken token);

    /// <summary>Answers <see cref="SettlementStep.InsertingAbort"/>. It throws if the insert fails.</summary>
    Task InsertAbortAsync(Delegation delegation, CancellationToken token);

    /// <summary>Returns the committed markers of all trees.</summary>
    Task<IReadOnlyList<Marker>> ListAsync(CancellationToken token);

    Task DeleteAsync(IReadOnlyList<string> keys, CancellationToken token);
}

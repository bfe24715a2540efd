using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit.Grains;
using GrainKeeper.Core.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>A transaction over a program's own database connections, as its record describes it.</summary>
/// <param name="Id">Its id, a UUID. The prepared transactions in the databases are named <c>ID/…</c>.</param>
/// <param name="State">Its state.</param>
/// <param name="Record">The record's content.</param>
/// <param name="Since">When it began, by the leader's clock.</param>
/// <param name="Version">The version of the record's node.</param>
internal sealed record EnlistedTransaction(string Id, EnlistedTransactionState State, EnlistedTransactionRecord Record, DateTimeOffset Since, int Version)
{
    /// <summary>The databases in which the transaction is or may be prepared, and so may hold locks.</summary>
    public IEnumerable<EnlistedDatabase> Unfinished => Record.Unfinished;

    /// <summary>Whether it is decided, and all databases have finished.</summary>
    public bool IsFinished => State is EnlistedTransactionState.Committed or EnlistedTransactionState.Aborted && !Unfinished.Any();

    /// <summary>When its record was last written, by the leader's clock.</summary>
    public DateTimeOffset Changed { get; init; }

    /// <summary>The epoch in which its record was last written.</summary>
    public int ChangedIn { get; init; }

    /// <summary>The epoch in which its record was created.</summary>
    public int Epoch { get; init; }

    /// <summary>The outcome for a prepared participant. It waits while the record cannot be read.</summary>
    public RecordedOutcome Outcome => State switch
    {
        EnlistedTransactionState.Committed => RecordedOutcome.Commit,
        EnlistedTransactionState.Aborted => RecordedOutcome.Abort,
        EnlistedTransactionState.InDoubt => RecordedOutcome.InDoubt,
        _ => RecordedOutcome.Open,
    };

    /// <summary>Describes it for a worker that has found it prepared in the database with an id.</summary>
    /// <remarks>A record that a worker has created names no program, and only the databases in doubt.</remarks>
    public PreparedFinding FindingIn(string database) => new(
        Outcome,
        Record.Decision is not null && (Record.Databases.Any(d => d.Id == database && d.IsFinished)
            || (IsFinished && Record is { Program: "", Transaction: null, Databases.Count: > 0 })));
}

/// <summary>The state of an enlisted transaction.</summary>
internal enum EnlistedTransactionState
{
    /// <summary>The session of its program exists: the program may still commit it.</summary>
    Open,

    /// <summary>It is committed. Databases that have not finished commit when they are available.</summary>
    Committed,

    /// <summary>It can no longer be committed. Databases that have not finished roll back when they are available.</summary>
    Aborted,

    /// <summary>
    /// This session may not read the record, or this version does not know the record's
    /// format. This process must neither commit nor roll back the transaction.
    /// </summary>
    Unknown,

    /// <summary>A promotion or restore may have lost its decision. Only an operator may finish it.</summary>
    InDoubt,
}

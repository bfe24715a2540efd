using GrainKeeper.Common.AtomicCommit.Programs;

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

    /// <summary>Without an owner: the epoch in which that was deleted.</summary>
    public int EndedIn { get; init; }
}

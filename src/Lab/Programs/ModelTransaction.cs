using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Lab.Programs;

/// <summary>What a program does in a transaction.</summary>
/// <param name="Databases">Its participants.</param>
/// <param name="Calls">The services that it calls, one after the other.</param>
/// <param name="RequiresLock">Whether it commits under a lock, and so has a barrier.</param>
internal sealed record TransactionPlan(
    IReadOnlyList<ModelDatabase> Databases, IReadOnlyList<PlannedCall> Calls, bool RequiresLock = false)
{
    /// <summary>Whether its client has created its record ahead.</summary>
    public bool IsAhead { get; init; }
}

/// <summary>A call to a service, and the work of its branch.</summary>
internal sealed record PlannedCall(ModelProgram Service, TransactionPlan Work)
{
    /// <summary>For a service that continues its branch: its second instance. Otherwise null.</summary>
    public ModelProgram? Other { get; init; }
}

/// <summary>What has really happened to a transaction or branch. No process may base a decision on it.</summary>
/// <param name="id">The name of its record.</param>
/// <param name="caller">Null unless it is a branch.</param>
internal sealed class ModelTransaction(string id, ModelTransaction? caller)
{
    public string Id => id;

    public ModelTransaction? Caller => caller;

    public ModelTransaction Root => caller?.Root ?? this;

    public List<ModelPart> Parts { get; } = [];

    /// <summary>The creation of its record. A real id contains this zxid, so workers may read it.</summary>
    public Zxid Created { get; set; }

    /// <summary>The databases that its record has ever named.</summary>
    public HashSet<string> Named { get; } = [];

    /// <summary>Whether it must commit with its root. False for the branch of a call that has not succeeded.</summary>
    public bool Counts { get; set; } = caller is null;

    /// <summary>The changes of its calls to open branches that have succeeded.</summary>
    public List<ModelRow> CountedRows { get; } = [];

    /// <summary>Whether it has received the response of a call that has not seen an earlier one.</summary>
    public bool HasMissedRow { get; set; }

    /// <summary>The records in which it has delegated the decision to its last database.</summary>
    public IReadOnlyList<string> Delegated { get; set; } = [];

    /// <summary>Whether a deciding write, or the commit of a last database, has ever included it.</summary>
    public bool IsDecided { get; set; }

    /// <summary>Whether the tree has lost that write, or the delegation.</summary>
    public bool IsDecisionLost { get; set; }

    public bool IsAbortedByOperator { get; set; }

    public bool IsCommittedByOperator { get; set; }

    /// <summary>In a branch: the request that has begun it.</summary>
    public CallRequest? Request { get; init; }

    /// <inheritdoc cref="EnlistedTransactionRecord.Continues"/>
    public bool Continues { get; init; }

    /// <summary>What its program has last learned: committed, aborted or in-doubt.</summary>
    public string? Reported { get; set; }
}

/// <summary>The changes of a transaction in one database.</summary>
internal sealed class ModelPart(ModelTransaction transaction, ModelDatabase database)
{
    public ModelTransaction Transaction => transaction;

    public ModelDatabase Database => database;

    public string Name { get; } = $"{transaction.Id}/{transaction.Parts.Count + 1}";

    public PartState State { get; set; }

    /// <summary>In an open branch: the changes of its calls.</summary>
    public List<ModelRow> Rows { get; } = [];

    public bool HoldsLocks => State is PartState.Open or PartState.Prepared;

    /// <summary>When it was prepared, or null.</summary>
    public long? PreparedAt { get; set; }

    /// <summary>Whether it has committed, even if a restore has undone that.</summary>
    public bool HasCommitted { get; set; }

    /// <summary>Whether it was rolled back on request.</summary>
    public bool IsUndone { get; set; }

    /// <summary>Whether its database has found it prepared when it started.</summary>
    public bool IsRecovered { get; set; }

    /// <summary>Whether that start has followed a restore.</summary>
    public bool IsRestored { get; set; }

    /// <summary>The documented limit by which a restore has lost it, or null.</summary>
    public string? LostBy { get; set; }

    public override string ToString() => $"{transaction.Id} in {database.Name}";
}

/// <summary>The states of a <see cref="ModelPart"/>.</summary>
internal enum PartState
{
    Open,
    Prepared,
    Committed,
    RolledBack,
}

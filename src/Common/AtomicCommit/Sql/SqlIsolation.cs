namespace GrainKeeper.Core.AtomicCommit.Sql;

/// <summary>The isolation levels of SQL.</summary>
public enum SqlIsolation
{
    /// <summary>Each statement sees everything committed before it. This is PostgreSQL's default.</summary>
    ReadCommitted = 1,

    /// <summary>All statements see one snapshot. A participant that would overwrite a newer change votes No.</summary>
    RepeatableRead = 2,

    /// <summary>Transactions appear to run one after the other. A participant that would violate this votes No. Its position in the serial order is kept until the decision is carried out.</summary>
    Serializable = 3,
}

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>The outcome of a transaction, which is the same for all participants.</summary>
public enum Decision
{
    /// <summary>All changes are applied.</summary>
    Commit = 1,

    /// <summary>No changes are applied.</summary>
    Abort = 2,
}

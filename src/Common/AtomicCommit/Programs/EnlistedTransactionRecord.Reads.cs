namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>What a branch has only read. Only its caller needs that, so only the vote has it.</summary>
internal sealed partial record EnlistedTransactionRecord
{
    /// <summary>The ids of the databases in which a later call cannot miss anything of this branch, or null.</summary>
    public IReadOnlyList<string>? Read { get; init; }
}

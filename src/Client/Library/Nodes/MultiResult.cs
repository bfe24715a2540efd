namespace GrainKeeper.Client;

/// <summary>The result of a multi: either all of its operations were applied or none.</summary>
/// <param name="Results">One result for each operation, in order.</param>
public sealed record MultiResult(IReadOnlyList<TreeOperationResult> Results)
{
    /// <summary>Whether all operations were applied.</summary>
    public bool Succeeded => Results.All(r => r.Error == ErrorCode.Ok);

    /// <summary>The index of the operation that failed, or −1.</summary>
    public int FailedAt => Results.Index().FirstOrDefault(r => r.Item.Error is not (ErrorCode.Ok or ErrorCode.RuntimeInconsistency), (-1, default!)).Index;
}

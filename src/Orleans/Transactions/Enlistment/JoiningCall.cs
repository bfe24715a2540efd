namespace GrainKeeper.Orleans.Enlistment;

/// <summary>A call of a grain, or of <c>RunTransaction</c>, that joins the work by itself.</summary>
/// <param name="Run">Makes the call. Returns false if it must have no effect.</param>
/// <param name="IsExclusive">Whether its reads are exclusive.</param>
internal sealed record JoiningCall(Func<Task<bool>> Run, bool IsExclusive)
{
    /// <summary>Whether the method has <c>[ReadOnly]</c>.</summary>
    public bool IsReadOnly { get; init; }

    /// <summary>Whether it has no transaction outside of the work, so that its caller expects no wrapper.</summary>
    public bool ThrowsUnwrapped { get; init; }
}

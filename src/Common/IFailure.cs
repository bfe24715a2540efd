namespace GrainKeeper.Common;

/// <summary>
/// Gives an exception the answers of <c>GrainKeeperException</c>, if it cannot have that base class. Programs read them
/// through <c>ExceptionOutcomes</c>.
/// </summary>
internal interface IFailure
{
    /// <summary>Whether the failed call certainly had no effect.</summary>
    bool IsNotApplied { get; }

    /// <summary>Whether the cause can pass, so that a later attempt may succeed.</summary>
    bool IsTransient { get; }
}

namespace GrainKeeper.Contracts.Transactions;

/// <summary>A No vote.</summary>
/// <param name="Participant">The participant.</param>
/// <param name="Reason">The reason.</param>
[Immutable, Alias("gk.TransactionNo")]
public sealed record TransactionNo(string Participant, string Reason)
{
    /// <summary>The kind of reason. It takes no part in equality.</summary>
    public NoVoteCause Cause { get; init; }

    /// <inheritdoc/>
    public bool Equals(TransactionNo? other) =>
        other is not null && Participant == other.Participant && Reason == other.Reason;

    /// <inheritdoc/>
    public override int GetHashCode() => HashCode.Combine(Participant, Reason);
}

/// <summary>Why a participant has voted No.</summary>
public enum NoVoteCause
{
    /// <summary>An exception, an outage or a limit.</summary>
    Other = 0,

    /// <summary>
    /// Your own rule: a grain's No, a node's version or existence, a database's constraint or number of rows. The same
    /// operations fail again on the same data.
    /// </summary>
    Refusal = 1,

    /// <summary>Another transaction has used the data. Repeat the work in a new transaction.</summary>
    Conflict = 2,
}

namespace GrainKeeper.Core.AtomicCommit;

/// <summary>The votes of a participant.</summary>
public enum VoteKind
{
    /// <summary>The participant can commit, even after a crash, and waits for the decision.</summary>
    Yes = 1,

    /// <summary>The participant cannot commit.</summary>
    No = 2,

    /// <summary>The participant has changed nothing. With 2PC it takes no part in the second phase. The other protocols treat the vote as Yes.</summary>
    ReadOnly = 3,
}

/// <summary>The kinds of reasons for a No. The values are sent, also to clients.</summary>
internal enum NoCause
{
    /// <summary>A failure, a limit, or an unknown reason.</summary>
    Other = 0,

    /// <summary>A rule or condition of the user.</summary>
    Refusal = 1,

    /// <summary>Another transaction. The resource holds nothing.</summary>
    Conflict = 2,
}

/// <summary>A vote with its reason.</summary>
/// <param name="Kind">The kind of vote.</param>
/// <param name="Reason">The human-readable reason for a No vote, truncated to <see cref="MaxReasonLength"/> characters. Otherwise empty.</param>
internal readonly record struct TransactionVote(VoteKind Kind, string Reason)
{
    /// <summary>The maximum length of a reason in characters. Longer ones are truncated.</summary>
    public const int MaxReasonLength = 200;

    /// <summary>A Yes vote.</summary>
    public static TransactionVote Yes => new(VoteKind.Yes, string.Empty);

    /// <summary>A ReadOnly vote.</summary>
    public static TransactionVote ReadOnly => new(VoteKind.ReadOnly, string.Empty);

    /// <summary>The kind of reason for a No vote.</summary>
    internal NoCause Cause { get; init; }

    /// <summary>A No vote because of a rule or condition of the user.</summary>
    public static TransactionVote Refusal(string reason) => No(reason) with { Cause = NoCause.Refusal };

    /// <summary>A No vote because of another transaction. The resource must hold nothing.</summary>
    public static TransactionVote Conflict(string reason) => No(reason) with { Cause = NoCause.Conflict };

    /// <summary>A No vote with its reason.</summary>
    public static TransactionVote No(string reason) => new(VoteKind.No, Truncate(reason));

    /// <inheritdoc/>
    public override string ToString() => Kind == VoteKind.No ? $"No ({Reason})" : Kind.ToString();

    internal static string Truncate(string reason) => reason.Length <= MaxReasonLength ? reason : reason[..MaxReasonLength];
}

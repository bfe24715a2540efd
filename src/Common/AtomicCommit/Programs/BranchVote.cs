using System.Buffers.Text;

namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// States that a branch is prepared, as <c>RECORD.BASE64URL</c>, or that an open branch has run a call, as
/// <c>RECORD~NUMBER~KEY</c>. Commas separate several votes.
/// </summary>
/// <param name="Record">The name of the branch's record.</param>
/// <param name="Committed">The content of that record after a commit.</param>
internal sealed record BranchVote(string Record, byte[] Committed)
{
    /// <summary>The maximum number of branches of a transaction.</summary>
    public const int MaxBranches = 64;

    /// <summary>The maximum length of one vote.</summary>
    public const int MaxLength = 4_096;

    /// <summary>The call of an open branch; null if the branch is prepared.</summary>
    public OpenCall? Call { get; init; }

    /// <summary><see cref="Committed"/>, decoded; null if that fails. Set it where it is known.</summary>
    public EnlistedTransactionRecord? Content { get => field ?? EnlistedTransactionRecord.Decode(Committed); init; }

    /// <summary>The <see cref="CallRequest.Number"/> of the request that has received it, or 0.</summary>
    public int Request { get; init; }

    /// <summary>The first and the last request during which it may have run; null if that is its own.</summary>
    public (int First, int Last)? During { get; init; }

    /// <summary>Whether a caller may write the content of a vote. A barrier could delay any lock.</summary>
    public static bool MayWrite(EnlistedTransactionRecord content, string caller) =>
        content.Caller == caller && content.Barriers is null;

    /// <summary>
    /// Checks the stored record, because a vote must not decide or overwrite another transaction. A stale read is safe,
    /// because a record names its caller from its creation on, and the deciding write needs its owner.
    /// </summary>
    /// <param name="state">Its state; null if it is missing.</param>
    /// <param name="stored">Its content.</param>
    /// <param name="caller">The record of the outermost caller.</param>
    /// <returns>Null if the caller may count the vote, or end the branch.</returns>
    public static VoteRefusal? Verify(
        EnlistedTransactionState? state, EnlistedTransactionRecord? stored, string caller) => state switch
        {
            null => VoteRefusal.Missing,
            EnlistedTransactionState.Unknown => VoteRefusal.Unreadable,
            _ when stored?.Caller != caller => VoteRefusal.Foreign,
            _ => state == EnlistedTransactionState.Open ? null : VoteRefusal.Ended,
        };

    /// <summary>Returns the <see cref="OpenCall.Key"/> of each database of a prepared branch.</summary>
    public IEnumerable<(string Key, bool Follows, bool IsRead)> FindUses() => Content is { } own
        ? own.Databases.Where(d => !d.IsOfGrains)
            .Select(d => (OpenCall.KeyOf(own.Program, d.Id), own.Follows, own.Read?.Contains(d.Id) == true))
        : [];

    public override string ToString() => Call is { } call
        ? FormattableString.Invariant($"{Record}~{call.Number}~{call.Key}")
        : $"{Record}.{Base64Url.EncodeToString(Committed)}";
}

/// <summary>Why votes do not count.</summary>
internal enum VoteRefusal
{
    /// <summary>The branch has no record.</summary>
    Missing,

    /// <summary>The caller cannot read that record.</summary>
    Unreadable,

    /// <summary>The record is no branch of this transaction.</summary>
    Foreign,

    /// <summary>The branch has ended.</summary>
    Ended,

    /// <summary>An open branch has answered without its own vote, or with that of a branch that is open.</summary>
    Unprepared,

    /// <summary>The service has another open branch for this caller.</summary>
    Misdirected,

    /// <summary>A call below an open branch has missed another. See <see cref="VoteLedger.HasUnseenCall"/>.</summary>
    Unseen,

    /// <summary>The call that contains them has ended.</summary>
    AfterCall,

    /// <summary>The commit or the disposal has begun.</summary>
    AfterClose,

    /// <summary>They exceed <see cref="BranchVote.MaxBranches"/>.</summary>
    TooMany,
}

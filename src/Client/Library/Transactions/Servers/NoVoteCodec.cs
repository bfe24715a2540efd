using System.Text.RegularExpressions;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Reads the facts of a No vote that servers store and send only in its reason. A grain's reason is the user's text,
/// and is never read.
/// </summary>
internal static partial class NoVoteCodec
{
    private const string Operation = "operation ";
    private const string NotHeld = " is not held";

    /// <summary>Returns the start of the client's own reason for a failed check of a holder's node.</summary>
    public static string DescribeNotHeld(string path) => $"the required lock {path}{NotHeld}";

    /// <summary>Whether a reason already has that text.</summary>
    public static bool NamesLostLock(string reason) => reason.Contains(NotHeld, StringComparison.Ordinal);

    /// <summary>Whether a server's tree has refused one of its operations.</summary>
    public static bool IsFailedOperation(TransactionNo vote) =>
        KindOf(vote) == "tree" && vote.Reason.StartsWith(Operation, StringComparison.Ordinal);

    /// <summary>Returns the error of a tree's failed operation, or null.</summary>
    public static ErrorCode? ReadError(TransactionNo vote) =>
        KindOf(vote) == "tree" && Enum.TryParse<ErrorCode>(vote.Reason.Split(": ")[^1], out var code) ? code : null;

    /// <summary>Whether a database has refused a statement or its data, or cannot prepare transactions.</summary>
    public static bool IsFailedStatement(TransactionNo vote) =>
        KindOf(vote) == "postgres" && FailedStatement().IsMatch(vote.Reason);

    /// <summary>Whether the check of a node has failed. A conflict names its path too, but in another form.</summary>
    /// <param name="aborted">The outcome. After a failover it may have the reason without the votes.</param>
    /// <param name="path">The node.</param>
    /// <param name="index">The check's place among the tree's operations, for a reason that was truncated.</param>
    public static bool HasFailedCheck(TransactionOutcome.Aborted aborted, string path, int index)
    {
        return aborted.Votes is []
            ? Names(aborted.Reason)
            : aborted.Votes.Any(vote => KindOf(vote) == "tree" && (Names(vote.Reason) || IsTruncated(vote.Reason)));

        bool Names(string reason) => reason.Contains($"{path}: ", StringComparison.Ordinal)
            || reason.Contains(path + NotHeld, StringComparison.Ordinal);

        bool IsTruncated(string reason) => reason.Length == TransactionVote.MaxReasonLength
            && reason.StartsWith($"{Operation}{index + 1} on ", StringComparison.Ordinal)
            && $"{path}:".Contains(reason[(reason.Length / 2)..], StringComparison.Ordinal);
    }

    private static string KindOf(TransactionNo vote) => vote.Participant.Split('.')[0];

    // An unexpected number of rows, or the SQLSTATE of wrong data, a constraint, wrong SQL or RAISE, or the setting.
    [GeneratedRegex(@"^statement \d+ affected |^(statement \d+: )?(2[123]|42|P0)\w{3}: |^max_prepared_transactions ")]
    private static partial Regex FailedStatement();
}

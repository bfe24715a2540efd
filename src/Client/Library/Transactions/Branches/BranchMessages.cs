using System.Buffers.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Client.Transactions;

/// <summary>Identifies the transaction in a request to a service, as <c>RECORD/TRANSACTION[/wait]</c>.</summary>
/// <param name="Record">The name of the outermost caller's record.</param>
/// <param name="Transaction">Its <see cref="TransactionBuilder.Id"/>.</param>
/// <param name="IsAwaited">Whether the caller waits until the branch has deleted its record.</param>
internal sealed record CallToken(string Record, string Transaction, bool IsAwaited)
{
    private const string Wait = "wait";
    private const int MaxLength = 256;

    /// <summary>In a branch: see <see cref="BranchReports.FindReceiver"/>. It is no part of the text.</summary>
    public long? ReportsTo { get; init; }

    /// <summary>Returns null if the text has another form.</summary>
    public static CallToken? TryParse(string? text) =>
        text is { Length: <= MaxLength } && text.Split('/') is [var record, var transaction, .. var flags]
        && flags is [] or [Wait] && IsRecordName(record) && TransactionId.TryParse(transaction, out _)
            ? new(record, transaction, flags is [Wait])
            : null;

    /// <summary>Whether a text is a UUID in the only form that names of records have.</summary>
    public static bool IsRecordName(string text) => Guid.TryParseExact(text, "D", out var id) && id.ToString() == text;

    public override string ToString() => IsAwaited ? $"{Record}/{Transaction}/{Wait}" : $"{Record}/{Transaction}";
}

/// <summary>Reads the texts of <see cref="BranchVote"/>s, and explains why they are refused.</summary>
internal static class VoteTexts
{
    private const int MaxBranches = BranchVote.MaxBranches;
    private const int MaxLength = BranchVote.MaxLength;

    extension(BranchVote)
    {
        /// <summary>Parses the votes of a response.</summary>
        /// <param name="text">The text.</param>
        /// <param name="caller">The record that each vote must name as its caller.</param>
        /// <exception cref="BadArgumentsException">The text has another form, or is too long.</exception>
        public static BranchVote[] Parse(string text, string caller) =>
            text.Split(',', MaxBranches + 1, StringSplitOptions.TrimEntries) is { Length: <= MaxBranches } all
                ? Array.ConvertAll(all, one => ParseOne(one, caller))
                : throw TooMany();

        public static BadArgumentsException TooMany() => new(
            $"a transaction has at most {MaxBranches} branches, one for each call: do more work in one call, or let "
            + "the services set Continues",
            null);

        public static BadArgumentsException Foreign(string record) => new(
            $"the response has a vote for {record}, which is no branch of this transaction: return the vote that "
            + "joining it has given, and do not cache responses",
            null);

        public static BadArgumentsException Malformed() => new(
            $"the response has a vote that is malformed, or has more than {MaxLength} characters: return the vote that "
            + "joining the transaction has given, unchanged",
            null);
    }

    private static BranchVote ParseOne(string text, string caller)
    {
        if (text.Length <= MaxLength && text.Split('.') is [var id, var encoded] && CallToken.IsRecordName(id)
            && Base64Url.IsValid(encoded) && Base64Url.DecodeFromChars(encoded) is var data
            && EnlistedTransactionRecord.Decode(data) is { Decision: EnlistedTransactionRecord.Commit } record)
        {
            return BranchVote.MayWrite(record, caller) ? new(id, data) { Content = record } : throw Foreign(id);
        }

        return text.Length <= MaxLength && text.Split('~') is [var open, var call, var key]
            && CallToken.IsRecordName(open) && CallHeader.NumbersOf(call) is [var number] && CallHeader.IsKey(key)
            ? new(open, []) { Call = new OpenCall(key, number) }
            : throw Malformed();
    }
}

using System.Runtime.ExceptionServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Contracts.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>The answer to a request of the core, and the program's explanation if the commit then fails.</summary>
/// <param name="Input">The answer.</param>
/// <param name="Reason">Why the decision is missing.</param>
internal sealed record Answer(CommitInput Input, string Reason = "")
{
    /// <summary>The refusals; empty if only the disposal can follow. Null if <see cref="Reason"/> applies.</summary>
    public IReadOnlyList<TransactionNo>? Votes { get; init; }

    /// <summary>The outcome in the servers' words, or null.</summary>
    public TransactionOutcome? Reported { get; init; }

    /// <inheritdoc cref="ProgramCommitHost.Cause"/>
    public Exception? Cause { get; init; }

    /// <summary>The exception that the program receives instead of an abort, or null.</summary>
    public TransactionRefusedException? Rejection { get; init; }

    public static Answer Refused(IReadOnlyList<TransactionNo> votes, Exception? cause = null) =>
        new(new CommitInput.Refused()) { Votes = votes, Cause = cause };

    /// <summary>Explains a failed multi that stores a record or its decision. It begins with the owner.</summary>
    /// <param name="commit">The transaction.</param>
    /// <param name="result">The result.</param>
    /// <param name="operations">The operations.</param>
    /// <param name="branches">The branches that they commit.</param>
    public static Answer Refused(
        ProgramCommitHost commit, MultiResult result, TreeOperation[] operations, IEnumerable<CommittedRecord> branches)
    {
        var (error, failed) = (result.Results[result.FailedAt].Error, operations[result.FailedAt]);
        if (error is ErrorCode.NoNode or ErrorCode.BadVersion
            && failed is TreeOperation.Check check && commit.Required.Paths.Contains(check.Path))
        {
            return Of(TreeOf(commit), $"{NoVoteCodec.DescribeNotHeld(check.Path)} in this tree: acquire it again");
        }

        if (error is ErrorCode.NoNode or ErrorCode.NoAuth && FindEndedBranch(branches, failed.NodePath) is { } ended)
        {
            const string Denied = "the caller may not change its record: grant the identities of all services all "
                + $"permissions on {RecordStore.Root} and in their DefaultAcl";
            return error == ErrorCode.NoNode ? Refused([ended]) : Of(ended.Participant, Denied);
        }

        var reason = result.FailedAt == 0
            ? $"the session has ended since the transaction began, so other programs may have rolled it back ({error})"
            : GrainKeeperException.WithAclRemedy($"{Describe(failed)}: {error}");
        return result.FailedAt > 0
            && error is ErrorCode.NoNode or ErrorCode.NodeExists or ErrorCode.BadVersion or ErrorCode.NotEmpty
            ? Of(TreeOf(commit), reason)
            : Refused([new TransactionNo(TreeOf(commit), reason)]);

        static Answer Of(string participant, string reason) =>
            Refused([new TransactionNo(participant, reason) { Cause = NoVoteCause.Refusal }]);
    }

    /// <summary>Returns the refusal of the branch whose missing node a text names, or null.</summary>
    public static TransactionNo? FindEndedBranch(IEnumerable<CommittedRecord> branches, string failedPath) =>
        branches.FirstOrDefault(b => failedPath.Contains(b.Id, StringComparison.Ordinal)) is { } branch
            ? new TransactionNo("branch " + branch.Id, BranchRun.EndedEarly)
            : null;

    /// <summary>Returns the name of the session's tree as a participant.</summary>
    public static string TreeOf(ProgramCommitHost commit) => "tree." + commit.Client.Tree;

    /// <summary>Returns the outcome if the transaction has aborted, or throws <see cref="Rejection"/>.</summary>
    public TransactionOutcome AsAbort(ProgramCommitHost commit)
    {
        if (Rejection is not null)
        {
            ExceptionDispatchInfo.Throw(Rejection);
        }

        var votes = Votes ?? [new TransactionNo(TreeOf(commit), Reason)];
        return Reported ?? new TransactionOutcome.Aborted(commit.Id, votes, votes is []
            ? "the transaction was disposed of"
            : string.Join("; ", votes.Select(v => $"{v.Participant}: {v.Reason}")));
    }

    /// <summary>Returns the outcome if that is unknown.</summary>
    public TransactionOutcome AsDoubt(ProgramCommitHost commit) => Reported ?? new TransactionOutcome.InDoubt(
        commit.Id,
        $"{Reason}{TransactionOutcome.InDoubt.CommitAgain}, or look at the node "
            + RecordStore.PathOf(commit.Record.Id!));

    private static string Describe(TreeOperation operation) => operation switch
    {
        TreeOperation.Create o => "create " + o.Path,
        TreeOperation.Delete o => "delete " + o.Path,
        TreeOperation.SetData o => "setData " + o.Path,
        TreeOperation.Check o => "check " + o.Path,
        _ => "operation",
    };
}

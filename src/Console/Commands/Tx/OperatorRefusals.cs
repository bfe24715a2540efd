using GrainKeeper.Common;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Core.AtomicCommit;
using static GrainKeeper.Console.Commands.Tx.EnlistedTransactionReader;

namespace GrainKeeper.Console.Commands.Tx;

/// <summary>Explains why <c>gk tx resolve</c> refuses to decide a program's transaction.</summary>
internal static class OperatorRefusals
{
    private const string Finishes = "a program with AddGrainKeeperTransactions finishes it";

    /// <param name="refusal">The refusal.</param>
    /// <param name="decision">The decision on the command line.</param>
    /// <param name="command">The command, with the tree and chroot of the records, but without its arguments.</param>
    internal static string Explain(OperatorStep.Refuse refusal, OperatorDecision decision, string command)
    {
        var (id, opposite) = (decision.Id, decision.Decision == Decision.Commit ? "abort" : "commit");
        if (refusal.Records is not [var first, ..] || (refusal.Reason, first.State) is (OperatorRefusal.NoDoubt, null))
        {
            return $"{id} has no record in this tree and chroot: check 'gk tx list'";
        }

        var name = first.Id == id ? id : $"its branch {first.Id}";
        var state = first.Record.Decision == EnlistedTransactionRecord.Commit ? "committed" : "aborted";
        return refusal.Reason switch
        {
            OperatorRefusal.Unreadable => $"{name} has a record that this user or version cannot read",
            OperatorRefusal.Running when first.Id == id => $"{id} is still running, so only its program can commit it",
            OperatorRefusal.Running => $"{name} is still running: repeat the command when its session has ended",
            OperatorRefusal.Branch => $"{id} is a branch of {Plain(first.Origin.Caller!)}. Decide that transaction "
                + $"with all its branches: {command} {ShellWord.Quote(Plain(first.Origin.Caller!))} DECISION",
            OperatorRefusal.NoDoubt or OperatorRefusal.Contradicted => $"{name} is {state}: {Finishes}",
            OperatorRefusal.Noted => $"an operator has chosen the opposite for {name}, which workers may have begun to "
                + $"carry out: run 'gk tx resolve {id} {opposite}' again",
            OperatorRefusal.Repeated => $"{first.Id} and {refusal.Records[1].Id} are attempts of the same call, "
                + "which would take effect twice: name only the one whose response the caller has received",
            OperatorRefusal.Failed => $"the call of {first.Id} does not count: remove it from --branches",
            OperatorRefusal.Foreign => $"{first.Id} is no known branch of {id}: remove it from --branches. If its "
                + "record was lost, decide it by its own ID",
            _ => $"the records cannot show which of these calls of {id} have succeeded:{Environment.NewLine}"
                + string.Concat(refusal.Records.Select(b => Describe(b, refusal.Records) + Environment.NewLine))
                + "Compare the services' logs and data, and name those that count with --branches ID,ID, or pass "
                + "--branches none. The others abort",
        };
    }

    private static string Describe(KnownRecord branch, IReadOnlyList<KnownRecord> all)
    {
        var origin = branch.Origin;
        var attempts = all.Where(b => b.Origin.IsOtherAttemptOf(origin));
        string?[] facts =
        [
            NameOf(origin),
            origin.Route,
            origin.Sender is null ? null : $"request {origin.Request}",
            origin.Trace is { } trace ? $"trace {trace}" : null,
            branch.State is null ? "no longer prepared, and perhaps committed" : null,
            .. attempts.Select(other => $"the same call as {other.Id}"),
        ];
        return $"  {branch.Id}: {string.Join("; ", facts.OfType<string>().Select(Plain))}";
    }
}

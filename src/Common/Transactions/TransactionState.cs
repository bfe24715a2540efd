using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Common.Transactions;

/// <summary>Derives the state of a whole transaction from the roles that all servers report. The console and the dashboard show the same state.</summary>
internal static class TransactionState
{
    /// <summary>Two roles have decided differently.</summary>
    public const string Contradictory = "contradictory";

    /// <summary>No role that answers knows a decision, and at least one participant cannot proceed without it.</summary>
    public const string InDoubt = "in doubt";

    /// <summary>The local commit of a program's last database decides it, and the record lacks the outcome.</summary>
    public const string Deciding = "deciding";

    private const int Commit = (int)Decision.Commit;
    private const string Acceptor = "acceptor ";

    /// <summary>Returns the state. A decision known to one role is the decision of the transaction: participants in doubt will receive it.</summary>
    public static string Of(IReadOnlyCollection<TransactionSummary> roles) => roles.FirstOrDefault(r => r.Decision != 0)?.Decision switch
    {
        not null when IsContradictory(roles) => Contradictory,
        Commit => IsFinished(roles) ? "committed" : "committing",
        not null => IsFinished(roles) ? "aborted" : "aborting",
        null => IsInDoubt(roles) ? InDoubt : roles.Any(r => r.State == nameof(Deciding)) ? Deciding : "running",
    };

    /// <summary>Whether two roles have decided differently.</summary>
    public static bool IsContradictory(IReadOnlyCollection<TransactionSummary> roles) => roles.Where(r => r.Decision != 0).DistinctBy(r => r.Decision).Count() > 1;

    /// <summary>Whether all roles are finished.</summary>
    public static bool IsFinished(IReadOnlyCollection<TransactionSummary> roles) => roles.All(r => r.Finished);

    /// <summary>
    /// Whether a participant has voted Yes and does not know the decision. Also true if only acceptors know the transaction, and none knows a decision: they hold the votes of participants that do not answer.
    /// </summary>
    public static bool IsInDoubt(IReadOnlyCollection<TransactionSummary> roles) =>
        roles.Any(r => r.InDoubt) || roles.All(r => r is { Host: "", Finished: false, Decision: 0 } && r.Party.StartsWith(Acceptor, StringComparison.Ordinal));
}

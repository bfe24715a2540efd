using GrainKeeper.Client.Errors;
using GrainKeeper.Common.AtomicCommit.Programs;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A service could not take part in its caller's transaction, and has changed nothing. If
/// <see cref="GrainKeeperException.IsTransient"/> is true, the caller may succeed in a new transaction.
/// </summary>
public sealed class JoinFailedException : GrainKeeperException
{
    internal JoinFailedException(JoinFailure reason, Exception? inner = null)
        : base(CodeOf(reason), Describe(reason), null, inner)
    {
        Reason = reason;
        IsNotApplied = true;
    }

    internal JoinFailure Reason { get; }

    private static ErrorCode CodeOf(JoinFailure reason) => reason switch
    {
        JoinFailure.Missing or JoinFailure.Malformed or JoinFailure.Foreign or JoinFailure.CannotContinue
            or JoinFailure.TooManyCalls or JoinFailure.Separate => ErrorCode.BadArguments,
        JoinFailure.Denied => ErrorCode.NoAuth,
        _ => ErrorCode.OperationTimeout,
    };

    private static string Describe(JoinFailure reason) => reason switch
    {
        JoinFailure.Missing => "the request has no transaction: send it within a work, with a client that has "
            + "AddGrainKeeperTransactionHandler, or pass the token of CallServiceAsync",
        JoinFailure.Malformed => "the request names its transaction in an unknown form: pass the token unchanged. "
            + "Over HTTP, let proxies pass the header GrainKeeper-Request, and upgrade the caller's packages if they "
            + $"are older than {OldestRelease.Name}",
        JoinFailure.Foreign => "the caller's transaction belongs to another ensemble, tree or chroot than the "
            + "service's client: configure the same ones in all services",
        JoinFailure.Denied => "the service may not read the record of the caller's transaction: grant the identities "
            + $"of all services all permissions on {RecordStore.Root} and in their DefaultAcl",
        JoinFailure.Ended => "the caller's transaction has ended, or the service has lost its session, before the "
            + "service had prepared: begin another transaction",
        JoinFailure.Timeout => "the service has not prepared within its BranchOptions.Timeout, or is stopping: try "
            + "again, or raise that limit",
        JoinFailure.LockWait => "the service has waited for a lock for longer than its BranchOptions.LockWait. Another "
            + "transaction may hold it: try again. If 'gk tx list' shows an old one in the service's database, run a "
            + "recovery worker for it (AddGrainKeeperTransactions). Or an earlier call of the same transaction, "
            + "another context of the call, or an attempt whose response was lost, holds it: set Continues = true in "
            + "the service, or use each row in only one call and context",
        JoinFailure.Misdirected => "a call has missed the branch that an earlier call has opened with Continues, so "
            + "the transaction cannot commit. That branch has ended, or the call has reached another instance: let "
            + "the load balancer choose it by a hash of the header GrainKeeper-Transaction (in nginx: hash "
            + "$http_grainkeeper_transaction consistent)",
        JoinFailure.Closed => "the open branch cannot take this call, because the caller's transaction has ended, its "
            + "BranchOptions.Timeout has passed, or a failed call cannot be undone: begin another transaction",
        JoinFailure.CannotContinue => "the service has set Continues, but its caller cannot ask a branch to prepare: "
            + "call it over HTTP",
        JoinFailure.Separate => "a call would not see an earlier or concurrent one of the same service and database: "
            + "set Continues = true on all endpoints of the service, and call it over HTTP from one caller. If its "
            + "calls are independent, set Continues = false on all of them. No call sees the rows of its callers, "
            + "nor they its rows, even with Continues = true: if one of them is this service, run the endpoint's code "
            + "there directly",
        JoinFailure.TooManyCalls => $"a branch keeps at most {OpenBranch.MaxCalls} calls: do more work in one call",
        _ => "the service has failed temporarily, as its log shows: try again",
    };
}

/// <summary>Why a service could not join. Responses carry these names, so they must not change.</summary>
internal enum JoinFailure
{
    Temporary,
    Missing,
    Malformed,
    Foreign,
    Denied,
    Ended,
    Timeout,
    LockWait,
    Misdirected,
    Closed,
    CannotContinue,
    TooManyCalls,
    Separate,
}

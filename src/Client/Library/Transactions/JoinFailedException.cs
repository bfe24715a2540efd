using GrainKeeper.Client.Errors;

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
        JoinFailure.Missing or JoinFailure.Malformed or JoinFailure.Foreign => ErrorCode.BadArguments,
        JoinFailure.Denied => ErrorCode.NoAuth,
        _ => ErrorCode.OperationTimeout,
    };

    private static string Describe(JoinFailure reason) => reason switch
    {
        JoinFailure.Missing => "the request has no transaction: send it within CallAsync, with a client that has "
            + "AddGrainKeeperTransactionHandler, or pass the token of CallServiceAsync",
        JoinFailure.Malformed => "the request names its transaction in an unknown form: pass the token unchanged",
        JoinFailure.Foreign => "the caller's transaction belongs to another ensemble, tree or chroot than the "
            + "service's client: configure the same ones in all services",
        JoinFailure.Denied => "the service may not read the record of the caller's transaction: grant the identities "
            + $"of all services all permissions on {EnlistedTransactionStore.Root} and in their DefaultAcl",
        JoinFailure.Ended => "the caller's transaction has ended, or the service has lost its session, before the "
            + "service had prepared: begin another transaction",
        JoinFailure.Timeout => "the service has not prepared within its BranchOptions.Timeout, or is stopping: try "
            + "again, or raise that limit",
        JoinFailure.LockWait => "the service has waited for a lock for longer than its BranchOptions.LockWait. Another "
            + "transaction may hold it: try again. If 'gk tx list' shows an old one in the service's database, run a "
            + "recovery worker for it (AddGrainKeeperTransactions). Or an earlier call of the same transaction, or "
            + "an attempt whose response was lost, holds it: change each row in only one call",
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
}

using System.Data.Common;
using System.Transactions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common;

namespace GrainKeeper.Client.Errors;

/// <summary>
/// Gives every exception the two properties of <see cref="GrainKeeperException"/> that decide about a retry.
/// </summary>
public static class ExceptionOutcomes
{
    /// <summary>The key in <see cref="Exception.Data"/> that marks a refusal with one of .NET's types.</summary>
    internal const string NotApplied = "GrainKeeper.IsNotApplied";

    /// <summary>The key in <see cref="Exception.Data"/> that marks a transient failure of another library.</summary>
    internal const string Transient = "GrainKeeper.IsTransient";

    // A common base class would change which catch blocks of existing programs run.
    extension(Exception error)
    {
        /// <summary>
        /// Whether the failed call certainly had no effect. False for other libraries' exceptions, even if they wrap
        /// one of GrainKeeper, because their call may have done more.
        /// </summary>
        public bool IsNotApplied => error is IFailure { IsNotApplied: true }
            or OperationCanceledException { InnerException: CommitAbortedException { IsNotApplied: true } }
            || (error is TransactionAbortedException && !IsPartlyCommitted(error))
            || error.Data.Contains(NotApplied);

        /// <summary>
        /// Whether the cause can pass, so that a later attempt may succeed. A <see cref="DbException"/> gives its own
        /// answer, and other libraries' exceptions that of their inner exception. True for each outage of a database,
        /// also while it has no primary. False for a cancellation, and for a database without prepared transactions.
        /// </summary>
        public bool IsTransient => error switch
        {
            IFailure failure => failure.IsTransient,
            _ when DatabaseOutages.IsOutage(error) => true,
            DbException database => database.IsTransient && !LacksPreparedTransactions(database),
            OperationCanceledException => false,
            TransactionInDoubtException or TransactionAbortedException { InnerException: null or TimeoutException } =>
                true,
            _ => error.Data.Contains(Transient) || error.InnerException is { IsTransient: true },
        };
    }

    /// <summary>Whether PostgreSQL has <c>max_prepared_transactions = 0</c>. Npgsql calls that transient.</summary>
    internal static bool LacksPreparedTransactions(Exception error) =>
        error is DbException { SqlState: "55000" } && error.Data["Routine"] is "MarkAsPreparing";

    private static bool IsPartlyCommitted(Exception? error) => error is CommitAbortedException { IsNotApplied: false }
        || (error is TransactionAbortedException && IsPartlyCommitted(error.InnerException));
}

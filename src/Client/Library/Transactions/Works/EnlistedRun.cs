using System.Data;
using System.Data.Common;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// One call of <see cref="EnlistedWork"/>, with all its attempts. It stays in the caller's context, which may be a
/// grain. A subclass runs it in a context of EF Core. A branch uses the steps of one attempt.
/// </summary>
internal class EnlistedRun(DbConnection connection, EnlistedWorkOptions options)
{
    private const int MostAttempts = 100;
    private const string Final = "GrainKeeper.Final";
    private readonly bool _wasClosed = connection.State == ConnectionState.Closed;

    internal DbConnection Connection => connection;

    /// <summary>The driver's transaction, which commands must name; null if they need none.</summary>
    internal DbTransaction? Local { get; set; }

    internal async Task RunAsync(
        ITransactions transactions,
        IEnlistableGrains grains,
        Func<TransactionBuilder, CancellationToken, Task> work,
        CancellationToken token)
    {
        ArgumentNullException.ThrowIfNull(transactions);
        ArgumentNullException.ThrowIfNull(grains);
        ArgumentNullException.ThrowIfNull(work);
        ArgumentOutOfRangeException.ThrowIfLessThan(options.MaxAttempts, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(options.MaxAttempts, MostAttempts);
        for (var attempt = 1; await TryAsync(transactions, grains, work, token).ConfigureAwait(true) is { } failure;)
        {
            // A new connection would lack the settings that the program has made in its own.
            var isUsable = _wasClosed || connection.State == ConnectionState.Open;
            var asked = RetryAfter.Of(failure);
            var isTooLong = asked > (options.Settings ?? new()).Timeout;
            if (attempt == options.MaxAttempts || !isUsable || isTooLong)
            {
                var when = isTooLong
                    ? $"in {asked.TotalSeconds:0} s, as a service's Retry-After asks, which is longer than the Timeout"
                    : "later";
                var message = $"the work was rolled back in attempt {attempt} of {options.MaxAttempts} "
                    + $"({failure.Message}): try again {when}{(isUsable ? string.Empty : ", with a new connection")}";
                throw new GrainKeeperException(ErrorCode.OperationTimeout, message, null, failure)
                {
                    IsNotApplied = true,
                };
            }

            var pause = ProgramContext.Random.Next(25, 75) << Math.Min(attempt++, 6);
            pause += TransactionSettings.Milliseconds(asked);
            await ProgramContext.DelayAsync(pause, token).ConfigureAwait(true);
        }
    }

    internal DriverEnlistment EnlistmentIn(TransactionBuilder transaction, IsolationLevel isolation) =>
        new(transaction, connection, isolation, NeedsLocal: false) { OwnsSession = _wasClosed };

    internal virtual Task EnlistAsync(DriverEnlistment enlistment, CancellationToken token) =>
        enlistment.RunAsync(token);

    internal virtual Task WorkAsync(Func<Task> work, CancellationToken token) => work();

    /// <summary>Follows each attempt. Its exceptions are ignored, because they would hide the outcome.</summary>
    internal virtual Task EndAsync(bool hasCommitted) => _wasClosed ? connection.CloseAsync() : Task.CompletedTask;

    // The work may have run another transaction. A lost lock stays lost. A timeout may be a cancellation.
    internal static bool CanPass(Exception error) =>
        !IsFinal(error) && (error.IsTransient || CauseOf(error)?.IsTemporary() == true
            || error.Data.Contains(ExceptionOutcomes.Transient));

    /// <summary>Makes <see cref="CanPass"/> false.</summary>
    internal static void MarkAsFinal(Exception error) => error.Data[Final] = true;

    internal static DbException? CauseOf(Exception error) =>
        DatabaseErrors.CauseOf(error is CommitAbortedException ? error.InnerException : error);

    /// <summary>After a keepalive has found an outage, a statement fails as if the connection were closed.</summary>
    internal static void NoteBrokenConnection(TransactionBuilder? transaction, Exception failure)
    {
        if (failure.GetBaseException() is InvalidOperationException refusal
            && transaction?.Enlisted?.Resources.Any(r => r is IDatabaseResource { IsBroken: true }) == true)
        {
            DatabaseOutages.Note(refusal);
        }
    }

    /// <summary>Returns the exception for failed work that has ended a connection's transaction, or null.</summary>
    internal static GrainKeeperException? FindPartialCommit(TransactionBuilder? transaction, Exception failure)
    {
        if (transaction?.Enlisted?.MayHaveCommittedPart != true)
        {
            return null;
        }

        var message = $"the work has failed ({failure.Message}) after it had ended the transaction of a connection, "
            + "so its rows may be committed: leave the commit and the rollback to "
            + (transaction.Caller is null ? "RunAsync" : "the caller");
        return new GrainKeeperException(ErrorCode.RuntimeInconsistency, message, null, failure)
        {
            IsNotApplied = false,
        };
    }

    private static bool IsFinal(Exception? error) => error is not null
        && (error is CommitInDoubtException or CommitUnknownException or LockLostException
            || error.Data.Contains(Final) || ExceptionOutcomes.LacksPreparedTransactions(error)
            || IsFinal(error.InnerException));

    /// <summary>Returns null after a commit, or a temporary failure after which nothing has committed.</summary>
    private async Task<Exception?> TryAsync(
        ITransactions transactions,
        IEnlistableGrains grains,
        Func<TransactionBuilder, CancellationToken, Task> work,
        CancellationToken token)
    {
        var attempt = new Attempt(this, transactions, options);
        try
        {
            await attempt.RunAsync(WithGrainsAsync, token).ConfigureAwait(true);
            return null;
        }
        catch (Exception e) when (attempt.MayRepeat(e))
        {
            return e;
        }

        async Task<bool> WithGrainsAsync(TransactionBuilder transaction)
        {
            await grains.EnlistAsync(transaction, () => WorkAsync(() => work(transaction, token), token), token)
                .ConfigureAwait(true);
            return true;
        }
    }

    private sealed class Attempt(EnlistedRun run, ITransactions transactions, EnlistedWorkOptions options)
        : WorkRunner<bool>
    {
        private bool _mayHaveCommittedPart;

        protected override object Series => run;

        public bool MayRepeat(Exception failure) => !_mayHaveCommittedPart && CanPass(failure)
            && (!HasWorked || failure is CommitAbortedException { IsNotApplied: true });

        protected override Task<TransactionBuilder> BeginAsync(CancellationToken token) =>
            transactions is TransactionClient { Session: not null } own
                ? own.BeginWorkAsync(BuilderRole.Outermost.Instance, options.Settings, token)
                : transactions.BeginAsync(options.Settings, token);

        protected override Task AdmitAsync(TransactionBuilder transaction, CancellationToken token)
        {
            transaction.Connections.Isolation = options.IsolationLevel;
            return run.EnlistAsync(run.EnlistmentIn(transaction, options.IsolationLevel), token);
        }

        protected override async Task CloseAsync(TransactionBuilder? transaction, bool hasSucceeded)
        {
            _mayHaveCommittedPart = transaction?.Enlisted?.MayHaveCommittedPart == true;
            await run.EndAsync(hasSucceeded).EndedOnPool();
            await (run._wasClosed ? DatabaseCalls.EndFailedOpeningAsync(run.Connection) : Task.CompletedTask).OnPool();
        }
    }
}

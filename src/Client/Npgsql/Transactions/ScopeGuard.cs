using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Runtime.CompilerServices;
using System.Transactions;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Observes the statements of scopes on all connections, and refuses those of an aborted scope, which would commit one
/// by one. Npgsql calls its listeners synchronously, in the caller's context. Its meter reports each command and each
/// error, but not the session. Its traces name the session and include COPY, but a program can filter them.
/// </summary>
/// <remarks>
/// Metrics name only the pool. So after an abort, a connection outside of the scope is refused too if Npgsql has rolled
/// back an open connection of the same pool. Suppress avoids that.
/// </remarks>
internal static class ScopeGuard
{
    // A flow may begin scopes that it never ends.
    private const int MaxNesting = 64;
    private static readonly TimeSpan RollbackLimit = TimeSpan.FromSeconds(2);

    // All clones of a transaction share its information, which lives as long as a scope can use them.
    private static readonly ConditionalWeakTable<TransactionInformation, ScopeCommitter> _scopes = [];
    private static readonly Lazy<bool> _listeners = new(Listen);
    private static readonly AsyncLocal<Transaction[]?> _entered = new();
    private static readonly ConditionalWeakTable<ILogger, object?> _warned = [];

    // The scope of the command that the meter has just admitted. Its trace begins next, on the same thread.
    [ThreadStatic]
    private static ScopeStatements? _admitted;

    [ThreadStatic]
    private static ScopeStatements? _finishing;

    [ThreadStatic]
    private static bool _notesExceptions;

    [ThreadStatic]
    private static List<ScopeStatements>? _counting;

    /// <summary>False if the program has disabled metrics, or Npgsql has renamed its instruments.</summary>
    public static bool SeesMetrics => NpgsqlListener.SeesErrorsAndRequests;

    /// <summary>Reports missing metrics, once to each logger.</summary>
    public static void WarnWithoutMetrics(ILogger? logger, bool seesMetrics)
    {
        if (!seesMetrics && logger is not null && _warned.TryAdd(logger, null))
        {
            logger.LogWarning(
                "Npgsql's metrics are disabled or renamed, so scopes commit more slowly, and observe only traced "
                + "statements: enable metrics (MetricsSupport), and use Npgsql 10 or 11, or upgrade GrainKeeper");
        }
    }

    /// <summary>Begins to observe a transaction.</summary>
    public static void Add(Transaction transaction, ScopeCommitter scope)
    {
        _ = _listeners.Value;
        _scopes.AddOrUpdate(transaction.TransactionInformation, scope);
    }

    /// <summary>Marks the caller's flow, so that its transaction is known where an inner scope hides it.</summary>
    public static void Enter(Transaction transaction)
    {
        var outer = (_entered.Value ?? []).Where(t => t != transaction && ScopeCommitter.Find(t) is not null);
        _entered.Value = [.. outer.TakeLast(MaxNesting), transaction];
    }

    /// <summary>
    /// Notes that Npgsql prepares or rolls back a scope's sessions on this thread. It sends one request for each, which
    /// reveals their number and their pools.
    /// </summary>
    public static void BeginCounting(ScopeStatements statements) => (_counting ??= []).Add(statements);

    /// <summary>Ends <see cref="BeginCounting"/>. So does the end of the transaction.</summary>
    public static void EndCounting(ScopeStatements statements) => _counting?.Remove(statements);

    /// <summary>Notes that Npgsql finishes a scope's prepared transactions on this thread.</summary>
    /// <param name="statements">Those of the scope.</param>
    /// <param name="notesExceptions">Whether any exception on this thread counts as a failure to finish them.</param>
    public static void BeginFinishing(ScopeStatements statements, bool notesExceptions = false) =>
        (_finishing, _notesExceptions) = (statements, notesExceptions);

    /// <summary>Hides the ambient transaction until the result is disposed of.</summary>
    public static TransactionScope Suppress() =>
        new(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);

    /// <summary>Returns the ambient transaction, also between <c>Complete</c> and the end of its scope.</summary>
    /// <exception cref="TransactionException">The scope is complete, and its transaction has aborted.</exception>
    public static Transaction? GetAmbient()
    {
        try
        {
            return Transaction.Current;
        }
        catch (InvalidOperationException)
        {
            // A constructor that throws removes the ambient transaction from the execution context.
            var context = ExecutionContext.Capture();
            try
            {
                using var inner = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
                var ambient = Transaction.Current!.Clone();
                inner.Complete();
                return ambient;
            }
            catch (TransactionException) when (context is not null)
            {
                ExecutionContext.Restore(context);
                throw;
            }
        }
    }

    /// <summary>Admits a command that begins, or notes its end, an error, or a wait for the pool.</summary>
    public static void OnMeasurement(
        Instrument instrument, int change, ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        var pool = PoolOf(tags);
        if (instrument.Name == NpgsqlListener.Executing)
        {
            _admitted = change > 0 ? Admit(pool) : null;
            _admitted?.AddCommand(pool);
            AddRunning(change);
            if (change > 0)
            {
                RestoreBegins();
            }
        }
        else if (change > 0 && _finishing is { Ended.IsCompleted: false } finishing)
        {
            finishing.IsLeftPrepared = true;
            if (instrument.Name == NpgsqlListener.PoolWait)
            {
                // Npgsql wants a second connection for each open one, and all users of the pool may be doing the same.
                throw new InvalidOperationException("the pool is full, so GrainKeeper finishes this transaction");
            }
        }
        else if (instrument.Name == NpgsqlListener.Failed)
        {
            TryFind()?.Statements.AddError(pool);
        }
    }

    /// <summary>Must not throw, because Npgsql would lose its place in the protocol.</summary>
    public static void OnBytes(Instrument instrument, long size, ReadOnlySpan<KeyValuePair<string, object?>> tags)
    {
        var (pool, isRequest) = (PoolOf(tags), instrument.Name == NpgsqlListener.Written);
        _counting?.RemoveAll(s => s.Ended.IsCompleted);
        if (isRequest && _counting is { Count: > 0 })
        {
            foreach (var statements in _counting)
            {
                statements.AddEnlisted(pool);
            }
        }
        else if (TryFind() is { HasAborted: true } scope && scope.MayUse(pool)
            && scope.Statements.ExchangeRequest(pool, isRequest ? size : 0) is > 0 and var request && !isRequest)
        {
            // All commands of this pool are refused, so this may be the answer to a COPY without a trace.
            scope.CancelCopy(request);
        }
    }

    /// <summary>Admits a statement that the meter has not admitted. Returns whether a scope needs the trace.</summary>
    public static bool BeforeTrace(string name, bool isStatement)
    {
        var admitted = _admitted;
        _admitted = null;
        if (!isStatement)
        {
            return false;
        }

        var (isCopy, hidden) = (IsCopy(name), FindHidden());
        var isObserved = (admitted is not null && admitted == TryFind()?.Statements && !isCopy)
            || Admit(null) is not null;

        // No other statement is running, so it is this COPY that occupies the connection.
        if (name == "COPY FROM" && hidden.Any(s => s is { IsBusy: true, Statements.IsRunning: false }))
        {
            throw RefuseHiddenWrite();
        }

        if (isCopy)
        {
            AddRunning(1);
        }

        if (isCopy || admitted is null)
        {
            RestoreBegins();
        }

        return isObserved || (isCopy ? hidden.Length > 0 : hidden.Any(s => s.IsBusy));
    }

    /// <summary>Notes a statement that has ended, and refuses a write that an inner scope has hidden.</summary>
    public static void AfterTrace(Activity activity)
    {
        if (activity.GetTagItem("db.npgsql.connection_id") is not int session
            || activity.GetTagItem("db.npgsql.data_source") is not string pool)
        {
            return;
        }

        var database = ScopeStatements.AddressOf(
            activity.GetTagItem("server.address") as string,
            activity.GetTagItem("server.port") as int? ?? Npgsql.NpgsqlConnection.DefaultPort,
            activity.GetTagItem("db.namespace") as string);
        var operation = activity.GetTagItem("db.operation.name") as string;
        var text = activity.GetTagItem("db.query.text") as string ?? string.Empty;
        if (TryFind()?.Statements is { } statements)
        {
            statements.AddTrace(pool, database, session, !IsCopy(operation));
            if (activity.GetTagItem("db.response.status_code") is not null)
            {
                statements.AttributeError(pool, database, session);
            }

            if (StatementText.RollsBack(text))
            {
                statements.AddRollback(database, session);
            }
        }

        if (IsCopy(activity.OperationName))
        {
            AddRunning(-1);
        }
        else if (!IsCopy(operation) && activity.Status != ActivityStatusCode.Error
            && FindHidden().FirstOrDefault(s => s.Has(database, session)) is { } owner
            && StatementText.Writes(operation ?? text))
        {
            // Npgsql has released the connection, and has not returned to the program.
            var refusal = RefuseHiddenWrite();
            owner.Objection = refusal.Message;
            Activity.Current = activity.Parent;
            throw refusal;
        }
    }

    private static bool Listen()
    {
        NpgsqlListener.ListenToScopes();
        ThrownExceptions.Attach(OnException);
        return true;
    }

    // Npgsql only logs that it has failed to commit.
    private static void OnException(Exception thrown)
    {
        if (_notesExceptions && _finishing is { Ended.IsCompleted: false } finishing)
        {
            finishing.IsLeftPrepared = true;
        }
    }

    private static string PoolOf(ReadOnlySpan<KeyValuePair<string, object?>> tags) =>
        tags is [{ Value: string name }, ..] ? name : string.Empty;

    private static InvalidOperationException RefuseHiddenWrite() => new(
        "a write under Suppress or RequiresNew has used an open connection of the outer scope, whose rollback would "
        + "undo it: open another connection for it");

    private static bool IsCopy(string? operation) => operation?.StartsWith("COPY", StringComparison.Ordinal) == true;

    private static void AddRunning(int change)
    {
        foreach (var transaction in _entered.Value ?? [])
        {
            ScopeCommitter.Find(transaction)?.Statements.AddRunning(change);
        }
    }

    private static void RestoreBegins()
    {
        if (ScopeSessions.IsNeeded)
        {
            TryFind()?.Sessions?.BeforeStatement();
            Array.ForEach(FindHidden(), hidden => hidden.Sessions?.BeforeStatement());
        }
    }

    /// <summary>Returns the running scopes of this flow that an inner scope hides.</summary>
    private static ScopeCommitter[] FindHidden() => _entered.Value is { } entered ? FindOthers(entered, TryFind()) : [];

    // A separate method, because its closure would be allocated for each statement outside of a scope.
    private static ScopeCommitter[] FindOthers(Transaction[] entered, ScopeCommitter? ambient) =>
        [.. entered.Select(ScopeCommitter.Find).OfType<ScopeCommitter>().Where(s => s != ambient && s.IsOpen)];

    // Npgsql has reserved the connection at this point, so no rollback can come between this check and the statement.
    private static ScopeStatements? Admit(string? pool)
    {
        if (GetAmbient() is not { } ambient || ambient.PromoterType != ScopeCommitter.PromoterType)
        {
            return null;
        }

        _scopes.TryGetValue(ambient.TransactionInformation, out var scope);
        return ambient.TransactionInformation.Status != TransactionStatus.Aborted || IsOutside(scope, pool)
            ? scope?.Statements
            : throw new TransactionAbortedException(
                "the transaction of this scope has aborted, so the statement was not run: end the scope first, or run "
                + "it under Suppress on another connection");
    }

    // The pools of an aborted scope are known when its rollback has ended. That may be waiting for the caller.
    private static bool IsOutside(ScopeCommitter? scope, string? pool) =>
        scope is { Statements: var statements } && !scope.MayUse(pool)
        && (_counting?.Contains(statements) == true
            || (pool is not null && statements.IsForeign(pool))
            || (statements.Ended.Wait(scope.IsBusy ? TimeSpan.Zero : RollbackLimit) && !statements.WasEnlisted(pool)));

    // Must not throw, because Npgsql is reading an answer.
    private static ScopeCommitter? TryFind()
    {
        try
        {
            return GetAmbient() is { } ambient ? TryFind(ambient) : null;
        }
        catch (TransactionException)
        {
            // After Complete, .NET does not reveal a transaction that has aborted.
            return _entered.Value?.Select(TryFind).LastOrDefault(scope => scope is { HasAborted: true });
        }
        catch (InvalidOperationException)
        {
            return null;
        }
    }

    private static ScopeCommitter? TryFind(Transaction transaction)
    {
        try
        {
            return _scopes.TryGetValue(transaction.TransactionInformation, out var found) ? found : null;
        }
        catch (ObjectDisposedException)
        {
            // Its scope has ended.
            return null;
        }
    }
}

using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Runtime.CompilerServices;
using System.Runtime.ExceptionServices;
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
    private const string Source = "Npgsql";
    private const string Executing = "db.client.operation.npgsql.executing";
    private const string Failed = "db.client.operation.failed";
    private const string Written = "db.client.operation.npgsql.bytes_written";
    private const string Read = "db.client.operation.npgsql.bytes_read";
    private const string PoolWait = "db.client.connection.npgsql.pending_requests";

    // A flow may begin scopes that it never ends.
    private const int MaxNesting = 64;
    private static readonly TimeSpan RollbackLimit = TimeSpan.FromSeconds(2);

    // All clones of a transaction share its information, which lives as long as a scope can use them.
    private static readonly ConditionalWeakTable<TransactionInformation, ScopeCommitter> _scopes = [];
    private static readonly Lazy<(MeterListener, ActivityListener)> _listeners = new(Listen);
    private static readonly AsyncLocal<Transaction[]?> _entered = new();
    private static readonly ConditionalWeakTable<ILogger, object?> _warned = [];
    private static volatile bool _seesErrors;
    private static volatile bool _seesRequests;

    // The scope of the command that the meter has just admitted. Its trace begins next, on the same thread.
    [ThreadStatic]
    private static ScopeStatements? _admitted;

    [ThreadStatic]
    private static ScopeStatements? _finishing;

    [ThreadStatic]
    private static List<ScopeStatements>? _counting;

    /// <summary>False if the program has disabled metrics, or Npgsql has renamed its instruments.</summary>
    public static bool SeesMetrics => _seesErrors && _seesRequests;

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
    public static void BeginFinishing(ScopeStatements statements) => _finishing = statements;

    /// <summary>Notes an exception on such a thread. Npgsql only logs that it has failed to commit.</summary>
    public static void OnException(object? sender, FirstChanceExceptionEventArgs thrown)
    {
        if (_finishing is { Ended.IsCompleted: false } finishing)
        {
            finishing.IsLeftPrepared = true;
        }
    }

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

    private static (MeterListener, ActivityListener) Listen()
    {
        var meters = new MeterListener
        {
            InstrumentPublished = (instrument, listener) =>
            {
                if (instrument is { Meter.Name: Source, Name: Executing or Failed or Written or Read or PoolWait })
                {
                    listener.EnableMeasurementEvents(instrument);
                    _seesErrors |= instrument is Counter<int> { Name: Failed };
                    _seesRequests |= instrument is Counter<long> { Name: Written };
                }
            },
        };
        meters.SetMeasurementEventCallback<int>(OnMeasurement);
        meters.SetMeasurementEventCallback<long>(OnBytes);
        meters.Start();
        var traces = new ActivityListener
        {
            ShouldListenTo = source => source.Name == Source, Sample = BeforeTrace, ActivityStopped = AfterTrace,
        };
        ActivitySource.AddActivityListener(traces);
        return (meters, traces);
    }

    private static void OnMeasurement(
        Instrument instrument, int change, ReadOnlySpan<KeyValuePair<string, object?>> tags, object? state)
    {
        var pool = PoolOf(tags);
        if (instrument.Name == Executing)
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
            if (instrument.Name == PoolWait)
            {
                // Npgsql wants a second connection for each open one, and all users of the pool may be doing the same.
                throw new InvalidOperationException("the pool is full, so GrainKeeper finishes this transaction");
            }
        }
        else if (instrument.Name == Failed)
        {
            TryFind()?.Statements.AddError(pool);
        }
    }

    // Must not throw, because Npgsql would lose its place in the protocol.
    private static void OnBytes(
        Instrument instrument, long size, ReadOnlySpan<KeyValuePair<string, object?>> tags, object? state)
    {
        var (pool, isRequest) = (PoolOf(tags), instrument.Name == Written);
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

    private static string PoolOf(ReadOnlySpan<KeyValuePair<string, object?>> tags) =>
        tags is [{ Value: string name }, ..] ? name : string.Empty;

    private static ActivitySamplingResult BeforeTrace(ref ActivityCreationOptions<ActivityContext> options)
    {
        var admitted = _admitted;
        _admitted = null;
        if (options.Name.StartsWith("CONNECT ", StringComparison.Ordinal))
        {
            return ActivitySamplingResult.None;
        }

        var (isCopy, hidden) = (IsCopy(options.Name), FindHidden());
        var isObserved = (admitted is not null && admitted == TryFind()?.Statements && !isCopy)
            || Admit(null) is not null;

        // No other statement is running, so it is this COPY that occupies the connection.
        if (options.Name == "COPY FROM" && hidden.Any(s => s is { IsBusy: true, Statements.IsRunning: false }))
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

        return isObserved || hidden.Any(s => isCopy || s.IsBusy)
            ? ActivitySamplingResult.AllData
            : ActivitySamplingResult.None;
    }

    private static void AfterTrace(Activity activity)
    {
        if (activity.OperationName.StartsWith("CONNECT ", StringComparison.Ordinal)
            || activity.GetTagItem("db.npgsql.connection_id") is not int session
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
    private static ScopeCommitter[] FindHidden() => _entered.Value is { } entered && TryFind() is var ambient
        ? [.. entered.Select(ScopeCommitter.Find).OfType<ScopeCommitter>().Where(s => s != ambient && s.IsOpen)]
        : [];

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

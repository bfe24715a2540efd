using System.Diagnostics;
using System.Diagnostics.Metrics;
using System.Runtime.CompilerServices;
using System.Transactions;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Observes the statements of scopes on all connections, and refuses those of an aborted scope, which would commit one
/// by one. Npgsql calls its listeners synchronously, in the caller's context. Its meter reports each command and each
/// error, but not the session. Its traces name the session and include COPY, but a program can filter them.
/// </summary>
internal static class ScopeGuard
{
    private const string Source = "Npgsql";
    private const string Executing = "db.client.operation.npgsql.executing";
    private const string Failed = "db.client.operation.failed";
    private const string WaitingForPool = "db.client.connection.npgsql.pending_requests";

    // All clones of a transaction share its information, which lives as long as a scope can use them.
    private static readonly ConditionalWeakTable<TransactionInformation, ScopeStatements> _scopes = [];
    private static readonly Lazy<(MeterListener, ActivityListener)> _listeners = new(Listen);
    private static volatile bool _seesErrors;

    // The scope of the command that the meter has just admitted. Its trace begins next, on the same thread.
    [ThreadStatic]
    private static ScopeStatements? _admitted;

    [ThreadStatic]
    private static ScopeStatements? _finishing;

    /// <summary>False if the program has disabled metrics, or Npgsql has renamed its instrument.</summary>
    public static bool SeesErrors => _seesErrors;

    /// <summary>Begins to observe a transaction.</summary>
    public static void Add(Transaction transaction, ScopeStatements statements)
    {
        _ = _listeners.Value;
        _scopes.AddOrUpdate(transaction.TransactionInformation, statements);
    }

    /// <summary>Notes that Npgsql finishes a scope's prepared transactions on this thread.</summary>
    public static void BeginFinishing(ScopeStatements statements) => _finishing = statements;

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
            using var inner = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
            var ambient = Transaction.Current!.Clone();
            inner.Complete();
            return ambient;
        }
    }

    private static (MeterListener, ActivityListener) Listen()
    {
        var meters = new MeterListener
        {
            InstrumentPublished = (instrument, listener) =>
            {
                if (instrument is { Meter.Name: Source, Name: Executing or Failed or WaitingForPool })
                {
                    listener.EnableMeasurementEvents(instrument);
                    _seesErrors |= instrument is Counter<int> { Name: Failed };
                }
            },
        };
        meters.SetMeasurementEventCallback<int>(OnMeasurement);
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
        if (change <= 0)
        {
            return;
        }

        var pool = tags is [{ Value: string name }, ..] ? name : string.Empty;
        if (instrument.Name == Executing)
        {
            _admitted = Admit(pool);
            _admitted?.AddCommand(pool);
        }
        else if (_finishing is { HasEnded: false } finishing)
        {
            finishing.IsLeftPrepared = true;
            if (instrument.Name == WaitingForPool)
            {
                // Npgsql wants a second connection for each open one, and all users of the pool may be doing the same.
                throw new InvalidOperationException("the pool is full, so GrainKeeper finishes this transaction");
            }
        }
        else if (instrument.Name == Failed)
        {
            TryFind()?.AddError(pool);
        }
    }

    private static ActivitySamplingResult BeforeTrace(ref ActivityCreationOptions<ActivityContext> options)
    {
        var admitted = _admitted;
        _admitted = null;
        var isObserved = !options.Name.StartsWith("CONNECT ", StringComparison.Ordinal)
            && ((admitted is not null && admitted == TryFind() && !IsCopy(options.Name))
                || Admit(string.Empty) is not null);
        return isObserved ? ActivitySamplingResult.AllData : ActivitySamplingResult.None;
    }

    private static void AfterTrace(Activity activity)
    {
        if (!activity.OperationName.StartsWith("CONNECT ", StringComparison.Ordinal)
            && TryFind() is { } statements
            && activity.GetTagItem("db.npgsql.connection_id") is int session
            && activity.GetTagItem("db.npgsql.data_source") is string pool)
        {
            var database = ScopeStatements.AddressOf(
                activity.GetTagItem("server.address") as string,
                activity.GetTagItem("server.port") as int? ?? Npgsql.NpgsqlConnection.DefaultPort,
                activity.GetTagItem("db.namespace") as string);
            statements.AddTrace(pool, database, session, !IsCopy(activity.GetTagItem("db.operation.name") as string));
            if (activity.GetTagItem("db.response.status_code") is not null)
            {
                statements.AttributeError(pool, database, session);
            }
        }
    }

    private static bool IsCopy(string? operation) => operation?.StartsWith("COPY", StringComparison.Ordinal) == true;

    // Npgsql has reserved the connection at this point, so no rollback can come between this check and the statement.
    private static ScopeStatements? Admit(string pool)
    {
        if (GetAmbient() is not { } ambient || ambient.PromoterType != ScopeCommitter.PromoterType)
        {
            return null;
        }

        _scopes.TryGetValue(ambient.TransactionInformation, out var statements);
        return ambient.TransactionInformation.Status != TransactionStatus.Aborted || statements?.IsForeign(pool) == true
            ? statements
            : throw new TransactionAbortedException(
                "the transaction of this scope has aborted, so the statement was not run: end the scope first");
    }

    // Must not throw, because Npgsql is reading an answer.
    private static ScopeStatements? TryFind()
    {
        try
        {
            return GetAmbient() is { } ambient && _scopes.TryGetValue(ambient.TransactionInformation, out var found)
                ? found
                : null;
        }
        catch (Exception e) when (e is TransactionException or InvalidOperationException)
        {
            return null;
        }
    }
}

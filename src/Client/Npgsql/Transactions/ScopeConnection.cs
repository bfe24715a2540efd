using System.Collections.Concurrent;
using System.Data;
using System.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// Keeps a program's connection in a <see cref="TransactionScope"/>: enlists it each time it is opened, and makes its
/// statements fail if the transaction aborts before the scope ends. Thread-safe, because a timeout aborts the
/// transaction on a timer's thread.
/// </summary>
/// <param name="connection">The connection.</param>
/// <param name="scope">The scope's transaction.</param>
/// <param name="enlistsItself">The connection's setting <c>Enlist</c>.</param>
internal sealed class ScopeConnection(NpgsqlConnection connection, Transaction scope, bool enlistsItself)
{
    /// <summary>How long an abort waits for a running statement before it cancels it.</summary>
    public static readonly TimeSpan CancelDelay = TimeSpan.FromMilliseconds(50);

    // How long it waits in total for a reader and for a statement. This delays the timeouts of other scopes.
    private static readonly TimeSpan ReaderLimit = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan StatementLimit = TimeSpan.FromSeconds(5);
    private readonly Lock _lock = new();
    private readonly HashSet<int> _sessions = [];
    private readonly ConcurrentBag<int> _prepared = [];
    private readonly ExecutionContext? _firstCaller = ExecutionContext.Capture();
    private ExecutionContext? _lastCaller;
    private bool _isEnlisted;
    private bool _isAborted;
    private bool _isParked;
    private (NpgsqlSession Session, NpgsqlConnection StandIn)? _redirection;

    /// <summary>The backend process ids of all sessions that the connection had in the scope.</summary>
    public int[] Sessions
    {
        get
        {
            lock (_lock)
            {
                return [.. _sessions];
            }
        }
    }

    /// <summary>
    /// Whether this thread, or code that has used the connection, is still within the scope. .NET has no event for the
    /// end of a scope, but removes its transaction from all execution contexts before it commits or rolls back.
    /// </summary>
    public bool IsScopeActive => IsAmbient() || IsAmbientIn(_firstCaller) || IsAmbientIn(_lastCaller);

    /// <summary>Starts to observe the connection.</summary>
    public void Attach() => connection.StateChange += Observe;

    /// <summary>Stops observing the connection, because the scope has ended.</summary>
    public void Detach() => connection.StateChange -= Observe;

    /// <summary>Enlists the connection if it is open. Npgsql enlists a connection only while it opens it.</summary>
    public void EnlistIfOpen()
    {
        _lastCaller = ExecutionContext.Capture();
        if (connection.State != ConnectionState.Open)
        {
            return;
        }

        try
        {
            Enlist();
        }
        catch (TransactionException)
        {
            // Npgsql considers the connection enlisted, and would never return its session to the pool.
            connection.EnlistTransaction(null);
            throw;
        }
    }

    /// <summary>
    /// Ends the connection's session, and refuses to open it within the scope. Call it until it succeeds, before Npgsql
    /// rolls back, because each later statement would commit by itself.
    /// </summary>
    /// <param name="waited">The time since the first call.</param>
    /// <returns>False if the connection is busy, for at most five seconds.</returns>
    public bool TryAbort(TimeSpan waited)
    {
        if (MarkAborted())
        {
            ProvokeProtocolViolation();
        }

        if (!MarkAborted())
        {
            return true;
        }

        // A program that has left a reader open may be waiting for this thread.
        if (waited >= StatementLimit || (waited >= ReaderLimit && IsFetching()))
        {
            NpgsqlSession.Break(connection, new TransactionAbortedException());
            return true;
        }

        if (waited >= CancelDelay)
        {
            CancelStatement();
        }

        return false;
    }

    /// <summary>Closes the connection for the commit. Npgsql then finishes the transaction in its session.</summary>
    public void Park()
    {
        if (_isEnlisted && connection.FullState == ConnectionState.Open)
        {
            _isParked = true;
            connection.Close();
        }
    }

    /// <summary>
    /// Makes Npgsql finish a prepared connection through a separate pool. It would wait for a second connection from
    /// the program's pool, whose users may all be doing the same. Call it after the decision, before Npgsql learns it.
    /// </summary>
    /// <param name="isCommitted">The decision. For a commit Npgsql uses the pool of <c>Enlist=false</c>.</param>
    public void AvoidOwnPool(bool isCommitted)
    {
        if ((isCommitted && enlistsItself) || connection.FullState != ConnectionState.Open
            || !_prepared.Contains(connection.ProcessID) || NpgsqlSession.Of(connection) is not { } session)
        {
            return;
        }

        // The settings are those of the connections that observe the scope.
        var settings = new NpgsqlConnectionStringBuilder(connection.ConnectionString) { Enlist = false };
        settings.MaxPoolSize += settings.MaxPoolSize < int.MaxValue ? 1 : -1;
        var standIn = connection.CloneWith(settings.ConnectionString);
        _redirection = (session, standIn);
        session.Owner = standIn;
    }

    /// <summary>Undoes <see cref="AvoidOwnPool"/> and <see cref="Park"/>.</summary>
    public void Restore()
    {
        if (_redirection is var (session, standIn) && session.Owner == standIn)
        {
            session.Owner = connection;
        }

        if (_isParked)
        {
            using var outside = new TransactionScope(
                TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
            Task.Run(() => connection.OpenAsync()).GetAwaiter().GetResult();
        }
    }

    /// <returns>Whether the connection is still open in the transaction.</returns>
    private bool MarkAborted()
    {
        lock (_lock)
        {
            _isAborted = true;
            return _isEnlisted;
        }
    }

    private bool IsFetching()
    {
        try
        {
            return connection.FullState.HasFlag(ConnectionState.Fetching);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The property is not thread-safe, and the program is closing the connection.
            return false;
        }
    }

    // Close is unsafe while another thread starts a statement: the statement could run after the rollback. An import
    // excludes statements, and has no reader, which a concurrent Close would consume. The server answers the zero byte
    // with a protocol violation, even in a failed transaction, and Npgsql then ends the session. It does the same
    // after an export, in case a proxy drops that byte.
    private void ProvokeProtocolViolation()
    {
        try
        {
            connection.BeginBinaryImport("COPY (SELECT) TO STDOUT\0").Dispose();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // Either the session has ended, or the connection is busy.
            return;
        }
    }

    // Npgsql reveals the running command only when it refuses another one.
    private void CancelStatement()
    {
        try
        {
            using var command = new NpgsqlCommand("SELECT grainkeeper_has_aborted_this_scope", connection);
            command.Prepare();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            (e as NpgsqlOperationInProgressException)?.CommandInProgress?.Cancel();
        }
    }

    // An exception makes Open fail and returns the session to the pool, so it is only thrown for a session that no
    // transaction uses.
    private void Observe(object sender, StateChangeEventArgs change)
    {
        bool isAborted;
        lock (_lock)
        {
            (_isEnlisted, isAborted) = (false, _isAborted);
        }

        if (change.CurrentState != ConnectionState.Open)
        {
            return;
        }

        if (IsAmbient())
        {
            _lastCaller = ExecutionContext.Capture();
            Enlist();
        }
        else if (isAborted && !IsScopeActive)
        {
            Detach();
        }
    }

    private void Enlist()
    {
        // Has no effect if Npgsql has enlisted the connection. It does not with Enlist=false.
        connection.EnlistTransaction(scope);
        bool isAborted;
        int? added = null;
        lock (_lock)
        {
            isAborted = _isAborted;
            if (!isAborted)
            {
                added = _sessions.Add(connection.ProcessID) ? connection.ProcessID : null;
                _isEnlisted = true;
            }
        }

        if (isAborted)
        {
            connection.Close();
        }
        else if (added is { } session)
        {
            ObservePreparation(session);
        }
    }

    // .NET prepares enlistments in their order, and stops at the first No.
    private void ObservePreparation(int session)
    {
        try
        {
            scope.EnlistVolatile(new ScopeNotification(() => _prepared.Add(session)), EnlistmentOptions.None);
        }
        catch (TransactionException)
        {
            // The transaction has just aborted, which closes the connection.
            return;
        }
    }

    private bool IsAmbient()
    {
        try
        {
            return scope.Equals(Transaction.Current);
        }
        catch (InvalidOperationException)
        {
            // The program has called Complete, but has not left the scope.
            return true;
        }
    }

    private bool IsAmbientIn(ExecutionContext? context)
    {
        var isAmbient = false;
        if (context is not null)
        {
            ExecutionContext.Run(context, _ => isAmbient = IsAmbient(), null);
        }

        return isAmbient;
    }
}

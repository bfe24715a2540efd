using System.Data;
using System.Transactions;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A connection that was passed to a <see cref="TransactionScope"/>. It belongs to the scope only while it is open with
/// a session of that scope: in between, other requests may use the same object. Thread-safe, because a timeout aborts
/// the transaction on a timer's thread.
/// </summary>
/// <remarks>
/// Opening a connection with Enlist=false twice aborts the scope, because it would get another session. If the password
/// has changed twice within ten minutes, open connections get another session at the end of each scope. Otherwise
/// Npgsql would keep a pool for each password.
/// </remarks>
/// <param name="connection">The connection.</param>
/// <param name="scope">The scope's transaction.</param>
/// <param name="enlistsItself">The connection's setting <c>Enlist</c>.</param>
internal sealed class ScopeConnection(NpgsqlConnection connection, Transaction scope, bool enlistsItself)
{
    /// <summary>How long an abort waits for a running statement before it cancels it.</summary>
    public static readonly TimeSpan CancelDelay = TimeSpan.FromMilliseconds(50);

    private const string SessionEnded = "the transaction of this scope has aborted, and its session has ended";

    // How long it waits in total for a reader and for a statement. This delays the timeouts of other scopes.
    private static readonly TimeSpan ReaderLimit = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan StatementLimit = TimeSpan.FromSeconds(5);
    private readonly Lock _lock = new();

    // Keeps the connection from reaching its next user while an abort uses it.
    private readonly Lock _aborting = new();
    private readonly HashSet<int> _sessions = [];

    // The program may dispose of its connection before the end of the scope.
    private readonly ICloneable _template = (ICloneable)((ICloneable)connection).Clone();
    private volatile bool _isEnlisted;
    private (string Database, int Session) _session;
    private bool _isParked;

    /// <inheritdoc cref="ScopeCommitter.Sessions"/>
    public ScopeSessions? All { get; init; }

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

    /// <summary>Whether a statement or reader of the scope occupies the connection.</summary>
    public bool IsBusy => _isEnlisted && HasState(ConnectionState.Executing | ConnectionState.Fetching);

    /// <summary>The same with <c>Enlist=false</c>, with which Npgsql opens it even in an aborted scope.</summary>
    public bool RunsUnenlisted => !enlistsItself && HasState(ConnectionState.Executing | ConnectionState.Fetching);

    /// <summary>Whether the connection is open in the scope with a session.</summary>
    public bool Has(string database, int session)
    {
        lock (_lock)
        {
            return _isEnlisted && _session == (database, session);
        }
    }

    /// <summary>Starts to observe the connection.</summary>
    public void Attach() => connection.StateChange += Observe;

    /// <summary>Stops observing the connection, because the scope has ended.</summary>
    public void Detach() => connection.StateChange -= Observe;

    /// <summary>Enlists the connection if it is open. Npgsql enlists a connection only while it opens it.</summary>
    public void EnlistIfOpen()
    {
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

    /// <summary>Ends the connection's session. Call it until it succeeds, before Npgsql rolls back.</summary>
    /// <param name="waited">The time since the first call.</param>
    /// <returns>False if the connection is busy, for at most five seconds.</returns>
    public bool TryAbort(TimeSpan waited)
    {
        lock (_aborting)
        {
            if (_isEnlisted)
            {
                ProvokeProtocolViolation(connection);
            }

            if (_isEnlisted && waited >= CancelDelay)
            {
                CancelStatement();
            }
        }

        // A program that has left a reader open may be waiting for this thread.
        if (_isEnlisted && enlistsItself && waited >= ReaderLimit && HasState(ConnectionState.Fetching))
        {
            var closing = new Thread(CloseWithReader) { IsBackground = true };
            closing.UnsafeStart();
            closing.Join(StatementLimit - ReaderLimit);
            return true;
        }

        return !_isEnlisted || waited >= (enlistsItself ? StatementLimit : ReaderLimit);
    }

    /// <summary>
    /// Ends the sessions that the pool keeps for closed connections of the aborted scope. Each session that Npgsql
    /// still rolls back then belongs to an open connection.
    /// </summary>
    public void EndClosedSessions()
    {
        using var outside = new TransactionScope(TransactionScopeOption.Suppress);
        while (enlistsItself)
        {
            // With a cancelled token, Npgsql neither connects nor waits for the pool.
            var successor = (NpgsqlConnection)_template.Clone();
            successor.StateChange += RefuseEndedSession;
            Transaction.Current = scope;
            var opening = successor.OpenAsync(new CancellationToken(canceled: true));
            Transaction.Current = null;
            if (opening.Exception?.InnerException is TransactionAbortedException { Message: SessionEnded })
            {
                continue;
            }

            if (!opening.IsCompletedSuccessfully)
            {
                return;
            }

            ProvokeProtocolViolation(successor);
            var hasEnded = successor.State != ConnectionState.Open;
            successor.Dispose();
            if (!hasEnded)
            {
                return;
            }
        }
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

    /// <summary>Undoes <see cref="Park"/>.</summary>
    public void Restore()
    {
        if (_isParked)
        {
            using var outside = new TransactionScope(
                TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled);
            Task.Run(() => connection.OpenAsync()).GetAwaiter().GetResult();
        }
    }

    // Npgsql would wait for ten seconds before it closes the reader. The session must not return to the pool, because
    // its next user would get the same reader object. A connection that is opened in the scope receives that session.
    private void CloseWithReader()
    {
        try
        {
            using var successor = (NpgsqlConnection)((ICloneable)connection).Clone();
            lock (_aborting)
            {
                if (!_isEnlisted)
                {
                    return;
                }

                connection.Close();
            }

            Transaction.Current = scope;
            successor.Open();
            Transaction.Current = null;
            ProvokeProtocolViolation(successor);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // The session has ended, or the program has closed the connection.
            return;
        }
    }

    private bool HasState(ConnectionState any)
    {
        try
        {
            return (connection.FullState & any) != 0;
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
    private static void ProvokeProtocolViolation(NpgsqlConnection target)
    {
        try
        {
            target.BeginBinaryImport("COPY (SELECT) TO STDOUT\0").Dispose();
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

    // If the program closes a connection while an abort ends its session, the pool keeps that session for the scope.
    // Npgsql never returns it once another connection has received it, unless that Open fails.
    private static void RefuseEndedSession(object sender, StateChangeEventArgs change)
    {
        if (change.CurrentState == ConnectionState.Open
            && sender is NpgsqlConnection { FullState: ConnectionState.Broken })
        {
            throw new TransactionAbortedException(SessionEnded);
        }
    }

    // An exception makes Open fail and returns the session to the pool, so it is only thrown for a session that no
    // transaction uses.
    private void Observe(object sender, StateChangeEventArgs change)
    {
        _isEnlisted = false;
        RefuseEndedSession(sender, change);
        if (change.CurrentState != ConnectionState.Open)
        {
            // With a limit, because Npgsql holds a lock of its own if the session has failed.
            if (_aborting.TryEnter(ReaderLimit))
            {
                _aborting.Exit();
            }
        }
        else if (scope.Equals(ScopeGuard.GetAmbient()))
        {
            if (!enlistsItself && Sessions.Length > 0)
            {
                var refusal = new InvalidOperationException(
                    "a connection with Enlist=false was opened twice in a scope, and would not see its own changes: "
                    + "remove this setting, or keep the connection open until the scope ends");
                scope.Rollback(refusal);
                throw refusal;
            }

            Enlist();
        }
    }

    private void Enlist()
    {
        // Has no effect if Npgsql has enlisted the connection. It does not with Enlist=false.
        connection.EnlistTransaction(scope);
        All?.AfterOpening(connection);
        lock (_lock)
        {
            _sessions.Add(connection.ProcessID);
            var database = ScopeStatements.AddressOf(connection.Host, connection.Port, connection.Database);
            _session = (database, connection.ProcessID);
            _isEnlisted = true;
        }
    }
}

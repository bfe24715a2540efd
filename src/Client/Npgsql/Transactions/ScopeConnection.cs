using System.Data;
using System.Diagnostics;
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
internal sealed class ScopeConnection(NpgsqlConnection connection, Transaction scope)
{
    // How long an abort waits for a running statement before it cancels it, and in total.
    private static readonly TimeSpan CancelDelay = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan BusyLimit = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(10);
    private readonly Lock _lock = new();
    private readonly HashSet<int> _sessions = [];
    private readonly ExecutionContext? _firstCaller = ExecutionContext.Capture();
    private ExecutionContext? _lastCaller;
    private bool _isEnlisted;
    private bool _isAborted;
    private bool _isParked;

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
    /// Closes the connection, and refuses to open it within the scope. Call it before Npgsql rolls back, because each
    /// later statement would commit by itself.
    /// </summary>
    public void Abort()
    {
        var began = Stopwatch.GetTimestamp();
        while (MarkAborted() && Stopwatch.GetElapsedTime(began) < BusyLimit && !TryBreak())
        {
            if (Stopwatch.GetElapsedTime(began) < CancelDelay)
            {
                Thread.Sleep(1);
                continue;
            }

            CancelStatement();
            Thread.Sleep(Pause);
        }

        if (MarkAborted())
        {
            // A statement that is just starting must reach the failed transaction before the rollback does.
            connection.Close();
            Thread.Sleep(Pause);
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

    /// <summary>Opens the connection again if <see cref="Park"/> has closed it.</summary>
    public void Unpark()
    {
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

    // Close is unsafe while another thread starts a statement: the statement could run after the rollback. An import
    // excludes statements, and Npgsql ends the session if the server answers it with an export. It has no reader,
    // which a concurrent Close would consume. In a failed transaction the session remains, but statements fail.
    private bool TryBreak()
    {
        try
        {
            connection.BeginBinaryImport("COPY (SELECT) TO STDOUT").Dispose();
            return true;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return e is not InvalidOperationException && connection.FullState == ConnectionState.Open;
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

        if (IsAmbient() || (!isAborted && Transaction.Current is null))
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
        lock (_lock)
        {
            if (!_isAborted)
            {
                _sessions.Add(connection.ProcessID);
                _isEnlisted = true;
                return;
            }
        }

        connection.Close();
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

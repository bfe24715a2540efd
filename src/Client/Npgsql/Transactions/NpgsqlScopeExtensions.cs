using System.Collections.Concurrent;
using System.Diagnostics;
using System.Transactions;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Core.AtomicCommit;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>Makes a <see cref="TransactionScope"/> commit several PostgreSQL databases together.</summary>
public static class NpgsqlScopeExtensions
{
    /// <summary>
    /// Makes the current <see cref="TransactionScope"/> a distributed transaction, on every platform. Call it first in the scope, and name all connections that the scope uses. The scope's end waits for the decision.
    /// For new code prefer <see cref="NpgsqlTransactionExtensions.EnlistAsync"/>, which returns the reason of an abort and can also change nodes.
    /// </summary>
    /// <remarks>
    /// If the transaction aborts before the scope ends, as after a timeout, its further statements are refused, and the
    /// connections may be closed.
    /// </remarks>
    /// <example>
    /// <code>
    /// using var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled);
    /// await client.Transactions.EnlistScopeAsync([orders, stock]);
    /// …                                                                  // open the connections, and use them as before
    /// scope.Complete();
    /// </code>
    /// </example>
    /// <param name="transactions">The session's transactions.</param>
    /// <param name="connections">
    /// The connections, open or closed; all of them are enlisted. A further call, as in a nested scope, adds to them.
    /// If the scope uses a database that is not listed, and that database is on the same server as a listed one, the
    /// scope aborts. If it is on another server, a worker that knows it can finish it for 30 days.
    /// </param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    /// <exception cref="InvalidOperationException">No scope is active, another resource already controls its commit, or the client has no session.</exception>
    /// <exception cref="NotSupportedException">This version of Npgsql is newer than the tested ones.</exception>
    /// <exception cref="NpgsqlException">A database is not available.</exception>
    public static Task EnlistScopeAsync(
        this ITransactions transactions,
        IReadOnlyCollection<NpgsqlConnection> connections,
        CancellationToken cancellationToken = default)
    {
        // An async method could not mark its caller.
        var enlisting = EnlistAsync(transactions, connections, cancellationToken);
        if (!enlisting.IsFaulted)
        {
            ScopeGuard.Enter(Transaction.Current!);
        }

        return enlisting;
    }

    /// <summary>
    /// Makes a scope commit only while a lock, permit or leadership is held, like
    /// <see cref="TransactionBuilder.Require"/>. Call it after <see cref="EnlistScopeAsync"/>.
    /// </summary>
    /// <param name="transaction">The scope's transaction, <see cref="Transaction.Current"/>.</param>
    /// <param name="held">The holding, in the tree and chroot of the client that controls the scope.</param>
    /// <exception cref="InvalidOperationException">GrainKeeper does not control the transaction.</exception>
    /// <exception cref="TransactionAbortedException">The transaction has aborted.</exception>
    public static void Require(this Transaction transaction, Holding held)
    {
        ArgumentNullException.ThrowIfNull(transaction);
        ArgumentNullException.ThrowIfNull(held);
        var committer = ScopeCommitter.Find(transaction)
            ?? throw (transaction.TransactionInformation.Status == TransactionStatus.Aborted
                ? new TransactionAbortedException()
                : new InvalidOperationException("GrainKeeper does not control the scope: call EnlistScopeAsync first"));
        committer.Require(held);
    }

    private static async Task EnlistAsync(
        ITransactions transactions,
        IReadOnlyCollection<NpgsqlConnection> connections,
        CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(connections);
        var scope = Transaction.Current ?? throw new InvalidOperationException(
            "no TransactionScope is active here: create one with TransactionScopeAsyncFlowOption.Enabled first");
        if (connections.Count == 0)
        {
            throw new ArgumentException("name the connections that the scope uses", nameof(connections));
        }

        TestedLibrary.Npgsql.Require(typeof(NpgsqlConnection));
        var outer = ScopeCommitter.Find(scope);
        var sessions = outer?.Sessions ?? ScopeSessions.Of(scope);
        var committer = outer ?? new ScopeCommitter(
            scope,
            (transactions as TransactionClient)?.Coordinate(null, new TransactionSettings())
                ?? throw new InvalidOperationException(
                    "only the transactions of a GrainKeeperClient can control a scope"),
            sessions);
        var isPromoted = outer is not null;
        try
        {
            foreach (var connection in connections)
            {
                await committer.AddAsync(connection, cancellationToken).ConfigureAwait(false);
            }

            if (!isPromoted)
            {
                await committer.PromoteAsync(cancellationToken).ConfigureAwait(false);
                isPromoted = true;
            }

            foreach (var connection in connections)
            {
                committer.EnlistIfOpen(connection);
            }
        }
        catch (Exception e) when (isPromoted)
        {
            scope.Rollback(e);
            throw;
        }
        catch
        {
            await committer.AbandonAsync().ConfigureAwait(false);
            throw;
        }
    }
}

/// <summary>
/// Makes the commit decision at the end of a <see cref="TransactionScope"/>. .NET supports distributed transactions only with Microsoft's
/// coordinator (MSDTC), but accepts another coordinator that promotes the transaction itself, as this class does. Npgsql then prepares each
/// connection under the name <c>ID/PROCESS</c> before <see cref="SinglePhaseCommit"/> is called, and commits or rolls back afterwards.
/// </summary>
internal sealed class ScopeCommitter : IPromotableSinglePhaseNotification
{
    /// <summary>Marks the transactions that this class controls.</summary>
    public static readonly Guid PromoterType = TransactionWork.ScopePromoter;

    private static readonly TimeSpan FinishLimit = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);
    private static readonly ConcurrentDictionary<Transaction, ScopeCommitter> _active = new();
    private readonly Transaction _transaction;
    private readonly ProgramCommitHost _coordinator;
    private readonly ConcurrentDictionary<NpgsqlConnection, ScopeConnection> _connections = new();
    private readonly ConcurrentQueue<ScopeConnection> _withNewPasswords = new();
    private readonly ScopeDatabases _named = new();
    private readonly ConcurrentQueue<NpgsqlScopeResource> _resources = new();
    private readonly ExecutionContext? _caller = ExecutionContext.Capture();
    private Guid _id;
    private Task? _abandoning;
    private TransactionScope? _outside;

    // The thread that has begun to prepare; 0 before that. While it runs, the program does not use the connections.
    private volatile int _preparingThread;

    public ScopeCommitter(Transaction transaction, ProgramCommitHost coordinator, ScopeSessions? sessions = null)
    {
        (_transaction, _coordinator, Sessions) = (transaction.Clone(), coordinator, sessions);
        coordinator.CheckPrepared = CheckOtherSessionsAsync;
    }

    /// <summary>What the guard has seen.</summary>
    public ScopeStatements Statements => _named.Statements;

    /// <summary>Null unless <see cref="ScopeSessions.IsNeeded"/>.</summary>
    public ScopeSessions? Sessions { get; }

    /// <summary>Why the scope must not commit; otherwise null.</summary>
    public string? Objection { get; set; }

    /// <summary>Whether the transaction has aborted before anything was prepared.</summary>
    public bool HasAborted { get; private set; }

    /// <summary>Whether the scope that has called <c>EnlistScopeAsync</c> is still running.</summary>
    public bool IsOpen => !HasAborted && _preparingThread == 0 && IsAmbientIn(_caller);

    /// <summary>Whether a statement or reader occupies a passed connection.</summary>
    public bool IsBusy => _connections.Any(c => c.Value.IsBusy);

    /// <summary>Returns the committer of a transaction that has not ended, or null.</summary>
    public static ScopeCommitter? Find(Transaction transaction) => _active.GetValueOrDefault(transaction);

    /// <summary>After an abort: whether the caller's statement may be on a connection of the scope.</summary>
    public bool MayUse(string? pool) => Statements.WasEnlisted(pool) || _connections.Any(c => c.Value.RunsUnenlisted);

    /// <summary>Whether a passed connection is open in the scope with a session.</summary>
    public bool Has(string database, int session) => _connections.Any(c => c.Value.Has(database, session));

    /// <summary>Runs <see cref="NpgsqlScopeResource.CancelCopyAsync"/> on all servers. Never throws.</summary>
    public void CancelCopy(long size)
    {
        using var limit = new CancellationTokenSource(FinishLimit);
        var token = limit.Token;
        Task.Run(() => Task.WhenAll(_resources.Select(r => r.CancelCopyAsync(size, token))))
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing).GetAwaiter().GetResult();
    }

    /// <summary>Adds a connection, unless it was added before. Nested scopes may call this concurrently.</summary>
    public async Task AddAsync(NpgsqlConnection connection, CancellationToken cancellationToken)
    {
        var enlistsItself = ScopeSettings.Of(connection).EnlistsItself;
        var observed = new ScopeConnection(connection, _transaction, enlistsItself) { All = Sessions };
        if (!_connections.TryAdd(connection, observed))
        {
            return;
        }

        var resource = await NpgsqlScopeResource.CreateAsync(connection, _named, cancellationToken)
            .ConfigureAwait(false);

        // Npgsql prepares the connections of a scope before the coordinator could refuse that.
        await _coordinator.Client.Workers.RequireAsync(resource, cancellationToken).ConfigureAwait(false);
        await resource.ReserveAsync(_transaction, cancellationToken).ConfigureAwait(false);
        if (await resource.HasNewPasswordsAsync(cancellationToken).ConfigureAwait(false))
        {
            _withNewPasswords.Enqueue(observed);
        }

        lock (_named)
        {
            _coordinator.Enlist(resource);
            _resources.Enqueue(resource);
            Statements.HasExplicitEnlistment |= !enlistsItself;
            resource.Connection = observed;
            observed.Attach();
        }
    }

    /// <summary>Enlists a connection that was added, if it is open.</summary>
    public void EnlistIfOpen(NpgsqlConnection connection) => _connections[connection].EnlistIfOpen();

    /// <summary>Makes the commit depend on a holding.</summary>
    public void Require(Holding held)
    {
        lock (_named)
        {
            _coordinator.Required.Add(held);
        }
    }

    /// <summary>Ends a transaction that will not commit, and removes its record.</summary>
    public Task AbandonAsync()
    {
        var abandoning = EndCoordinatorAsync();
        ForEach(_connections.Values, c => c.Detach());
        return abandoning;
    }

    /// <summary>Takes control of the transaction's commit.</summary>
    public async Task PromoteAsync(CancellationToken cancellationToken)
    {
        _id = Guid.Parse(await _coordinator.GetIdAsync().WaitSharedAsync(cancellationToken).ConfigureAwait(false));
        if (!_transaction.EnlistPromotableSinglePhase(this, PromoterType))
        {
            throw new InvalidOperationException(
                "another resource already controls the scope's commit: "
                + "call EnlistScopeAsync before the first connection is opened in the scope");
        }

        ScopeGuard.Add(_transaction, this);
        ScopeGuard.WarnWithoutMetrics(_coordinator.Logger, ScopeGuard.SeesMetrics);
        _transaction.GetPromotedToken();

        // .NET notifies the first of these enlistments before those of Npgsql.
        _transaction.EnlistVolatile(
            new ScopeNotification(BeforePreparing, BeginCommitting, Abort),
            EnlistmentOptions.EnlistDuringPrepareRequired);
        _transaction.EnlistVolatile(new ScopeNotification(BeginPreparing), EnlistmentOptions.None);
        _transaction.TransactionCompleted += (_, _) =>
        {
            Statements.End();
            ForEach(_connections.Values, c => c.Detach());
            ForEach(_connections.Values, c => c.Restore());
        };
    }

    public void Initialize() => _active[_transaction] = this;

    public byte[] Promote()
    {
        // .NET permits setting the distributed identifier only during Promote.
        _transaction.SetDistributedTransactionIdentifier(this, _id);
        return _id.ToByteArray();
    }

    public void Rollback(SinglePhaseEnlistment singlePhaseEnlistment)
    {
        _active.TryRemove(_transaction, out _);
        _ = EndCoordinatorAsync();
        ScopeGuard.EndCounting(Statements);
        singlePhaseEnlistment.Aborted();
    }

    // This method must not throw, because an exception would end the process. Reporting an outcome in doubt would make
    // Npgsql roll back, so the method waits until the outcome is known, or until no database has the transaction prepared.
    public void SinglePhaseCommit(SinglePhaseEnlistment singlePhaseEnlistment)
    {
        _active.TryRemove(_transaction, out _);
        ScopeGuard.EndCounting(Statements);
        var outcome = Task.Run(CommitAsync).GetAwaiter().GetResult();
        while (outcome is TransactionOutcome.InDoubt && !_coordinator.IsForgotten
            && !Task.Run(HasEndedWithoutRecordAsync).GetAwaiter().GetResult())
        {
            // Pause between attempts, because some causes persist, such as a record in a format that this version does not know.
            Thread.Sleep(Pause);
            outcome = Task.Run(CommitAsync).GetAwaiter().GetResult();
        }

        switch (outcome)
        {
            case TransactionOutcome.Committed:
                singlePhaseEnlistment.Committed();
                break;
            case TransactionOutcome.Aborted aborted:
                var cause = new CommitAbortedException(
                    aborted, _coordinator.Required.FindLoss(aborted) ?? _coordinator.Cause)
                {
                    IsNotApplied = !_coordinator.MayHaveCommittedPart,
                };
                singlePhaseEnlistment.Aborted(new TransactionAbortedException(aborted.Reason, cause));
                break;
            default:
                _coordinator.Required.NoteWaitEnded();
                singlePhaseEnlistment.InDoubt(new TransactionInDoubtException(((TransactionOutcome.InDoubt)outcome).Reason));
                break;
        }
    }

    private Task EndCoordinatorAsync()
    {
        // A rollback must not miss a connection that is being added.
        lock (_named)
        {
            return _abandoning ??= _coordinator.DisposeAsync().AsTask();
        }
    }

    private void BeforePreparing()
    {
        // Npgsql commits for an open connection on another one, and creates a pool for each password that it receives.
        ForEach(_withNewPasswords, c => c.Park());
        try
        {
            // .NET notifies this enlistment after those of Npgsql.
            _transaction.EnlistVolatile(
                new ScopeNotification(() => { }, EndCommitting, EndFinishing), EnlistmentOptions.None);
        }
        catch (TransactionException)
        {
            // It has just aborted, and nothing is prepared.
            return;
        }
    }

    private void BeginPreparing()
    {
        _preparingThread = Environment.CurrentManagedThreadId;
        ForEach(_connections.Values, c => c.Detach());
        Sessions?.BeforePreparing();
        if (_coordinator.Required.Paths.Count > 0)
        {
            // The decision reports a failure.
            Task.WaitAny(Task.Run(_coordinator.StoreAsync));
        }

        ScopeGuard.BeginCounting(Statements);
    }

    /// <summary>Finds sessions that were not passed, and for which Npgsql has prepared nothing.</summary>
    private async Task<string?> CheckOtherSessionsAsync(CancellationToken token)
    {
        _coordinator.HasUnlistedDatabases = Statements.HasUnpreparedSessions;
        var isLost = Statements.HasRestartedSession
            || (_coordinator.HasUnlistedDatabases && Statements.HasUnexplainedError);
        if (!isLost && _coordinator.HasUnlistedDatabases)
        {
            var checks = _resources.Select(r => r.HasEmptyPreparationAsync(_id, token));
            isLost = (await Task.WhenAll(checks).ConfigureAwait(false)).Contains(true);
        }

        return isLost
            ? "a statement has failed or ended its transaction, so PostgreSQL may have rolled back the changes of a "
                + "connection: do not complete a scope after an error"
            : Objection;
    }

    private void BeginCommitting() =>
        ScopeGuard.BeginFinishing(Statements, notesExceptions: _coordinator.HasUnlistedDatabases);

    private void EndCommitting()
    {
        if (_coordinator.HasUnlistedDatabases)
        {
            _coordinator.HasUnlistedDatabases = Statements.IsLeftPrepared;
        }

        EndFinishing();
        _coordinator.NoteIfUnfinished();
    }

    // The program expects that its changes are visible, and its locks released, when the scope has ended.
    private void EndFinishing()
    {
        Statements.End();
        _outside?.Dispose();
        if (Statements.IsLeftPrepared || _coordinator.Required.Barriers is not null)
        {
            Task.WaitAny([WaitAsync()], FinishLimit);
        }

        async Task WaitAsync()
        {
            await (_abandoning ?? Task.CompletedTask).ConfigureAwait(false);
            await _coordinator.Finishing.ConfigureAwait(false);
        }
    }

    private void Abort()
    {
        _ = EndCoordinatorAsync();
        if (_preparingThread == 0)
        {
            // The guard cannot see statements that lack the ambient transaction, or a COPY without a trace.
            var isEarly = IsAmbientIn(ExecutionContext.Capture()) || IsAmbientIn(_caller) || HasTimedOut();
            HasAborted = true;
            EndSessions([.. _connections.Values.Where(c => isEarly || c.IsBusy)]);
            ForEach(isEarly ? _connections.Values : [], c => c.EndClosedSessions());
            ScopeGuard.BeginCounting(Statements);
            return;
        }

        ScopeGuard.BeginFinishing(Statements);

        // Npgsql's connection for the rollback would join an outer scope, and make that transaction fail.
        _outside = _preparingThread == Environment.CurrentManagedThreadId ? ScopeGuard.Suppress() : null;
    }

    // Takes the connections in turn, so that a busy one does not keep the locks of the others.
    private void EndSessions(List<ScopeConnection> busy)
    {
        using var outside = busy.Count > 0 ? ScopeGuard.Suppress() : null;
        var began = Stopwatch.GetTimestamp();
        while (true)
        {
            var (waited, tried) = (Stopwatch.GetElapsedTime(began), busy);
            busy = [];
            ForEach(tried, c => busy.AddRange(c.TryAbort(waited) ? [] : [c]));
            if (busy.Count == 0)
            {
                return;
            }

            Thread.Sleep(waited < ScopeConnection.CancelDelay ? 1 : 10);
        }
    }

    // .NET removes the transaction of a scope from all execution contexts before the scope's end rolls it back.
    private bool IsAmbientIn(ExecutionContext? context)
    {
        var isAmbient = false;
        try
        {
            if (context is not null)
            {
                ExecutionContext.Run(context, _ => isAmbient = _transaction.Equals(Transaction.Current), null);
            }

            return isAmbient;
        }
        catch (InvalidOperationException)
        {
            // The program has called Complete, but has not left the scope.
            return true;
        }
    }

    // An aborted transaction reveals its cause only in the exception with which it refuses a clone.
    private bool HasTimedOut()
    {
        try
        {
            using var clone = _transaction.DependentClone(DependentCloneOption.RollbackIfNotComplete);
            return false;
        }
        catch (TransactionException e)
        {
            return e.InnerException is TimeoutException;
        }
    }

    // An exception in a notification would skip the other enlistments, or end the process on a timer's thread.
    private void ForEach(IEnumerable<ScopeConnection> connections, Action<ScopeConnection> action)
    {
        foreach (var connection in connections)
        {
            try
            {
                action(connection);
            }
            catch (Exception e) when (e is not OutOfMemoryException)
            {
                _coordinator.Logger?.LogWarning(
                    "A connection of transaction {Id} could not be closed or opened again: {Reason}", _id, e.Message);
            }
        }
    }

    private async Task<TransactionOutcome> CommitAsync()
    {
        try
        {
            return await _coordinator.CommitAsync(new MultiDecider([]), CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return _coordinator.Outcome switch
            {
                Decision.Commit => new TransactionOutcome.Committed(_id.ToString()),
                Decision.Abort => new TransactionOutcome.Aborted(_id.ToString(), [], e.Message),
                _ => new TransactionOutcome.InDoubt(_id.ToString(), e.Message),
            };
        }
    }

    /// <summary>Whether the outcome will stay in doubt, and Npgsql's rollback would change nothing.</summary>
    private async Task<bool> HasEndedWithoutRecordAsync()
    {
        if (!_coordinator.MayStayInDoubt || _coordinator.HasUnlistedDatabases)
        {
            return false;
        }

        using var limit = new CancellationTokenSource(FinishLimit);
        var asking = Task.WhenAll(_resources.Select(r => r.IsPreparedAsync(_id, limit.Token)));
        await ((Task)asking).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return asking.IsCompletedSuccessfully && !(await asking.ConfigureAwait(false)).Contains(true);
    }
}

using System.Data;
using System.Data.Common;
using System.Runtime.CompilerServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Recipes;

/// <summary>One call of <see cref="GuardedWork"/>, with all its attempts. A subclass runs it in a context.</summary>
internal class GuardedRun(GuardTarget target, GuardOptions options)
{
    private const int MaxLocks = 64;
    private const int MostAttempts = 100;
    private const string Savepoint = "SAVEPOINT grainkeeper_work";

    // Each round can try all locks, so more of them would multiply the requests for busy locks.
    private const int MaxRoundsOfTries = 3;

    // Two rounds can take a lock from each other. Calls that cannot wait for its release would both fail.
    private static readonly TimeSpan MinTimeoutForTries = TimeSpan.FromSeconds(1);
    private static readonly ConditionalWeakTable<DbConnection, GuardedRun> _running = [];
    private readonly CallerScheduler _caller = CallerScheduler.Capture();
    private bool _mayRepeat;
    private volatile bool _hasBroken;
    private CommitUnknownException? _unknown;

    /// <summary>Those of the present attempt.</summary>
    protected List<Holding> Holdings { get; } = [];

    protected GuardOptions Options => options;

    protected bool HasCommitted { get; private set; }

    /// <summary>Whether the last attempt has acquired its locks, but has not claimed the database.</summary>
    protected bool IsClaiming { get; private set; }

    /// <summary>Whether the guard itself has rolled the transaction back during the work.</summary>
    protected virtual bool IsRolledBack => false;

    /// <summary>Whether nothing prevents the work from committing the transaction.</summary>
    protected virtual bool CanWorkCommit => true;

    /// <summary>Whether no code of the program follows the work, so that the commit can read the marker.</summary>
    protected virtual bool CommitsAtOnce => true;

    private bool IsOpen => !_hasBroken && target.Connection.State.HasFlag(ConnectionState.Open);

    // These drivers do not notice that the work has ended the transaction, or replaced it. The check then fails, or
    // returns an empty text.
    private (string Set, string Check)? Marker => target.Table.Dialect switch
    {
        SqlDialect.MySql or SqlDialect.Sqlite => (Savepoint, $"RELEASE {Savepoint}; SELECT 1"),
        SqlDialect.Postgres => ("SET LOCAL grainkeeper.work = 1", "SELECT current_setting('grainkeeper.work', true)"),
        _ => null,
    };

    internal async Task RunAsync(
        IGrainKeeperClient client,
        IEnumerable<string> locks,
        Func<DbTransaction, CancellationToken, Task> work,
        CancellationToken token)
    {
        var paths = Validate(locks);
        if (!_running.TryAdd(target.Connection, this))
        {
            throw new InvalidOperationException(
                "another RunAsync uses this connection: pass all locks to one call, or use another connection");
        }

        try
        {
            await RepeatAsync(GrainKeeperClient.Of(client), paths, work, token).OnPool();
        }
        finally
        {
            _running.Remove(target.Connection);
        }
    }

    internal async Task CommitAsync(GuardedTransaction transaction)
    {
        try
        {
            if (CommitsAtOnce)
            {
                await RequireUnendedAsync(transaction.Transaction, null, transaction.QueryBeforeCommitAsync).OnPool();
            }

            await transaction.CommitAsync().OnPool();
            HasCommitted = true;
        }
        catch (CommitUnknownException e)
        {
            _unknown = e;
            throw;
        }
    }

    /// <summary>Begins a transaction, runs the work, and calls <see cref="CommitAsync"/>.</summary>
    protected virtual async Task TransactAsync(Func<DbTransaction, Task> work, CancellationToken token)
    {
        var transaction = await target.Connection.BeginTransactionAsync(options.IsolationLevel, token).OnPool();
        try
        {
            var guarded = new GuardedTransaction(transaction, Holdings, new(token));
            await guarded.ConfigureAsync().OnPool();
            await work(transaction).OnPool();
            await CommitAsync(guarded).OnPool();
        }
        finally
        {
            await DatabaseCalls.TryDisposeAsync(transaction).OnPool();
        }
    }

    /// <summary>Runs an attempt. After a failed claim, an override may release the locks and run it again.</summary>
    protected virtual Task RepeatClaimAsync(Func<Task> attempt, CancellationToken token) => attempt();

    protected async Task ReleaseAsync()
    {
        foreach (var release in Holdings.ConvertAll(held => held.DisposeAsync().AsTask()))
        {
            await release.OnPool();
        }

        Holdings.Clear();
    }

    /// <summary>Whether another mechanism has used up its own attempts for this failure.</summary>
    protected virtual bool IsExhausted(Exception error) => false;

    private static bool CanWait(TimeSpan time) => time == Timeout.InfiniteTimeSpan || time >= MinTimeoutForTries;

    private string[] Validate(IEnumerable<string> locks)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(options.MaxAttempts, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(options.MaxAttempts, MostAttempts);
        ArgumentOutOfRangeException.ThrowIfLessThan(options.LockTimeout, Timeout.InfiniteTimeSpan);
        ClaimWriter.RefuseScope();

        // All versions must use this order, so that calls cannot deadlock.
        string[] paths = [.. locks.Select(path => Chroot.Node(path ?? throw new ArgumentNullException(nameof(locks))))
            .Distinct().Take(MaxLocks + 1).Order(StringComparer.Ordinal)];
        return paths.Length is > 0 and <= MaxLocks ? paths : throw new ArgumentException(
            $"RunAsync takes 1 to {MaxLocks} locks: for more, split the work or use a coarser lock", nameof(locks));
    }

    private async Task RepeatAsync(
        GrainKeeperClient client,
        string[] paths,
        Func<DbTransaction, CancellationToken, Task> work,
        CancellationToken token)
    {
        // A new connection would lack the settings that the program has made in its own, such as a tenant's schema.
        var mayOpen = !IsOpen;
        for (var attempt = 1; ; attempt++)
        {
            try
            {
                await RepeatClaimAsync(AcquireAndAttemptAsync, token).OnPool();
                return;
            }
            catch (Exception e) when (_unknown is not null && e != _unknown)
            {
                // The program's interceptors can replace the exception of a commit.
                throw _unknown;
            }
            catch (Exception e) when (HasCommitted)
            {
                // The caller would take an exception for a rollback.
                client.ReportCallbackFailure(e);
                return;
            }
            catch (Exception e) when ((_mayRepeat || IsLoss(e)) && attempt < options.MaxAttempts
                && (mayOpen || IsOpen) && !client.IsSessionEnded && !IsExhausted(e))
            {
                // Nothing has committed.
            }
            catch (Exception e) when (_mayRepeat && e is not LockLostException)
            {
                var message = $"the work under {paths[0]} was rolled back in attempt {attempt} of "
                    + $"{options.MaxAttempts} ({(DatabaseErrors.CauseOf(e) ?? e).Message}): try again later"
                    + (mayOpen || IsOpen ? string.Empty : ", after you have opened and set up the connection");
                throw new GrainKeeperException(ErrorCode.OperationTimeout, message, paths[0], e)
                {
                    IsNotApplied = true,
                };
            }
            finally
            {
                await ReleaseAsync().OnPool();
            }

            await ProgramContext.DelayAsync(ProgramContext.Random.Next(50, 150) << Math.Min(attempt - 1, 5), token)
                .OnPool();
        }

        async Task AcquireAndAttemptAsync()
        {
            (_mayRepeat, _hasBroken, IsClaiming) = (false, false, false);
            await AcquireAsync(client, paths, token).OnPool();
            IsClaiming = true;
            await AttemptAsync(work, token).OnPool();
        }
    }

    private async Task AcquireAsync(GrainKeeperClient client, string[] paths, CancellationToken token)
    {
        var (begun, limit) = (client.Session.Time.GetTimestamp(), options.LockTimeout);
        var releases = new List<Task>();
        try
        {
            for (var round = 0; Holdings.Count < paths.Length; round++)
            {
                if (round < MaxRoundsOfTries && Holdings.Count < paths.Length - 1 && CanWait(limit))
                {
                    releases.AddRange(await TryAllAsync(client, paths[Holdings.Count..], token).OnPool());
                }

                if (Holdings.Count < paths.Length)
                {
                    var waited = client.Session.Time.GetElapsedTime(begun);
                    await WaitForAsync(client, paths[Holdings.Count], waited, token).OnPool();
                }
            }
        }
        finally
        {
            foreach (var release in releases)
            {
                await release.OnPool();
            }
        }
    }

    /// <summary>
    /// Tries locks at once. It keeps only those before the first busy one, so that waits form no cycle. A failed try
    /// counts as busy: the wait for that lock outlasts the failure, or reports it.
    /// </summary>
    /// <returns>The releases of the later locks.</returns>
    private async Task<List<Task>> TryAllAsync(GrainKeeperClient client, string[] paths, CancellationToken token)
    {
        var (keeps, releases) = (true, new List<Task>());
        foreach (var each in LockTries.Of(client).Start(paths, token))
        {
            await each.EndedOnPool();
            if (!each.IsCompletedSuccessfully || each.Result is not { } held)
            {
                keeps = false;
            }
            else if (keeps)
            {
                Holdings.Add(held);
            }
            else
            {
                releases.Add(held.DisposeAsync().AsTask());
            }
        }

        return releases;
    }

    private async Task WaitForAsync(GrainKeeperClient client, string path, TimeSpan waited, CancellationToken token)
    {
        var limit = options.LockTimeout;
        var left = limit == Timeout.InfiniteTimeSpan ? limit : limit > waited ? limit - waited : TimeSpan.Zero;
        try
        {
            var acquisition = CanWait(left)
                ? LockTries.Of(client).WaitAsync(path, left, token)
                : new DistributedLock(client, path).TryAcquireAsync(left, token);
            Holdings.Add(await acquisition.OnPool()
                ?? throw new OperationTimeoutException(
                    $"the lock {path} is still busy after {limit.TotalSeconds:0.###} s, and nothing was written: "
                        + "find its holder with 'gk locks', or increase LockTimeout",
                    path) { IsNotApplied = true });
        }
        catch (LockLostException)
        {
            _mayRepeat = true;
            throw;
        }
        catch (GrainKeeperException e) when (!e.IsNotApplied)
        {
            // The acquisition has made its own attempts. Only its outcome is unknown, not that of the work.
            throw new LockLostException(
                $"no server has granted the lock {path}, and nothing was written: check the servers, and try again",
                e);
        }
    }

    private async Task AttemptAsync(Func<DbTransaction, CancellationToken, Task> work, CancellationToken token)
    {
        using var end = CancellationTokenSource.CreateLinkedTokenSource([token, .. Holdings.Select(held => held.Lost)]);
        try
        {
            await new ClaimWriter(Holdings, target, end.Token) { IsForOneTransaction = true }
                .RunAsync(ClaimedAsync).OnPool();
        }
        catch (OperationCanceledException e) when (!HasCommitted)
        {
            token.ThrowIfCancellationRequested();
            Holdings.ForEach(held => held.Guard.ThrowIfLost(e));
            throw;
        }

        async Task ClaimedAsync()
        {
            IsClaiming = false;
            if (options.IdleTransactionTimeout is { } idle)
            {
                Holdings[0].SetIdleTransactionTimeout(idle);
            }

            try
            {
                target.Connection.StateChange += RefuseReopening;
                await TransactAsync(t => WorkAsync(t, () => work(t, end.Token)), end.Token).OnPool();
            }
            catch (Exception e)
            {
                _mayRepeat = IsTemporary(e);
                throw;
            }
            finally
            {
                target.Connection.StateChange -= RefuseReopening;
            }
        }
    }

    // Dapper and EF Core reopen a broken connection, on which each statement would commit by itself.
    private void RefuseReopening(object sender, StateChangeEventArgs e)
    {
        _hasBroken |= e.CurrentState is ConnectionState.Closed or ConnectionState.Broken;
        if (_hasBroken && e.CurrentState == ConnectionState.Open)
        {
            throw new InvalidOperationException("the connection was closed during the work, with its transaction");
        }
    }

    private async Task WorkAsync(DbTransaction transaction, Func<Task> work)
    {
        await (Marker is { } marker ? QueryAsync(transaction, marker.Set) : Task.CompletedTask).OnPool();
        try
        {
            await _caller.RunAsync(work).OnPool();
        }
        catch (Exception e) when (IsLoss(e) || IsTemporary(e))
        {
            await RequireUnendedAsync(transaction, e, ReadAsync).OnPool();
            throw;
        }

        await RequireUnendedAsync(transaction, null, CommitsAtOnce ? null : ReadAsync).OnPool();

        async Task<string> ReadAsync(string query) => (await QueryAsync(transaction, query).OnPool())[0][0];
    }

    /// <summary>Detects that the work may have committed by itself, after which it must not run again.</summary>
    private async Task RequireUnendedAsync(
        DbTransaction transaction, Exception? failure, Func<string, Task<string>>? readMarker)
    {
        // A database may have rolled back because of its own error. Some drivers then end the transaction too.
        var mayBeAborted = DatabaseErrors.CauseOf(failure) is not null;
        if (!IsOpen && CanWorkCommit && !mayBeAborted && failure is null or InvalidOperationException)
        {
            // Without an error of the database, the work itself may have committed and closed the connection.
            throw new CommitUnknownException(Holdings[0].Guard.LockPath, new InvalidOperationException(
                "the connection has broken unnoticed, or the work has closed it, which it must not do", failure));
        }

        if (!IsOpen || IsRolledBack
            || (mayBeAborted && target.Table.Dialect is SqlDialect.SqlServer or SqlDialect.Standard))
        {
            return;
        }

        try
        {
            _ = GuardedTransaction.ConnectionOf(transaction);
            if (!mayBeAborted && Marker is { } marker && readMarker is not null
                && await readMarker(marker.Check).OnPool() is "")
            {
                throw new InvalidOperationException("another transaction has begun");
            }
        }
        catch (DbException e) when (e.SqlState == "25P02")
        {
            // A statement has failed or was cancelled, so PostgreSQL refuses the check of the locks too.
        }
        catch (Exception e)
            when (IsOpen && (e is InvalidOperationException || (e is DbException d && !d.IsTemporary())))
        {
            throw new CommitUnknownException(Holdings[0].Guard.LockPath, new InvalidOperationException(
                "the transaction has ended or is still busy after the work, which must not commit, roll back, ignore "
                    + "a deadlock or leave a reader open",
                failure ?? e)) { IsTransient = false };
        }
    }

    private Task<List<string[]>> QueryAsync(DbTransaction transaction, string text) =>
        new DatabaseCalls(CancellationToken.None).QueryAsync(target.Connection, transaction, text);

    private bool IsLoss(Exception error) => (IsClaiming && error is LockLostException)
        || (error is LockLostException or OperationCanceledException && Holdings.Exists(held => held.HasEnded));

    private bool IsTemporary(Exception error) => DatabaseErrors.CauseOf(error) is { } cause
        ? cause.IsTemporary() || !IsOpen
        : !IsOpen && error is not GrainKeeperException
            && (DatabaseOutages.IsNetworkFailure(error) || error.GetBaseException() is InvalidOperationException);
}

using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Common.AtomicCommit.Sql;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Grains.Transactions.Postgres;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Silo.Postgres;

/// <summary>
/// A PostgreSQL database as a participant. It executes PREPARE TRANSACTION before it votes Yes, and COMMIT PREPARED or ROLLBACK PREPARED
/// after the decision. The id of a prepared transaction is logged before the database receives the command, so the log knows everything
/// that the database may contain. <see cref="PostgresFence"/> keeps former leaders out, and <see cref="PostgresResolver"/> compares the
/// database's list with the log.
/// </summary>
internal sealed class PostgresParticipant : IDurableResource, IAsyncDisposable
{
    /// <summary>The lock timeout of a try in ms. It outlasts most commits that are already decided.</summary>
    private const int TryWait = 20;

    private readonly ConcurrentDictionary<string, PostgresPrepareAttempt> _attempts = new(StringComparer.Ordinal);
    private readonly SemaphoreSlim _preparing;
    private readonly SemaphoreSlim _finishing = new(PostgresDataSourceFactory.Finishing);
    private readonly CommitOptions _limits;
    private readonly PrimaryConnectionPool _connections;
    private readonly string _identity;
    private readonly PostgresFinisher _finisher;
    private readonly ILogger _logger;
    private volatile PostgresFence _fence;
    private volatile string _prefix;
    private PostgresLeadership? _leadership;

    /// <param name="options">The database.</param>
    /// <param name="identity">Identifies the ensemble and the participant in the database. Consists of letters and digits.</param>
    /// <param name="limits">The time limits.</param>
    /// <param name="logger">Receives warnings and errors.</param>
    public PostgresParticipant(PostgresOptions options, string identity, CommitOptions limits, ILogger logger)
    {
        (Options, _identity, _limits, _logger) = (options, identity, limits, logger);
        _preparing = new SemaphoreSlim(options.MaxPreparing);
        _connections = PostgresDataSourceFactory.Open(options, logger);
        (_fence, _prefix) = (new PostgresFence(identity), PreparedTransactionId.PrefixOf(identity));
        _finisher = new PostgresFinisher(options, _connections, limits, AtAsync, logger);
    }

    public PostgresOptions Options { get; }

    /// <summary>The prefix of new ids of this ensemble and database.</summary>
    public string Prefix => _prefix;

    /// <summary>Returns the identity of the root tree's history, if this server knows it.</summary>
    public Func<HistoryId> ReadOrigin { get; set; } = static () => HistoryId.None;

    /// <summary>The leadership that uses the database on this server, or null.</summary>
    public PostgresLeadership? Leadership => Volatile.Read(ref _leadership);

    /// <summary>For tests: called before each step in the database.</summary>
    public Func<PostgresStep, TransactionId, Task>? BeforeStep { get; set; }

    /// <summary>The maximum duration of a statement in ms, including its wait for locks.</summary>
    public int StatementTimeout => _limits.LockWait + ResourceTimeout;

    private int ResourceTimeout => _limits.ResourcePatience;

    /// <summary>Starts a leadership: this server uses the database from now on.</summary>
    public void Lead(TransactionHost host, long epoch)
    {
        // A detached standby may have the name and the secret of its original, so it must not use its former key.
        _fence = host.Incarnation?.Lineage is { Id: not 0 } lineage
            ? new PostgresFence(KeyOf(lineage.Id), lineage.Copy == 0 ? _identity : null)
            : new PostgresFence(_identity);

        // Each new history counts epochs and transactions from the same start, so only its identity makes ids unique.
        _prefix = _fence.Keys[0] == _identity && ReadOrigin() is var history && history != HistoryId.None
            ? $"{PreparedTransactionId.StartOfHistories(_identity)}{history}:"
            : PreparedTransactionId.PrefixOf(_fence.Keys[0]);
        var leadership = new PostgresLeadership(epoch, host);
        Interlocked.Exchange(ref _leadership, leadership)?.Dispose();
        _finisher.Begin();
        _ = Task.Run(() => new PostgresResolver(this, _fence, leadership, _logger).RunAsync());
    }

    /// <summary>Ends a leadership.</summary>
    public void Resign(long epoch)
    {
        if (Leadership is { } leadership && leadership.Epoch <= epoch && Interlocked.CompareExchange(ref _leadership, null, leadership) == leadership)
        {
            leadership.Dispose();
        }
    }

    /// <summary>Opens a connection for the resolver.</summary>
    public Task<NpgsqlConnection> OpenAsync(CancellationToken token) => _connections.OpenAsync(_limits.LockWait, StatementTimeout, token);

    /// <inheritdoc/>
    public ReadOnlyMemory<byte> CreatePreparedTransactionId(TransactionId id, long incarnation) => PreparedTransactionId.Of(Prefix, incarnation, id).Encode();

    /// <inheritdoc/>
    public Task<TransactionInput.ResourcePrepared> PrepareAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> operations, int lockWait) =>
        throw new InvalidOperationException("a database can prepare only transactions that were announced in the log");

    /// <inheritdoc/>
    public async Task<TransactionInput.ResourcePrepared> PrepareAsync(TransactionId id, ReadOnlyMemory<byte> mark, ReadOnlyMemory<byte> operations, int lockWait)
    {
        var own = PreparedTransactionId.Decode(mark);
        if (Leadership is not { } leadership || leadership.Epoch != own.Epoch)
        {
            return No("the leader has changed: try again");
        }

        SqlOperations statements;
        try
        {
            statements = SqlOperations.Decode(operations);
        }
        catch (FormatException e)
        {
            return No(e.Message);
        }

        // A try has the usual time for the claim and the statements.
        var isTry = lockWait == 0;
        lockWait = isTry ? _limits.LockWait : lockWait;

        // Registered before anything is sent, so that a rollback can end the attempt first.
        using var attempt = new PostgresPrepareAttempt(TimeSpan.FromMilliseconds((long)lockWait + ResourceTimeout), leadership.Ended);
        if (!_attempts.TryAdd(own.Gid, attempt))
        {
            return No("it is already being prepared");
        }

        try
        {
            return await Task.Run(() => PrepareAsync(leadership, own, statements, lockWait, isTry, attempt.Token));
        }
        catch (Exception e)
        {
            return new(PostgresErrors.VoteOf(e), default, default);
        }
        finally
        {
            _attempts.TryRemove(own.Gid, out _);
        }
    }

    /// <inheritdoc/>
    public Task ApplyAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> redo) => Task.Run(() => FinishAsync(PreparedTransactionId.Decode(redo), commit: true));

    /// <inheritdoc/>
    public async Task UndoAsync(TransactionId id, long incarnation, ReadOnlyMemory<byte> undo)
    {
        if (undo.IsEmpty)
        {
            // Without undo data, either the transaction's id was never logged, or the state machine that is recreated from the log will roll it back.
            // Only running attempts to prepare it must be cancelled.
            foreach (var (_, attempt) in _attempts.Where(a => a.Key.EndsWith($":{id}", StringComparison.Ordinal)))
            {
                attempt.Cancel();
            }

            return;
        }

        await Task.Run(() => RollbackAsync(PreparedTransactionId.Decode(undo)));
    }

    /// <summary>Rolls back a transaction, after making sure that it can no longer be prepared.</summary>
    public async Task RollbackAsync(PreparedTransactionId mark)
    {
        var leadership = Leadership ?? throw new InvalidOperationException("this server no longer uses the database");
        if (_attempts.TryGetValue(mark.Gid, out var attempt))
        {
            attempt.Cancel();
            await attempt.Ended.WaitAsync(TimeSpan.FromMilliseconds(ResourceTimeout));
        }

        if (!leadership.Claimed.IsCompleted)
        {
            try
            {
                await leadership.Claim().WaitAsync(TimeSpan.FromMilliseconds(ResourceTimeout), leadership.Ended);
            }
            catch (TimeoutException)
            {
                throw new DatabaseUnavailableException($"{Options}: {leadership.Problem}");
            }
        }

        await FinishAsync(mark, commit: false);
    }

    /// <summary>
    /// Commits or rolls back a prepared transaction durably, including on the synchronous standby if there is one. A transaction that is
    /// already finished counts as success.
    /// </summary>
    public async Task FinishAsync(PreparedTransactionId mark, bool commit)
    {
        using var timeout = new CancellationTokenSource(StatementTimeout);
        if (!await _finishing.WaitAsync(_limits.LockWait, CancellationToken.None))
        {
            throw new DatabaseUnavailableException($"{Options}: {PostgresDataSourceFactory.Finishing} transactions are already being finished");
        }

        try
        {
            await _finisher.FinishAsync(mark, commit, timeout.Token);
        }
        catch (Exception e) when (e is not DatabaseUnavailableException)
        {
            throw new DatabaseUnavailableException($"{Options}: {PostgresErrors.Describe(e)}", e);
        }
        finally
        {
            _finishing.Release();
        }
    }

    public async ValueTask DisposeAsync()
    {
        Interlocked.Exchange(ref _leadership, null)?.Dispose();
        await _connections.DisposeAsync();
    }

    private static TransactionInput.ResourcePrepared No(string reason) => new(TransactionVote.No(reason), default, default);

    private async Task<TransactionInput.ResourcePrepared> PrepareAsync(
        PostgresLeadership leadership,
        PreparedTransactionId mark,
        SqlOperations statements,
        int lockWait,
        bool isTry,
        CancellationToken token)
    {
        var until = Environment.TickCount64 + lockWait;
        try
        {
            await leadership.Claim().WaitAsync(TimeSpan.FromMilliseconds(lockWait), token);
        }
        catch (TimeoutException)
        {
            return No(leadership.Problem ?? "the database has not been claimed yet");
        }

        // The places may belong to transactions that wait for locks, so a try must not wait long for one either.
        if (!await _preparing.WaitAsync(isTry ? TryWait : Left(until), token))
        {
            var vote = TransactionVote.Conflict($"{Options.MaxPreparing} transactions are being prepared, and none "
                + "ended within LockWait: increase MaxPreparing");
            return new(vote, default, default);
        }

        try
        {
            await AtAsync(PostgresStep.Connect, mark.Id);
            await using var connection = await _connections.OpenAsync(
                isTry ? TryWait : Left(until), lockWait + ResourceTimeout, token);
            var mayBeOpen = true;
            try
            {
                (var answer, mayBeOpen) = await PrepareAsync(connection, mark, statements, token);
                return answer;
            }
            finally
            {
                await PostgresCommands.ReleaseAsync(connection, mayBeOpen);
            }
        }
        finally
        {
            _preparing.Release();
        }
    }

    /// <returns>The vote, and whether the transaction may still be open on the connection.</returns>
    private async Task<(TransactionInput.ResourcePrepared Answer, bool MayBeOpen)> PrepareAsync(NpgsqlConnection connection, PreparedTransactionId mark, SqlOperations statements, CancellationToken token)
    {
        await AtAsync(PostgresStep.Lock, mark.Id);
        if (!await _fence.EnterAsync(connection, mark, token))
        {
            return (No("another leader has claimed the database: try again"), false);
        }

        await AtAsync(PostgresStep.Execute, mark.Id);
        var (xid, vote) = await PostgresStatementExecutor.RunAsync(connection, statements, token);
        if (xid is null)
        {
            return (new(vote, default, default), true);
        }

        await AtAsync(PostgresStep.Prepare, mark.Id);
        var (_, kept) = await PostgresCommands.CommitAsync(connection, $"PREPARE TRANSACTION '{mark.Gid}'", Timeout.Infinite, token);
        await AtAsync(PostgresStep.Confirm, mark.Id);

        // PREPARE TRANSACTION rolls a failed transaction back without reporting an error.
        if (!await PostgresCommands.QueryScalarAsync<bool>(connection, "SELECT EXISTS (SELECT FROM pg_prepared_xacts WHERE gid = $1 AND database = current_database())", token, mark.Gid))
        {
            return (No("the database has rolled the transaction back instead of preparing it"), false);
        }

        // A Yes vote must survive the loss of the primary.
        if (!kept && !await PostgresCommands.IsDurableAsync(connection, ResourceTimeout / 2, token))
        {
            return (No(PostgresErrors.NotReplicated), false);
        }

        await AtAsync(PostgresStep.Answer, mark.Id);
        var bytes = (mark with { Xid = xid }).Encode();
        return (new TransactionInput.ResourcePrepared(TransactionVote.Yes, bytes, bytes), false);
    }

    private string KeyOf(long history) => Convert.ToHexStringLower(
        SHA256.HashData(Encoding.UTF8.GetBytes($"{history:x16} {Options.Participant.Name}")).AsSpan(0, 10));

    private Task AtAsync(PostgresStep step, TransactionId id) => BeforeStep?.Invoke(step, id) ?? Task.CompletedTask;

    private static int Left(long until) => (int)Math.Max(1, until - Environment.TickCount64);
}

/// <summary>A transaction that this process is preparing.</summary>
internal sealed class PostgresPrepareAttempt : IDisposable
{
    private readonly CancellationTokenSource _cancelled;
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public PostgresPrepareAttempt(TimeSpan timeout, CancellationToken over) => (_cancelled, Token) = Make(timeout, over);

    public CancellationToken Token { get; }

    /// <summary>Completes when the attempt sends nothing more.</summary>
    public Task Ended => _ended.Task;

    public void Cancel()
    {
        try
        {
            // Npgsql cancels a statement over a new connection, synchronously. A silent database must not block the caller's thread.
            _cancelled.CancelAsync().Ignore();
        }
        catch (ObjectDisposedException)
        {
            // The attempt has already ended.
        }
    }

    public void Dispose()
    {
        _cancelled.Dispose();
        _ended.TrySetResult();
    }

    private static (CancellationTokenSource Source, CancellationToken Token) Make(TimeSpan timeout, CancellationToken over)
    {
        var source = CancellationTokenSource.CreateLinkedTokenSource(over);
        source.CancelAfter(timeout);
        return (source, source.Token);
    }
}

/// <summary>The steps in a database, at which tests can interrupt.</summary>
internal enum PostgresStep
{
    Connect,
    Lock,
    Execute,
    Prepare,
    Confirm,
    Answer,
    Commit,
    Committed,
    Rollback,
    RolledBack,
}

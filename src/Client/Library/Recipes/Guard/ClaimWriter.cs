using System.Data;
using System.Data.Common;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Recipes;

/// <summary>Claims one database in one transaction: for one holding, or for several that have no claim yet.</summary>
/// <remarks>
/// RunAsync claims all rows with one command, which PostgreSQL commits without a flush. The work's commit follows in
/// the same log, and its check writes row locks, so even a callback that only reads flushes the claim. If a crash loses
/// the claim before that, the check fails. A longer holding flushes its claim, because it can read without a commit.
/// </remarks>
internal sealed class ClaimWriter(List<Holding> holdings, GuardTarget target, CancellationToken token)
{
    private const int MaxAttempts = 8;
    private readonly DatabaseCalls _calls = new(token);
    private readonly DbConnection _connection = target.Connection;
    private readonly LockTable _table = target.Table;
    private readonly Holding _first = holdings[0];
    private bool _lacksAutocommit;

    /// <summary>Whether the holdings are new, and end after one transaction on this connection.</summary>
    internal bool IsForOneTransaction { get; init; }

    internal static void RefuseScope()
    {
        if (System.Transactions.Transaction.Current is not null)
        {
            throw new InvalidOperationException(
                "a claim must commit by itself: acquire the lock outside of the TransactionScope");
        }
    }

    /// <summary>Claims the database. In an outage the holdings end, so that a leader campaigns again.</summary>
    /// <param name="next">Runs at most once after the claim, while the connection is still open.</param>
    internal async Task RunAsync(Func<Task>? next = null)
    {
        if (!_first.IsExclusive)
        {
            throw new InvalidOperationException($"{_first.Guard.LockPath} can have several holders, so it cannot "
                + "guard a database: use an exclusive lock, or a transaction with Require");
        }

        RefuseScope();
        var (wasOpened, rest) = (false, default(Task));
        var ownsSession = _connection.State == ConnectionState.Closed;
        try
        {
            await target.WhileOpenAsync(UseAsync, token).OnPool();
        }
        catch (Exception) when (rest is not null)
        {
            // A failure to close the connection must not hide the outcome of a commit.
        }
        catch (Exception e) when (DatabaseErrors.CauseOf(e) is { } cause && (wasOpened || cause.IsOutage()))
        {
            await (ownsSession ? DatabaseCalls.EndFailedOpeningAsync(_connection) : Task.CompletedTask).OnPool();
            cause.ThrowIfUnusable(_table, _first.Guard.LockPath);
            throw Lose(cause.Message, e);
        }
        catch (Exception e) when (e is GrainKeeperException || DatabaseOutages.IsNetworkFailure(e))
        {
            throw Lose(e.Message, e);
        }

        await rest!.OnPool();

        // An execution strategy may repeat this, so it must not see the exception of the next step.
        async Task UseAsync()
        {
            wasOpened = true;
            try
            {
                await ClaimAsync().OnPool();
            }
            catch (DbException e) when (DatabaseOutages.IsReadOnlyMySql(e)
                && (ownsSession || DatabaseCalls.HasSeveralHosts(_connection)))
            {
                await DatabaseCalls.LeaveMySqlReplicaAsync(_connection).OnPool();
                throw;
            }

            await (rest ??= next?.Invoke() ?? Task.CompletedTask).EndedOnPool();
        }
    }

    private async Task ClaimAsync()
    {
        ThrowIfLost();
        if (IsForOneTransaction && _table.CombinesClaims)
        {
            await StoreForWorkAsync().OnPool();
        }
        else if (await LocateAsync().OnPool() is { } location && !_first.Guard.Covers(location))
        {
            await _first.Guard.InTurnAsync(() => StoreAsync(location), token).OnPool();
        }

        // The connection may have an implicit transaction, whose old snapshot the check of a later one cannot see.
        if (_lacksAutocommit && await ReadOwnRowAsync().OnPool() is null)
        {
            throw Lose("the connection has autocommit=0, and reads from before the claim: roll back first", null);
        }

        holdings.ForEach(target.Bind);

        // A claim that arrives after the lock has passed on must not permit commits.
        ThrowIfLost();
    }

    /// <returns>Null if the connection is busy in a database that is claimed already.</returns>
    private async Task<TableLocation?> LocateAsync()
    {
        var address = DatabaseAddress.Of(_connection);
        try
        {
            var rows = _table.Identify is { } query ? await _calls.QueryAsync(_connection, null, query).OnPool() : [];
            return NoteIdentity(address, rows);
        }
        catch (InvalidOperationException e)
        {
            return _first.Guard.Covers(address, _table) ? null : throw NotIdle(e);
        }
    }

    private TableLocation NoteIdentity(DatabaseAddress address, List<string[]> identity)
    {
        _lacksAutocommit = identity is [[_, "0"]];
        return new(address, _table, identity.FirstOrDefault()?[0]);
    }

    private async Task StoreForWorkAsync()
    {
        var (address, identity) = (DatabaseAddress.Of(_connection), new List<string[]>());
        var rows = await WriteWithRetriesAsync(async (ordered, transaction) =>
        {
            var (text, commits) = _table.ClaimForWork(ordered, _first.Session.Timeout);
            identity = await _calls.QueryAsync(_connection, transaction, text).OnPool();
            await (commits ? Task.CompletedTask : _calls.CommitAsync(transaction)).OnPool();
        }).OnPool();
        await FinishAsync(NoteIdentity(address, identity), rows).OnPool();
    }

    private async Task StoreAsync(TableLocation location)
    {
        var claim = _first.Guard;
        if (claim.Covers(location))
        {
            return;
        }

        // The table may be a claimed one, under another address.
        if (claim.IsStored && await ReadOwnRowAsync().OnPool() is { } known)
        {
            claim.Add(location, known);
            return;
        }

        var rows = await WriteWithRetriesAsync(WriteEachAsync).OnPool();

        // Such a table may also have had the next holder's claim. Only the servers know that there is no next holder.
        if (claim.IsStored
            && await _first.Client.ExistsAsync(_first.Path, null, ReadConsistency.Linearizable, token).OnPool() is null)
        {
            throw Lose("its node no longer exists", null);
        }

        await FinishAsync(location, rows).OnPool();
    }

    private async Task FinishAsync(TableLocation location, List<LockRow> rows)
    {
        foreach (var (held, row) in holdings.Zip(rows))
        {
            held.Guard.Add(location, row);
        }

        await LockTableCleaner.Of(_first.Client, location).CleanAsync(_connection, rows).OnPool();
        if (!_connection.State.HasFlag(ConnectionState.Open))
        {
            throw Lose("the connection has broken", null);
        }
    }

    private async Task<LockRow?> ReadOwnRowAsync() =>
        await _calls.QueryAsync(_connection, null, _table.Read(_first.Guard.Id)).OnPool() is [[var holder]]
            ? _first.Guard.FindRow(holder)
            : null;

    private async Task<List<LockRow>> WriteWithRetriesAsync(Func<IEnumerable<LockRow>, DbTransaction, Task> write)
    {
        for (var attempt = 1; ; attempt++)
        {
            try
            {
                ThrowIfLost();
                var rows = holdings.ConvertAll(LockRow.Create);
                await TransactAsync(rows, write).OnPool();
                return rows;
            }
            catch (DbException e) when ((e.IsConflict() || e.IsViolation()) && attempt < MaxAttempts)
            {
                await ProgramContext.DelayAsync(ProgramContext.Random.Next(2 << attempt), token).OnPool();
            }
        }
    }

    private async Task TransactAsync(List<LockRow> rows, Func<IEnumerable<LockRow>, DbTransaction, Task> write)
    {
        var transaction = await BeginAsync().OnPool();
        try
        {
            // Checks lock the rows in the same order.
            await write(rows.OrderBy(row => row.Id, StringComparer.Ordinal), transaction).OnPool();
        }
        finally
        {
            await DatabaseCalls.TryDisposeAsync(transaction).OnPool();
        }
    }

    private async Task WriteEachAsync(IEnumerable<LockRow> rows, DbTransaction transaction)
    {
        foreach (var row in rows)
        {
            await WriteAsync(row, transaction).OnPool();
        }

        await _calls.CommitAsync(transaction).OnPool();
    }

    private async Task WriteAsync(LockRow row, DbTransaction transaction)
    {
        // An update of a missing row could lock the gap, in which other claims insert.
        var upsert = _table.Upsert(row, _first.Session.Timeout);
        if (upsert is not null
            || await _calls.QueryAsync(_connection, transaction, _table.Read(row.Id)).OnPool() is []
            || await _calls.RunAsync(_connection, transaction, _table.Update(row)).OnPool() == 0)
        {
            await _calls.RunAsync(_connection, transaction, upsert ?? _table.Insert(row)).OnPool();
        }
    }

    private async Task<DbTransaction> BeginAsync()
    {
        try
        {
            // Stricter levels would let unrelated claims conflict.
            var level = _table.Dialect is SqlDialect.Postgres or SqlDialect.SqlServer
                ? IsolationLevel.ReadCommitted
                : IsolationLevel.Unspecified;
            return await _connection.BeginTransactionAsync(level, token).OnPool();
        }
        catch (InvalidOperationException e)
        {
            throw NotIdle(e);
        }
    }

    private void ThrowIfLost() => holdings.ForEach(held => held.Guard.ThrowIfLost());

    private InvalidOperationException NotIdle(Exception cause) => new(
        $"the claim for {_first.Guard.LockPath} needs an idle connection ({cause.Message}): "
            + "acquire the lock before you begin a transaction",
        cause);

    private LockLostException Lose(string reason, Exception? cause)
    {
        holdings.ForEach(held => held.Revoke());
        return new LockLostException(
            $"the holder of {_first.Guard.LockPath} could not claim the database ({reason}): acquire the lock again. "
                + "After a timeout, look for an open transaction of an earlier holder",
            cause);
    }
}

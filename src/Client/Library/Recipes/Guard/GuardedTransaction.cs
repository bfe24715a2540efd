using System.Data.Common;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Recipes;

/// <summary>Checks and commits a transaction under some holdings, and under all those of its connection.</summary>
internal sealed class GuardedTransaction(DbTransaction transaction, IReadOnlyList<Holding> named, DatabaseCalls calls)
{
    private static readonly TimeSpan CancellationDelay = TimeSpan.FromSeconds(1);
    private DbConnection _connection = null!;
    private DatabaseAddress _address = null!;
    private List<(Holding Held, LockTable Table)> _locks = [];
    private List<Batch>? _batches;

    internal DbTransaction Transaction => transaction;

    /// <summary>Returns the connection of a transaction that has not ended.</summary>
    internal static DbConnection ConnectionOf(DbTransaction transaction)
    {
        // Npgsql keeps the connection after the end, and would commit each command by itself. This property throws.
        _ = transaction.IsolationLevel;
        return transaction.Connection
            ?? throw new InvalidOperationException("the transaction has ended: begin another one");
    }

    /// <summary>Applies the shortest idle timeout of the named holdings to a new transaction.</summary>
    internal Task ConfigureAsync() => named.Min(held => held.Guard.IdleTimeout) is { } time
        && LockTable.Of(ConnectionOf(transaction)).Dialect == SqlDialect.Postgres
            ? calls.RunAsync(ConnectionOf(transaction), transaction, LockTable.LimitIdleTime(time))
            : Task.CompletedTask;

    /// <summary>
    /// Runs a query of one value, and the check's first query in the same command. It throws only the failure of the
    /// former. <see cref="CommitAsync"/> must follow at once, because a rollback to a savepoint would unlock the rows.
    /// </summary>
    internal async Task<string> QueryBeforeCommitAsync(string query)
    {
        var connection = ConnectionOf(transaction);
        var (address, dialect) = (DatabaseAddress.Of(connection), LockTable.Of(connection).Dialect);

        // The check refuses such holdings without a query.
        if (named.Any(held => held.HasEnded || held.Guard.TablesAt(address, dialect) is []))
        {
            var alone = new DatabaseCalls(CancellationToken.None).QueryAsync(connection, transaction, query);
            return (await alone.OnPool())[0][0];
        }

        // A cancellation must end a wait for the rows, but the caller needs the value even then.
        using var delayed = new CancellationTokenSource(Timeout.InfiniteTimeSpan, ProgramContext.Time);
        using var registration = calls.Token.Register(() => delayed.CancelAfter(CancellationDelay));
        var (first, rows) = ((_batches = FindLocks())[0], new List<string[]>());
        first.Rows = new DatabaseCalls(delayed.Token) { MaxRows = first.MaxRows + 1 }
            .QueryAsync(_connection, transaction, $"{query}; {first.Check.Text}", rows);
        await first.Rows.EndedOnPool();
        var value = (rows.Count > 0 ? rows : await first.Rows.OnPool())[0][0];
        rows.RemoveAt(0);
        return value;
    }

    /// <summary>Locks the rows until the transaction ends. Any failure rolls the transaction back.</summary>
    internal async Task CheckAsync()
    {
        Batch? current = null;
        try
        {
            foreach (var held in named)
            {
                held.Guard.ThrowIfLost();
            }

            foreach (var batch in _batches ?? FindLocks())
            {
                current = batch;
                var missing = await LockRowsAsync(batch).OnPool();
                if (await FindDisplacedAsync(missing, batch.Table, transaction).OnPool() is { } held)
                {
                    throw Displaced(held, null);
                }
            }

            // After a restore of the database, a row may name an earlier holder.
            ThrowIfLost(null);
            calls.Token.ThrowIfCancellationRequested();
        }
        catch (Exception e)
        {
            await calls.TryRollbackAsync(transaction).OnPool();
            if (e is DbException error && current is not null)
            {
                ThrowIfLost(error);
                error.ThrowIfUnusable(current.Table, current.Holdings[0].Guard.LockPath);

                // With snapshots, another holder's claim appears as a conflict.
                var read = FindDisplacedAfterRollbackAsync(current);
                await read.EndedOnPool();
                if (read.IsCompletedSuccessfully && read.Result is { } held)
                {
                    throw Displaced(held, error);
                }
            }

            throw;
        }
    }

    internal async Task CommitAsync()
    {
        await CheckAsync().OnPool();
        try
        {
            await calls.CommitAsync(transaction).OnPool();
        }
        catch (DbException e) when (e.IsRefusal())
        {
            await calls.TryRollbackAsync(transaction).OnPool();
            throw;
        }
        catch (Exception e)
        {
            // The commit may still arrive, after this holder's next read. Only a new claim waits for it.
            _locks.ForEach(each => each.Held.Revoke());
            throw new CommitUnknownException(named[0].Guard.LockPath, e);
        }
    }

    private static LockLostException Displaced(Holding held, Exception? cause)
    {
        held.Revoke();
        return new LockLostException(
            $"the transaction does not see the claim of this holder of {held.Guard.LockPath}, and nothing was "
                + "written: acquire the lock again, claim this database and schema, and only then begin to read",
            cause);
    }

    private List<Batch> FindLocks()
    {
        _connection = ConnectionOf(transaction);
        var dialect = LockTable.Of(_connection).Dialect;
        _address = DatabaseAddress.Of(_connection);
        _locks = [.. GuardTarget.LocksOf(_connection, _address)];
        foreach (var held in named.Except(_locks.ConvertAll(each => each.Held)))
        {
            var tables = held.Guard.TablesAt(_address, dialect);
            _locks.AddRange(tables.Length > 0 ? tables.Select(table => (held, table)) : throw held.Guard.Unclaimed());
        }

        _locks.Sort((a, b) => string.CompareOrdinal(a.Held.Guard.Id, b.Held.Guard.Id));
        return [.. _locks.GroupBy(each => each.Table, each => each.Held)
            .SelectMany(all => all.Chunk(all.Key.RowsPerCheck), (all, some) => new Batch(all.Key, some))];
    }

    /// <returns>The holdings whose claims the transaction does not see.</returns>
    private async Task<List<Holding>> LockRowsAsync(Batch batch)
    {
        batch.Rows ??= (calls with { MaxRows = batch.MaxRows }).QueryAsync(_connection, transaction, batch.Check.Text);
        var (rows, missing) = ((await batch.Rows.OnPool()).ToLookup(row => row[0]), new List<Holding>());
        foreach (var held in batch.Holdings)
        {
            if (!await ConfirmAsync(held.Guard, batch, [.. rows[held.Guard.Id]]).OnPool())
            {
                missing.Add(held);
            }
        }

        return missing;
    }

    private async Task<bool> ConfirmAsync(DatabaseClaim claim, Batch batch, string[][] rows)
    {
        if (rows.Length != batch.Check.Reads || rows[0][1] != rows[^1][1] || !claim.Owns(_address, rows[0][1]))
        {
            return false;
        }

        var (table, hasAttachedFiles) = (batch.Table, rows[0] is [_, _, not "0"]);
        return (table.Dialect != SqlDialect.Standard && !hasAttachedFiles)
            || await calls.RunAsync(_connection, transaction, table.Touch(claim.Id, rows[0][1])).OnPool() switch
            {
                0 => false,
                1 => true,
                _ => throw new InvalidOperationException(
                    $"the database does not count the changed rows of {table.FullName}: set NOCOUNT OFF"),
            };
    }

    private async Task<Holding?> FindDisplacedAfterRollbackAsync(Batch batch)
    {
        var query = batch.Table.ReadAll(Array.ConvertAll(batch.Holdings, held => held.Guard.Id));
        var rows = (await calls.QueryAsync(_connection, null, query).OnPool()).ToLookup(row => row[0]);
        var missing = batch.Holdings.Where(held => !rows[held.Guard.Id].Any(row => held.Guard.Owns(_address, row[1])));
        return await FindDisplacedAsync([.. missing], batch.Table, null).OnPool();
    }

    // A connection can change its search_path, as it can change its database. A holding may then guard another schema.
    private async Task<Holding?> FindDisplacedAsync(List<Holding> missing, LockTable table, DbTransaction? within)
    {
        if (missing.Count == 0 || table.Dialect != SqlDialect.Postgres)
        {
            return missing.FirstOrDefault();
        }

        return missing.Intersect(named).FirstOrDefault() ?? missing.Find(held => !held.Guard.Covers(_address, table))
            ?? (await calls.QueryAsync(_connection, within, table.Identify!).OnPool() is [[var identity]]
                ? missing.Find(held => held.Guard.Covers(new(_address, table, identity)))
                : missing[0]);
    }

    private void ThrowIfLost(Exception? cause) => _locks.ForEach(each => each.Held.Guard.ThrowIfLost(cause));

    /// <summary>The holdings that one command checks.</summary>
    private sealed record Batch(LockTable Table, Holding[] Holdings)
    {
        public (string Text, int Reads) Check { get; } = Table.Check(Array.ConvertAll(Holdings, held => held.Guard.Id));

        /// <summary>One more than expected, so that a duplicate row fails the check.</summary>
        public int MaxRows => (Check.Reads * Holdings.Length) + 1;

        /// <summary>The answer; null until the command is sent.</summary>
        public Task<List<string[]>>? Rows { get; set; }
    }
}

using System.Data.Common;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Recipes;

/// <summary>Checks and commits a transaction under some holdings, and under all those of its connection.</summary>
internal sealed class GuardedTransaction(DbTransaction transaction, IReadOnlyList<Holding> named, DatabaseCalls calls)
{
    private DbConnection _connection = null!;
    private DatabaseAddress _address = null!;
    private List<(Holding Held, LockTable Table)> _locks = [];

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

    /// <summary>Locks the rows until the transaction ends. Any failure rolls the transaction back.</summary>
    internal async Task CheckAsync()
    {
        (Holding Held, LockTable Table)? current = null;
        try
        {
            FindLocks();
            foreach (var (held, table) in _locks)
            {
                current = (held, table);
                if (!await LockRowAsync(held.Guard, table).OnPool()
                    && !await GuardsOtherSchemaAsync(held, table).OnPool())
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
            if (e is DbException error && current is var (held, table))
            {
                ThrowIfLost(error);
                error.ThrowIfUnusable(table, held.Guard.LockPath);

                // With snapshots, another holder's claim appears as a conflict.
                var read = calls.QueryAsync(_connection, null, table.Read(held.Guard.Id));
                await read.EndedOnPool();
                if (read.IsCompletedSuccessfully && !read.Result.Exists(row => held.Guard.Owns(_address, row[0])))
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

    private void FindLocks()
    {
        foreach (var held in named)
        {
            held.Guard.ThrowIfLost();
        }

        _connection = ConnectionOf(transaction);
        var dialect = LockTable.Of(_connection).Dialect;
        _address = DatabaseAddress.Of(_connection);
        _locks = [.. GuardTarget.LocksOf(_connection, _address)];
        foreach (var held in named.Where(held => !_locks.Exists(each => each.Held == held)))
        {
            var tables = held.Guard.TablesAt(_address, dialect);
            _locks.AddRange(tables.Length > 0 ? tables.Select(table => (held, table)) : throw held.Guard.Unclaimed());
        }

        _locks.Sort((a, b) => string.CompareOrdinal(a.Held.Guard.Id, b.Held.Guard.Id));
    }

    // A query for several rows could scan the table, and InnoDB would lock the rows of other holders too.
    private async Task<bool> LockRowAsync(DatabaseClaim claim, LockTable table)
    {
        var (query, count) = table.Check(claim.Id);
        var rows = await calls.QueryAsync(_connection, transaction, query).OnPool();
        if (rows.Count != count || rows[0][0] != rows[^1][0] || !claim.Owns(_address, rows[0][0]))
        {
            return false;
        }

        var hasAttachedFiles = rows[0] is [_, not "0"];
        return (table.Dialect != SqlDialect.Standard && !hasAttachedFiles)
            || await calls.RunAsync(_connection, transaction, table.Touch(claim.Id, rows[0][0])).OnPool() switch
            {
                0 => false,
                1 => true,
                _ => throw new InvalidOperationException(
                    $"the database does not count the changed rows of {table.FullName}: set NOCOUNT OFF"),
            };
    }

    // A connection can change its search_path, as it can change its database.
    private async Task<bool> GuardsOtherSchemaAsync(Holding held, LockTable table) =>
        table.Dialect == SqlDialect.Postgres && !named.Contains(held) && held.Guard.Covers(_address, table)
        && await calls.QueryAsync(_connection, transaction, table.Identify!).OnPool() is [[var identity]]
        && !held.Guard.Covers(new(_address, table, identity));

    private void ThrowIfLost(Exception? cause) => _locks.ForEach(each => each.Held.Guard.ThrowIfLost(cause));
}

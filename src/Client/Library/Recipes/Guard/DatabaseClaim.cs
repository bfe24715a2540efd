using System.Data.Common;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// A holding's rows, one in each <see cref="LockTable"/> that it has claimed. Each commit locks such a row, and the
/// next holder overwrites it before it reads. So the database puts every commit before the next holder's reads, or
/// refuses it. Thread-safe.
/// </summary>
/// <remarks>
/// A delayed claim of an earlier holder can replace the present one. The holder then gets LockLostException, although
/// its session is healthy. A further claim of one holding may reach the same table under another address. So it has a
/// new id, and counts only if the servers then confirm the lock. A claim that fails releases the lock. The connection's
/// command timeout limits the claim; the timeout of TryAcquireAsync limits only the wait for the lock.
/// </remarks>
internal sealed class DatabaseClaim(Holding held)
{
    private readonly Lock _gate = new();
    private readonly HashSet<TableLocation> _locations = [];
    private readonly Dictionary<string, (LockRow Row, LockTableCleaner Cleaner)> _rowsByHolder = [];
    private readonly Dictionary<DatabaseAddress, (HashSet<LockTable> Tables, HashSet<string> Holders)> _databases = [];
    private Task? _writing;
    private volatile bool _isStored;

    internal string Id { get; } = LockTable.IdOf(held);

    internal string LockPath => Chroot.Parent(held.Path);

    /// <summary>Whether any table has a row.</summary>
    internal bool IsStored => _isStored;

    /// <summary>See <see cref="DatabaseGuard.SetIdleTransactionTimeout"/>.</summary>
    internal TimeSpan? IdleTimeout { get; set; }

    internal bool Covers(TableLocation location)
    {
        using var scope = _gate.EnterScope();
        return _locations.Contains(location);
    }

    internal bool Covers(DatabaseAddress address, LockTable table)
    {
        using var scope = _gate.EnterScope();
        return _databases.TryGetValue(address, out var database) && database.Tables.Contains(table);
    }

    /// <summary>Returns the tables to check. An unknown address may be another name of a claimed database.</summary>
    internal LockTable[] TablesAt(DatabaseAddress? address, SqlDialect dialect)
    {
        using var scope = _gate.EnterScope();
        var tables = address is not null && _databases.TryGetValue(address, out var database)
            ? database.Tables
            : _databases.Values.SelectMany(d => d.Tables).Distinct();
        return [.. tables.Where(table => table.Dialect == dialect
            || (address is not null && (table.Dialect == SqlDialect.Standard || dialect == SqlDialect.Standard)))];
    }

    /// <summary>Whether a row is this holding's. A claim under another address replaces no displaced one.</summary>
    internal bool Owns(DatabaseAddress address, string holder)
    {
        using var scope = _gate.EnterScope();
        return _databases.TryGetValue(address, out var database)
            ? database.Holders.Contains(holder)
            : _rowsByHolder.ContainsKey(holder);
    }

    internal LockRow? FindRow(string holder)
    {
        using var scope = _gate.EnterScope();
        return _rowsByHolder.GetValueOrDefault(holder).Row;
    }

    internal void Add(TableLocation location, LockRow row)
    {
        var cleaner = LockTableCleaner.Of(held.Client, location);
        using var scope = _gate.EnterScope();
        _databases.TryAdd(location.Address, ([], []));
        _databases[location.Address].Tables.Add(location.Table);
        _databases[location.Address].Holders.Add(row.Holder);
        _rowsByHolder.TryAdd(row.Holder, (row, cleaner));
        _locations.Add(location);
        _isStored = true;
    }

    /// <summary>Runs one claim at a time, because two claims of one table would displace each other.</summary>
    internal async Task InTurnAsync(Func<Task> write, CancellationToken token)
    {
        var own = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        while (Interlocked.CompareExchange(ref _writing, own.Task, null) is { } other)
        {
            await other.WaitAsync(token).OnPool();
        }

        try
        {
            await write().OnPool();
        }
        finally
        {
            Volatile.Write(ref _writing, null);
            own.SetResult();
        }
    }

    /// <summary>Leaves the rows to the cleanup of a later claim.</summary>
    internal void Release()
    {
        using var scope = _gate.EnterScope();
        foreach (var (row, cleaner) in _rowsByHolder.Values)
        {
            cleaner.Add(row);
        }
    }

    internal void ThrowIfLost(Exception? cause = null)
    {
        if (held.HasEnded)
        {
            throw new LockLostException(
                $"the lock {LockPath} was lost or released, and nothing was written: "
                    + "release it, acquire it again, and read again",
                cause);
        }
    }

    internal InvalidOperationException Unclaimed() => new($"the holder of {LockPath} has not claimed the database: "
        + "pass the connection to AcquireAsync, or call ClaimAsync before the first read");
}

/// <summary>A database as an open connection names it. One database can have several addresses.</summary>
internal sealed record DatabaseAddress(string DataSource, string Database)
{
    internal static DatabaseAddress Of(DbConnection connection) => new(connection.DataSource, connection.Database);
}

/// <summary>A lock table as a connection sees it, with the result of <see cref="LockTable.Identify"/>.</summary>
internal sealed record TableLocation(DatabaseAddress Address, LockTable Table, string? Identity);

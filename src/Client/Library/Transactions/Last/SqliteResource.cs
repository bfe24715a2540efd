using System.Data;
using System.Data.Common;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>A connection of SQLite in a transaction. It has the write lock of its file from its begin on.</summary>
/// <param name="connection">The open connection.</param>
/// <param name="turn">Its place in <see cref="SqliteTurns"/>; null for a database in memory.</param>
/// <param name="database">The worker's database; null if the host has none for this file.</param>
/// <param name="tables">The result of <see cref="MarkerTables.RequireAsync"/> there.</param>
internal sealed class SqliteResource(
    DbConnection connection, IDisposable? turn, SqliteDatabase? database, Task<FoundTables?>? tables)
    : IConnectionResource, ILastResource
{
    /// <summary>EXTRA, the value of <c>synchronous</c> with which a commit is durable in each journal mode.</summary>
    public const long Durable = 3;

    // It exists as long as the enlisted transaction does.
    private const string Savepoint = "grainkeeper_work";

    // A late service must not stop the works that never call it.
    private static readonly TimeSpan AppliedWait = TimeSpan.FromSeconds(1), Never = Timeout.InfiniteTimeSpan;
    private ITimer? _limit;
    private DbTransaction? _local;
    private long _synchronous = Durable;
    private bool _isChecked;
    private bool _decides;

    /// <summary>The full path of its file; empty for a database in memory.</summary>
    public string Path { get; } = connection.DataSource;

    public string Name => Path is "" ? "SQLite in memory" : Path;

    public string DatabaseId => IdOf(Path);

    public bool IsLast => true;

    /// <summary>Whether it still uses its connection. That may have another user after it was closed.</summary>
    public bool IsOpen { get; private set; } = true;

    public bool MayHaveCommitted { get; private set; }

    public DbConnection Connection => connection;

    public string Session => string.Empty;

    public bool IsBranch => false;

    public string? Reset => null;

    public SqlDialect Dialect => SqlDialect.Sqlite;

    public static string IdOf(string path) => "sqlite:" + path;

    /// <summary>Explains a failed work that has waited for its own lock. A repetition would stop all works.</summary>
    public static Exception? FindSecondWriter(TransactionBuilder transaction, Exception failure)
    {
        if (transaction.Enlisted?.Resources.OfType<SqliteResource>().FirstOrDefault() is not { } own
            || EnlistedRun.CauseOf(failure) is not { } cause || cause.GetType().Namespace != SqliteDriver.Namespace
            || !cause.IsTemporary())
        {
            return null;
        }

        var refusal = new InvalidOperationException(
            $"a statement has waited for a lock in vain ({cause.Message}). The work has locked {own.Name}, so a second "
                + "connection cannot write there: use the work's connection or context, AfterCommit, or another file",
            failure);
        EnlistedRun.MarkAsFinal(refusal);
        return refusal;
    }

    /// <summary>Begins the transaction, always as SERIALIZABLE. Its durability cannot change afterwards.</summary>
    public DbTransaction Begin()
    {
        connection.StateChange += Observe;
        if (SqliteDriver.Query(connection, "PRAGMA main.synchronous") is [[long before and < Durable]])
        {
            SqliteDriver.Query(connection, $"PRAGMA main.synchronous = {Durable}");
            _synchronous = before;
        }

        _local = connection.BeginTransaction(IsolationLevel.Serializable);
        _local.Save(Savepoint);
        return _local;
    }

    public Task<string?> CheckAsync(CancellationToken token)
    {
        // After the end of the transaction, a marker would commit at once, and without the rows.
        _isChecked = true;
        MayHaveCommitted = FindEnd() is not null;
        return MayHaveCommitted
            ? throw new InvalidOperationException(
                "the transaction that was enlisted has already ended: an error has rolled it back, or the program has "
                + "ended it, or has closed its connection or context. Some changes may be committed")
            : Task.FromResult<string?>(null);
    }

    public async Task<HeldMarker> MarkAsync(Marker marker, ProgramCommitHost commit, CancellationToken token)
    {
        await CheckAsync(token).OnPool();
        if (database is null || await tables!.OnPool() is not { } found)
        {
            throw new InvalidOperationException(
                "this host runs no recovery worker for it, so a crash could leave half of a commit: use a file, and "
                + "pass its data source to RecoverLast in AddGrainKeeperTransactions");
        }

        if (SqliteDriver.Query(connection, "PRAGMA main.journal_mode") is [[("off" or "memory") and var mode]])
        {
            throw new InvalidOperationException(
                $"with journal_mode = {mode}, a crash could store a part of its commit: use WAL or DELETE");
        }

        try
        {
            SqliteDriver.Query(connection, found.Sql.Insert(marker, commits: true, found.Database.Name));
            _decides = true;
            return new(found.Database, database);
        }
        catch (DbException e) when (e.Message.Contains("grainkeeper_", StringComparison.Ordinal))
        {
            database.Forget();
            throw FoundTables.Missed(e);
        }
    }

    public Task<bool> CommitAloneAsync(CancellationToken token)
    {
        // The next work would read the old rows of the services that this one has called.
        _local!.Commit();
        End(passesTurn: !_decides);
        _limit = _decides ? ProgramContext.Time.CreateTimer(_ => turn?.Dispose(), null, AppliedWait, Never) : null;
        return Task.FromResult(true);
    }

    public void NoteApplied()
    {
        if (!IsOpen)
        {
            PassTurn();
        }
    }

    public bool IsRefusal(Exception failure) => failure is not DbException error || error.IsRefusal();

    // SQLite keeps its transaction open after a failed COMMIT.
    public async Task RollbackAsync(string? branch, CancellationToken cancellationToken)
    {
        try
        {
            // After a rollback that the driver has seen, it refuses each statement.
            MayHaveCommitted |= !_isChecked && _local is not null && FindEnd() is { } end
                && (end is DbException || _local.Connection is null);
            (IsOpen ? _local : null)?.Dispose();
        }
        catch (DbException)
        {
            // The program has ended the transaction by a statement, so that ROLLBACK fails.
            await (MayHaveCommitted ? Task.CompletedTask : CloseAsync()).OnPool();
        }
        finally
        {
            End(passesTurn: true);
        }
    }

    public Task CloseAsync() => IsOpen ? connection.CloseAsync() : Task.CompletedTask;

    public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) => throw CannotPrepare();

    public Task CommitAsync(string branch, CancellationToken cancellationToken) => throw CannotPrepare();

    public Task<bool> HasClaimAsync(string lockId, CancellationToken token) => Task.FromResult(false);

    private static NotSupportedException CannotPrepare() => new("SQLite has no prepared transactions");

    /// <summary>Releases the savepoint. Returns the failure that shows an early end, or null.</summary>
    private Exception? FindEnd()
    {
        try
        {
            _local!.Release(Savepoint);
            return null;
        }
        catch (Exception e) when (e is DbException or InvalidOperationException)
        {
            return e;
        }
    }

    private void PassTurn()
    {
        connection.StateChange -= Observe;
        _limit?.Dispose();
        turn?.Dispose();
    }

    private void End(bool passesTurn)
    {
        (var wasOpen, IsOpen) = (IsOpen, false);
        try
        {
            if (wasOpen && _synchronous < Durable && connection.State == ConnectionState.Open)
            {
                SqliteDriver.Query(connection, $"PRAGMA main.synchronous = {_synchronous}");
            }
        }
        catch (Exception e) when (e is DbException or InvalidOperationException)
        {
            // The program has begun another transaction. The connection stays durable, and the outcome is the same.
            return;
        }
        finally
        {
            if (passesTurn)
            {
                PassTurn();
            }
        }
    }

    // Closing has rolled back, and the program may never dispose of the transaction.
    private void Observe(object sender, StateChangeEventArgs change) => End(passesTurn: true);
}

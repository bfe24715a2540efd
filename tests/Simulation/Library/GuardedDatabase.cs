using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using System.Text.RegularExpressions;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// A model of PostgreSQL's lock table, behind ADO.NET. During faults, a command can arrive seconds late, even after
/// its connection has reported a failure. A crash loses the open transactions and the claims that were not flushed.
/// Connections outlast it, as they do behind a pooler.
/// </summary>
internal sealed partial class GuardedDatabase(EventLoop loop, SimRandom random, TransactionCluster cluster)
{
    private const long Millisecond = EventLoop.Millisecond;
    private readonly List<(string Row, Transaction Owner, bool IsShared)> _rowLocks = [];
    private Dictionary<string, string> _holders = [];
    private Dictionary<string, string> _flushed = [];
    private int _flushes;
    private int _crashes;

    public DbConnection Connect(LibraryProgram program) => new NpgsqlModel(this, program);

    /// <summary>Adds a change that takes effect with the commit.</summary>
    public static void Write(DbTransaction transaction, Action change) => ((Transaction)transaction).Changes += change;

    /// <summary>Whether no crash can lose the last commit of a connection.</summary>
    public bool IsFlushed(DbConnection connection) => ((NpgsqlModel)connection).FlushesBeforeCommit < _flushes;

    /// <summary>Matches a lock and, in a claim, its holder.</summary>
    [GeneratedRegex("'([0-9a-f]{64})'(?:, '([0-9a-f]{32})')?")]
    private static partial Regex Rows();

    /// <summary>Delivers a command. Its statements run in turn, and each one can wait for a row.</summary>
    private async Task<DataTable[]> SendAsync(string command, Transaction? transaction)
    {
        var answer = new TaskCompletionSource<DataTable[]>(TaskCreationOptions.RunContinuationsAsynchronously);
        var (statements, results) = (new Queue<string>(command.Split("; ")), new List<DataTable>());
        transaction?.IsCommitting |= statements.Contains("COMMIT");
        var isLate = cluster.IsFaulty && random.Chance(0.12);
        loop.After((isLate ? random.Pick([100, 500, 2_000, 7_000]) : random.Between(1, 5)) * Millisecond, Deliver);
        if (isLate && random.Chance(0.4))
        {
            loop.After(Millisecond, () => answer.TrySetException(new BrokenConnectionException()));
        }

        return await answer.Task;

        void Deliver()
        {
            if (transaction is not null && (transaction.Incarnation ??= _crashes) != _crashes)
            {
                answer.TrySetException(new BrokenConnectionException());
                return;
            }

            for (; statements.TryPeek(out var sql); statements.Dequeue())
            {
                if (!TryExecute(sql, transaction, results))
                {
                    loop.After(20 * Millisecond, Deliver);
                    return;
                }
            }

            loop.After(Millisecond, () => answer.TrySetResult([.. results]));
        }
    }

    /// <summary>Suspends some programs past their sessions, so that their claims follow the next holder's.</summary>
    private async Task DelayClaimAsync(LibraryProgram program)
    {
        if (cluster.IsFaulty && random.Chance(0.2))
        {
            var time = (long)program.Client.SessionTimeout.TotalMilliseconds + random.Between(500, 2_000);
            loop.After(0, () => program.Suspend(program.IsDead ? long.MaxValue / 2 : time * Millisecond));
            await program.SleepAsync(Millisecond, default);
        }
    }

    /// <returns>False while the statement waits for a row. It keeps the locks of the earlier ones.</returns>
    private bool TryExecute(string sql, Transaction? transaction, List<DataTable> results)
    {
        var rows = Rows().Matches(sql).Select(row => (Id: row.Groups[1].Value, Holder: row.Groups[2].Value)).ToList();
        switch (sql.Split(' '))
        {
            case ["INSERT", ..] when !rows.TrueForAll(row => TryLock(row.Id, transaction!, isShared: false)):
            case [.., "FOR", "SHARE"] when !rows.TrueForAll(row => TryLock(row.Id, transaction!, isShared: true)):
                return false;
            case ["INSERT", ..]:
                transaction!.Changes += () => rows.ForEach(row => _holders[row.Id] = row.Holder);
                break;
            case ["SELECT", "lock_id,", "holder", ..]:
                results.Add(new DataTable { Columns = { "lock_id", "holder" } });
                rows.FindAll(r => _holders.ContainsKey(r.Id)).ForEach(r => results[^1].Rows.Add(r.Id, _holders[r.Id]));
                break;

            // The identity of the only table, or the marker of a work. None ends its own transaction.
            case ["SELECT", ..] when rows is []:
                results.Add(new DataTable { Columns = { "value" }, Rows = { "1" } });
                break;
            case ["SET", "LOCAL", var name, "=", var value]:
                transaction!.Flushes &= (name, value) != ("synchronous_commit", "off");
                break;
            case ["COMMIT"]:
                Commit(transaction!);
                break;
            default:
                throw new NotSupportedException($"the model does not know the statement {sql}");
        }

        return true;
    }

    private bool TryLock(string row, Transaction owner, bool isShared)
    {
        _rowLocks.RemoveAll(each => !each.Owner.IsOpen || each == (row, owner, isShared));
        if (owner.IsOpen && _rowLocks.Exists(l => l.Row == row && l.Owner != owner && !(isShared && l.IsShared)))
        {
            return false;
        }

        _rowLocks.Add((row, owner, isShared));
        return true;
    }

    private void Commit(Transaction transaction)
    {
        transaction.Changes?.Invoke();
        (transaction.IsCommitting, transaction.HasEnded) = (false, true);
        ((NpgsqlModel)transaction.Connection!).FlushesBeforeCommit = _flushes;
        if (transaction.Flushes)
        {
            (_flushed, _flushes) = (new(_holders), _flushes + 1);
        }
        else if (cluster.IsFaulty && random.Chance(0.3))
        {
            loop.After(random.Pick([0, 1, 10, 100]) * Millisecond, Crash);
        }
    }

    private void Crash()
    {
        (_holders, _crashes) = (new(_flushed), _crashes + 1);
        _rowLocks.Clear();
    }

    private sealed class BrokenConnectionException() : DbException("the connection broke")
    {
        public override bool IsTransient => true;
    }

    // Its name selects the dialect.
    private sealed class NpgsqlModel(GuardedDatabase database, LibraryProgram program) : DbConnection
    {
        [AllowNull]
        public override string ConnectionString { get; set; } = string.Empty;

        public int FlushesBeforeCommit { get; set; }

        public override string Database => "guarded";

        public override string DataSource => "model";

        public override string ServerVersion => "1";

        public override ConnectionState State => ConnectionState.Open;

        public override void ChangeDatabase(string databaseName) => throw new NotSupportedException();

        public override void Open() => program.RequireProgramThread();

        public override void Close() => program.RequireProgramThread();

        protected override DbTransaction BeginDbTransaction(IsolationLevel isolationLevel) =>
            new Transaction(database, this, program);

        protected override DbCommand CreateDbCommand() => new Command(database, program);
    }

    private sealed class Transaction(GuardedDatabase database, NpgsqlModel connection, LibraryProgram program)
        : DbTransaction
    {
        public bool IsCommitting { get; set; }

        public bool HasEnded { get; set; }

        public bool Flushes { get; set; } = true;

        /// <summary>The number of crashes before its first command arrived.</summary>
        public int? Incarnation { get; set; }

        public Action? Changes { get; set; }

        /// <summary>Neither a rollback nor the program's death overtakes a commit that was sent.</summary>
        public bool IsOpen => IsCommitting || !(HasEnded || program.IsDead);

        public override IsolationLevel IsolationLevel => IsolationLevel.ReadCommitted;

        protected override DbConnection DbConnection => connection;

        public override Task CommitAsync(CancellationToken cancellationToken = default) =>
            database.SendAsync("COMMIT", this);

        public override void Commit() => throw new NotSupportedException();

        public override void Rollback() => HasEnded = true;

        protected override void Dispose(bool disposing)
        {
            Rollback();
            base.Dispose(disposing);
        }
    }

    private sealed class Command(GuardedDatabase database, LibraryProgram program) : DbCommand
    {
        [AllowNull]
        public override string CommandText { get; set; } = string.Empty;

        public override int CommandTimeout { get; set; }

        public override CommandType CommandType { get; set; }

        public override bool DesignTimeVisible { get; set; }

        public override UpdateRowSource UpdatedRowSource { get; set; }

        protected override DbConnection? DbConnection { get; set; }

        protected override DbTransaction? DbTransaction { get; set; }

        protected override DbParameterCollection DbParameterCollection => throw new NotSupportedException();

        public override async Task<int> ExecuteNonQueryAsync(CancellationToken cancellationToken)
        {
            await SendAsync();
            return 1;
        }

        public override int ExecuteNonQuery() => throw new NotSupportedException();

        public override object ExecuteScalar() => throw new NotSupportedException();

        public override void Cancel() => throw new NotSupportedException();

        public override void Prepare() => throw new NotSupportedException();

        protected override DbParameter CreateDbParameter() => throw new NotSupportedException();

        protected override DbDataReader ExecuteDbDataReader(CommandBehavior behavior) =>
            throw new NotSupportedException();

        protected override async Task<DbDataReader> ExecuteDbDataReaderAsync(
            CommandBehavior behavior, CancellationToken cancellationToken)
        {
            // There is no second table, and no row is due for the cleanup.
            var isCleanup = CommandText.Contains(" LIMIT ", StringComparison.Ordinal);
            return new DataTableReader([new DataTable(), .. isCleanup ? [] : await SendAsync()]);
        }

        private async Task<DataTable[]> SendAsync()
        {
            var isClaim = CommandText.Contains("INSERT", StringComparison.Ordinal);
            await (isClaim ? database.DelayClaimAsync(program) : Task.CompletedTask);
            return await database.SendAsync(CommandText, (GuardedDatabase.Transaction?)DbTransaction);
        }
    }
}

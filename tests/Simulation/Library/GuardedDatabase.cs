using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// A model of PostgreSQL's lock table, behind ADO.NET. During faults, a command can arrive seconds late, even after
/// its connection has reported a failure.
/// </summary>
internal sealed class GuardedDatabase(EventLoop loop, SimRandom random, TransactionCluster cluster)
{
    private const long Millisecond = EventLoop.Millisecond;
    private readonly Dictionary<string, string> _holders = [];
    private readonly List<(string Row, Transaction Owner, bool IsShared)> _rowLocks = [];

    public DbConnection Connect(LibraryProgram program) => new NpgsqlModel(this, program);

    /// <summary>Adds a change that takes effect with the commit.</summary>
    public static void Write(DbTransaction transaction, Action change) => ((Transaction)transaction).Changes += change;

    /// <summary>Delivers a command, which returns null while it waits for the row.</summary>
    private async Task<string[]> SendAsync(Func<string[]?> command)
    {
        var answer = new TaskCompletionSource<string[]>(TaskCreationOptions.RunContinuationsAsynchronously);
        var isLate = cluster.IsFaulty && random.Chance(0.12);
        loop.After((isLate ? random.Pick([100, 500, 2_000, 7_000]) : random.Between(1, 5)) * Millisecond, Deliver);
        if (isLate && random.Chance(0.4))
        {
            loop.After(Millisecond, () => answer.TrySetException(new BrokenConnectionException()));
        }

        return await answer.Task;

        void Deliver()
        {
            var rows = command();
            loop.After((rows is null ? 20 : 1) * Millisecond, rows is { } n ? () => answer.TrySetResult(n) : Deliver);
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

    private string[]? Execute(string sql, Transaction? transaction)
    {
        // The quoted values are the lock and, in a claim, the holder.
        var (values, isClaim) = (sql.Split('\''), sql.Contains("INSERT", StringComparison.Ordinal));
        var row = values[1];
        if (transaction is { IsOpen: true } && (isClaim || sql.EndsWith("FOR SHARE", StringComparison.Ordinal)))
        {
            _rowLocks.RemoveAll(each => !each.Owner.IsOpen);
            if (_rowLocks.Exists(each => each.Row == row && each.Owner != transaction && (isClaim || !each.IsShared)))
            {
                return null;
            }

            _rowLocks.Add((row, transaction, !isClaim));
            transaction.Changes += isClaim ? () => _holders[row] = values[3] : null;
        }

        return _holders.TryGetValue(row, out var holder) ? [holder] : [];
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
        private bool _isCommitting;
        private bool _hasEnded;

        public Action? Changes { get; set; }

        /// <summary>Neither a rollback nor the program's death overtakes a commit that was sent.</summary>
        public bool IsOpen => _isCommitting || !(_hasEnded || program.IsDead);

        public override IsolationLevel IsolationLevel => IsolationLevel.ReadCommitted;

        protected override DbConnection DbConnection => connection;

        public override Task CommitAsync(CancellationToken cancellationToken = default)
        {
            (_isCommitting, _hasEnded) = (true, true);
            return database.SendAsync(() =>
            {
                Changes?.Invoke();
                _isCommitting = false;
                return [];
            });
        }

        public override void Commit() => throw new NotSupportedException();

        public override void Rollback() => _hasEnded = true;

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
            await database.DelayClaimAsync(program);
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
            // There is only one table, and no row is due for the cleanup.
            var table = new DataTable { Columns = { "holder" } };
            var holders = CommandText.StartsWith("SELECT holder", StringComparison.Ordinal) ? await SendAsync() : [];
            Array.ForEach(holders, holder => table.Rows.Add(holder));
            return table.CreateDataReader();
        }

        private Task<string[]> SendAsync() =>
            database.SendAsync(() => database.Execute(CommandText, (GuardedDatabase.Transaction?)DbTransaction));
    }
}

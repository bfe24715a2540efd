using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>A database of <see cref="Carts"/>, with its prepared transactions. Rows never conflict.</summary>
internal class CartDatabase(string name, EventLoop loop) : IRecoverableDatabase
{
    private readonly SortedDictionary<string, (CartSession Session, long Since)> _prepared =
        new(StringComparer.Ordinal);

    private readonly List<(string Name, CartSession Session)> _history = [];

    public string Name => name;

    /// <summary>The prepared transactions, by their names.</summary>
    public IEnumerable<(string Name, CartSession Session)> Prepared => _prepared.Select(p => (p.Key, p.Value.Session));

    /// <summary>Whether the next commit or rollback reaches it.</summary>
    public Func<bool> IsReachable { get; init; } = () => true;

    /// <summary>Returns the transactions that a record's program has ever prepared.</summary>
    public IEnumerable<CartSession> SessionsOf(string record) =>
        _history.Where(each => each.Name.StartsWith(record, StringComparison.Ordinal)).Select(each => each.Session);

    public void Prepare(string branch, CartSession session)
    {
        _prepared.Add(branch, (session, loop.Now));
        _history.Add((branch, session));
    }

    public void Finish(string branch, bool commit)
    {
        if (!IsReachable())
        {
            throw new IOException("the database is unreachable");
        }

        if (_prepared.Remove(branch, out var found) && commit)
        {
            found.Session.Rows.ForEach(found.Session.Cart.Commit);
        }
    }

    public Task<PreparedTransactions> ListAsync(string prefix, CancellationToken cancellationToken)
    {
        var found = _prepared.Where(p => p.Key.StartsWith(prefix, StringComparison.Ordinal));
        return Task.FromResult(new PreparedTransactions(
            name, [.. found.Select(p => (p.Key, TimeSpan.FromMicroseconds(loop.Now - p.Value.Since)))]));
    }

    public Task CommitAsync(string branch, CancellationToken cancellationToken) => FinishAsync(branch, true);

    public Task RollbackAsync(string branch, CancellationToken cancellationToken) => FinishAsync(branch, false);

    public Task<string?> VerifyAsync(IReadOnlyList<string> xids, CancellationToken cancellationToken) =>
        Task.FromResult<string?>(null);

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private Task FinishAsync(string branch, bool commit)
    {
        Finish(branch, commit);
        return Task.CompletedTask;
    }
}

/// <summary>One transaction in a <see cref="CartDatabase"/>. Savepoints and errors behave as in PostgreSQL.</summary>
/// <param name="database">The database.</param>
/// <param name="cart">The cart of its rows.</param>
/// <param name="travel">Carries a command or its answer, and may fail.</param>
internal partial class CartSession(CartDatabase database, Cart cart, Func<Task> travel) : ITransactionResource
{
    /// <summary>Why a transaction with <see cref="Cart.Forbidden"/> cannot prepare.</summary>
    public const string Violation = "a deferred constraint is violated";

    private readonly List<(string Name, int Rows)> _savepoints = [];
    private bool _hasFailed;
    private bool _isBusy;
    private bool _hasEnded;

    public string Name => database.Name;

    public string DatabaseId => database.Name;

    public Cart Cart => cart;

    /// <summary>The rows that it has written, and not undone.</summary>
    public List<string> Rows { get; } = [];

    /// <summary>Whether its connection is lost.</summary>
    public bool IsBroken { get; private set; }

    /// <summary>Inserts a row, and returns the earlier ones.</summary>
    public async Task<string[]> InsertAsync(string row)
    {
        await ExecuteAsync($"INSERT {row}");
        return [.. Rows.SkipLast(1)];
    }

    public Task ExecuteAsync(string statements) => RunAsync(() =>
    {
        cart.Require(!_hasEnded, "no statement follows the end of its transaction", statements);
        Array.ForEach(statements.Split("; "), Execute);
    });

    public async Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken)
    {
        await RunAsync(() =>
        {
            var isRefused = _hasFailed || _hasEnded || Rows.Contains(Cart.Forbidden);
            _hasEnded = true;
            database.Prepare(isRefused ? throw new InvalidDataException(Violation) : branch, this);
        });
        return null;
    }

    public Task CommitAsync(string branch, CancellationToken cancellationToken) =>
        RunAsync(() => database.Finish(branch, commit: true));

    public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => RunAsync(() =>
    {
        _hasEnded = true;
        Last?.RollBack(this);
        database.Finish(branch ?? string.Empty, commit: false);
    });

    private void Execute(string statement)
    {
        var words = statement.Split(' ');
        var (hadFailed, savepoint) = (_hasFailed, _savepoints.FindLastIndex(each => each.Name == words[^1]));
        _hasFailed = true;
        switch (words[0])
        {
            case "ROLLBACK" when savepoint >= 0:
                Rows.RemoveRange(_savepoints[savepoint].Rows, Rows.Count - _savepoints[savepoint].Rows);
                _savepoints.RemoveRange(savepoint + 1, _savepoints.Count - savepoint - 1);
                break;
            case "RELEASE" when savepoint >= 0 && !hadFailed:
                _savepoints.RemoveRange(savepoint, _savepoints.Count - savepoint);
                break;
            case "SAVEPOINT" when !hadFailed:
                _savepoints.Add((words[1], Rows.Count));
                break;
            case "INSERT" when !hadFailed:
                Rows.Add(words[1]);
                break;
            case "SELECT" when !hadFailed:
                break;
            default:
                throw new IOException($"{statement} has failed");
        }

        _hasFailed = false;
    }

    private async Task RunAsync(Action command)
    {
        cart.Require(!_isBusy, "a connection runs one command at a time", Name);
        _isBusy = true;
        try
        {
            await TravelAsync();
            command();
            await TravelAsync();
        }
        finally
        {
            _isBusy = false;
        }
    }

    private async Task TravelAsync()
    {
        var wasBroken = IsBroken;
        IsBroken = true;
        await (wasBroken ? throw new IOException("the connection is broken") : travel());
        IsBroken = false;
    }
}

/// <summary>A connection, with the parts of a driver that the library uses.</summary>
/// <param name="database">The database.</param>
/// <param name="begin">Returns the cart of each opening.</param>
/// <param name="travel">Carries a command or its answer, and may fail.</param>
internal sealed class CartConnection(CartDatabase database, Func<Cart> begin, Func<Cart, Task> travel) : DbConnection
{
    private ConnectionState _state;

    /// <summary>The transaction of its last opening.</summary>
    public CartSession Session { get; private set; } = null!;

    [AllowNull]
    public override string ConnectionString { get; set; } = database.Name;

    public override string Database => database.Name;

    public override string DataSource => database.Name;

    public override string ServerVersion => string.Empty;

    public override ConnectionState State => _state;

    /// <summary>Returns the steps that enlist it.</summary>
    public EnlistedRun CreateRun(EnlistedWorkOptions? options = null) => new Run(this, options ?? new());

    public override void Open()
    {
        var cart = begin();
        _state = ConnectionState.Open;
        Session = database is CartLastDatabase
            ? new LastResource(this, database, cart, () => travel(cart))
            : new Resource(this, database, cart, () => travel(cart));
    }

    public override void Close() => _state = ConnectionState.Closed;

    public override void ChangeDatabase(string databaseName) => throw new NotSupportedException();

    protected override DbTransaction BeginDbTransaction(IsolationLevel isolationLevel) =>
        throw new NotSupportedException();

    protected override DbCommand CreateDbCommand() => new Command(Session);

    private class Resource(CartConnection connection, CartDatabase database, Cart cart, Func<Task> travel)
        : CartSession(database, cart, travel), IConnectionResource
    {
        public DbConnection Connection => connection;

        public string Session => string.Empty;

        public bool IsBranch => true;

        public string? Reset => null;

        public SqlDialect Dialect => SqlDialect.Postgres;

        public bool MayHaveCommitted => false;

        public Task<bool> HasClaimAsync(string lockId, CancellationToken token) => Task.FromResult(false);
    }

    private sealed class LastResource(CartConnection connection, CartDatabase database, Cart cart, Func<Task> travel)
        : Resource(connection, database, cart, travel), ILastResource;

    private sealed class Run(CartConnection connection, EnlistedWorkOptions options) : EnlistedRun(connection, options)
    {
        internal override Task EnlistAsync(DriverEnlistment enlistment, CancellationToken token)
        {
            Connection.Open();
            var session = ((CartConnection)Connection).Session;
            enlistment.Transaction.Enlist(session);
            return session.ExecuteAsync("SELECT");
        }
    }

    private sealed class Command(CartSession session) : DbCommand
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
            await session.ExecuteAsync(CommandText);
            return 0;
        }

        public override void Cancel() => throw new NotSupportedException();

        public override int ExecuteNonQuery() => throw new NotSupportedException();

        public override object ExecuteScalar() => throw new NotSupportedException();

        public override void Prepare() => throw new NotSupportedException();

        protected override DbParameter CreateDbParameter() => throw new NotSupportedException();

        protected override DbDataReader ExecuteDbDataReader(CommandBehavior behavior) =>
            throw new NotSupportedException();
    }
}

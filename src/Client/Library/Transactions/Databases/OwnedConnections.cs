using System.Data;
using System.Data.Common;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The connections that a transaction has created: that of a branch's callback, and those that named contexts borrow.
/// They outlive the work, and end with the transaction. Thread-safe.
/// </summary>
/// <param name="transaction">The transaction.</param>
internal sealed class OwnedConnections(TransactionBuilder transaction)
{
    private readonly Lock _lock = new();
    private readonly List<INamedContext> _named = [];
    private readonly List<LentConnection> _opening = [];
    private volatile BranchConnection[] _all = [];
    private bool _hasEnded;

    /// <summary>See <see cref="BranchOptions.Unused"/>.</summary>
    public Task? Unused { get; set; }

    /// <summary>The level of the contexts that the running work names by <c>EnlistAsync</c>.</summary>
    public IsolationLevel Isolation { get; set; } = IsolationLevel.Unspecified;

    /// <summary>In an open branch: returns the savepoints of its calls, which a new connection needs too.</summary>
    public Func<string>? Savepoints { get; set; }

    /// <summary>Receives each connection that the running call uses. It throws to refuse the call.</summary>
    public Action<BranchConnection>? Admit { get; set; }

    /// <summary>Runs when the program receives a lent connection, which it may register as a scoped service.</summary>
    public Action? Exposing { get; set; }

    public IReadOnlyList<BranchConnection> All => _all;

    /// <summary>The context whose own connection is enlisted, so that it borrows none; or null.</summary>
    public (object Context, DbConnection Connection)? Unnamed { get; set; }

    /// <summary>Whether an endpoint has named a context. Those that its code enlists then count as its own.</summary>
    public bool ServesEndpoint { get; private set; }

    /// <summary>Notes a context that may borrow connections until <see cref="Release"/>.</summary>
    public void Name(INamedContext context)
    {
        lock (_lock)
        {
            _named.Add(context);
            ServesEndpoint |= context.IsOfEndpoint;
        }
    }

    /// <summary>Opens a connection, and begins its transaction. It is disposed of if that fails.</summary>
    public async Task AddAsync(BranchConnection connection, IsolationLevel isolation, CancellationToken token)
    {
        // An initializer of physical connections runs statements, and so does a pool of finishing sessions.
        AmbientWork.Leave();
        try
        {
            await connection.EnlistAsync(transaction, isolation, Unused, token).OnPool();
            await (Savepoints is null ? Task.CompletedTask : connection.PrependAsync(Savepoints())).OnPool();
            lock (_lock)
            {
                _all = _hasEnded ? throw AmbientWork.Ended() : [.. _all, connection];
            }
        }
        catch
        {
            await connection.EndAsync(hasCommitted: false).EndedOnPool();
            throw;
        }
    }

    /// <summary>
    /// Returns a connection with the settings of a context's own, which no other context has until this one leaves.
    /// It is the one that the type of the context has used before.
    /// </summary>
    /// <param name="context">The context.</param>
    /// <param name="own">Its closed connection.</param>
    /// <param name="source">The data source of that connection; null if it has only a connection string.</param>
    /// <param name="isolation">The level of a new connection.</param>
    /// <param name="token">Cancels the attempt.</param>
    public async Task<LentConnection> LendAsync(
        INamedContext context, DbConnection own, object? source, IsolationLevel isolation, CancellationToken token)
    {
        var settings = (Text: DriverEnlistment.SettingsOf(own), source);
        var around = context.Work.Transactions.Select(each => each.Connections).Where(each => each != this).ToList();
        around.ForEach(each => each.RequireRowsVisible(context, settings.Text, canLend: false));
        LentConnection created;
        lock (_lock)
        {
            RequireRowsVisible(context, settings.Text, canLend: true);
            var fitting = _all.OfType<LentConnection>()
                .Where(each => each.Settings == settings && (each.User ?? context) == context && MayTake(each))
                .ToList();
            if ((fitting.Find(each => each.Types.Contains(context.Type)) ?? fitting.FirstOrDefault()) is { } known)
            {
                known.User = context;
                known.Types.Add(context.Type);
                return known;
            }

            // Either may choose a tenant, so they cannot share a session. But a second one could miss the first's rows.
            if (_all.OfType<LentConnection>().Any(each =>
                each.Settings.Text == settings.Text && each.Settings != settings && (each.User ?? context) == context))
            {
                var refusal = new InvalidOperationException(
                    "an earlier context or call of the transaction has the same connection string, but another data "
                    + "source, so this one could miss its rows: use the same data source in all calls and contexts. EF "
                    + "Core builds its own for MapEnum, ConfigureDataSource and plugins. Without Continues, contexts "
                    + "that need not see each other may have different values of Application Name instead");
                throw AmbientWork.Current?.Refuse(refusal) ?? refusal;
            }

            var clone = (DbConnection)((ICloneable)own).Clone();
            _opening.Add(created = new(clone, settings) { User = context, Types = { context.Type } });
        }

        try
        {
            if (PoolAdmission.Of(own, settings) is { } pool)
            {
                // The works around this one hold their connections while it waits.
                var named = around.Append(this).Sum(each => each.CountTypes());
                var seconds = created.Run.Connection.ConnectionTimeout;
                var limit = seconds > 0 ? TimeSpan.FromSeconds(seconds) : Timeout.InfiniteTimeSpan;
                created.Hold(await pool.EnterAsync(context.Work.Statements, named, limit, token).OnPool());
            }

            await AddAsync(created, isolation, token).OnPool();
            return created;
        }
        finally
        {
            lock (_lock)
            {
                _opening.Remove(created);
            }
        }

        // A context that was in use beside its last user may outlast the next one of that type, which needs it.
        bool MayTake(LentConnection lent) =>
            lent.Types.Contains(context.Type) || !lent.Beside.Contains(context) || transaction.Role is BuilderRole.Open;
    }

    /// <summary>Lets the contexts of later calls borrow the connections of one that leaves.</summary>
    public void Release(INamedContext context)
    {
        lock (_lock)
        {
            _named.Remove(context);
            foreach (var lent in _all.OfType<LentConnection>().Where(each => each.User == context))
            {
                (lent.User, lent.Beside) = (null, [.. _named]);
                lent.HasTriggers = lent.MayHaveTriggers;
                lent.IsSetUp |= lent is { MayHaveSettings: true, Resource.Reset: not null };
            }
        }
    }

    /// <summary>Precedes the statements of a call on a connection. Throws if they could miss earlier calls.</summary>
    public void Use(BranchConnection connection, IsolationLevel isolation)
    {
        lock (_lock)
        {
            connection.IsUsed = true;
            Admit?.Invoke(connection);
            if (isolation != connection.Isolation)
            {
                throw new InvalidOperationException(
                    $"a call with the isolation level {isolation} cannot continue a branch with "
                    + $"{connection.Isolation}: set the same IsolationLevel in all endpoints with Continues");
            }
        }
    }

    /// <summary>Runs a statement of the branch itself on all connections, between the calls of its work.</summary>
    public Task ExecuteAsync(string statement) => ForAllAsync(each => each.ExecuteAsync(statement));

    /// <summary>Creates the savepoints of a call on all connections, at the latest with their next statement.</summary>
    public Task BeginCallAsync(string savepoints) => ForAllAsync(each =>
    {
        each.IsUsed = false;
        return each.PrependAsync(savepoints);
    });

    /// <summary>Runs the statement that checks a call. It cannot fail where the call has sent nothing.</summary>
    public Task EndCallAsync(string check) => ForAllAsync(each =>
        each is { IsUsed: false, Resource.HasUnsent: true } ? each.PrependAsync(check) : each.ExecuteAsync(check));

    /// <inheritdoc cref="BranchConnection.ReturnAsync"/>
    public Task ReturnAsync(Task decided) => Task.WhenAll(_all.Select(each => each.ReturnAsync(decided)));

    /// <inheritdoc cref="BranchConnection.EndAsync"/>
    public Task EndAsync(bool hasCommitted)
    {
        lock (_lock)
        {
            _hasEnded = true;
        }

        return Task.WhenAll(_all.Select(each => each.EndAsync(hasCommitted)));
    }

    private int CountTypes()
    {
        lock (_lock)
        {
            return _named.DistinctBy(each => each.Type).Count();
        }
    }

    /// <summary>Throws if the type of a context has used a connection that this context cannot get.</summary>
    private void RequireRowsVisible(INamedContext context, string settings, bool canLend)
    {
        lock (_lock)
        {
            var used = _all.OfType<LentConnection>().Concat(_opening)
                .FirstOrDefault(each => each.Settings.Text == settings && each.Types.Contains(context.Type));

            // An open branch refuses every second connection, in Use.
            var isTaken = used is not null
                && (!canLend || (transaction.Role is not BuilderRole.Open && (used.User ?? context) != context));
            if (isTaken || (Unnamed is var (unnamed, connection) && unnamed.GetType() == context.Type
                && DriverEnlistment.SettingsOf(connection) == settings))
            {
                throw context.Work.Refuse(new InvalidOperationException(
                    $"a second {context.Type.Name} would miss the rows of the first, because "
                    + $"{(used?.User?.Type ?? context.Type).Name} still has their connection: use one context of that "
                    + "type for the whole work, or dispose of each context before you use the next, or give each type "
                    + "its own Application Name"));
            }
        }
    }

    private Task ForAllAsync(Func<BranchConnection, Task> step) => Task.WhenAll(_all.Select(async each =>
    {
        AmbientWork.Leave();
        await step(each).OnPool();
    }));
}

/// <summary>A connection that a named context borrows from each opening to its closing.</summary>
/// <param name="connection">A clone of the context's own, which stays closed.</param>
/// <param name="settings">
/// Its <see cref="DriverEnlistment.SettingsOf"/>, and its data source, which has the initializers and type mappings.
/// </param>
internal sealed class LentConnection(DbConnection connection, (string, object?) settings)
    : BranchConnection(connection, new LentRun(connection))
{
    public (string Text, object? Source) Settings => settings;

    /// <summary>Whether a context has used the opening of the clone, so that further ones are only imitated.</summary>
    public bool WasBorrowed { get; set; }

    /// <summary>The context that has it in the running work; null if it is free.</summary>
    public INamedContext? User { get; set; }

    /// <summary>The contexts that were named when its last user left.</summary>
    public INamedContext[] Beside { get; set; } = [];

    /// <summary>The types of the contexts that have had it. Further ones of these types need their rows.</summary>
    public HashSet<Type> Types { get; } = [];

    /// <summary>Whether the last opening may have left settings in the session, which a pool would reset.</summary>
    public bool IsSetUp
    {
        get;
        set => (field, MayHaveSettings) = (value, MayHaveSettings || value);
    }

    /// <summary>Whether any may have. The return to a call's savepoint can undo their reset.</summary>
    public bool MayHaveSettings { get; set; }

    /// <summary>Whether a statement may have left deferred triggers, which must run before a setting changes.</summary>
    public bool HasTriggers
    {
        get;
        set => (field, MayHaveTriggers) = (value, MayHaveTriggers || value);
    }

    /// <summary>Whether any may have. The return to a call's savepoint can make them pending again.</summary>
    public bool MayHaveTriggers { get; private set; }

    /// <summary>Keeps a place of <see cref="PoolAdmission"/> until the connection closes.</summary>
    public void Hold(IDisposable place) => ((LentRun)Run).Place = place;

    private sealed class LentRun(DbConnection connection) : EnlistedRun(connection, new())
    {
        public IDisposable? Place { get; set; }

        internal override async Task EndAsync(bool hasCommitted)
        {
            using var place = Place;
            await base.EndAsync(hasCommitted).OnPool();
        }

        internal override async Task EnlistAsync(DriverEnlistment enlistment, CancellationToken token)
        {
            enlistment = enlistment with { NeedsLocal = true, RefusesCommit = enlistment.IsOfRequest };
            Local = await enlistment.RunAsync(token).OnPool();
        }
    }
}

using System.Data;
using System.Data.Common;
using System.Runtime.CompilerServices;
using GrainKeeper.Client.Recipes;
using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Transactions;

/// <inheritdoc cref="INamedContext"/>
internal sealed class NamedContext(DbContext context) : INamedContext
{
    private static readonly ConditionalWeakTable<DbContext, NamedContext> _all = [];

    // A pooled context gets a new id for each user.
    private readonly DbContextId _lease = context.ContextId;
    private volatile bool _hasLeft;
    private IsolationLevel _isolation;
    private bool _hasForcedTransactions;
    private bool _reportsCommit;
    private (string Text, LentConnection Connection)? _last;

    public Type Type => context.GetType();

    public AmbientWork Work { get; private set; } = null!;

    /// <summary>The result of <c>GetDbConnection()</c>, which the program may use at any time.</summary>
    public LentConnection? Taken
    {
        get;
        set
        {
            (field is null && value is not null ? Work.Transaction?.Connections.Exposing : null)?.Invoke();
            field = value;
        }
    }

    public bool IsOfEndpoint { get; init; }

    public bool IsAlwaysLast => JoiningContext.Of(context) is { } joining && KeptConnection.Suits(joining);

    private string Name => Type.Name;

    // An endpoint may dispose of its context, which a pool then passes on.
    public bool IsOwn
    {
        get
        {
            try
            {
                return context.ContextId == _lease && context.Database is not null;
            }
            catch (ObjectDisposedException)
            {
                return false;
            }
        }
    }

    // Most members of a context would run OnConfiguring.
    private bool IsInUse => IsOwn && ContextHooks.IsInitialized(context);

    /// <summary>Returns null unless a running work has named the context.</summary>
    public static NamedContext? In(DbContext context) =>
        _all.TryGetValue(context, out var named) && !named._hasLeft && named._lease == context.ContextId ? named : null;

    public string? FindObstacle() =>
        !context.Database.IsRelational() ? "its provider is not relational: use PostgreSQL, MySQL or SQLite"
        : JoiningContext.Of(context) is { } joining ? joining.FindObstacle()
        : "call UseGrainKeeperTransactions() on its options";

    public void Join(AmbientWork work, IsolationLevel isolation) => Join(work, isolation, detaches: false);

    /// <summary>Joins, and may detach the <see cref="OlderEntities"/>.</summary>
    public void Join(AmbientWork work, IsolationLevel isolation, bool detaches)
    {
        (Work, _isolation) = (work, isolation);
        ContextEvents.Listen();
        if (In(context) is { } earlier)
        {
            // Two service types may stand for one context.
            _ = earlier.Work == work ? work : throw Refuse("another work has named it: name it only once");
            return;
        }

        if (IsInUse && (FindObstacle() ?? FindEarlierUse()) is { } obstacle)
        {
            throw Refuse(obstacle);
        }

        if (IsInUse && (detaches ? OlderEntities.TryDetach(context) : FindStaleEntity()) is { } older)
        {
            throw Refuse($"it {older}");
        }

        work.Add(this);
        work.Transaction?.Connections.Name(this);
        _all.AddOrUpdate(context, this);
        context.SaveChangesFailed += FailedSave.Note;

        // Even a save of one statement needs a savepoint, because its error would fail PostgreSQL's transaction.
        if (_hasForcedTransactions = context.Database.AutoTransactionBehavior == AutoTransactionBehavior.WhenNeeded)
        {
            context.Database.AutoTransactionBehavior = AutoTransactionBehavior.Always;
        }
    }

    public async Task OpenEarlyAsync(CancellationToken token)
    {
        if ((IsInUse || KeptConnection.MayOpenEarly(Type)) && IsAlwaysLast)
        {
            await context.Database.OpenConnectionAsync(token).ConfigureAwait(false);
            await context.Database.CloseConnectionAsync().ConfigureAwait(false);
        }
    }

    public async Task LeaveAsync(Task work)
    {
        try
        {
            if (_reportsCommit && !IsOwn)
            {
                throw DisposedEarly();
            }

            if (IsInUse)
            {
                context.SaveChangesFailed -= FailedSave.Note;
                var isOpen = context.Database.CurrentTransaction is Savepoint;
                await (JoiningContext.Of(context)?.LeaveAsync() ?? Task.CompletedTask).ConfigureAwait(false);
                if (work.IsCompletedSuccessfully)
                {
                    RequireFinished(isOpen);
                }
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            Work.Fail(e);
        }

        if (work.Exception?.InnerException is { } failure && FindRemedy(failure) is { } remedy)
        {
            Work.Refuse(new InvalidOperationException($"{failure.GetBaseException().Message} ({remedy})", failure));
        }

        Release();
        if (_hasForcedTransactions && IsOwn)
        {
            context.Database.AutoTransactionBehavior = AutoTransactionBehavior.WhenNeeded;
        }
    }

    /// <summary>Ends the use of the context. The next one that the work names continues on its connections.</summary>
    public void Release()
    {
        _hasLeft = true;
        Work.Transaction?.Connections.Release(this);
    }

    public void Clear()
    {
        if (IsInUse)
        {
            AbandonedEntities.Detach(context, Work.Series);
        }
    }

    /// <summary>Returns the exception for a step of the context that cannot join, and makes the work fail.</summary>
    public Exception Refuse(string reason) =>
        Work.Refuse(new InvalidOperationException($"{Name} cannot join the transaction of its work: {reason}"));

    /// <summary>It would ignore <c>Separately</c>, or mix entities that commit alone with the work's.</summary>
    public void RequireNotLeft()
    {
        if (Work.IsLeft)
        {
            throw Work.Refuse(new InvalidOperationException(
                $"{Name} belongs to the running transaction, so it cannot run in Separately: create another context "
                + "there, with a factory or a new scope"));
        }
    }

    /// <summary>Runs its interceptors of <c>TransactionCommitted</c> after the real commit.</summary>
    public void ReportAfterCommit(Func<CancellationToken, Task> report)
    {
        // An open savepoint belongs to another context, and would not undo these rows.
        _reportsCommit = true;
        (Work.Transaction ?? throw AmbientWork.Ended())
            .AddAction(end => IsOwn ? report(end) : throw DisposedEarly(), isOfSavepoints: false);
    }

    /// <summary>Returns whether its endpoint has run a <c>SET</c> on a connection since the last call.</summary>
    public bool TakeSetting(LentConnection lent) =>
        IsOfEndpoint && Work.Statements.Traces?.TakeSetting(lent.Resource) == true;

    /// <summary>Returns the enlisted connection that stands for the context's own, with its present settings.</summary>
    public async ValueTask<LentConnection> BorrowAsync(DbConnection own, CancellationToken token)
    {
        var (text, source) = (own.ConnectionString, DriverHooks.Of(own).SourceOf(own));
        if (_last is { } last && last.Text == text && last.Connection.Settings.Source == source)
        {
            return last.Connection;
        }

        var all = (Work.Transaction ?? throw AmbientWork.Ended()).Connections;
        var lent = await all.LendAsync(this, own, source, _isolation, token).ConfigureAwait(false);
        try
        {
            all.Use(lent, _isolation);
        }
        catch (Exception e)
        {
            throw Work.Refuse(e);
        }

        _last = (text, lent);
        return lent;
    }

    /// <summary>Enlists a <see cref="KeptConnection"/>.</summary>
    public async Task KeepAsync(BranchConnection own, CancellationToken token)
    {
        var all = (Work.Transaction ?? throw AmbientWork.Ended()).Connections;
        await all.AddAsync(own, _isolation, token).ConfigureAwait(false);
        all.Use(own, _isolation);
    }

    private InvalidOperationException DisposedEarly() => new(
        $"{Name} was disposed of before the commit, so its interceptors of TransactionCommitted cannot use it: "
        + "inject it, or dispose of it after RunAsync");

    private string? FindEarlierUse()
    {
        var own = JoiningContext.Of(context)!.Connection;
        return (own.State != ConnectionState.Closed && !Work.Statements.IsEnlisted(own))
            || GuardedContext.Of(context) is { Holdings.Count: > 0 }
            ? "it has an open connection, a transaction or a lock from before: skip that step in requests with a "
                + "transaction"
            : null;
    }

    // It would hide the changes of earlier calls. A reload would miss new children, and replace a checked version.
    private string? FindStaleEntity() =>
        Work.Transaction is { Role: BuilderRole.Open, Connections.All.Count: > 0 }
        && context.ChangeTracker.Entries().FirstOrDefault(entry => entry.State != EntityState.Added) is { } loaded
        ? $"tracks a {loaded.Metadata.DisplayName()} from before its endpoint, which misses the earlier calls "
            + "of its branch. Load it with AsNoTracking, or in the endpoint, or in a filter of actions or endpoints"
        : null;

    /// <summary>The drivers refuse some steps that are right without a transaction.</summary>
    private string? FindRemedy(Exception failure) =>
        Work.TemporaryFailure is not null ? null
        : failure.GetBaseException() switch
        {
            DbException { SqlState: "25P02" } =>
                "in a transaction, PostgreSQL continues after a caught error only from a savepoint: run that "
                + "statement in Database.BeginTransaction, and roll that back",
            InvalidOperationException refusal when Taken?.Run.Connection.State == ConnectionState.Open
                && (refusal.Source is "Npgsql" or "MySqlConnector"
                    || refusal.Message.Contains("mysqlconnector.net/trans", StringComparison.Ordinal)) =>
                "in a transaction, GetDbConnection() is open and has one: call the context's SetConnectionString, "
                + "OpenConnection and BeginTransaction instead, and in MySQL set IgnoreCommandTransaction=true",
            _ => null,
        };

    private void RequireFinished(bool hasTransaction)
    {
        if (hasTransaction)
        {
            throw new InvalidOperationException(
                $"{Name} has an open transaction at the end of its work, whose changes would be lost: commit it or "
                + "roll it back in the work, or in a filter of actions or endpoints");
        }

        OlderEntities.RequireUnused(context);
        AbandonedEntities.RequireUnchanged(context, Work.Series);
        if (context.ChangeTracker.HasChanges())
        {
            var failed = FailedSave.FindPending(context) ?? throw new InvalidOperationException(
                $"{Name} has unsaved changes at the end of its work, and a later save would commit alone: save them "
                + "in the work, or in a filter of actions or endpoints. To discard them, call ChangeTracker.Clear()");
            context.SavingChanges += failed.RefuseRepetition;
        }
    }
}

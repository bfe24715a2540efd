using System.Collections.Immutable;
using System.Data;
using System.Data.Common;
using System.Diagnostics;
using System.Reflection;
using System.Runtime.CompilerServices;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Recipes;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <inheritdoc cref="IInjectedContext"/>
internal sealed class InjectedContext(DbContext context) : IInjectedContext
{
    // SetDbConnection clears this field, after which GetConnectionString would lack the password. The public setter
    // would also replace a data source.
    private static readonly FieldInfo? _connectionString =
        typeof(RelationalConnection).GetField("_connectionString", BindingFlags.Instance | BindingFlags.NonPublic);

    private readonly DbContextId _lease = context.ContextId;
    private SavepointScope? _scope;

    public Exception? TemporaryFailure => _scope?.TemporaryFailure;

    public bool HasChosenIsolation { get; set; }

    public bool HasUnsavedChanges { get; private set; }

    public bool HasRefusedSave { get; private set; }

    // An endpoint may dispose of its injected context. A pooled one may then serve another request.
    private bool IsDisposed
    {
        get
        {
            try
            {
                return context.ContextId != _lease || context.Database is null;
            }
            catch (ObjectDisposedException)
            {
                return true;
            }
        }
    }

    public string? FindObstacle() =>
        !context.Database.IsRelational() ? "its provider is not relational: use PostgreSQL, MySQL or MariaDB"
        : BranchTransactionManager.Of(context) is null ? "call UseGrainKeeperTransactions() on its options"
        : RelationalOptionsExtension.Extract(context.GetService<IDbContextOptions>()).Connection is not null
            ? "its options have a connection object, whose other users would commit alone: pass a data source or a "
                + "connection string"
        : FindCommitInterceptor() is { } interceptor
            ? $"{interceptor.Name} intercepts the begin or the commit of transactions, which a branch does not report: "
                + "move its work to an interceptor of saves or connections"
        : DriverEnlistment.FindObstacle(context.Database.GetDbConnection());

    public DbConnection CreateConnection()
    {
        var own = context.Database.GetDbConnection();
        if (own.State != ConnectionState.Closed || GuardedContext.Of(context) is { Holdings.Count: > 0 })
        {
            throw new InvalidOperationException(
                $"{context.GetType().Name} cannot join a transaction, because it has an open connection, a transaction "
                + "or a lock before its endpoint runs: skip that step in requests with a transaction");
        }

        return Clone(own);
    }

    public Task OpenAsync(DbConnection connection, CancellationToken token) =>
        BorrowAsync(connection, () => context.Database.OpenConnectionAsync(token));

    public async Task RunAsync(DbConnection connection, DbTransaction local, bool needsSetup, Func<Task> work)
    {
        try
        {
            await BorrowAsync(connection, () => RunInScopeAsync(local, needsSetup, work)).ConfigureAwait(false);
        }
        catch
        {
            // A later save would commit a part of the failed work alone.
            (IsDisposed ? null : context)?.ChangeTracker.Clear();
            throw;
        }

        if (!IsDisposed && context.ChangeTracker.HasChanges())
        {
            HasUnsavedChanges = true;
            context.SavingChanges += Refuse;
        }
    }

    /// <summary>Returns null unless the service is a context. Found by its name.</summary>
    internal static IInjectedContext? Of(object service) => service is DbContext own ? new InjectedContext(own) : null;

    private static DbConnection Clone(DbConnection connection) => (DbConnection)((ICloneable)connection).Clone();

    private static void Replace(IRelationalConnection own, DbConnection connection, bool isOwned)
    {
        var (timeout, text) = (own.CommandTimeout, _connectionString?.GetValue(own));

        // A pooled context still counts the openings that an earlier request has not closed.
        own.ResetState();
        own.SetDbConnection(connection, isOwned);
        own.CommandTimeout = timeout;
        _connectionString?.SetValue(own, text);
    }

    // A pool removes this handler when the context returns.
    private void Refuse(object? sender, SavingChangesEventArgs e)
    {
        HasRefusedSave = true;
        throw new InvalidOperationException(
            $"{context.GetType().Name} has unsaved changes of an endpoint whose branch has ended, so they would commit "
            + "alone: save them in the endpoint, or in a filter of actions or endpoints, instead of in a middleware");
    }

    /// <summary>Finds an interceptor whose work would be skipped, such as writing an outbox before a commit.</summary>
    private Type? FindCommitInterceptor() =>
        (context.GetService<IDbContextOptions>().FindExtension<CoreOptionsExtension>()?.Interceptors ?? [])
            .Concat(context.GetService<IEnumerable<IInterceptor>>())
            .Where(each => each is IDbTransactionInterceptor and not GuardInterceptor).Select(each => each.GetType())
            .FirstOrDefault(type => type.GetInterfaceMap(typeof(IDbTransactionInterceptor)).TargetMethods.Any(method =>
                method.DeclaringType!.Assembly != typeof(DbTransactionInterceptor).Assembly
                && (method.Name.Contains("TransactionStart", StringComparison.Ordinal)
                    || method.Name.Contains("TransactionCommit", StringComparison.Ordinal))));

    private async Task RunInScopeAsync(DbTransaction local, bool needsSetup, Func<Task> work)
    {
        var branch = await context.Database.UseTransactionAsync(local).ConfigureAwait(false);
        BranchTransactionManager.Of(context)!.Scope = _scope = new SavepointScope(branch!, local.IsolationLevel)
        {
            DefaultLevel = !HasChosenIsolation && local.GetType().Namespace == "MySqlConnector"
                ? IsolationLevel.RepeatableRead
                : IsolationLevel.Unspecified,
        };
        context.SaveChangesFailed += NoteFailure;
        FailureObserver.Instance.ObserveQueries(context, _scope);
        try
        {
            if (needsSetup)
            {
                RequireNoLoadedEntity();

                // An interceptor may set the tenant or the role of this request.
                await context.GetService<IRelationalConnectionDiagnosticsLogger>().ConnectionOpenedAsync(
                    context.GetService<IRelationalConnection>(), DateTimeOffset.UtcNow, TimeSpan.Zero)
                    .ConfigureAwait(false);
            }

            await work().ConfigureAwait(false);
            await _scope.EndAsync().ConfigureAwait(false);
        }
        finally
        {
            context.SaveChangesFailed -= NoteFailure;
        }
    }

    // It would hide the changes of the earlier calls. A reload would miss new children, and replace a checked version.
    private void RequireNoLoadedEntity()
    {
        if (context.ChangeTracker.Entries().FirstOrDefault(entry => entry.State != EntityState.Added) is { } loaded)
        {
            throw new InvalidOperationException(
                $"{context.GetType().Name} tracks a {loaded.Metadata.DisplayName()} from before its endpoint, which "
                + "misses the earlier calls of its branch: load it with AsNoTracking, or in the endpoint, or in a "
                + "filter of actions or endpoints");
        }
    }

    private void NoteFailure(object? sender, SaveChangesFailedEventArgs e) => _scope!.Note(e.Exception);

    /// <summary>Runs work with another connection, and without the context's execution strategy.</summary>
    private async Task BorrowAsync(DbConnection connection, Func<Task> work)
    {
        // The context disposes of the connection that is replaced.
        var (own, manager) = (context.GetService<IRelationalConnection>(), BranchTransactionManager.Of(context)!);
        var spare = Clone(own.DbConnection);
        Replace(own, connection, isOwned: false);
        manager.ReturnConnection = Return;
        try
        {
            await new EnlistedContextRun.SingleAttempt(context).ExecuteAsync(work).ConfigureAwait(false);
        }
        finally
        {
            Return();
        }

        void Return()
        {
            if (Interlocked.Exchange(ref spare, null) is { } unused)
            {
                (manager.Scope, manager.ReturnConnection) = (null, null);
                Replace(own, unused, isOwned: true);
            }
        }
    }

    /// <summary>Reports failed commands and queries to the scope of their context.</summary>
    internal sealed class FailureObserver : DbCommandInterceptor, IObserver<KeyValuePair<string, object?>>
    {
        private readonly ConditionalWeakTable<DiagnosticListener, IDisposable> _subscriptions = [];
        private readonly ConditionalWeakTable<Exception, object?> _intercepted = [];
        private readonly AsyncLocal<ImmutableStack<(Type Context, SavepointScope Scope)>> _scopes = new();

        public static FailureObserver Instance { get; } = new();

        /// <summary>EF Core calls no interceptor if a query fails while its rows are read.</summary>
        public void ObserveQueries(DbContext context, SavepointScope scope)
        {
            _scopes.Value = (_scopes.Value ?? []).Push((context.GetType(), scope));
            if (context.GetService<DiagnosticSource>() is DiagnosticListener events)
            {
                _subscriptions.GetValue(
                    events, own => own.Subscribe(this, name => name == CoreEventId.QueryIterationFailed.Name));
            }
        }

        // The event names only the type of its context. An outage of the branch's own database fails the call anyway.
        public void OnNext(KeyValuePair<string, object?> value)
        {
            if (value.Key == CoreEventId.QueryIterationFailed.Name && value.Value is DbContextTypeErrorEventData error
                && !_intercepted.TryGetValue(error.Exception.GetBaseException(), out _)
                && !DatabaseOutages.IsOutage(error.Exception))
            {
                _scopes.Value?.FirstOrDefault(each => each.Context == error.ContextType).Scope?.Note(error.Exception);
            }
        }

        public void OnCompleted()
        {
        }

        public void OnError(Exception error)
        {
        }

        public override void CommandFailed(DbCommand command, CommandErrorEventData eventData)
        {
            _intercepted.AddOrUpdate(eventData.Exception.GetBaseException(), null);
            (eventData.Context is { } failed ? BranchTransactionManager.Of(failed) : null)?.Scope
                ?.Note(eventData.Exception);
        }

        public override Task CommandFailedAsync(
            DbCommand command, CommandErrorEventData eventData, CancellationToken cancellationToken = default)
        {
            CommandFailed(command, eventData);
            return Task.CompletedTask;
        }
    }
}

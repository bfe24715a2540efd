using System.Data.Common;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The context of EF Core that belongs to a request. A branch outlives its request, so it owns the connection, and the
/// context only borrows it while the endpoint runs.
/// </summary>
internal interface IInjectedContext
{
    /// <summary>The first temporary failure of a statement, even if the endpoint has caught it; or null.</summary>
    Exception? TemporaryFailure { get; }

    /// <summary>Whether the program has set the branch's level, which then replaces the driver's default.</summary>
    bool HasChosenIsolation { get; set; }

    /// <summary>Whether the work has left changes. The context then refuses to save.</summary>
    bool HasUnsavedChanges { get; }

    /// <summary>Whether it has refused to save them.</summary>
    bool HasRefusedSave { get; }

    /// <summary>Returns why the options of the context prevent it from joining, or null.</summary>
    string? FindObstacle();

    /// <summary>Returns a closed connection with the settings of the context's own.</summary>
    /// <exception cref="InvalidOperationException">The context is in a state in which it cannot join.</exception>
    DbConnection CreateConnection();

    /// <summary>Opens a connection through the context, whose interceptors may set it up.</summary>
    Task OpenAsync(DbConnection connection, CancellationToken token);

    /// <summary>Runs work while the context uses an open connection and its transaction. Both stay open.</summary>
    /// <param name="connection">The connection.</param>
    /// <param name="local">Its transaction.</param>
    /// <param name="needsSetup">Whether another context has set it up, so that the interceptors must run again.</param>
    /// <param name="work">The work.</param>
    Task RunAsync(DbConnection connection, DbTransaction local, bool needsSetup, Func<Task> work);
}

/// <summary>Enlists a new connection in a branch, and lends it to the context of the request.</summary>
internal sealed class LendingRun(IInjectedContext context) : EnlistedRun(context.CreateConnection(), new())
{
    private bool _wasLent;

    /// <summary>Returns the database of a context. The work of its branch receives the connection.</summary>
    public static BranchDatabase<DbConnection> DatabaseOf(IInjectedContext context) => new(_ =>
    {
        var run = new LendingRun(context);
        return Task.FromResult<(DbConnection, EnlistedRun)>((run.Connection, run));
    });

    internal override async Task EnlistAsync(DriverEnlistment enlistment, CancellationToken token)
    {
        await context.OpenAsync(Connection, token).ConfigureAwait(false);
        Local = await (enlistment with { NeedsLocal = true, RefusesCommit = true }).RunAsync(token)
            .ConfigureAwait(false);
    }

    internal override Task WorkAsync(Func<Task> work, CancellationToken token) => ContinueAsync(this, work, token);

    internal override Task ContinueAsync(EnlistedRun open, Func<Task> work, CancellationToken token)
    {
        var needsSetup = Interlocked.Exchange(ref ((LendingRun)open)._wasLent, true) || open != this;
        return context.RunAsync(open.Connection, open.Local!, needsSetup, work);
    }
}

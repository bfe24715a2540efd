using System.Data;
using System.Data.Common;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>One of the <see cref="OwnedConnections"/>, and the object through which its work uses it.</summary>
/// <remarks>
/// A branch does not disturb a request that still runs after the outcome, for example with a lazy result. In MySQL, and
/// where the branch keeps its session, it keeps its locks until the request ends, for up to 30 s. Then it closes the
/// connection, which can damage a session whose statement still runs.
/// </remarks>
/// <param name="context">That object: the connection, or a context of EF Core.</param>
/// <param name="run">Enlists it.</param>
internal class BranchConnection(IAsyncDisposable context, EnlistedRun run)
{
    private static readonly TimeSpan BusyPause = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan RequestGrace = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan LockedWait = TimeSpan.FromSeconds(30);
    private static readonly TimeSpan FinishedWait = TimeSpan.FromMinutes(10);
    private readonly TaskCompletionSource _ended = new();
    private Task? _unused;
    private Task? _lateRequest;
    private Lease? _lease;
    private int _isEnding;

    public IAsyncDisposable Context => context;

    public EnlistedRun Run => run;

    /// <summary>The participant, after the enlistment.</summary>
    public IConnectionResource Resource { get; private set; } = null!;

    /// <summary>The level with which it was enlisted.</summary>
    public IsolationLevel Isolation { get; private set; }

    /// <summary>In an open branch: whether the running call has used it.</summary>
    public bool IsUsed { get; set; }

    /// <summary>Opens the connection, and begins its transaction.</summary>
    /// <param name="branch">The transaction.</param>
    /// <param name="isolation">See <see cref="BranchOptions.IsolationLevel"/>.</param>
    /// <param name="unused">See <see cref="BranchOptions.Unused"/>.</param>
    /// <param name="token">Cancels the attempt.</param>
    public async Task EnlistAsync(
        TransactionBuilder branch, IsolationLevel isolation, Task? unused, CancellationToken token)
    {
        (Isolation, _unused) = (isolation, unused);
        var enlistment = run.EnlistmentIn(branch, isolation) with
        {
            BranchEnd = branch.Caller is null ? null : _ended.Task,
            RefusesCommit = branch.Role is BuilderRole.Open,
        };
        try
        {
            await run.EnlistAsync(enlistment, token).OnPool();
            Resource = FindResource(branch)!;
        }
        catch (OperationCanceledException)
        {
            FindResource(branch)?.NoteUnused();
            throw;
        }

        // A connection that was open may belong to the program.
        if (unused is not null && enlistment.OwnsSession
            && Resource is { } resource && resource.FindSource() is { } source)
        {
            var pools = branch.Session!.Branches.Finishers;
            _lease = new(resource, source, pools, pools.Rent(source));

            // Later requests may take the last places of the server.
            _ = _lease.Pool.OpenAsync(source);
        }
    }

    /// <summary>
    /// Returns the connection of a prepared branch to its pool, as soon as the request no longer uses it, and another
    /// session is ready to finish the branch. The branch must not begin to finish until this ends. Never throws.
    /// </summary>
    /// <param name="decided">Ends the wait for these conditions, unless they are met.</param>
    public async Task ReturnAsync(Task decided)
    {
        if (_unused is { } unused && await Task.WhenAny(unused, decided).OnPool() == decided)
        {
            await AvoidRequestAsync(unused).OnPool();
        }

        // A decision that has come first does not keep the session: its fence would be sent, and need a rollback.
        if (_lease is not { } lease || _lateRequest is not null || _unused?.IsCompleted != true
            || (decided.IsCompleted && lease.Resource.UsesSessionToDetach))
        {
            return;
        }

        while (lease.Pool.IsBusy)
        {
            if (await Task.WhenAny(decided, Task.Delay(BusyPause, ProgramContext.Time)).OnPool() == decided)
            {
                return;
            }
        }

        var opening = lease.Pool.OpenAsync(lease.Source);
        if (await Task.WhenAny(opening, decided).OnPool() == decided || !await opening.OnPool()
            || !await lease.Resource.TryDetachAsync(lease.Pool).OnPool())
        {
            return;
        }

        // A context stays until the outcome, so its pool does not reuse it, and its connection refuses to open.
        await run.EndAsync(hasCommitted: true).EndedOnPool();
        await (context is DbConnection ? context.DisposeAsync().AsTask() : run.Connection.CloseAsync()).EndedOnPool();
    }

    /// <summary>Runs a statement of the product. In the flow of a work, it counts as one of its own.</summary>
    public async Task ExecuteAsync(string statement)
    {
        var command = run.Connection.CreateCommand();
        await using var end = command.OnPool();
        (command.CommandText, command.Transaction) = (statement, run.Local);
        await command.ExecuteNonQueryAsync().OnPool();
    }

    /// <summary>Like <see cref="ExecuteAsync"/>, but the driver may send them with its next command.</summary>
    /// <param name="statements">See <see cref="IConnectionResource.TryPrepend"/>.</param>
    public Task PrependAsync(string statements) =>
        Resource.TryPrepend(statements) ? Task.CompletedTask : ExecuteAsync(statements);

    /// <summary>Disposes of the connection, unless that has begun. Does not wait for a late request.</summary>
    public async Task EndAsync(bool hasCommitted)
    {
        if (Interlocked.Exchange(ref _isEnding, 1) == 1)
        {
            return;
        }

        var closing = CloseAsync(hasCommitted);
        await (_lateRequest is null ? closing : Task.CompletedTask).OnPool();
    }

    private IConnectionResource? FindResource(TransactionBuilder branch)
    {
        lock (branch.Enlisting)
        {
            return branch.Enlisted?.Resources.OfType<IConnectionResource>()
                .LastOrDefault(each => each.Connection == run.Connection);
        }
    }

    private async Task CloseAsync(bool hasCommitted)
    {
        try
        {
            await (_lateRequest?.WaitAsync(FinishedWait, ProgramContext.Time)).OrCompleted().EndedOnPool();
            await using var end = context.OnPool();
            await run.EndAsync(hasCommitted).OnPool();
        }
        finally
        {
            _ended.SetResult();
            _lease?.Pools.Return(_lease.Source);
        }
    }

    /// <summary>A connection is not thread-safe, and a running request may read on it, or dispose of it.</summary>
    private async Task AvoidRequestAsync(Task request)
    {
        await request.WaitAsync(RequestGrace, ProgramContext.Time).EndedOnPool();
        if (!request.IsCompleted && _lease is { Resource.UsesSessionToDetach: false } lease
            && await lease.Resource.TryDetachAsync(lease.Pool).OnPool())
        {
            _lateRequest = request;
            return;
        }

        await request.WaitAsync(LockedWait, ProgramContext.Time).EndedOnPool();
    }

    private sealed record Lease(
        IConnectionResource Resource, IFinishingSource Source, FinishingPools Pools, FinishingPool Pool);
}

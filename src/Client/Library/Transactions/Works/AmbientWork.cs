using System.Runtime.ExceptionServices;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Telemetry;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// One run of a <see cref="TransactionWork"/>. Each step of its asynchronous flow joins its transaction, or is refused.
/// The static members read and change the caller's <see cref="WorkScope"/>. Thread-safe.
/// </summary>
internal sealed class AmbientWork
{
    private readonly Lock _lock = new();
    private readonly List<INamedContext> _contexts = [];
    private readonly bool _hasBegunSeparately = IsSeparate;

    // The running work around this one, which fails with it.
    private readonly AmbientWork? _enclosing;

    // Null after the work, because a task that it has started may run for ever.
    private volatile TransactionBuilder? _transaction;
    private volatile AmbientWork? _outer = WorkScope.Current.Work;
    private Exception? _refusal;
    private Exception? _failure;
    private Exception? _temporaryFailure;

    /// <summary>Creates a work within the caller's present one, if any.</summary>
    public AmbientWork(TransactionBuilder transaction)
    {
        (_transaction, _enclosing) = (transaction, Current);
        Statements = (_enclosing?.Statements ?? new()).With(transaction);
    }

    /// <summary>The work of the caller; null if it has none, has left it, or that has ended.</summary>
    public static AmbientWork? Current =>
        WorkScope.Current is { Place: WorkPlace.Within, Work: { _transaction: not null } work } ? work : null;

    /// <summary>Whether the caller is a part of a work that has not ended.</summary>
    public static bool IsRunning => Current is not null;

    /// <summary>Whether the caller runs in <see cref="TransactionWork.Separately"/>.</summary>
    public static bool IsSeparate => WorkScope.Current.Place == WorkPlace.Separate;

    /// <summary>Whether a lock that the caller acquires could end before a transaction's changes are visible.</summary>
    public static bool RefusesLocks =>
        IsRunning || WorkScope.Current is { Place: WorkPlace.Before, Request.CarriesTransaction: true };

    /// <summary>Whether the caller runs after a work of its request, whose changes may never commit.</summary>
    public static bool FollowsWork => AmbientRequest.Current is { HasUncommittedWork: true } && !IsSeparate;

    /// <summary>The transaction; null after the work.</summary>
    public TransactionBuilder? Transaction => _transaction;

    /// <summary>Its transaction while it runs, and those of the works around it, from the inside.</summary>
    public IEnumerable<TransactionBuilder> Transactions =>
        [.. _transaction is { } own ? [own] : Array.Empty<TransactionBuilder>(), .. _enclosing?.Transactions ?? []];

    /// <summary>Its statements, and those of the works around and within it.</summary>
    public WorkStatements Statements { get; }

    /// <summary>Is the same object in all attempts of one <c>RunAsync</c>. Null if the work runs only once.</summary>
    public object? Series { get; init; }

    /// <summary>The call of its requests.</summary>
    public WorkCall Call { get; } = new();

    /// <summary>Whether a request has succeeded without a vote, whose effect another attempt would repeat.</summary>
    public bool HasMissedVote => Call.Begun?.HasMissedVote == true;

    /// <summary>The first temporary failure of a statement, even if the program has caught it; or null.</summary>
    public Exception? TemporaryFailure => _temporaryFailure ?? Statements.Traces?.FindFailure();

    /// <summary>Whether a step was refused, so that another attempt would fail too.</summary>
    public bool IsRefused => _refusal is not null;

    /// <summary>The contexts that it has named. Read it only after the work.</summary>
    public IReadOnlyList<INamedContext> Contexts => _contexts;

    /// <summary>Whether the caller has left this work by <see cref="TransactionWork.Separately"/>.</summary>
    public bool IsLeft
    {
        get
        {
            var (work, isLeft) = (WorkScope.Current.Work, IsSeparate);
            for (; work is not null && work != this; work = work._outer)
            {
                isLeft |= work._hasBegunSeparately;
            }

            return isLeft && work == this;
        }
    }

    /// <summary>The transactions of all running works around the caller, also of those that it has left.</summary>
    public static TransactionBuilder[] FindAll()
    {
        TransactionBuilder[] all = [];
        for (var work = WorkScope.Current.Work; work is not null; work = work._outer)
        {
            all = work._transaction is { } transaction ? [transaction, .. all] : all;
        }

        return all;
    }

    /// <summary>Takes the product's own steps out of the work, until the nearest async method returns.</summary>
    public static void Leave()
    {
        if (IsRunning)
        {
            WorkScope.Current = WorkScope.Current with { Place = WorkPlace.Aside };
        }
    }

    /// <summary>Takes the caller out of all works and requests, until the nearest async method returns.</summary>
    public static void Forget()
    {
        var flows = WorkScope.Current.Flows;
        WorkScope.Current = new() { Place = WorkPlace.Separate, Flows = flows, LeftFlows = flows };
    }

    /// <inheritdoc cref="TransactionWork.Separately"/>
    public static IDisposable Separate()
    {
        var scope = WorkScope.Current;
        var place = scope.Place != WorkPlace.Before || FollowsWork || RefusesLocks ? WorkPlace.Separate : scope.Place;
        WorkScope.Current = scope with { Place = place, LeftFlows = scope.Flows };
        return new Resumption(scope);
    }

    /// <summary>Runs the whole pipeline of the caller's request, which carries a transaction.</summary>
    public static async Task RunRequestAsync(Func<Task> pipeline)
    {
        var request = (WorkScope.Current = WorkScope.Current with { Place = WorkPlace.Before }).Request!;
        request.CarriesTransaction = true;
        try
        {
            await pipeline().OnPool();
        }
        finally
        {
            request.CarriesTransaction = false;
        }
    }

    /// <summary>Runs a short function with the work's transaction, before its commit. Null outside of a work.</summary>
    public static T? Join<T>(Func<TransactionBuilder, T> enlist)
        where T : class
    {
        if (Current is not { _transaction: { } transaction } work)
        {
            return null;
        }

        lock (transaction.Enlisting)
        {
            return work._transaction is null || transaction.Flow.Ended.IsCompleted ? null : enlist(transaction);
        }
    }

    /// <summary>Returns the exception for a step that cannot join, and makes the caller's work fail.</summary>
    public static Exception Refuse(string step, string remedy)
    {
        var refusal = new InvalidOperationException(
            $"{step} would not be a part of the running transaction: {remedy}. If that is intended, run it in "
            + "using (TransactionWork.Separately())");
        return Current?.Refuse(refusal) ?? refusal;
    }

    /// <summary>In a work: refuses a write of a node, which an abort would not undo. Otherwise returns null.</summary>
    public static Exception? RefuseWrite(string? path) => IsRunning
        ? Refuse(
            path is null ? "this write of nodes" : $"the write of {path}",
            "pass its operations to transaction.Tree, or run it in AfterCommit")
        : null;

    /// <summary>Returns its argument. The work ends with that exception, even if it catches or replaces it.</summary>
    public Exception Refuse(Exception refusal)
    {
        Interlocked.CompareExchange(ref _refusal, refusal, null);
        return _enclosing?.Refuse(refusal) ?? refusal;
    }

    /// <summary>Makes the work throw at its end, unless it throws an exception of its own.</summary>
    public void Fail(Exception failure) => Interlocked.CompareExchange(ref _failure, failure, null);

    /// <summary>Notes the failure of a statement, if it is temporary.</summary>
    public void Note(Exception failure)
    {
        _temporaryFailure ??= EnlistedRun.CanPass(failure) ? failure : null;
        _enclosing?.Note(failure);
    }

    /// <summary>Adds a context, which leaves the work at its end.</summary>
    public void Add(INamedContext context)
    {
        lock (_lock)
        {
            _contexts.Add(_transaction is null ? throw Ended() : context);
        }
    }

    /// <summary>Returns the exception for a context that its work has left behind.</summary>
    public static InvalidOperationException Ended() =>
        new("the work that has named this context has ended: await all its statements in the work");

    /// <summary>Runs the work once, on the caller's scheduler. Later steps of its tasks do not join.</summary>
    /// <param name="work">The work.</param>
    /// <param name="token">Cancels the check of its votes.</param>
    public async Task<T> RunAsync<T>(Func<Task<T>> work, CancellationToken token = default)
    {
        WorkStatements.Listen();
        WorkRequests.Listen();
        WorkScope.Current = WorkScope.Current with { Work = this, Place = WorkPlace.Within, Http = default };
        var running = StartAsync(work);
        await ((Task)running).ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);

        // The interceptors of a closing still belong to the work.
        for (var i = 0; NextOrEnd(i) is { } context; i++)
        {
            await context.LeaveAsync(running).ConfigureAwait(true);
        }

        WorkRequests.StopListening();
        try
        {
            if ((_refusal ?? (running.IsCompletedSuccessfully ? _failure : null)) is { } failure)
            {
                ExceptionDispatchInfo.Throw(failure);
            }

            var result = await running.ConfigureAwait(true);
            await Call.ReturnAsync(token).ConfigureAwait(true);
            return result;
        }
        catch (Exception e)
        {
            // No attempt can avoid a refusal.
            Call.Fail(_refusal is null ? e : null);
            throw;
        }

        static async Task<T> StartAsync(Func<Task<T>> work) => await work().ConfigureAwait(true);
    }

    private INamedContext? NextOrEnd(int index)
    {
        lock (_lock)
        {
            if (index < _contexts.Count)
            {
                return _contexts[index];
            }

            lock (_transaction!.Enlisting)
            {
                (_transaction, _outer) = (null, null);
                return null;
            }
        }
    }

    private sealed class Resumption(WorkScope before) : IDisposable
    {
        private int _hasEnded;

        public void Dispose()
        {
            if (Interlocked.Exchange(ref _hasEnded, 1) == 0)
            {
                WorkScope.Current =
                    WorkScope.Current with { Work = before.Work, Place = before.Place, LeftFlows = before.LeftFlows };
            }
        }
    }
}

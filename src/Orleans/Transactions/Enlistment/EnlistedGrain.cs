using Orleans.Concurrency;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>The commit protocol between callers or workers and the transactional states of a grain.</summary>
[Alias("GrainKeeper.EnlistedGrain")]
internal interface IEnlistedGrain : IGrainExtension
{
    /// <summary>The vote of a reader that needs <see cref="Release"/>.</summary>
    const long RememberedReader = -1;

    /// <summary>Returns the sequence number of the prepared version, or a reader's vote. Throws to vote No.</summary>
    /// <remarks>The last argument states that the record names it. Up to 0.10.0 it is neither sent nor read.</remarks>
    [AlwaysInterleave, Alias("Prepare")]
    Task<long> PrepareAsync(
        string state, Guid id, DateTime time, AccessCounter access, string record, string service, bool isNamed);

    /// <summary>Returns null when the commit is durable, or else why it is impossible. Throws if uncertain.</summary>
    [AlwaysInterleave, Alias("Commit")]
    Task<string?> CommitAsync(string state, Guid id, DateTime time, long sequence, bool isApplied);

    /// <summary>Releases the lock, and cancels a prepared version.</summary>
    /// <remarks>A named state throws unless it has stored that. Up to 0.10.0 the last argument is unknown.</remarks>
    [AlwaysInterleave, Alias("Abort")]
    Task AbortAsync(string state, Guid id, bool isNamed);

    /// <summary>Reports that a reader is applied. A state that misses this call reads the record.</summary>
    [AlwaysInterleave, OneWay, Alias("Release")]
    Task Release(string state, Guid id);

    /// <summary>Returns the waiter behind a plain read of a transaction's work.</summary>
    [AlwaysInterleave, Alias("FindWaiter")]
    Task<Waiter> FindWaiterAsync(string state, Guid id, string record, string transaction);

    /// <summary>Reads a state in the caller's transaction, for its lock and its report. Since 0.10.0.</summary>
    [AlwaysInterleave, Transaction(TransactionOption.Join), Alias("Read")]
    Task ReadAsync(string state);
}

/// <summary>The transactional states of an activation, by name. Only its start changes them.</summary>
internal sealed class StateDrivers : Dictionary<string, EnlistedStateDriver>
{
    public WaitingAccesses Waiting { get; } = new();
}

/// <summary>
/// Calls the states of the activation that runs the transaction, without messages. Once its deactivation has begun, it
/// receives none, and waits for the call that commits. Create it on the activation's scheduler.
/// </summary>
internal sealed class CallingGrain(IGrainContext context, StateDrivers states) : IEnlistedGrain
{
    private readonly TaskFactory _turns = new(TaskScheduler.Current);
    private readonly EnlistedGrain _grain = new(context.GrainId, states);

    public bool Serves(GrainId grain) => grain == context.GrainId && !context.Deactivated.IsCompleted;

    public Task<long> PrepareAsync(
        string state, Guid id, DateTime time, AccessCounter access, string record, string service, bool isNamed) =>
        _turns.StartNew(() => _grain.PrepareAsync(state, id, time, access, record, service, isNamed)).Unwrap();

    public Task<string?> CommitAsync(string state, Guid id, DateTime time, long sequence, bool isApplied) =>
        _turns.StartNew(() => _grain.CommitAsync(state, id, time, sequence, isApplied)).Unwrap();

    public Task AbortAsync(string state, Guid id, bool isNamed) =>
        _turns.StartNew(() => _grain.AbortAsync(state, id, isNamed)).Unwrap();

    public Task Release(string state, Guid id) => _turns.StartNew(() => _grain.Release(state, id)).Unwrap();

    public Task<Waiter> FindWaiterAsync(string state, Guid id, string record, string transaction) =>
        _turns.StartNew(() => _grain.FindWaiterAsync(state, id, record, transaction)).Unwrap();

    public Task ReadAsync(string state) => _turns.StartNew(() => _grain.ReadAsync(state)).Unwrap();
}

/// <summary>The extension of an activation that passes calls to its transactional states.</summary>
internal sealed class EnlistedGrain(GrainId grain, StateDrivers states) : IEnlistedGrain
{
    public Task<long> PrepareAsync(
        string state, Guid id, DateTime time, AccessCounter access, string record, string service, bool isNamed) =>
        Find(state).PrepareAsync(id, time, access, record, service, isNamed);

    public Task<string?> CommitAsync(string state, Guid id, DateTime time, long sequence, bool isApplied) =>
        Find(state).CommitAsync(id, time, sequence, isApplied);

    public Task AbortAsync(string state, Guid id, bool isNamed) =>
        isNamed ? Find(state).StoreAbortAsync(id) : Find(state).OnAbortedAsync(id);

    public Task Release(string state, Guid id)
    {
        Find(state).Release(id);
        return Task.CompletedTask;
    }

    public Task<Waiter> FindWaiterAsync(string state, Guid id, string record, string transaction)
    {
        // The caller does not know that a running call has written, or read exclusively.
        var waiter = states.Waiting.Find(state, id, transaction);
        var isKept = waiter == Waiter.None || Find(state).OnLocked(id, record, Environment.TickCount64).IsExclusive;
        return Task.FromResult(isKept ? Waiter.None : waiter);
    }

    public Task ReadAsync(string state) => Find(state).ReadAsync();

    private EnlistedStateDriver Find(string state) => states.GetValueOrDefault(state)
        ?? throw new NotSupportedException($"{grain} has no [TransactionalState] with the name '{state}'");
}

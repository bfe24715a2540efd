using Orleans.Concurrency;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>The commit protocol between callers or workers and the transactional states of a grain.</summary>
[Alias("GrainKeeper.EnlistedGrain")]
internal interface IEnlistedGrain : IGrainExtension
{
    /// <summary>Returns the sequence number of the prepared version, or 0 for a reader. Throws to vote No.</summary>
    [AlwaysInterleave, Alias("Prepare")]
    Task<long> PrepareAsync(string state, Guid id, DateTime time, AccessCounter access, string record, string service);

    /// <summary>Returns null when the commit is durable, or else why it is impossible. Throws if uncertain.</summary>
    /// <remarks>Version 0.7.0 neither sends nor reads the last argument.</remarks>
    [AlwaysInterleave, Alias("Commit")]
    Task<string?> CommitAsync(string state, Guid id, DateTime time, long sequence, bool isApplied);

    /// <summary>
    /// Ends a transaction that has aborted, or that has only read the state and is applied. Releases its lock, cancels
    /// its prepared version, and lets the next transactions continue.
    /// </summary>
    [AlwaysInterleave, Alias("Abort")]
    Task ReleaseAsync(string state, Guid id);
}

/// <summary>The transactional states of an activation, by name. Only its start changes them.</summary>
internal sealed class StateDrivers : Dictionary<string, EnlistedStateDriver>;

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
        string state, Guid id, DateTime time, AccessCounter access, string record, string service) =>
        _turns.StartNew(() => _grain.PrepareAsync(state, id, time, access, record, service)).Unwrap();

    public Task<string?> CommitAsync(string state, Guid id, DateTime time, long sequence, bool isApplied) =>
        _turns.StartNew(() => _grain.CommitAsync(state, id, time, sequence, isApplied)).Unwrap();

    public Task ReleaseAsync(string state, Guid id) => _turns.StartNew(() => _grain.ReleaseAsync(state, id)).Unwrap();
}

/// <summary>The extension of an activation that passes calls to its transactional states.</summary>
internal sealed class EnlistedGrain(GrainId grain, StateDrivers states) : IEnlistedGrain
{
    public Task<long> PrepareAsync(
        string state, Guid id, DateTime time, AccessCounter access, string record, string service) =>
        Find(state).PrepareAsync(id, time, access, record, service);

    public Task<string?> CommitAsync(string state, Guid id, DateTime time, long sequence, bool isApplied) =>
        Find(state).CommitAsync(id, time, sequence, isApplied);

    public Task ReleaseAsync(string state, Guid id) => Find(state).ReleaseAsync(id);

    private EnlistedStateDriver Find(string state) => states.GetValueOrDefault(state)
        ?? throw new NotSupportedException($"{grain} has no [TransactionalState] with the name '{state}'");
}

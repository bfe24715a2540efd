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
    [AlwaysInterleave, Alias("Commit")]
    Task<string?> CommitAsync(string state, Guid id, DateTime time, long sequence);

    /// <summary>Releases the lock, and cancels a prepared version.</summary>
    [AlwaysInterleave, Alias("Abort")]
    Task AbortAsync(string state, Guid id);
}

/// <summary>The transactional states of an activation, by name. Only its start changes them.</summary>
internal sealed class StateDrivers : Dictionary<string, EnlistedStateDriver>;

/// <summary>The extension of an activation that passes calls to its transactional states.</summary>
internal sealed class EnlistedGrain(GrainId grain, StateDrivers states) : IEnlistedGrain
{
    public Task<long> PrepareAsync(
        string state, Guid id, DateTime time, AccessCounter access, string record, string service) =>
        Find(state).PrepareAsync(id, time, access, record, service);

    public Task<string?> CommitAsync(string state, Guid id, DateTime time, long sequence) =>
        Find(state).CommitAsync(id, time, sequence);

    public Task AbortAsync(string state, Guid id) => Find(state).AbortAsync(id);

    private EnlistedStateDriver Find(string state) => states.GetValueOrDefault(state)
        ?? throw new NotSupportedException($"{grain} has no [TransactionalState] with the name '{state}'");
}

using Orleans.Concurrency;

namespace GrainKeeper.Contracts.Transactions;

/// <summary>A grain whose state is changed by transactions.</summary>
/// <typeparam name="TState">The state.</typeparam>
[Alias("gk.IParticipantGrain`1")]
public interface IParticipantGrain<TState> : IGrainWithStringKey
{
    /// <summary>Returns a copy of the state, with every transaction that has committed before this call.</summary>
    /// <exception cref="Servers.ServerUnavailableException">
    /// The leader has changed, the storage has failed, or the state could not be determined within 10 s.
    /// </exception>
    [AlwaysInterleave, Alias("ReadAsync")]
    Task<TState> ReadAsync();
}

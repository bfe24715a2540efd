using GrainKeeper.Client.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Runs the storage of a state outside of any work and joined method, which would refuse its statements and grain
/// calls. Orleans' worker may have their flow, but loads and stores for other transactions too.
/// </summary>
internal sealed class SeparateStorage<TState>(ITransactionalStateStorage<TState> storage)
    : ITransactionalStateStorage<TState>
    where TState : class, new()
{
    public Task<TransactionalStorageLoadResponse<TState>> Load() => RunAsync(storage.Load);

    public Task<string> Store(
        string? expectedETag,
        TransactionalStateMetaData metadata,
        List<PendingTransactionState<TState>>? statesToPrepare,
        long? commitUpTo,
        long? abortAfter) =>
        RunAsync(() => storage.Store(expectedETag, metadata, statesToPrepare, commitUpTo, abortAfter));

    private static async Task<T> RunAsync<T>(Func<Task<T>> operation)
    {
        AmbientWork.Leave();
        GrainScope.Current = GrainScope.Current with { Method = null };
        return await operation();
    }
}

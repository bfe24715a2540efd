using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// The storage of one activation's state. A write that has timed out, or that a replaced silo has sent, can still
/// arrive until another write has changed the ETag. So only then does a read prove that a version will never be stored.
/// </summary>
/// <param name="storage">Orleans' storage. It runs on the scheduler of its activation.</param>
internal sealed class FencedStorage<TState>(ITransactionalStateStorage<TState> storage)
    : ITransactionalStateStorage<TState>
    where TState : class, new()
{
    // The result of the last operation, if that is a load.
    private TransactionalStorageLoadResponse<TState>? _loaded;

    // The write that changes only the ETag. Orleans does not know its result.
    private Task<string>? _fence;
    private bool _hasWritten;
    private int _operations;

    public async Task<TransactionalStorageLoadResponse<TState>> Load()
    {
        (_loaded, _hasWritten, var number) = (null, false, ++_operations);
        await EndFenceAsync();
        var loaded = await storage.Load();
        _loaded = number == _operations ? loaded : _loaded;
        return loaded;
    }

    public async Task<string> Store(
        string? expectedETag,
        TransactionalStateMetaData metadata,
        List<PendingTransactionState<TState>>? statesToPrepare,
        long? commitUpTo,
        long? abortAfter)
    {
        (_loaded, _operations) = (null, _operations + 1);
        expectedETag = await EndFenceAsync() ?? expectedETag;
        try
        {
            var tag = await storage.Store(expectedETag, metadata, statesToPrepare, commitUpTo, abortAfter);
            _hasWritten = true;
            return tag;
        }
        catch
        {
            _hasWritten = false;
            throw;
        }
    }

    /// <summary>Writes, unless a write has succeeded since the load. False if Orleans' own must end first.</summary>
    public async Task<bool> TryFenceAsync()
    {
        if (_loaded is { } loaded)
        {
            (_loaded, _fence) = (null, storage.Store(loaded.ETag, loaded.Metadata, [], null, null));
        }

        if (_fence is not { } fence)
        {
            return _hasWritten;
        }

        await fence;
        return true;
    }

    /// <summary>Returns the ETag that a fence has left; null without one, or if it has failed.</summary>
    private async ValueTask<string?> EndFenceAsync()
    {
        if (_fence is not { } fence)
        {
            return null;
        }

        await ((Task)fence).ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
        _fence = null;
        return fence.IsCompletedSuccessfully ? await fence : null;
    }
}

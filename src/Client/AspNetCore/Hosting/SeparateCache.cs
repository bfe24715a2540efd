using System.Buffers;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.Caching.Distributed;

namespace GrainKeeper.Client.Hosting;

/// <summary>
/// Runs a cache in <see cref="TransactionWork.Separately"/>. Sessions and <c>HybridCache</c> use it where a program
/// cannot reach. An asynchronous method keeps the flow in which it was called.
/// </summary>
/// <param name="own">The cache.</param>
/// <param name="isOwned">Whether the host has created it, and must dispose of it.</param>
internal class SeparateCache(IDistributedCache own, bool isOwned) : IDistributedCache, IDisposable, IAsyncDisposable
{
    /// <summary>Creates a host's cache, and wraps it unless it has further interfaces.</summary>
    public static object Wrap(Func<object> create, bool isOwned)
    {
        // A cache may create its table when it is created.
        using var separately = TransactionWork.Separately();
        var cache = create();
        return cache switch
        {
            // A wrapper would hide its further interfaces. A work refuses its statements outside of Separately.
            _ when cache.GetType().GetInterfaces().Except(typeof(SeparateBufferCache).GetInterfaces()).Any() => cache,
            IBufferDistributedCache buffered => new SeparateBufferCache(buffered, isOwned),

            // HybridCache recognizes a cache in memory by its type.
            IDistributedCache plain and not MemoryDistributedCache => new SeparateCache(plain, isOwned),
            _ => cache,
        };
    }

    public byte[]? Get(string key) => Run(() => own.Get(key));

    public Task<byte[]?> GetAsync(string key, CancellationToken token = default) => Run(() => own.GetAsync(key, token));

    public void Set(string key, byte[] value, DistributedCacheEntryOptions options) =>
        Run(() => own.Set(key, value, options));

    public Task SetAsync(
        string key, byte[] value, DistributedCacheEntryOptions options, CancellationToken token = default) =>
        Run(() => own.SetAsync(key, value, options, token));

    public void Refresh(string key) => Run(() => own.Refresh(key));

    public Task RefreshAsync(string key, CancellationToken token = default) => Run(() => own.RefreshAsync(key, token));

    public void Remove(string key) => Run(() => own.Remove(key));

    public Task RemoveAsync(string key, CancellationToken token = default) => Run(() => own.RemoveAsync(key, token));

    public void Dispose() => (isOwned ? own as IDisposable : null)?.Dispose();

    public ValueTask DisposeAsync()
    {
        if (isOwned && own is IAsyncDisposable disposable)
        {
            return disposable.DisposeAsync();
        }

        Dispose();
        return default;
    }

    protected static T Run<T>(Func<T> step)
    {
        using var separately = TransactionWork.Separately();
        return step();
    }

    protected static void Run(Action step)
    {
        using var separately = TransactionWork.Separately();
        step();
    }
}

/// <summary>Keeps the faster interface of a cache, which <c>HybridCache</c> looks for.</summary>
internal sealed class SeparateBufferCache(IBufferDistributedCache own, bool isOwned)
    : SeparateCache(own, isOwned), IBufferDistributedCache
{
    public bool TryGet(string key, IBufferWriter<byte> destination) => Run(() => own.TryGet(key, destination));

    public ValueTask<bool> TryGetAsync(
        string key, IBufferWriter<byte> destination, CancellationToken token = default) =>
        Run(() => own.TryGetAsync(key, destination, token));

    public void Set(string key, ReadOnlySequence<byte> value, DistributedCacheEntryOptions options) =>
        Run(() => own.Set(key, value, options));

    public ValueTask SetAsync(
        string key,
        ReadOnlySequence<byte> value,
        DistributedCacheEntryOptions options,
        CancellationToken token = default) => Run(() => own.SetAsync(key, value, options, token));
}

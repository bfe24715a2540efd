using System.Diagnostics.CodeAnalysis;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Runtime.GrainDirectory;

namespace GrainKeeper.Grains.Placement;

/// <summary>
/// Orleans' cache of grain addresses, without the addresses at former leaders. Orleans asks a placement director only
/// if the cache has no address, so calls would otherwise continue to activate a grain on its old silo.
/// </summary>
/// <remarks>
/// A host with its own IGrainDirectoryCache keeps calling the old silo, which is slower.
/// </remarks>
internal sealed class LeaderAwareDirectoryCache(IServiceProvider services, IOptions<GrainDirectoryOptions> options)
    : IGrainDirectoryCache, IDisposable
{
    private readonly IGrainDirectoryCache _cache = GrainDirectoryCacheFactory.CreateGrainDirectoryCache(
        services, new() { CacheSize = options.Value.CacheSize, MaximumCacheTTL = options.Value.MaximumCacheTTL });

    // Resolved at the first call, because it depends on the services that use this cache.
    private LeaderLocator? _leaders;

    /// <inheritdoc/>
    public IEnumerable<(GrainAddress ActivationAddress, int Version)> KeyValues => _cache.KeyValues;

    /// <inheritdoc/>
    public bool LookUp(GrainId key, [NotNullWhen(true)] out GrainAddress? result, out int version)
    {
        var leaders = _leaders ??= services.GetRequiredService<LeaderLocator>();
        return _cache.LookUp(key, out result, out version)
            && (leaders.TreeOf(key.Type) is not { } tree || Equals(leaders.Find(tree), result.SiloAddress));
    }

    /// <inheritdoc/>
    public void AddOrUpdate(GrainAddress value, int version) => _cache.AddOrUpdate(value, version);

    /// <inheritdoc/>
    public bool Remove(GrainId key) => _cache.Remove(key);

    /// <inheritdoc/>
    public bool Remove(GrainAddress key) => _cache.Remove(key);

    /// <inheritdoc/>
    public void Clear() => _cache.Clear();

    /// <inheritdoc/>
    public void Dispose() => (_cache as IAsyncDisposable)?.DisposeAsync().AsTask().Ignore();
}

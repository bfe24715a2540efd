using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using Microsoft.Extensions.DependencyInjection;
using Orleans.GrainDirectory;
using Orleans.Placement;
using Orleans.Runtime.Hosting;
using Orleans.Runtime.Placement;

namespace GrainKeeper.Grains.Placement;

/// <summary>Places a grain with the key <c>tree/serverId</c> only on the silo of that server.</summary>
/// <remarks>
/// If the server has no silo that is not dead, the caller gets ServerUnavailableException at once. A grain throws
/// during its activation on the wrong silo.
/// </remarks>
[Serializable]
[GenerateSerializer]
[Immutable]
[SuppressReferenceTracking]
[Alias("GrainKeeper.PinnedPlacement")]
internal sealed class PinnedPlacement : PlacementStrategy
{
    /// <inheritdoc/>
    public override bool IsUsingGrainDirectory => false;
}

/// <summary>Finds the silo of a pinned grain.</summary>
internal sealed class PinnedPlacementDirector(ServerSiloMap map) : IPlacementDirector
{
    /// <inheritdoc/>
    public Task<SiloAddress> OnAddActivation(PlacementStrategy strategy, PlacementTarget target, IPlacementContext context)
    {
        var key = target.GrainIdentity.Key.ToString();
        if (!ServerGrainKey.TryParse(key, out var parsed))
        {
            return Task.FromException<SiloAddress>(new FormatException($"grain key '{key}' is not of the form tree/serverId"));
        }

        return map.Find(parsed.Server) is { } silo
            ? Task.FromResult(silo)
            : Task.FromException<SiloAddress>(new ServerUnavailableException(
                $"server {parsed.Server} is not in the cluster: it has not been seen since this server started; check that it runs and that its id is right"));
    }
}

/// <summary>
/// Pins a grain class with keys of the form <c>tree/serverId</c> to the silo of that server. Also add <c>[GrainDirectory(NullGrainDirectory.Name)]</c>
/// and <c>[KeepAlive]</c>, and call <see cref="LocalServer.ParseLocalKey"/> when the grain is activated.
/// </summary>
[AttributeUsage(AttributeTargets.Class)]
internal sealed class PinnedToServerAttribute() : PlacementAttribute(new PinnedPlacement());

/// <summary>Registers the pinning of grains to servers.</summary>
internal static class PinningExtensions
{
    /// <summary>Adds <see cref="LocalServer"/>, <see cref="ServerSiloMap"/>, the placement and the null directory to a silo.</summary>
    /// <param name="silo">The silo.</param>
    /// <param name="self">The server of this silo. The silo's name must be <c>SiloNames.Of(self)</c>.</param>
    public static ISiloBuilder AddServerPinning(this ISiloBuilder silo, ServerId self)
    {
        silo.Services.AddSingleton(new LocalServer(self));
        silo.Services.AddSingleton<ServerSiloMap>();
        silo.Services.AddPlacementDirector<PinnedPlacement, PinnedPlacementDirector>();
        silo.AddGrainDirectory(NullGrainDirectory.Name, (_, _) => new NullGrainDirectory());
        return silo;
    }
}

/// <summary>Identifies the server of this process. A singleton in every silo.</summary>
/// <param name="Id">The server's id.</param>
internal sealed record LocalServer(ServerId Id)
{
    /// <summary>
    /// Parses the key of an activation and verifies that the grain belongs to this server. Call it first in <c>OnActivateAsync</c>: a grain on the wrong silo
    /// would vote or log under the identity of another server, without that server's disk.
    /// </summary>
    /// <param name="key">The grain's primary key.</param>
    /// <exception cref="FormatException">The key is not of the form <c>tree/serverId</c>.</exception>
    /// <exception cref="ServerUnavailableException">The key belongs to another server.</exception>
    public ServerGrainKey ParseLocalKey(string key)
    {
        var parsed = ServerGrainKey.Parse(key);
        return parsed.Server == Id
            ? parsed
            : throw new ServerUnavailableException($"grain '{key}' was activated on server {Id}, but belongs to server {parsed.Server}");
    }
}

/// <summary>
/// An empty grain directory. The location of a pinned grain follows from its key, so a lookup would only add a dependency on
/// the silo that owns the directory's partition: with Orleans' own directory every third first call fails after another silo has failed.
/// </summary>
public sealed class NullGrainDirectory : IGrainDirectory
{
    /// <summary>The name under which the directory is registered.</summary>
    public const string Name = "none";

    /// <inheritdoc/>
    public Task<GrainAddress?> Register(GrainAddress address) => Task.FromResult<GrainAddress?>(address);

    /// <inheritdoc/>
    public Task<GrainAddress?> Register(GrainAddress address, GrainAddress? previousAddress) => Task.FromResult<GrainAddress?>(address);

    /// <inheritdoc/>
    public Task Unregister(GrainAddress address) => Task.CompletedTask;

    /// <inheritdoc/>
    public Task<GrainAddress?> Lookup(GrainId grainId) => Task.FromResult<GrainAddress?>(null);

    /// <inheritdoc/>
    public Task UnregisterSilos(List<SiloAddress> siloAddresses) => Task.CompletedTask;
}

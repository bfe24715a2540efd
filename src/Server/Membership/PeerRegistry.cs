using System.Runtime.CompilerServices;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Placement;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Passes peers that are discovered by hello connections to Orleans' membership. With the static table they are added at once. With an
/// external store Orleans discovers them by itself.
/// </summary>
/// <param name="table">The static table, or null with an external store.</param>
/// <param name="membership">Orleans' membership.</param>
/// <param name="map">Maps servers to their silos.</param>
/// <param name="services">The silo's services.</param>
internal sealed class PeerRegistry(EnsembleMembershipTable? table, IClusterMembershipService membership, ServerSiloMap map, IServiceProvider services) : IPeerRegistry
{
    private const string ConnectionManager = "Orleans.Runtime.Messaging.ConnectionManager, Orleans.Core";
    private static readonly TimeSpan Retry = TimeSpan.FromMilliseconds(50);

    public void SetActive(ServerId server, SiloAddress silo) => table?.SetActive(server, silo);

    public async Task WaitUntilRoutedAsync(ServerId server, SiloAddress silo, CancellationToken cancellationToken)
    {
        while (!silo.Equals(map.Find(server)))
        {
            await membership.Refresh(table is null ? default : new MembershipVersion(table.Version), cancellationToken);
            if (!silo.Equals(map.Find(server)))
            {
                await Task.Delay(Retry, cancellationToken);
            }
        }
    }

    public void CloseConnections(SiloAddress silo) => CloseConnections(services, silo);

    public static void CloseConnections(IServiceProvider services, SiloAddress silo) =>
        CloseAsync(services.GetRequiredService(Type.GetType(ConnectionManager, throwOnError: true)!), silo).Ignore();

    // Orleans has no public method for this.
    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern Task CloseAsync([UnsafeAccessorType(ConnectionManager)] object manager, SiloAddress silo);
}

/// <summary>Makes connected peers known to Orleans.</summary>
internal interface IPeerRegistry
{
    /// <summary>Adds the silo of a server, and marks its older silos as dead.</summary>
    void SetActive(ServerId server, SiloAddress silo);

    /// <summary>Waits until Orleans routes calls for the server to this silo.</summary>
    /// <exception cref="OperationCanceledException">The peer went down during the wait.</exception>
    Task WaitUntilRoutedAsync(ServerId server, SiloAddress silo, CancellationToken cancellationToken);

    /// <summary>Closes Orleans' connections to a silo, without waiting. The next call opens a new one.</summary>
    void CloseConnections(SiloAddress silo);
}

using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Cluster.Tests;

/// <summary>For tests of hello connections without a silo.</summary>
internal sealed class NullPeerRegistry : IPeerRegistry
{
    public void SetActive(ServerId server, SiloAddress silo)
    {
    }

    public Task WaitUntilRoutedAsync(ServerId server, SiloAddress silo, CancellationToken cancellationToken) => Task.CompletedTask;

    public void CloseConnections(SiloAddress silo)
    {
    }
}

using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Membership;

namespace GrainKeeper.Cluster.Tests;

/// <summary>A peer registry for tests of hello connections that run without a silo.</summary>
/// <param name="failingReads">The number of reads of the membership table that fail before the first success.</param>
internal sealed class NullPeerRegistry(int failingReads = 0, bool hangs = false) : IPeerRegistry
{
    public void SetActive(ServerId server, SiloAddress silo)
    {
    }

    public Task WaitUntilRoutedAsync(ServerId server, SiloAddress silo, CancellationToken cancellationToken) =>
        Interlocked.Decrement(ref failingReads) < 0 ? Task.CompletedTask
        : hangs ? Task.Delay(Timeout.Infinite, cancellationToken)
        : Task.FromException(new IOException("the membership store is unreachable"));

    public void CloseConnections(SiloAddress silo)
    {
    }
}

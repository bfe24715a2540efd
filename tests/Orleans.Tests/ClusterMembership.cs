using System.Collections.Immutable;

namespace GrainKeeper.Orleans.Tests;

/// <summary>A membership table with active silos.</summary>
internal sealed class ClusterMembership(SiloAddress[] silos) : IClusterMembershipService, ILocalSiloDetails
{
    private int _refreshes;

    /// <summary>
    /// The silos that the second refresh returns. The first refresh returns the old table, as if it had already been running when it was requested.
    /// </summary>
    public SiloAddress[] Refreshed { get; init; } = silos;

    /// <summary>Completes when a refresh has begun. If it is set, a refresh ends only when it is cancelled.</summary>
    public TaskCompletionSource? Refreshing { get; init; }

    public ClusterMembershipSnapshot CurrentSnapshot { get; private set; } = Snapshot(silos);

    public IAsyncEnumerable<ClusterMembershipSnapshot> MembershipUpdates => throw new NotSupportedException();

    public string Name => "silo";

    public string ClusterId => "cluster";

    public string DnsHostName => "host";

    public SiloAddress SiloAddress { get; } = silos[0];

    public SiloAddress GatewayAddress => SiloAddress;

    public async ValueTask Refresh(MembershipVersion minimumVersion = default, CancellationToken cancellationToken = default)
    {
        if (Refreshing is not null)
        {
            Refreshing.TrySetResult();
            await Task.Delay(Timeout.Infinite, cancellationToken);
        }

        if (++_refreshes == 2)
        {
            CurrentSnapshot = Snapshot(Refreshed);
        }
    }

    public Task<bool> TryKill(SiloAddress siloAddress) => throw new NotSupportedException();

    private static ClusterMembershipSnapshot Snapshot(SiloAddress[] silos) =>
        new(silos.ToImmutableDictionary(s => s, s => new ClusterMember(s, SiloStatus.Active, "silo")), new MembershipVersion(2));
}

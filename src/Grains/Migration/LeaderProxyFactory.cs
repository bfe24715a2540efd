using GrainKeeper.Grains.Trees;

namespace GrainKeeper.Grains.Migration;

/// <summary>Creates the proxy that acts as the leader of the root tree's replica while this ensemble follows ZooKeeper.</summary>
/// <param name="store">Provides the migration record.</param>
/// <param name="tls">See <see cref="ZooKeeperConnector"/>.</param>
internal sealed class LeaderProxyFactory(MigrationStore store, IQuorumTls? tls = null)
{
    private readonly CopyPause _pause = new(() => Environment.TickCount64);

    /// <summary>Called for each proxy that is created.</summary>
    public Action<LeaderProxyHost>? Created { get; set; }

    /// <summary>Creates a proxy for a replica that will be started; null if this ensemble elects its own leaders.</summary>
    public LeaderProxyHost? Create(TreeLoadContext context)
    {
        if (store.Record is not { NeedsProxy: true } record)
        {
            return null;
        }

        var proxy = new LeaderProxyHost(record, context, tls, _pause);
        Created?.Invoke(proxy);
        return proxy;
    }
}

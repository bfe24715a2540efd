using System.Net;
using System.Net.Sockets;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Migration;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Trees;
using Microsoft.Extensions.DependencyInjection;
using Orleans;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Migration;

/// <summary>
/// Tests a server that was down when the ensemble made a decision about a migration, and learns the decision from the other servers while it starts.
/// </summary>
public sealed class LateDecisionTests
{
    [Fact]
    public async Task Server_that_learns_while_it_starts_that_the_ensemble_follows_ZooKeeper_does_not_use_the_tree_from_before()
    {
        using var source = new TcpListener(IPAddress.Loopback, 0);
        source.Start();
        var record = new MigrationRecord
        {
            Number = 1,
            State = MigrationStage.Following,
            Copy = 0xabc,
            Source = [$"{source.LocalEndpoint}"],
            SourceIds = new Dictionary<int,
            int> { [1] = 254 },
            EpochOffset = 1_000_000,
        };
        await using var cluster = new MiniCluster(1, withGrains: true, configureSilo: silo => silo.Services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(s => new Peer(s, record)));
        await cluster.StartAsync(1);
        var services = cluster[1].Services;
        await Eventually.Is(() => services.GetRequiredService<TreeHosts>().Find("root")?.Replica is { Incarnation: > 0 }, () => cluster[1].Log.ToString());
        var copy = TreeDirectories.OfCopy(services.GetRequiredService<GrainKeeperServerOptions>().DataDirectory, new Zxid(record.Copy));
        Assert.NotEmpty(Directory.GetFileSystemEntries(copy));
    }

    [Fact]
    public async Task Server_stops_following_ZooKeeper_when_it_gets_the_record_of_a_server_that_has_already_stopped()
    {
        using var source = new TcpListener(IPAddress.Loopback, 0);
        source.Start();
        var record = new MigrationRecord
        {
            Number = 1,
            State = MigrationStage.Following,
            Copy = 0xabc,
            Source = [$"{source.LocalEndpoint}"],
            SourceIds = new Dictionary<int,
            int> { [1] = 254 },
            EpochOffset = 1_000_000,
        };
        await using var cluster = new MiniCluster(1, withGrains: true);
        await cluster.StartAsync(1);
        var services = cluster[1].Services;
        await services.GetRequiredService<MigrationManager>().ExchangeAsync(record.Encode());
        await services.GetRequiredService<MigrationManager>().ExchangeAsync((record with
        {
            Number = 2,
            State = MigrationStage.Completed,
            HasEnded = true,
        }).Encode());
        var replica = services.GetRequiredService<IGrainFactory>().GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(TreeName.Root, new ServerId(1)));
        await Eventually.Is(async () => await replica.GetStatus() is { Phase: ServerPhase.Broadcast, Leader: 1 }, () => cluster[1].Log.ToString());
    }

    /// <summary>Simulates a peer that sends the migration record as soon as the server is reachable.</summary>
    private sealed class Peer(IServiceProvider services, MigrationRecord record) : ILifecycleParticipant<ISiloLifecycle>
    {
        public void Participate(ISiloLifecycle observer) =>
            observer.Subscribe(nameof(Peer), ServiceLifecycleStage.Active, _ => services.GetRequiredService<MigrationManager>().ExchangeAsync(record.Encode()));
    }
}

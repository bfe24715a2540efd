using GrainKeeper.Client;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Election;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Testing;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Orleans;
using Orleans.Hosting;
using Orleans.TestingHost;

namespace GrainKeeper.Cluster.Tests.TestingHost;

/// <summary>An ensemble in Orleans' own test cluster. The test starts its silos one after another.</summary>
internal sealed class TestingHostEnsemble : IAsyncDisposable
{
    private readonly SortedDictionary<int, InProcessSiloHandle> _silos = [];
    private readonly RecordingLoggerProvider _log = new();
    private readonly GrainKeeperTestSilos _keeper;
    private readonly InProcessTestCluster _cluster;

    public TestingHostEnsemble(int servers, int electionAlgorithm, Action<ISiloBuilder>? configure = null)
    {
        _keeper = new GrainKeeperTestSilos(servers)
        {
            // Clients connect only to listed servers, so an observer lists itself.
            Change = o => o with
            {
                ElectionAlgorithm = electionAlgorithm,
                Servers = o.Self.Value > servers ? [new ServerDescription(o.Self.Value, Observer: true)] : o.Servers,
            },
        };
        var builder = new InProcessTestClusterBuilder(1);
        builder.Options.ConfigureFileLogging = false;
        builder.Options.InitializeClientOnDeploy = false;
        builder.ConfigureSilo((_, silo) =>
        {
            silo.Services.AddLogging(l => l.AddProvider(_log).AddFilter("Orleans", LogLevel.Error));
            _keeper.AddTo(silo);
            configure?.Invoke(silo);
        });
        _cluster = builder.Build();
    }

    /// <summary>The ids of the running servers.</summary>
    public IEnumerable<int> Running => _silos.Keys;

    /// <summary>Starts three voting servers, and waits until all serve. Further silos are observers.</summary>
    public static async Task<TestingHostEnsemble> StartThreeAsync(Action<ISiloBuilder>? configure = null)
    {
        var ensemble = new TestingHostEnsemble(servers: 3, electionAlgorithm: 3, configure);
        for (var i = 0; i < 3; i++)
        {
            await ensemble.StartAsync();
        }

        await ensemble.WaitForLeaderAsync();
        return ensemble;
    }

    /// <summary>Starts the server with the lowest id that does not run, and returns this id.</summary>
    public async Task<int> StartAsync()
    {
        var silo = await _cluster.StartAdditionalSiloAsync();
        var server = silo.ServiceProvider.GetRequiredService<LocalServer>().Id.Value;
        _silos.Add(server, silo);
        return server;
    }

    public async Task KillAsync(int server)
    {
        await _cluster.KillSiloAsync(_silos[server]);
        _silos.Remove(server);
    }

    /// <summary>Connects to a server as the administrator. The client runs in that server's silo.</summary>
    public async Task<GrainKeeperClient> ConnectAsync(int server, string tree = TreeName.Root)
    {
        await WaitForLeaderAsync(tree);
        return await _keeper.ConnectAsync(
            GrainsOf(server), o => o with { Tree = tree, Credentials = [GrainKeeperTestHost.Administrator] });
    }

    /// <summary>Waits until all running servers serve with one of them as the leader, and returns its id.</summary>
    public async Task<int> WaitForLeaderAsync(string tree = TreeName.Root)
    {
        var leader = 0;
        await WaitUntilAsync(async () =>
        {
            var all = await StatusAsync(tree);
            leader = all[0].Leader ?? 0;
            return _silos.ContainsKey(leader) && all.All(s => s.Leader == leader && s.Phase == ServerPhase.Broadcast);
        });
        return leader;
    }

    public Task WaitUntilAsync(Func<Task<bool>> condition) =>
        Eventually.Is(condition, Describe, Ensemble.TimeoutMilliseconds);

    public Task<ServerStatus[]> StatusAsync(string tree = TreeName.Root) =>
        Task.WhenAll(Running.Select(s => Grain<IZNodeTreeGrain>(tree, s).GetStatus()));

    public Task<ElectionStatus[]> ElectionsAsync() =>
        Task.WhenAll(Running.Select(s => Grain<IFastLeaderElectionGrain>(TreeName.Root, s).GetStatus()));

    public IServiceProvider ServicesOf(int server) => _silos[server].ServiceProvider;

    public string Describe() => _log.ToString();

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(_silos.Values.Select(_cluster.KillSiloAsync));
        await _cluster.DisposeAsync();
        _keeper.Dispose();
    }

    public IGrainFactory GrainsOf(int server) => ServicesOf(server).GetRequiredService<IGrainFactory>();

    private T Grain<T>(string tree, int server)
        where T : IGrainWithStringKey =>
        GrainsOf(server).GetGrain<T>(ServerGrainKey.Format(tree, new ServerId(server)));
}

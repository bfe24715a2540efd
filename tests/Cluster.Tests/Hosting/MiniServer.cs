using System.Collections.Concurrent;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Election;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Testing.Members;
using GrainKeeper.Testing.Network;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Orleans;
using Orleans.Hosting;
using Orleans.Runtime;

namespace GrainKeeper.Cluster.Tests.Hosting;

/// <summary>One running server of a <see cref="MiniCluster"/>.</summary>
internal sealed class MiniServer
{
    private readonly InProcessServer _host;

    private MiniServer(ServerConfiguration configuration, InProcessServer host, RecordingLoggerProvider log)
    {
        Configuration = configuration;
        _host = host;
        Log = log;
        Liveness.PeerUp += change => Changes.Enqueue((true, change));
        Liveness.PeerDown += change => Changes.Enqueue((false, change));
    }

    public ServerConfiguration Configuration { get; }

    public int Id => Configuration.Self.Value;

    public RecordingLoggerProvider Log { get; }

    /// <summary>The reported liveness changes of the server's peers, in order; true = up.</summary>
    public ConcurrentQueue<(bool Up, PeerLivenessChange Change)> Changes { get; } = new();

    public IPeerLiveness Liveness => _host.Services.GetRequiredService<IPeerLiveness>();

    public IGrainFactory Grains => _host.Services.GetRequiredService<IGrainFactory>();

    public ClusterMembershipSnapshot Members => _host.Services.GetRequiredService<IClusterMembershipService>().CurrentSnapshot;

    public int Generation => _host.Services.GetRequiredService<ILocalSiloDetails>().SiloAddress.Generation;

    public IServiceProvider Services => _host.Services;

    public static async Task<MiniServer> StartAsync(ServerConfiguration configuration, TestNetwork network, bool withGrains, ConcurrentQueue<string> fatalErrors, Action<ISiloBuilder>? configureSilo = null)
    {
        var log = new RecordingLoggerProvider();
        var host = new InProcessServer(configuration, new ServerHostOptions
        {
            WithGrains = withGrains,
            FatalErrors = new FatalErrorRecorder(fatalErrors),
            LogLevel = LogLevel.Information,
            ConfigureLogging = logging => logging.AddProvider(log),
            ConfigureSilo = silo =>
            {
                network.Attach(silo.Services, configuration.Self.Value);
                if (withGrains)
                {
                    // All servers run in one process, so a pause of the machine for some seconds must not disconnect them.
                    silo.ConfigureServer(o => o with { Peers = o.Peers with { BatchTimeout = 6_000 } });
                }

                configureSilo?.Invoke(silo);
            },
        });
        var server = new MiniServer(configuration, host, log);
        await host.StartAsync();
        return server;
    }

    public IPlacementProbeGrain GetPlacementProbe(int server, string tree = "root") => Grains.GetGrain<IPlacementProbeGrain>(ServerGrainKey.Format(tree, new ServerId(server)));

    public async Task<ServerStatus> StatusAsync(string tree = TreeName.Root)
    {
        try
        {
            return await Replica(Id, tree).GetStatus().WaitAsync(TimeSpan.FromSeconds(30));
        }
        catch (TimeoutException)
        {
            // A server that does not answer for so long hangs. Its log and the threads may show the reason.
            throw new TimeoutException(
                $"server {Id} did not report the status of tree {tree} within 30 s; {ThreadPool.ThreadCount} threads, {ThreadPool.PendingWorkItemCount} work items wait, {Environment.CpuUsage.TotalTime.TotalSeconds:0} s of processor time so far{Environment.NewLine}"
                + string.Join(Environment.NewLine, Log.ToString().Split(Environment.NewLine).TakeLast(40)));
        }
    }

    public Task<ElectionStatus> ElectionAsync(string tree = TreeName.Root) =>
        Grains.GetGrain<IFastLeaderElectionGrain>(ServerGrainKey.Format(tree, new ServerId(Id))).GetStatus().WaitAsync(TimeSpan.FromSeconds(30));

    /// <summary>Returns the replica on any server, called from this one.</summary>
    public IZNodeTreeGrain Replica(int server, string tree = TreeName.Root) => Grains.GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(tree, new ServerId(server)));

    public bool IsConnectedTo(int peer) => Liveness.IsUp(new ServerId(peer));

    /// <summary>Whether the server is connected to the present incarnation of a peer and has reported it. A connection to an earlier incarnation does not count, even if the server has not detected its end yet.</summary>
    public bool HasReportedUp(MiniServer peer) =>
        IsConnectedTo(peer.Id) && (peer == this || Changes.LastOrDefault(c => c.Change.Peer.Value == peer.Id) is { Up: true } last && last.Change.Generation == peer.Generation);

    public Task StopAsync() => _host.StopAsync();

    public Task AbortAsync() => _host.DisposeAsync().AsTask();
}

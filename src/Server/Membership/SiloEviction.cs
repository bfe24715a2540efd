using GrainKeeper.Core.Quorum;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Declares the silo of a disconnected peer dead in the static table (<c>clustering.evictAfter</c>), so that users'
/// grains move to other silos. Only a server that is connected to a quorum does so. Orleans never revives a silo, so
/// an evicted server that reconnects must restart.
/// </summary>
/// <remarks>
/// If two servers have evicted each other, only the one with the higher id ends.
/// </remarks>
internal sealed partial class SiloEviction(
    ServerConfiguration configuration,
    PeerTracker peers,
    IClusterMembershipService membership,
    IServiceProvider services,
    ILogger<SiloEviction> logger) : BackgroundService
{
    private const int Interval = 250;

    /// <summary>Checks a peer that has proved the secret. Both sides call this after the handshake.</summary>
    /// <exception cref="HelloException">This server has evicted the peer's silo.</exception>
    public async Task CheckAsync(HelloPipe pipe, HelloIdentity peer)
    {
        if (!peers.IsEvicted(peer.From, peer.Silo))
        {
            return;
        }

        using var limit = new CancellationTokenSource(HelloProtocol.HandshakeTimeout);
        await pipe.WriteAsync(HelloFrameType.Evicted, default, limit.Token);

        // If both have evicted each other, one restart is enough, and two could cost the quorum.
        if (await pipe.ReadAsync(limit.Token) is (HelloFrameType.Evicted, _) && peer.To.Value > peer.From.Value)
        {
            OnEvicted(peer.From);
        }

        throw new HelloException("its silo was declared dead (clustering.evictAfter), and must restart", refused: true);
    }

    /// <summary>Stops this server, because a peer has evicted it.</summary>
    public void OnEvicted(ServerId peer)
    {
        var problem = $"server {peer} has declared this silo dead (clustering.evictAfter): restart the process";
        services.GetService<IServerFailureHandler>()?.Fatal(problem, new InvalidOperationException(problem));
    }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        if (configuration.EvictAfter == 0 || services.GetService<EnsembleMembershipTable>() is not { } table)
        {
            return;
        }

        // Counts ticks instead of time, so that a pause of this process does not count against its peers.
        var downFor = new Dictionary<SiloAddress, int>();
        using var timer = new PeriodicTimer(TimeSpan.FromMilliseconds(Interval));
        var eviction = new SideTask("The eviction of silos", logger);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            await eviction.RunAsync(EvictAsync, stoppingToken);
        }

        async Task EvictAsync()
        {
            var quorum = peers.Ensemble.Quorum;
            var down = quorum.IsQuorum([.. quorum.Participants.Where(peers.IsUp)]) ? peers.FindEvictable() : [];
            downFor = down.Distinct().ToDictionary(silo => silo, silo => downFor.GetValueOrDefault(silo) + Interval);
            foreach (var (silo, time) in downFor)
            {
                if (time > configuration.EvictAfter && peers.TryEvict(silo))
                {
                    LogEvicted(silo, configuration.EvictAfter);
                    table.SetDead(silo);
                    await membership.Refresh(new MembershipVersion(table.Version), stoppingToken);
                }
            }
        }
    }

    [LoggerMessage(LogLevel.Warning, "Silo {Silo} is declared dead after {Time} ms. Its grains move to other silos.")]
    private partial void LogEvicted(SiloAddress silo, int time);
}

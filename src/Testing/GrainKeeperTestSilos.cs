using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Trees;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Testing.Members;
using GrainKeeper.Testing.Silos;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Orleans.Configuration;

namespace GrainKeeper.Testing;

/// <summary>
/// Hosts GrainKeeper's grains in the silos of Orleans' own test cluster, beside the grains under test: each silo is a server of the ensemble. Silos can be killed and started again; their data remains until this object
/// is disposed of. Dispose of it after the cluster.
/// </summary>
/// <example>
/// <code>
/// using var keeper = new GrainKeeperTestSilos(3);
/// var builder = new InProcessTestClusterBuilder(3);
/// builder.ConfigureSilo((_, silo) => keeper.AddTo(silo));
/// await using var cluster = builder.Build();
/// await cluster.DeployAsync();
/// await using var client = await keeper.ConnectAsync(cluster.Client);
/// </code>
/// </example>
public sealed class GrainKeeperTestSilos : IDisposable
{
    private const int MaxSilos = 25;
    private const int MaxJoinTime = 20_000;
    private const string OwnCluster = "cluster";
    private const int DirectoryCache = 10_000;
    private static readonly byte[] _secret = Encoding.ASCII.GetBytes("the secret of a test");
    private static readonly GrainKeeperClientOptions _client =
        new() { Servers = ConnectString.Parse(OwnCluster) };

    private readonly TestFolder _data = new();
    private readonly Lock _lock = new();
    private readonly HashSet<ServerId> _running = [];
    private readonly HashSet<ServerId> _joined = [];
    private readonly RecordingFailureHandler _failure = new();
    private readonly ServerId[] _voters;
    private readonly QuorumConfiguration _quorum;

    /// <summary>Creates an ensemble without silos.</summary>
    /// <param name="silos">The number of voting silos, 1 to 9: the initial size of the cluster. Silos that are started later are observers.</param>
    public GrainKeeperTestSilos(int silos)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(silos, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(silos, TestServers.MostServers);
        _voters = [.. Enumerable.Range(1, silos).Select(i => new ServerId(i))];
        _quorum = new QuorumConfiguration(Zxid.Zero, Enumerable.Range(1, MaxSilos).Select(i => new Member(new ServerId(i), i <= silos ? MemberRole.Participant : MemberRole.Observer, 1, null)));
    }

    /// <summary>Changes the options of the grains.</summary>
    internal Func<GrainKeeperServerOptions, GrainKeeperServerOptions>? Change { get; init; }

    /// <summary>Makes a silo a server of the ensemble. The silo takes the lowest server id that is not in use, and continues with that server's data.</summary>
    /// <remarks>Its <see cref="IGrainKeeperClient"/> uses this ensemble, unless it names other servers.</remarks>
    /// <param name="silo">The silo.</param>
    public void AddTo(ISiloBuilder silo)
    {
        var self = Take();
        var options = new GrainKeeperServerOptions
        {
            Self = self,
            ClusterId = GrainKeeperTestHost.ClusterId,
            Configuration = _quorum,
            Servers = [.. _voters.Select(v => new ServerDescription(v.Value, Observer: false))],
            DataDirectory = Path.Combine(_data.Path, self.ToString()),
            Election = new ElectionOptions { Secret = _secret },
            Replica = new ReplicaOptions { Secret = _secret, SuperDigest = TestServers.SuperDigest, Zab = new ZabOptions { SyncTimeout = TestServers.SyncTimeout } },
            BalanceLeaders = false,
        };
        silo.Services.AddSingleton<IServerFailureHandler>(_failure);
        silo.Services.AddSingleton<IPeerLiveness>(s => new SiloLiveness(self, s.GetRequiredService<IClusterMembershipService>(), () => Return(self)));

        // Servers find each other by their silos' names. The test cluster sets its own names after all other options.
        silo.Services.PostConfigure<SiloOptions>(o => o.SiloName = SiloNames.Of(self));

        // By default each silo reserves 18 MB to cache the locations of a million grains. Orleans runs a full garbage
        // collection whenever a silo starts, and these large caches slow it down.
        silo.Services.PostConfigure<GrainDirectoryOptions>(o => o.CacheSize = o.CacheSize == GrainDirectoryOptions.DEFAULT_CACHE_SIZE ? DirectoryCache : o.CacheSize);
        silo.AddServerPinning(self);
        silo.AddGrainKeeperGrains(Change?.Invoke(options) ?? options);
        AddClient(silo);
    }

    /// <summary>Connects a client through the test cluster's client, as soon as a leader exists.</summary>
    /// <remarks>It also waits until the running silos have joined that leader, so a test can kill one next.</remarks>
    /// <param name="cluster">The test cluster's client, or the grain factory of one of its silos.</param>
    /// <param name="change">Changes the client's options; null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the attempt.</param>
    public Task<GrainKeeperClient> ConnectAsync(Orleans.IGrainFactory cluster, Func<GrainKeeperClientOptions, GrainKeeperClientOptions>? change = null, CancellationToken cancellationToken = default)
    {
        if (_failure.Message is { } failure)
        {
            throw new InvalidOperationException(failure);
        }

        var options = change?.Invoke(_client) ?? _client;
        return ConnectAsync();

        async Task<GrainKeeperClient> ConnectAsync()
        {
            await WaitForVotersAsync(cluster, cancellationToken).ConfigureAwait(false);
            return await cluster.ConnectGrainKeeperAsync(options, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Deletes the data.</summary>
    public void Dispose() => _data.Dispose();

    // These servers have no client port, and a silo must finish its start before they can elect a leader.
    private static void AddClient(ISiloBuilder silo)
    {
        silo.Services.PostConfigure<GrainKeeperClientSettings>(settings =>
        {
            if (settings.Servers.Length == 0)
            {
                (settings.Servers, settings.ConnectAtStart) = (OwnCluster, false);
            }
        });
        silo.Services.AddKeyedSingleton<Func<GrainKeeperClientOptions, GrainKeeperClient>>(
            OwnCluster, (s, _) => s.GetRequiredService<Orleans.IGrainFactory>().StartGrainKeeper);
        if (silo.Configuration[$"{GrainKeeperClientHosting.DefaultSection}:Servers"] is null)
        {
            silo.Services.TryAddSingleton<IGrainKeeperClient>(
                s => s.GetRequiredService<Orleans.IGrainFactory>().StartGrainKeeper(_client));
        }
    }

    /// <summary>
    /// A majority begins without the other voters. These may have lost their data, as far as it knows, so they cannot
    /// replace a killed server until they have received the history once.
    /// </summary>
    private async Task WaitForVotersAsync(Orleans.IGrainFactory cluster, CancellationToken token)
    {
        var until = Environment.TickCount64 + MaxJoinTime;
        foreach (var voter in _voters)
        {
            var replica = cluster.GetGrain<IZNodeTreeGrain>(ServerGrainKey.Format(TreeName.Root, voter));
            while (IsAwaited(voter) && until - Environment.TickCount64 is > 0 and var left)
            {
                var status = replica.GetStatus();
                await ((Task)status).WaitAsync(TimeSpan.FromMilliseconds(left), token)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (status is { IsCompletedSuccessfully: true, Result.Phase: ServerPhase.Broadcast })
                {
                    lock (_lock)
                    {
                        _joined.Add(voter);
                    }

                    break;
                }

                await Task.Delay(TestServerInstance.Pause, token).ConfigureAwait(false);
            }
        }
    }

    private bool IsAwaited(ServerId voter)
    {
        lock (_lock)
        {
            return _running.Contains(voter) && !_joined.Contains(voter) && _quorum.IsQuorum([.. _running]);
        }
    }

    private ServerId Take()
    {
        lock (_lock)
        {
            var self = _quorum.Members.Select(m => m.Id).Order().FirstOrDefault(id => !_running.Contains(id));
            return self.IsServer && _running.Add(self) ? self : throw new InvalidOperationException($"a test cluster may have {MaxSilos} silos that are servers of GrainKeeper");
        }
    }

    private void Return(ServerId self)
    {
        lock (_lock)
        {
            _running.Remove(self);
        }
    }
}

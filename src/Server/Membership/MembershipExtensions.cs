using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Platform;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Hosting;
using GrainKeeper.Silo.Transport;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Orleans.Configuration;

namespace GrainKeeper.Silo.Membership;

/// <summary>Registers membership and peer liveness.</summary>
/// <remarks>
/// With static membership, Orleans' probes, table reads and load reports run a few times a minute, and its check of the
/// thread pool twice a second. With their default rates, they would be half of an idle server's load.
/// </remarks>
internal static class MembershipExtensions
{
    /// <summary>
    /// Adds the membership provider that the configuration selects, the hello connections between servers, and <see cref="IPeerLiveness"/>.
    /// </summary>
    /// <param name="silo">The silo.</param>
    /// <param name="configuration">The server's configuration.</param>
    /// <param name="ensemble">The servers of the ensemble.</param>
    public static ISiloBuilder AddEnsembleMembership(this ISiloBuilder silo, ServerConfiguration configuration, EnsembleDirectory ensemble)
    {
        var services = silo.Services;
        services.AddSingleton<ILocalSiloDetails>(s => ActivatorUtilities.CreateInstance<ServerSiloDetails>(s, configuration));
        switch (configuration.Clustering.Kind)
        {
            case ClusteringKind.Static:
                AddStaticTable(silo, new EnsembleMembershipTable(configuration.Self, ensemble));
                break;
            case ClusteringKind.Postgres or ClusteringKind.Redis:
                var store = IMembershipStore.Find(configuration.Clustering.Kind) ?? throw new InvalidOperationException(
                    $"clustering={configuration.Clustering.Kind} needs a package that this program does not have; {OptionalPackage.Remedy(IMembershipStore.PackageOf(configuration.Clustering.Kind))}");
                store.Configure(silo, configuration.Clustering.ConnectionString!);
                GuardTable(services, store.Name);
                ConfigureRealLiveness(silo);
                break;
            default:
                throw new InvalidOperationException($"clustering {configuration.Clustering.Kind} has no implementation");
        }

        // With this time provider, Orleans' timers with periods of a second or more do not wake threads of their own.
        services.AddKeyedSingleton<TimeProvider>(TimeProviderNames.Messaging, CoalescingTimeProvider.Instance);
        services.AddKeyedSingleton<TimeProvider>(TimeProviderNames.SystemTimers, CoalescingTimeProvider.Instance);
        services.AddKeyedSingleton<TimeProvider>(TimeProviderNames.ActivationManagement, CoalescingTimeProvider.Instance);
        services.AddKeyedSingleton<TimeProvider>(TimeProviderNames.GrainDirectory, CoalescingTimeProvider.Instance);
        services.AddSingleton<IPeerRegistry>(s => new PeerRegistry(
            s.GetService<EnsembleMembershipTable>(), s.GetRequiredService<IClusterMembershipService>(), s.GetRequiredService<ServerSiloMap>(), s));
        services.AddSingleton(s => new PeerTransport(configuration.Self, s.GetService<GrainKeeperServerOptions>()?.Peers ?? new PeerLinkOptions(), s.GetRequiredService<ILogger<PeerTransport>>()));
        services.AddSingleton(s => new PeerTracker(
            configuration.Self, ensemble, s.GetRequiredService<IPeerRegistry>(), s.GetRequiredService<PeerTransport>(), s.GetRequiredService<ILogger<PeerTracker>>()));
        services.AddSingleton<IPeerLiveness>(s => s.GetRequiredService<PeerTracker>());
        services.AddSingleton(s => new Lazy<HelloAuthenticator>(() => new HelloAuthenticator(configuration, ensemble, s.GetRequiredService<ILocalSiloDetails>().SiloAddress)));
        services.AddSingleton(s => ActivatorUtilities.CreateInstance<AddressConflict>(s, configuration, ensemble));
        services.AddSingleton(s => ActivatorUtilities.CreateInstance<GrainCallConnections>(s, configuration));
        services.AddSingleton(s => ActivatorUtilities.CreateInstance<SiloEviction>(s, configuration));
        services.AddHostedService(s => s.GetRequiredService<SiloEviction>());
        services.AddSingleton<PeerAdmission>();
        services.AddSingleton<PeerDialer>();
        services.AddSingleton<HelloListener>();
        services.TryAddSingleton<ServerCertificates>();
        services.AddSingleton<ITrustSource>(s => ActivatorUtilities.CreateInstance<TrustSource>(s, configuration));
        if (configuration.PeerTls is { } tls)
        {
            services.AddSingleton<IQuorumTls>(s => new QuorumTls(tls, s.GetRequiredService<ServerCertificates>()));
        }

        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(s => new PeerLifecycle(
            configuration.Self, s.GetRequiredService<PeerTracker>(), s.GetRequiredService<PeerDialer>()));
        silo.Configure<SiloConnectionOptions>(o => ConfigureConnections(o, configuration.PeerTls, ensemble));
        services.PostConfigure<SiloConnectionOptions>(AddHandshakes);
        return silo;
    }

    private static void AddStaticTable(ISiloBuilder silo, EnsembleMembershipTable table)
    {
        silo.Services.AddSingleton(table);
        silo.Services.AddSingleton<IMembershipTable>(s => s.GetRequiredService<EnsembleMembershipTable>());
        silo.Configure<ClusterMembershipOptions>(o =>
        {
            // ZAB decides which server may write. Servers are never voted out, and the table versions of different silos cannot be
            // compared.
            o.LivenessEnabled = false;
            o.UseLivenessGossip = false;
            o.DefunctSiloCleanupPeriod = null;

            // New peers are added to the table at once. Orleans' own refreshes and probes would only keep idle servers busy.
            o.TableRefreshTimeout = TimeSpan.FromSeconds(30);
            o.ProbeTimeout = TimeSpan.FromSeconds(20);
        });
        silo.Services.AddKeyedSingleton<TimeProvider>(TimeProviderNames.Membership, new CoarseTimeProvider());

        // The published load statistics are needed only for load-based placement, which the server's grains do not use.
        silo.Configure<DeploymentLoadPublisherOptions>(o => o.DeploymentLoadPublisherRefreshTime = TimeSpan.FromSeconds(30));
    }

    private static void GuardTable(IServiceCollection services, string store)
    {
        var table = services.Last(s => s.ServiceType == typeof(IMembershipTable));
        services.Remove(table);
        services.AddSingleton<IMembershipTable>(s => new RepairingMembershipTable(
            (IMembershipTable)(table.ImplementationFactory?.Invoke(s)
                ?? ActivatorUtilities.CreateInstance(s, table.ImplementationType!)),
            store,
            () => s.GetRequiredService<IClusterMembershipService>().CurrentSnapshot,
            s.GetRequiredService<ILogger<RepairingMembershipTable>>()));
    }

    // A silo is declared dead by the votes of two others, within about three seconds. An evicted silo terminates its process, so it needs a
    // supervisor.
    private static void ConfigureRealLiveness(ISiloBuilder silo) => silo.Configure<ClusterMembershipOptions>(o =>
    {
        o.ProbeTimeout = TimeSpan.FromSeconds(1);
        o.NumMissedProbesLimit = 2;
        o.NumVotesForDeathDeclaration = 2;
        o.TableRefreshTimeout = TimeSpan.FromSeconds(5);

        // Disabled, because this check compares the clocks of two servers. A silo that hangs while it joins is detected by probes instead.
        o.EvictWhenMaxJoinAttemptTimeExceeded = false;
    });

    private static void ConfigureConnections(SiloConnectionOptions options, PeerTlsOptions? peerTls, EnsembleDirectory ensemble)
    {
        if (peerTls is { } tls)
        {
            PeerTlsMiddleware? made = null;
            PeerTlsMiddleware Middleware(IServiceProvider services) => made ??= new PeerTlsMiddleware(
                services.GetRequiredService<ServerCertificates>().Open(TlsFiles.Of(tls)),
                services.GetRequiredService<ServerCertificates>().Open(TlsFiles.ToDial(tls)),
                ensemble,
                services.GetRequiredService<PeerTracker>(),
                tls.VerifyHostNames,
                services.GetRequiredService<ILogger<PeerTlsMiddleware>>());
            options.ConfigureSiloInboundConnection(b => b.Use(next => context => Middleware(b.ApplicationServices).InboundAsync(context, next)));
            options.ConfigureSiloOutboundConnection(b => b.Use(next => context => Middleware(b.ApplicationServices).OutboundAsync(context, next)));
        }
    }

    // Runs after the host's own middleware, such as that of UseTls.
    private static void AddHandshakes(SiloConnectionOptions options)
    {
        options.ConfigureSiloOutboundConnection(b =>
        {
            var calls = b.ApplicationServices.GetRequiredService<GrainCallConnections>();
            b.Use(next => context => calls.OutboundAsync(context, next));
        });
        options.ConfigureSiloInboundConnection(b =>
        {
            var listener = b.ApplicationServices.GetRequiredService<HelloListener>();
            b.Use(next => context => listener.RunAsync(context, next));
        });
    }
}

/// <summary>A store for Orleans' membership. It is in a separate package, with the library that it needs.</summary>
internal interface IMembershipStore
{
    /// <summary>The name of the store, for messages.</summary>
    string Name { get; }

    /// <summary>
    /// Returns the error in a connection string, without the string itself; null when it is valid. Does not open a connection.
    /// </summary>
    string? Check(string connection);

    /// <summary>Registers this store as the silo's membership provider.</summary>
    void Configure(ISiloBuilder silo, string connection);

    /// <summary>Returns the package of a store.</summary>
    static string PackageOf(ClusteringKind kind) => kind == ClusteringKind.Postgres ? OptionalPackage.Postgres : OptionalPackage.Redis;

    /// <summary>Returns the store; null when the program does not include its package.</summary>
    static IMembershipStore? Find(ClusteringKind kind) => PackageLoader.Find<IMembershipStore>(
        kind == ClusteringKind.Postgres
            ? $"GrainKeeper.Silo.Postgres.PostgresMembership, {OptionalPackage.Postgres}"
            : $"GrainKeeper.Silo.Redis.RedisMembership, {OptionalPackage.Redis}");
}

/// <summary>
/// The clock of Orleans' membership for the static table. Orleans checks ten times per second for delays of the thread pool, to decide
/// whether this silo may vote. This check caused half of an idle server's load. Here it runs twice per second, which still detects delays
/// of a second.
/// </summary>
internal sealed class CoarseTimeProvider : TimeProvider
{
    private static readonly TimeSpan MinPeriod = TimeSpan.FromMilliseconds(500);

    public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period) =>
        CoalescingTimeProvider.Instance.CreateTimer(callback, state, dueTime, period > TimeSpan.Zero && period < MinPeriod ? MinPeriod : period);
}

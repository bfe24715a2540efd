using GrainKeeper.Contracts;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.EventLoops;
using GrainKeeper.Grains.Inspection;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Grains.Trees;
using GrainKeeper.Platform.Native;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Grains.Hosting;

/// <summary>Registers the grains of a server.</summary>
internal static class GrainKeeperGrainsExtensions
{
    /// <summary>
    /// Adds the services of a server of the ensemble: grains, peer links, the trees' start and stop, <see cref="IRootTreePreloader"/>, <see cref="IServerShutdown"/>,
    /// <see cref="IReplicaConnections"/> and, unless the host has registered its own, an <see cref="IServerFailureHandler"/> that ends the process.
    /// The host must also add server pinning and an <see cref="Peers.IPeerLiveness"/>.
    /// </summary>
    /// <param name="silo">The silo.</param>
    /// <param name="options">The server's options.</param>
    /// <exception cref="ArgumentException">An option is invalid; the message names it, its range and the remedy.</exception>
    public static ISiloBuilder AddGrainKeeperGrains(this ISiloBuilder silo, GrainKeeperServerOptions options)
    {
        options.Validate();
        SmallHeapTrimmer.Start();
        HeapTrimmer.Start();
        ThreadPoolGuardTimer.Start();
        var services = silo.Services;
        services.AddSingleton(options);
        var ensemble = options.Ensemble ?? new EnsembleDirectory([], options.Configuration, directory: null);
        services.AddSingleton(ensemble);
        var migration = new MigrationStore(options.DataDirectory);
        services.AddSingleton(migration);
        ensemble.Loss.Directory = () => TreeDirectories.Of(options.DataDirectory, TreeName.Root, migration.Root);
        ensemble.Loss.Self = options.Self;
        ensemble.ReadOrigin = () => OriginFiles.FindId(ensemble.Loss.Directory());
        ensemble.Loss.Read = () => OriginFiles.FindLoss(DiskFileSystem.Instance, ensemble.Loss.Directory())
            is { Epoch.Value: > 0 } loss ? loss : new(ensemble.ReadOrigin(), default, default);
        var loading = new RootTreePreloader(options, ensemble, migration);
        if (options.LoadsAtOnce)
        {
            loading.BeginLoading();
        }

        services.AddSingleton(s => new ClientMemoryLimiter(options.Limits, s.GetRequiredService<ILogger<ClientMemoryLimiter>>()));
        services.AddSingleton<TreeHosts>();
        services.AddSingleton(s => s.GetRequiredService<TreeHosts>().Capacity);
        services.AddSingleton<IReplicaConnections>(s => s.GetRequiredService<TreeHosts>());
        services.AddSingleton<ITreeStatusSource>(s => s.GetRequiredService<TreeHosts>());
        services.AddSingleton<CallerAuthenticator>();
        services.AddSingleton<IIncomingGrainCallFilter, ServerGrainFilter>();
        services.AddSingleton(s => new ServerCallHandler(s.GetRequiredService<IGrainFactory>())
        {
            Callers = s.GetRequiredService<CallerAuthenticator>(),
            Inspector = s.GetRequiredService<IEnsembleInspector>(),
        });
        services.AddSingleton<ServerInspector>();
        services.AddSingleton<IEnsembleInspector, EnsembleInspector>();
        services.AddSingleton<IProgramTransactionFinder, ProgramTransactionFinder>();
        services.AddSingleton<ITreeViewer>(s => s.GetRequiredService<TreeHosts>());
        services.AddSingleton<ITreeTransfer>(s => s.GetRequiredService<TreeHosts>());
        services.AddSingleton<ITreeEditor>(s => s.GetRequiredService<TreeHosts>());
        services.AddSingleton<DelegatedCredentialsSigner>();
        services.AddSingleton(s => loading.ForwardLogsTo(s.GetRequiredService<ILoggerFactory>()));
        services.AddSingleton<IRootTreePreloader>(s => s.GetRequiredService<RootTreePreloader>());
        services.AddSingleton<LeaderProxyFactory>();
        services.AddSingleton<MigrationManager>();
        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(s => s.GetRequiredService<MigrationManager>());
        services.AddSingleton<TreeManager>();
        services.AddSingleton<IServerShutdown>(s => s.GetRequiredService<TreeManager>());
        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(s => s.GetRequiredService<TreeManager>());
        services.AddSingleton(new RebalanceCooldown(TimeProvider.System));
        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>, LeaderBalancer>();
        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>, DataCapacity.Reporter>();
        services.AddSingleton<EnsembleAuthorization>();
        services.AddSingleton<RecoveryService>();
        services.AddSingleton<TreeReadiness>();
        services.AddSingleton<StandbyService>();
        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(s => s.GetRequiredService<StandbyService>());
        services.AddSingleton<WritePauser>();
        services.AddSingleton<GrainTransactionGate>();
        services.AddSingleton<ConsistentCutFinder>();
        services.AddSingleton<TreeLeadershipTransfer>();
        services.AddSingleton<LeaderLocator>();
        services.AddPlacementDirector<LeaderPlacement, LeaderPlacementDirector>();
        services.AddSingleton(s => s.GetServices<PostgresOptions>().Any() ? IPostgresPackage.Find()!.Open(s) : new NoDatabases());
        services.AddSingleton<ParticipantRegistry>();
        services.AddSingleton<IActivationWorkingSetObserver, DeactivationNotice.Observer>();
        services.AddSingleton(new ParticipantCallSigner(options.Replica.Secret, options.ClusterId));
        services.AddSingleton(s =>
        {
            var standby = s.GetRequiredService<TreeHosts>().Standby;
            return new TransactionTicketSigner(
                options.Replica.Secret, options.ClusterId, () => standby.State, ensemble.ReadOrigin);
        });
        services.AddSingleton<SubmissionValidator>();
        services.AddSingleton<TransactionAudit>();
        services.AddSingleton<UnfinishedTransactionReader>();
        services.AddSingleton<TransactionQueries>();
        services.AddSingleton<TransactionHosts>();
        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(s => s.GetRequiredService<TransactionHosts>());
        services.AddSingleton<FileVerification>();
        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(s => s.GetRequiredService<FileVerification>());
        if (OperatingSystem.IsWindows())
        {
            // A leader waits a few milliseconds for further requests.
            WindowsProcess.UsePreciseTimers();
        }

        services.TryAddSingleton<IServerFailureHandler, FailFastFailureHandler>();
        return silo;
    }
}

/// <summary>
/// Loads the root tree from disk while the silo starts, because with many nodes the load takes about as long as the silo's start. By default,
/// loading begins when the silo starts. A host may begin it earlier, as soon as the host has exclusive access to its data directory.
/// </summary>
internal interface IRootTreePreloader
{
    /// <summary>Starts loading, unless it has started. The data is released when the host is disposed. Errors are reported once the silo runs.</summary>
    void BeginLoading();
}

/// <summary>
/// Shuts down this server's replicas of all trees gracefully: a leader notifies its followers, so that they elect a new one immediately; effects queued for the disk
/// are written; logs are marked as cleanly closed. Runs automatically when the silo stops; a host may call it earlier. Further calls wait for the same shutdown.
/// </summary>
internal interface IServerShutdown
{
    /// <summary>Transfers leaderships and closes the replicas.</summary>
    /// <param name="cancellationToken">Ends the wait for the followers. Effects queued for the disk are still written.</param>
    Task HandOverAsync(CancellationToken cancellationToken);
}

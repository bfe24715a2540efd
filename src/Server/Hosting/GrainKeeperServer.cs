using System.Globalization;
using System.Net;
using System.Security.Cryptography;
using System.Text;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Grains.Ensembles;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Placement;
using GrainKeeper.Grains.Standby;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Configuration;
using GrainKeeper.Silo.Endpoint;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Standby;
using GrainKeeper.Silo.Transport;
using Orleans.Configuration;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Configures a silo as a server of an ensemble.</summary>
internal static class GrainKeeperServer
{
    /// <summary>The Orleans service id of every ensemble.</summary>
    public const string ServiceId = "grainkeeper";

    /// <summary>
    /// Adds everything that a server needs: ports, membership, pinning, connections, and its grains. If you run other
    /// grains on these silos, set <c>clustering.evictAfter</c>, or choose PostgreSQL or Redis clustering. Otherwise
    /// Orleans continues to place such grains on servers that are down.
    /// </summary>
    /// <param name="silo">The silo.</param>
    /// <param name="configuration">The server's configuration.</param>
    public static ISiloBuilder AddGrainKeeperServer(this ISiloBuilder silo, ServerConfiguration configuration)
    {
        SharedSilo.Add(silo, configuration, () => silo.AddGrainKeeperServer(configuration, loadsAtOnce: false));
        return silo;
    }

    /// <summary>
    /// Like the public overload. With <paramref name="loadsAtOnce"/>, it also starts to load the root tree at once, which requires that this process
    /// already holds the lock of the data directory.
    /// </summary>
    internal static ISiloBuilder AddGrainKeeperServer(this ISiloBuilder silo, ServerConfiguration configuration, bool loadsAtOnce)
    {
        var ensemble = AddGrainKeeperMember(silo, configuration);
        foreach (var database in configuration.Databases)
        {
            silo.AddPostgresParticipant(database);
        }

        silo.ServeClientsAtGateway(configuration);
        silo.Services.AddSingleton<IRemoteEnsemble>(s => new RemoteEnsemble(
            configuration.Clients.Tls, s.GetRequiredService<ServerCertificates>())
        {
            Secret = configuration.HasGuessableSecret ? default : configuration.Secret,
        });
        silo.Services.AddHostedService(s =>
            new ServerListMonitor(configuration, ensemble, s.GetRequiredService<ILogger<ServerListMonitor>>()));
        silo.Services.AddHostedService(s =>
            new TreeAccessService(configuration, s.GetRequiredService<ILogger<TreeAccessService>>()));
        var options = OptionsOf(configuration);
        return silo.AddGrainKeeperGrains(options with
        {
            Ensemble = ensemble,
            LoadsAtOnce = loadsAtOnce,
            RepairHostFile = () => NumberFile.Repair(configuration.LogDirectory, GenerationFile.Name),
            FindServerListWarning = () => ServerListMonitor.FindWarning(configuration, ensemble),
            Replica = options.Replica with
            {
                StoredMembership = ensemble.Text,
                HostSettings = SettingsOf(configuration.Clients),
            },
        });
    }

    private static string SettingsOf(ClientSettings clients) => string.Create(
        CultureInfo.InvariantCulture,
        $"""
        maxClientCnxns={clients.MaxConnectionsPerAddress}
        clientPort={clients.ClientPort ?? -1}
        secureClientPort={clients.SecureClientPort ?? -1}
        4lw.commands.whitelist={string.Join(',', clients.FourLetterWords)}
        """);

    /// <summary>Converts the configuration to the options of the server's grains.</summary>
    public static GrainKeeperServerOptions OptionsOf(ServerConfiguration configuration) => ServerLimits.FitToMemory(new()
    {
        Self = configuration.Self,
        ClusterId = configuration.ClusterId,
        Configuration = configuration.Quorum,
        DataDirectory = Path.Combine(configuration.LogDirectory, "trees"),
        ElectionAlgorithm = configuration.ElectionAlgorithm,
        Election = configuration.Election,
        MaxTrees = configuration.MaxTrees,
        BalanceLeaders = configuration.BalanceLeaders,
        StandbyLease = configuration.StandbyLease,
        ClientMemory = configuration.Clients.Memory,
        Transactions = configuration.Transactions,
        Sasl = MechanismOf(configuration.Clients.Sasl),
        HasPrivateSecret = configuration.Secret.Length >= EnsembleSecret.MinBytes
            && configuration.Secret.Span.SequenceEqual(configuration.Replica.Secret.Span)
            && !configuration.HasGuessableSecret,
        Checklist = new ProductionChecklist(configuration),

        Replica = ReplicaOptionsOf(configuration),
        Storage = configuration.StorageOf(configuration.Replica.Tree),
        Servers =
        [
            .. configuration.Servers.Select(s => new ServerDescription(
                s.Id.Value, s.Role == Core.Quorum.MemberRole.Observer, s.Host, s.SiloPort, s.GatewayPort,
                s.ClientPort ?? (s.Id == configuration.Self ? configuration.Clients.ClientPort : null) ?? 0)),
        ],
    });

    private static ReplicaOptions ReplicaOptionsOf(ServerConfiguration configuration)
    {
        var (options, isGuessable) = (configuration.Replica, configuration.HasGuessableSecret);
        var takesOrders = !isGuessable || new ProductionChecklist(configuration).HasAdministrator;
        return options with
        {
            // A standalone server publishes no member list, like ZooKeeper's standalone server.
            Membership = configuration.Servers.Count == 1
                ? options.Membership
                : Encoding.UTF8.GetBytes(MembershipListFormat.Format(configuration.Servers)),
            NewSessionKey = isGuessable ? RandomNumberGenerator.GetBytes(SessionKey.Length) : default,
            Zab = options.Zab with { TakesOrders = takesOrders },
        };
    }

    private static ISaslMechanism? MechanismOf(SaslSettings? sasl) => sasl is null ? null : sasl.Kerberos is { } kerberos ? new KerberosMechanism(kerberos) : new DigestMd5Mechanism(sasl.Users);

    /// <exception cref="ServerStartException">The file of the last reconfiguration is damaged.</exception>
    internal static EnsembleDirectory AddGrainKeeperMember(ISiloBuilder silo, ServerConfiguration configuration)
    {
        var own = configuration.SelfEntry;
        var address = AdvertisedAddress.Find(configuration);
        var listen = configuration.ListenOnAllAddresses || own.HasWildcardHost ? ListenAddress.All : ListenAddress.Of(address);
        var gatewayPort = configuration.ListenGatewayPort ?? own.GatewayPort;
        var follows = configuration is { GatewayFollowsClientPort: true, IsStandalone: true }
            && configuration.Clients is { ClientPort: not null, ClientAddress: null or "*" or "0.0.0.0" or "::" };
        silo.Configure<ClusterOptions>(o =>
        {
            o.ClusterId = configuration.ClusterId;
            o.ServiceId = ServiceId;
        });
        silo.Configure<SiloOptions>(o => o.SiloName = SiloNames.Of(own.Id));
        silo.Configure<EndpointOptions>(o =>
        {
            o.AdvertisedIPAddress = configuration.PublishedAddress?.Address ?? address;
            o.SiloPort = configuration.PublishedAddress?.Port ?? own.SiloPort;
            o.GatewayPort = own.GatewayPort;
            o.SiloListeningEndpoint = new IPEndPoint(listen, configuration.ListenSiloPort ?? own.SiloPort);
            o.GatewayListeningEndpoint = new IPEndPoint(follows ? ListenAddress.All : listen, gatewayPort);
        });

        // By default Orleans waits for seconds before it reconnects to a peer that has just restarted. It measures this delay with the wall
        // clock, so a clock that is set back by an hour would extend the delay by an hour. The delay is therefore disabled. Connections
        // between servers have their own retry delay.
        silo.Configure<ConnectionOptions>(o =>
        {
            o.OpenConnectionTimeout = TimeSpan.FromSeconds(1.5);
            o.ConnectionRetryDelay = NoRetryDelay;
        });
        silo.UseDirectConnections(
            _ => configuration.AdvertisedAddress is null ? own.Host : null,
            s => (target, connect) => s.GetRequiredService<GrainCallConnections>().ConnectAsync(target, connect));
        silo.AddServerPinning(own.Id);
        var ensemble = OpenEnsemble(configuration);
        silo.AddEnsembleMembership(configuration, ensemble);
        return ensemble;
    }

    // Orleans adds this delay to the time of the last failure. With minus 100 years, the retry time is in the past however the clock is changed.
    private static TimeSpan NoRetryDelay => TimeSpan.FromDays(-36_500);

    private static EnsembleDirectory OpenEnsemble(ServerConfiguration configuration)
    {
        try
        {
            return new EnsembleDirectory(configuration.Servers, configuration.Quorum, configuration.LogDirectory);
        }
        catch (Exception e) when (e is FormatException or IOException or UnauthorizedAccessException)
        {
            throw new ServerStartException(ExitCodes.CannotStart, e.Message, e);
        }
    }
}

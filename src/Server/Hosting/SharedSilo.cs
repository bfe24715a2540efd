using System.Globalization;
using GrainKeeper.Common.Servers;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.Options;
using Orleans.Configuration;

namespace GrainKeeper.Silo.Hosting;

/// <summary>Reconciles a server with the Orleans settings of an application in the same silo.</summary>
internal sealed partial class SharedSilo(IServiceCollection services, ServerConfiguration configuration)
{
    private readonly bool _hasTlsBeforeServer = services.Any(IsTls);
    private readonly bool _hasOwnClustering = services.Any(s => s.ServiceType == typeof(IMembershipTable));
    private string? _earlierServiceId;

    /// <summary>Whether <c>UseTls</c> handles the connections that the gateway passes to Orleans.</summary>
    public bool HasTlsAfterServer => !_hasTlsBeforeServer && services.Any(IsTls);

    /// <summary>Whether the application has Orleans providers that store their data in GrainKeeper.</summary>
    public bool HasProviders => Uses("GrainKeeper.Orleans");

    /// <summary>Adds a server to an application's silo.</summary>
    public static void Add(ISiloBuilder silo, ServerConfiguration configuration, Action addServer)
    {
        var shared = new SharedSilo(silo.Services, configuration);
        silo.Services.AddSingleton(shared);
        silo.Services.AddSingleton(shared.ClientDefaults());
        shared.ReportEarlierSettings();
        ServerLifecycle.Add(silo.Services, addServer);
        shared.CheckLaterSettings();
        ApplicationCallFilters.Add(silo.Services);
    }

    private static bool IsTls(ServiceDescriptor service) =>
        service.ImplementationInstance is ConfigureNamedOptions<SiloConnectionOptions> { Action: { } action }
        && action.Method.Module.Assembly.GetName().Name == "Orleans.Connections.Security";

    private static string AddressOf(ServerEntry server)
    {
        var host = server.HasWildcardHost ? "127.0.0.1" : server.Host;
        host = host.Contains(':', StringComparison.Ordinal) ? $"[{host}]" : host;
        return string.Create(CultureInfo.InvariantCulture, $"{host}:{server.GatewayPort}");
    }

    private static void Report<T>(ILogger logger, string setting, T given, T unset, T used, string remedy)
    {
        if (!Equals(given, unset) && !Equals(given, used))
        {
            LogReplaced(logger, setting, given, used, remedy);
        }
    }

    [LoggerMessage(LogLevel.Warning, "AddGrainKeeperServer replaces {Setting} '{Given}' by '{Used}': {Remedy}.")]
    private static partial void LogReplaced(ILogger logger, string setting, object? given, object? used, string remedy);

    private bool Uses(string assembly) =>
        services.Any(s => s.ImplementationType?.Assembly.GetName().Name == assembly);

    private CohostedClientDefaults ClientDefaults() => new(
        string.Join(',', configuration.Servers.OrderBy(s => s.Id != configuration.Self).Select(AddressOf)),
        configuration.ClusterId)
    {
        PlaintextProblem = _hasTlsBeforeServer
            ? "UseTls before AddGrainKeeperServer makes the gateway refuse this host's GrainKeeper client: call "
                + "UseTls after AddGrainKeeperServer, or set Tls in the client's settings"
            : configuration.Clients.GatewayRequiresTls
                ? "the gateway of this host's server requires TLS: set TlsTrustFile and TlsCertificateFile in the "
                    + "client's settings, or the server's key gateway.portUnification=true"
                : null,
    };

    private void ReportEarlierSettings()
    {
        const string UseLine = "set it in the server's line";
        var own = configuration.SelfEntry;
        var clustering = _hasOwnClustering ? "of UseOrleans" : null;
        services.AddOptions<ClusterOptions>().Configure<ILogger<SharedSilo>>((o, log) =>
        {
            _earlierServiceId = o.ServiceId;
            Report(log, "ClusterId", o.ClusterId, ClusterOptions.DefaultClusterId, configuration.ClusterId,
                "set the key clusterId instead");
            Report(log, "the clustering", clustering, null, $"{configuration.Clustering.Kind}",
                "set the key clustering instead");
        });
        services.AddOptions<EndpointOptions>().Configure<ILogger<SharedSilo>>((o, log) =>
        {
            Report(log, "SiloPort", o.SiloPort, EndpointOptions.DEFAULT_SILO_PORT, own.SiloPort, UseLine);
            Report(log, "GatewayPort", o.GatewayPort, EndpointOptions.DEFAULT_GATEWAY_PORT, own.GatewayPort, UseLine);
        });
        services.AddOptions<SiloOptions>().Configure<ILogger<SharedSilo>>(RestoreName);
    }

    private void CheckLaterSettings()
    {
        services.AddOptions<SiloOptions>().PostConfigure<ILogger<SharedSilo>>(RestoreName);

        // Only this instance shows that the host has set no id later, not even an equal one.
        var unset = new string(GrainKeeperServer.ServiceId);
        services.Configure<ClusterOptions>(o => o.ServiceId = unset);
        services.PostConfigure<ClusterOptions>(o =>
        {
            if (ReferenceEquals(o.ServiceId, unset) && FindHiddenStates() is { } problem)
            {
                throw new OrleansConfigurationException(problem);
            }
        });
        services.PostConfigure<EndpointOptions>(o =>
        {
            var port = configuration.ListenSiloPort ?? configuration.SelfEntry.SiloPort;
            if (configuration.Servers.Count > 1 && o.SiloPort != configuration.SelfEntry.SiloPort && o.SiloPort != port)
            {
                throw new OrleansConfigurationException(
                    $"SiloPort {o.SiloPort} differs from port {port} of the GrainKeeper server in this silo: remove "
                    + "ConfigureEndpoints and UseLocalhostClustering, and set the ports in the server's line");
            }
        });
    }

    /// <summary>Neither id can be chosen silently: the host may have stored its states under either.</summary>
    private string? FindHiddenStates()
    {
        const string Own = GrainKeeperServer.ServiceId;
        var isDefault = _earlierServiceId is null or ClusterOptions.DefaultServiceId;

        // A host that has formed its own cluster has states under Orleans' default id.
        return _earlierServiceId == Own || (isDefault && !_hasOwnClustering)
            ? null
            : $"AddGrainKeeperServer would replace the ServiceId '{_earlierServiceId}' by '{Own}', which hides stored "
                + "states: set ClusterOptions after AddGrainKeeperServer; or, if this host has already stored states "
                + $"under '{Own}', remove your {(isDefault ? "clustering" : "ServiceId")}";
    }

    private void RestoreName(SiloOptions options, ILogger logger)
    {
        var name = SiloNames.Of(configuration.Self);
        if (Uses("Orleans.Hosting.Kubernetes") && Environment.GetEnvironmentVariable("POD_NAME") != name)
        {
            throw new OrleansConfigurationException(
                "UseKubernetesHosting declares silos dead that lack the name of a pod, but the silo of this "
                + $"server must have the name {name}: remove UseKubernetesHosting, and list the pods as servers");
        }

        // Orleans generates such a name if none is set.
        var given = options.SiloName?.StartsWith("Silo_", StringComparison.Ordinal) == false ? options.SiloName : null;
        Report(logger, "SiloName", given, null, name, "servers find each other by this name, so remove the setting");
        options.SiloName = name;
    }
}

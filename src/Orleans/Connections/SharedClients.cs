using System.Text;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Common.Servers;
using GrainKeeper.Common.Tree;
using GrainKeeper.Orleans.Clustering;
using GrainKeeper.Orleans.Nodes;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.DependencyInjection.Extensions;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Messaging;
using Orleans.Serialization.Serializers;

namespace GrainKeeper.Orleans.Connections;

/// <summary>The sessions of a host's providers. Providers with the same client settings share a session.</summary>
internal sealed class SharedClients(IServiceProvider services, IEnumerable<RegisteredProvider> providers, IOptions<ClusterOptions> cluster, ILoggerFactory loggers) : IAsyncDisposable
{
    private static readonly string _unchanged = JsonSerializer.Serialize(new GrainKeeperClientSettings());

    private readonly Dictionary<string, GrainKeeperClient> _clients = new(StringComparer.Ordinal);
    private readonly Lock _lock = new();

    /// <summary>Returns the nodes of a cluster; null selects this host's cluster.</summary>
    public ProviderNamespace OfCluster(GrainKeeperProviderOptions options, string? clusterId = null) => Nodes(options, "clusters", clusterId ?? cluster.Value.ClusterId);

    /// <summary>
    /// Returns the nodes of a cluster for its membership table. Their client is resolved later: it can depend on the
    /// options of a grain storage, whose serializer depends on the membership table.
    /// </summary>
    public ProviderNamespace OfMembership(GrainKeeperProviderOptions options, string? clusterId) => new(
        new Lazy<IGrainKeeperClient>(() => ClientOf(options).Client),
        PathOf(options, "clusters", clusterId ?? cluster.Value.ClusterId),
        options.Acl);

    /// <summary>Returns the nodes of this host's service, which all its clusters share.</summary>
    public ProviderNamespace OfService(GrainKeeperProviderOptions options) => Nodes(options, "services", cluster.Value.ServiceId);

    /// <summary>Checks that grains can be registered by the session of a storage provider with <see cref="GrainKeeperGrainStorageOptions.EnforceSingleActivation"/>.</summary>
    /// <exception cref="OrleansConfigurationException">No grain directory uses that session.</exception>
    public void RequireDirectory(string storage, IGrainKeeperClient client)
    {
        var directories = providers.Select(p => p.Options(services)).OfType<GrainKeeperGrainDirectoryOptions>().ToList();
        if (!directories.Any(d => ClientOf(d).Client == client))
        {
            throw new OrleansConfigurationException($"{nameof(GrainKeeperGrainStorageOptions.EnforceSingleActivation)} of the grain storage '{storage}' needs a grain directory in GrainKeeper"
                + (directories.Count == 0 ? ": call AddGrainKeeperGrainDirectory()" : " in the same session, but all directories have other Client options or another ServiceKey: use the same ones for both"));
        }
    }

    /// <summary>Checks that a silo does not store its membership in its own server.</summary>
    /// <exception cref="OrleansConfigurationException">It does, so neither could start.</exception>
    public void RequireOtherServers(GrainKeeperClusteringOptions options)
    {
        if (services.GetService<CohostedClientDefaults>() is { } own
            && ClientOf(options).Client is GrainKeeperClient client
            && client.Session.Options.Servers.Servers.Intersect(ConnectString.Parse(own.ConnectString).Servers).Any())
        {
            throw new OrleansConfigurationException(
                "UseGrainKeeperClustering cannot use the server of its own silo: remove it, because "
                + "AddGrainKeeperServer provides the clustering");
        }
    }

    /// <inheritdoc/>
    public async ValueTask DisposeAsync()
    {
        foreach (var client in _clients.Values)
        {
            await client.DisposeAsync();
        }
    }

    private static string PathOf(GrainKeeperProviderOptions options, string kind, string id)
    {
        var problem = PathValidator.Check(Encoding.UTF8.GetBytes(options.Root));
        if (!problem.IsValid)
        {
            throw new OrleansConfigurationException($"Root '{options.Root}' of {options.GetType().Name}: {problem}");
        }

        return $"{options.Root.TrimEnd('/')}/{kind}/{NodeNameEncoder.Of(id)}";
    }

    private ProviderNamespace Nodes(GrainKeeperProviderOptions options, string kind, string id)
    {
        var path = PathOf(options, kind, id);
        var (client, largest) = ClientOf(options);
        return new ProviderNamespace(client, path, options.Acl)
        {
            MaxRequestSize = largest,
            IsBesideServer = GrainKeeperClientHosting.IsBesideServer(services),
        };
    }

    private (IGrainKeeperClient Client, int LargestRequest) ClientOf(GrainKeeperProviderOptions options)
    {
        if (!NamesServers(options) && JsonSerializer.Serialize(options.Client) != _unchanged)
        {
            throw new OrleansConfigurationException(
                $"The Client settings of {options.Label} have no effect, because "
                + (string.IsNullOrEmpty(options.ServiceKey) ? "Client.Servers is empty" : "it has a ServiceKey")
                + ": remove the settings to keep your present states, or put them where the servers are set");
        }

        if (!options.Client.RenewSession)
        {
            throw new OrleansConfigurationException(
                $"Client.RenewSession of {options.Label} has no effect, because a provider always renews its session: "
                + "remove the setting");
        }

        var registered = services.GetRequiredService<IOptionsMonitor<GrainKeeperClientSettings>>();
        if (!string.IsNullOrEmpty(options.ServiceKey))
        {
            var keyed = services.GetKeyedService<IGrainKeeperClient>(options.ServiceKey) ?? throw new OrleansConfigurationException(
                $"ServiceKey '{options.ServiceKey}' of {options.GetType().Name} does not name a GrainKeeper client: call AddKeyedGrainKeeperClient(\"{options.ServiceKey}\", …), or set the connection string of that name in the configuration");
            return (keyed, registered.Get(options.ServiceKey).MaxFrame);
        }

        RefuseKeysOfSection(options);
        var settings = NamesServers(options)
            ? options.Client
            : ServerSource.Choose(options, [.. FindSources(registered)]).Settings;
        return settings is null
            ? (services.GetRequiredService<IGrainKeeperClient>(), registered.CurrentValue.MaxFrame)
            : (Shared(settings), settings.MaxFrame);
    }

    /// <summary>Refuses a provider's keys in the client's section, unless the program applies them to one.</summary>
    private void RefuseKeysOfSection(GrainKeeperProviderOptions options)
    {
        const string Name = GrainKeeperClientHosting.DefaultSection;
        const string Acl = nameof(options.Acl), Root = nameof(options.Root);
        var section = NamesServers(options) ? null : services.GetService<IConfiguration>()?.GetSection(Name);
        var all = providers.Select(each => each.Options(services)).Append(options);
        var key = section?.GetSection(Acl).Exists() == true && all.All(each => each.Acl is null) ? Acl
            : section?[Root] is { } root && all.All(each => each.Root != root) ? Root
            : null;
        if (key is not null)
        {
            throw new OrleansConfigurationException(
                $"{Name}:{key} has no effect on any provider: remove the setting to keep your present states, or "
                + $"set {key} in the providers' options. If your own code reads it, give it another name");
        }
    }

    /// <summary>Returns all settings that a provider without its own servers could use.</summary>
    private IEnumerable<ServerSource> FindSources(IOptionsMonitor<GrainKeeperClientSettings> registered)
    {
        const string Section = GrainKeeperClientHosting.DefaultSection;
        foreach (var other in providers.Select(p => p.Options(services)).Where(NamesServers))
        {
            yield return new(other.Label, other.Client, Check(other.Client));
        }

        var client = services.GetService<IGrainKeeperClient>();
        var session = client?.Unwrap() ?? services.GetService<GrainKeeperClient>();
        if (client is not null && session?.Session.Options.Servers.ToString() != MissingServers.Placeholder)
        {
            yield return new("the host's client", null, session?.Session.Options);
        }

        // The host's client has read the section, and the program may have overridden its values.
        if (client is not null && Section.Equals(registered.CurrentValue.Section, StringComparison.OrdinalIgnoreCase))
        {
            yield break;
        }

        var settings = new GrainKeeperClientSettings();
        if (services.GetService<IConfiguration>() is { } configuration)
        {
            settings.Read(configuration.GetSection(Section));
        }

        var name = settings.Servers.Length > 0 ? $"the section {Section}" : "the host's own server";
        if (client is null)
        {
            GrainKeeperClientHosting.UseOwnServer(settings, services);
        }

        if (settings.Servers.Length > 0)
        {
            yield return new(name, settings, Check(settings));
        }
        else if (client is null
            && settings is not { Credentials.Count: 0, TlsCertificateFile: null, DefaultAcl: null or "" })
        {
            yield return new($"the section {Section} (credentials or an ACL without Servers)", settings, null);
        }
    }

    private static bool NamesServers(GrainKeeperProviderOptions options) =>
        options.Client.Servers.Length > 0 && string.IsNullOrEmpty(options.ServiceKey);

    private GrainKeeperClient Shared(GrainKeeperClientSettings settings)
    {
        lock (_lock)
        {
            var key = JsonSerializer.Serialize(settings);
            return _clients.TryGetValue(key, out var client)
                ? client
                : _clients[key] = GrainKeeperClient.Start(Check(settings) with
                {
                    Logger = loggers.CreateLogger<GrainKeeperClient>(),
                    Description = settings.Description ?? $"Orleans {cluster.Value.ServiceId}",
                });
        }
    }

    private static GrainKeeperClientOptions Check(GrainKeeperClientSettings settings)
    {
        try
        {
            return settings.ToOptions() with { RenewSession = true };
        }
        catch (Exception e) when (e is FormatException or ArgumentException)
        {
            throw new OrleansConfigurationException($"Connection to GrainKeeper: {e.Message}", e);
        }
    }
}

/// <summary>A provider of the host. Other providers may share its connection.</summary>
/// <param name="Options">Returns its options.</param>
internal sealed record RegisteredProvider(Func<IServiceProvider, GrainKeeperProviderOptions> Options);

/// <summary>Shared registrations of silos and clients.</summary>
internal static class ProviderServiceCollectionExtensions
{
    /// <summary>How often Orleans requests the list of gateways. A watch keeps the list current, so a request costs nothing.</summary>
    private static readonly TimeSpan _gatewayListRefreshPeriod = TimeSpan.FromSeconds(1);

    /// <summary>Returns the options of a provider.</summary>
    public static TOptions OptionsOf<TOptions>(this IServiceProvider provider, string name)
        where TOptions : GrainKeeperProviderOptions => provider.GetRequiredService<IOptionsMonitor<TOptions>>().Get(name);

    /// <summary>Registers the services that every provider needs.</summary>
    public static void AddProvider<TOptions>(this IServiceCollection services, string name, Action<OptionsBuilder<TOptions>>? configure)
        where TOptions : GrainKeeperProviderOptions
    {
        var options = services.AddOptions<TOptions>(name).Configure(o => o.Name = name);
        configure?.Invoke(options);
        services.AddSingleton(new RegisteredProvider(p => p.OptionsOf<TOptions>(name)));
        services.TryAddSingleton<SharedClients>();
        services.TryAddEnumerable(ServiceDescriptor.Singleton<IGeneralizedCodec, ClientExceptionCodec>());
    }

    /// <summary>Registers the membership table, and the service that refreshes the silo's view after each change.</summary>
    public static void AddMembershipTable(this IServiceCollection services, Action<OptionsBuilder<GrainKeeperClusteringOptions>>? configure)
    {
        services.AddProvider(Options.DefaultName, configure);
        services.AddSingleton(p => Table(p));
        services.AddSingleton<IMembershipTable>(p => new GrainKeeperMembershipTable(p.GetRequiredService<MembershipTableReader>(), clusterId => Table(p, clusterId)));
        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(p =>
        {
            // The table now exists, so its client can be resolved. Invalid options fail here.
            var table = p.GetRequiredService<IMembershipTable>();
            _ = p.GetRequiredService<MembershipTableReader>().Nodes.Client;
            if (table is GrainKeeperMembershipTable)
            {
                var options = p.OptionsOf<GrainKeeperClusteringOptions>(Options.DefaultName);
                p.GetRequiredService<SharedClients>().RequireOtherServers(options);
            }

            return ActivatorUtilities.CreateInstance<MembershipRefresher>(p);
        });
        services.AddSingleton<MembershipClock>();
        services.AddSingleton<ILifecycleParticipant<ISiloLifecycle>>(p => p.GetRequiredService<MembershipClock>());
        services.TryAddKeyedSingleton<TimeProvider>(
            TimeProviderNames.Membership, (p, _) => p.GetRequiredService<MembershipClock>());
    }

    /// <summary>Registers the list of gateways, and a short refresh period for it.</summary>
    public static void AddGatewayList(this IServiceCollection services, Action<OptionsBuilder<GrainKeeperClusteringOptions>>? configure)
    {
        services.AddProvider(Options.DefaultName, configure);
        services.AddSingleton(p => new MembershipTableReader(p.GetRequiredService<SharedClients>()
            .OfCluster(p.OptionsOf<GrainKeeperClusteringOptions>(Options.DefaultName))));
        services.AddSingleton<IGatewayListProvider>(p => ActivatorUtilities.CreateInstance<GrainKeeperGatewayListProvider>(p));

        // Inserted before all other options, so that the program's own settings override it.
        services.Insert(0, ServiceDescriptor.Singleton<IConfigureOptions<GatewayOptions>>(new ConfigureOptions<GatewayOptions>(o => o.GatewayListRefreshPeriod = _gatewayListRefreshPeriod)));
    }

    private static MembershipTableReader Table(IServiceProvider provider, string? clusterId = null) =>
        new(provider.GetRequiredService<SharedClients>()
            .OfMembership(provider.OptionsOf<GrainKeeperClusteringOptions>(Options.DefaultName), clusterId));
}

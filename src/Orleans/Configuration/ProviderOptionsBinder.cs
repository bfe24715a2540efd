using GrainKeeper.Client;
using GrainKeeper.Client.Configuration;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Orleans.Configuration;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Options;
using Orleans.GrainDirectory;
using Orleans.Providers;
using Orleans.Storage;

[assembly: RegisterProvider("GrainKeeper", "Clustering", "Silo", typeof(ClusteringProviderBuilder))]
[assembly: RegisterProvider("GrainKeeper", "Clustering", "Client", typeof(ClusteringProviderBuilder))]
[assembly: RegisterProvider("GrainKeeper", "GrainDirectory", "Silo", typeof(GrainDirectoryProviderBuilder))]
[assembly: RegisterProvider("GrainKeeper", "Reminders", "Silo", typeof(ReminderProviderBuilder))]
[assembly: RegisterProvider("GrainKeeper", "GrainStorage", "Silo", typeof(GrainStorageProviderBuilder))]

namespace GrainKeeper.Orleans.Configuration;

/// <summary>Reads a provider's options from Orleans' configuration: <c>"ProviderType": "GrainKeeper"</c> and the properties of the options.</summary>
internal static class ProviderOptionsBinder
{
    // These keys are those of Orleans' own providers.
    private const string ConnectionString = "ConnectionString";
    private const string ConnectionName = "ConnectionName";
    private const string SerializerKey = "SerializerKey";

    private static readonly string[] ClientKeys =
        Array.ConvertAll(typeof(GrainKeeperClientSettings).GetProperties(), property => property.Name);

    private static readonly string[] ProviderKeys =
    [
        ConnectionString, ConnectionName, nameof(GrainKeeperProviderOptions.ServiceKey),
        nameof(GrainKeeperProviderOptions.Root), nameof(GrainKeeperProviderOptions.Acl),
    ];

    private static readonly string[] StorageKeys =
    [
        SerializerKey, nameof(GrainKeeperGrainStorageOptions.DeleteStateOnClear),
        nameof(GrainKeeperGrainStorageOptions.EnforceSingleActivation),
    ];

    /// <summary>Binds the options to a configuration section.</summary>
    public static void Configure<TOptions>(OptionsBuilder<TOptions> options, IConfigurationSection section)
        where TOptions : GrainKeeperProviderOptions => options.Configure<IServiceProvider>((o, services) =>
    {
        var values = new SettingReader(section);
        o.Client.Read(values.Section(nameof(o.Client)));
        o.ServiceKey = values.Text(nameof(o.ServiceKey)) ?? o.ServiceKey;
        o.Root = values.Text(nameof(o.Root)) ?? o.Root;
        if (section.GetSection(nameof(o.Acl)).Exists())
        {
            values.Refuse(nameof(o.Acl), "cannot be given in configuration: set it in the program, by the options' property Acl");
        }

        if (o is GrainKeeperGrainStorageOptions states)
        {
            states.DeleteStateOnClear = values.Switch(nameof(states.DeleteStateOnClear)) ?? states.DeleteStateOnClear;
            states.EnforceSingleActivation = values.Switch(nameof(states.EnforceSingleActivation)) ?? states.EnforceSingleActivation;
        }

        RefuseMisplacedKeys(values, o);
        values.ThrowIfInvalid<TOptions>();
        ReadServers(o, section, services);
        if (o is IStorageProviderSerializerOptions storage && section[SerializerKey] is { Length: > 0 } key)
        {
            storage.GrainStorageSerializer = services.GetRequiredKeyedService<IGrainStorageSerializer>(key);
        }
    });

    /// <summary>Refuses the keys that have a meaning elsewhere. Others may belong to the program.</summary>
    private static void RefuseMisplacedKeys(SettingReader values, GrainKeeperProviderOptions options)
    {
        var client = values.Section(nameof(options.Client));
        values.RefuseAny(ClientKeys, $"has no effect here: move it into {client.Path}, with the servers");
        client.RefuseAny(ProviderKeys, $"has no effect here: move it into {values.Path}");
        client.RefuseAny(StorageKeys, "has no effect here: move it beside the ProviderType of a grain storage");
        if (options is not GrainKeeperGrainStorageOptions)
        {
            values.RefuseAny(StorageKeys, "has no effect here: move it beside the ProviderType of a grain storage");
        }
    }

    private static void ReadServers(
        GrainKeeperProviderOptions options, IConfigurationSection section, IServiceProvider services)
    {
        var configuration = services.GetRequiredService<IConfiguration>();
        List<(string Key, string? Servers)> named =
            [("Client:Servers", options.Client.Servers), (ConnectionString, section[ConnectionString])];
        if (section[ConnectionName] is { Length: > 0 } name)
        {
            named.Add((ConnectionName, configuration.GetConnectionString(name) is { Length: > 0 } found
                ? found
                : throw new OrleansConfigurationException(
                    $"{section.Path}:{ConnectionName} has no effect, because ConnectionStrings:{name} is not set: "
                    + "remove the setting to keep your present states, or add that connection string")));
        }

        // Aspire sets its resource's name as the service key, and a connection string of that name.
        if (options.ServiceKey is { Length: > 0 } resource
            && !services.GetRequiredService<IServiceProviderIsKeyedService>()
                .IsKeyedService(typeof(IGrainKeeperClient), resource)
            && configuration.GetConnectionString(resource) is { Length: > 0 } connection)
        {
            options.ServiceKey = null;
            named.Add((nameof(options.ServiceKey), connection));
        }

        options.Client.Servers = named.Where(n => n.Servers is [_, ..]).DistinctBy(n => n.Servers).ToList() switch
        {
            [] => string.Empty,
            [var only] => only.Servers!,
            var several => throw new OrleansConfigurationException(
                $"{section.Path} names different servers in {string.Join(" and ", several.Select(n => n.Key))}: "
                + "keep only the setting that leads to your present states"),
        };
    }
}

/// <summary>Configures clustering.</summary>
internal sealed class ClusteringProviderBuilder : IProviderBuilder<ISiloBuilder>, IProviderBuilder<IClientBuilder>
{
    public void Configure(ISiloBuilder builder, string? name, IConfigurationSection configurationSection) =>
        builder.UseGrainKeeperClustering((OptionsBuilder<GrainKeeperClusteringOptions> options) => ProviderOptionsBinder.Configure(options, configurationSection));

    public void Configure(IClientBuilder builder, string? name, IConfigurationSection configurationSection) =>
        builder.UseGrainKeeperClustering((OptionsBuilder<GrainKeeperClusteringOptions> options) => ProviderOptionsBinder.Configure(options, configurationSection));
}

/// <summary>Configures grain directories.</summary>
internal sealed class GrainDirectoryProviderBuilder : IProviderBuilder<ISiloBuilder>
{
    private const string Default = GrainDirectoryAttribute.DEFAULT_GRAIN_DIRECTORY;

    // Keys of the configuration ignore case, but Orleans' names of directories do not.
    public void Configure(ISiloBuilder builder, string? name, IConfigurationSection configurationSection) => builder.AddGrainKeeperGrainDirectory(
        name is null || name.Equals(Default, StringComparison.OrdinalIgnoreCase) ? Default : name,
        (OptionsBuilder<GrainKeeperGrainDirectoryOptions> options) => ProviderOptionsBinder.Configure(options, configurationSection));
}

/// <summary>Configures grain storage.</summary>
internal sealed class GrainStorageProviderBuilder : IProviderBuilder<ISiloBuilder>
{
    public void Configure(ISiloBuilder builder, string? name, IConfigurationSection configurationSection) => builder.AddGrainKeeperGrainStorage(
        name ?? ProviderConstants.DEFAULT_STORAGE_PROVIDER_NAME,
        (OptionsBuilder<GrainKeeperGrainStorageOptions> options) => ProviderOptionsBinder.Configure(options, configurationSection));
}

/// <summary>Configures reminders.</summary>
internal sealed class ReminderProviderBuilder : IProviderBuilder<ISiloBuilder>
{
    public void Configure(ISiloBuilder builder, string? name, IConfigurationSection configurationSection) =>
        builder.UseGrainKeeperReminders((OptionsBuilder<GrainKeeperReminderOptions> options) => ProviderOptionsBinder.Configure(options, configurationSection));
}

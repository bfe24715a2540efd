using GrainKeeper.Client;
using GrainKeeper.Client.Configuration;
using GrainKeeper.Orleans.Configuration;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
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

        values.ThrowIfInvalid<TOptions>();

        // These keys are those of Orleans' own providers.
        var servers = section["ConnectionString"];
        if (string.IsNullOrEmpty(servers) && section["ConnectionName"] is { Length: > 0 } name)
        {
            servers = services.GetRequiredService<IConfiguration>().GetConnectionString(name);
            if (string.IsNullOrEmpty(servers))
            {
                // Only a warning, because configurations with this mistake may already have stored their data at the default servers.
                services.GetService<ILoggerFactory>()?.CreateLogger(typeof(ProviderOptionsBinder)).LogWarning(
                    "{Section}:ConnectionName is ignored, because ConnectionStrings:{Name} is not set: add that connection string, or remove the name", section.Path, name);
            }
        }

        // Aspire sets its resource's name as the service key, and a connection string of that name.
        if (o.ServiceKey is { Length: > 0 } resource
            && !services.GetRequiredService<IServiceProviderIsKeyedService>().IsKeyedService(typeof(IGrainKeeperClient), resource)
            && services.GetRequiredService<IConfiguration>().GetConnectionString(resource) is { Length: > 0 } connection)
        {
            o.ServiceKey = null;
            servers ??= connection;
        }

        if (!string.IsNullOrEmpty(servers))
        {
            o.Client.Servers = servers;
        }

        if (o is IStorageProviderSerializerOptions storage && section["SerializerKey"] is { Length: > 0 } key)
        {
            storage.GrainStorageSerializer = services.GetRequiredKeyedService<IGrainStorageSerializer>(key);
        }
    });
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
    public void Configure(ISiloBuilder builder, string? name, IConfigurationSection configurationSection) => builder.AddGrainKeeperGrainDirectory(
        name ?? GrainDirectoryAttribute.DEFAULT_GRAIN_DIRECTORY,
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

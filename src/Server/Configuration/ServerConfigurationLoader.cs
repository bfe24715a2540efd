using System.Globalization;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Creates a <see cref="ServerConfiguration"/> from a zoo.cfg, .NET configuration, the environment and the command line.</summary>
internal static class ServerConfigurationLoader
{
    /// <summary>Loads and validates the configuration.</summary>
    /// <param name="request">The sources.</param>
    /// <exception cref="ConfigurationException">The configuration has errors. The exception contains all errors and warnings.</exception>
    public static ServerConfiguration Load(ConfigurationSources request)
    {
        var report = Read(request);
        return report.Configuration ?? throw new ConfigurationException(report.Problems);
    }

    /// <summary>Loads and validates the configuration. Returns errors instead of throwing, and all effective settings.</summary>
    /// <remarks>Also reports expiring certificates, which a running server reports by its monitor.</remarks>
    internal static ConfigurationReport Examine(ConfigurationSources request)
    {
        var report = Read(request);
        return report.Configuration is { } configuration
            ? report with { Problems = [.. report.Problems, .. CertificateExpiry.FindWarnings(configuration)] }
            : report;
    }

    private static ConfigurationReport Read(ConfigurationSources request)
    {
        var problems = new List<ConfigurationProblem>();
        var settings = SettingSet.Collect(request, problems);
        problems.AddRange(settings.Select(UnknownKeys.FindWarning).OfType<ConfigurationProblem>());
        var values = new ValueReader(settings, problems);
        var logging = LoggingSettingsReader.Read(request, problems);
        var configuration = KeyCatalogue.Tables.Aggregate(ServerConfiguration.Defaults, (c, table) => table.Apply(c, values));
        RequiredProtections.Check(values);
        if (configuration.FindSelf() is { } own)
        {
            configuration = own.Role == MemberRole.Witness ? MakeWitness(values, configuration) : configuration;
            CheckOwnPorts(values, own, configuration);
            configuration = configuration.WithoutConflictingPorts(values, own);
        }

        configuration = configuration with { SecretFiles = settings.SecretFiles };
        var applying = settings.Where(s => s.Value.Length > 0 && UnknownKeys.FindWarning(s) is null).ToList();
        return new ConfigurationReport(applying, problems, problems.Exists(p => p.IsError) ? null : configuration with { Logging = logging, Warnings = problems });
    }

    private static ServerConfiguration MakeWitness(ValueReader values, ServerConfiguration configuration)
    {
        // secureClientPort causes no warning: the witness opens no such port, but its gateway needs the key for TLS.
        if (values.Has(ClientKeys.Port))
        {
            values.Warn(ClientKeys.Port, "ignored: a witness serves no clients", "remove the line");
        }

        return configuration with
        {
            Clients = configuration.Clients with { ClientPort = null, SecureClientPort = null },
            Replica = configuration.Replica with { Zab = configuration.Replica.Zab with { IsWitness = true } },
        };
    }

    private static void CheckOwnPorts(ValueReader values, ServerEntry own, ServerConfiguration configuration)
    {
        if (own.SiloPort == own.GatewayPort || own.ClientPort == own.SiloPort || own.ClientPort == own.GatewayPort)
        {
            // The invalid server line is already reported.
            return;
        }

        var taken = new Dictionary<int, string> { [configuration.ListenSiloPort ?? own.SiloPort] = "the silo port" };
        foreach (var (port, key) in new (int?, string)[]
        {
            (configuration.ListenGatewayPort ?? own.GatewayPort, "listen.gatewayPort"), (configuration.Clients.ClientPort, ClientKeys.Port),
            (configuration.Clients.SecureClientPort, ClientKeys.SecurePort),
        })
        {
            if (port is { } number && !taken.TryAdd(number, key))
            {
                values.Error(key, string.Create(CultureInfo.InvariantCulture, $"port {number} is also {taken[number]} of this server"), "use a different port for each");
            }
        }
    }
}

/// <summary>The result of loading the configuration.</summary>
/// <param name="Settings">The effective settings by key.</param>
/// <param name="Problems">Errors and warnings.</param>
/// <param name="Configuration">The configuration; null if there are errors.</param>
internal sealed record ConfigurationReport(IReadOnlyList<Setting> Settings, IReadOnlyList<ConfigurationProblem> Problems, ServerConfiguration? Configuration);

/// <summary>The sources of the configuration. Later ones have priority: appsettings.json, the file, the environment, the command line.</summary>
internal sealed record ConfigurationSources
{
    /// <summary>A zoo.cfg, or a .json file with a section <c>GrainKeeper</c>; null for none.</summary>
    public string? File { get; init; }

    /// <summary>The server id from the command line, or null.</summary>
    public int? Id { get; init; }

    /// <summary>Settings of the command line, each <c>key=value</c>.</summary>
    public IReadOnlyList<string> Settings { get; init; } = [];

    /// <summary>The directory of appsettings.json, or null to look for none.</summary>
    public string? AppSettingsDirectory { get; init; }

    /// <summary>Environment variables; only names that start with <c>GRAINKEEPER_</c> are settings.</summary>
    public IReadOnlyDictionary<string, string> Environment { get; init; } = new Dictionary<string, string>();

    /// <summary>Settings from the configuration and the code of a custom host. They have priority over the files.</summary>
    internal IReadOnlyList<Setting> Host { get; init; } = [];

    /// <summary>The data directory of ZooKeeper's official image.</summary>
    internal string ImageVolume { get; init; } = "/data";

    /// <summary>Returns defaults for keys that are not set, depending on the other settings.</summary>
    internal Func<SettingSet, IEnumerable<Setting>>? Defaults { get; init; }
}

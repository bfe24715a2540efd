using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Reads the settings of a server in a custom host from the host's configuration and code, and adds the defaults for such servers.</summary>
internal static class HostSettingsReader
{
    private const string File = "configFile";
    private const string OnFatalError = "onFatalError";

    /// <summary>
    /// Reads all settings. Before <paramref name="configure"/> is called, the properties that are not configuration keys (the configuration file and
    /// the action on a fatal error) are initialized from the section.
    /// </summary>
    /// <exception cref="ConfigurationException">The configuration has errors. The exception contains all of them.</exception>
    public static (ServerConfiguration Configuration, FatalErrorAction OnFatalError) Read(IHostApplicationBuilder host, string section, Action<GrainKeeperServerSettings>? configure)
    {
        var problems = new List<ConfigurationProblem>();
        var found = JsonSettings.Of(host.Configuration.GetSection(section), _ => section);
        var settings = new GrainKeeperServerSettings
        {
            ConfigurationFile = Take(found, File)?.Value,
            OnFatalError = Take(found, OnFatalError) is { } action ? ReadAction(action, problems) : default,
        };
        configure?.Invoke(settings);
        var report = ServerConfigurationLoader.Examine(new ConfigurationSources
        {
            File = settings.ConfigurationFile,
            Environment = EnvironmentOf(),
            Host = [.. found, .. settings.Keys],
            Defaults = set => DefaultsOf(set, host.Environment),
        });
        problems.AddRange(report.Problems);
        return report.Configuration is { } configuration && !problems.Exists(p => p.IsError)
            ? (configuration with { Warnings = [.. configuration.Warnings.Select(WithSection)] }, settings.OnFatalError)
            : throw new ConfigurationException([.. problems.Select(WithSection)]);

        // Missing keys are also reported with the name of the section.
        ConfigurationProblem WithSection(ConfigurationProblem problem) =>
            problem.Where is null || problem.Where == section ? problem with { Key = $"{section}:{problem.Key}", Where = null } : problem;
    }

    /// <summary>
    /// Returns the defaults for a server in a custom host. Without server lines, clients can connect only from this machine. The data directory has a
    /// default only in the Development environment. Elsewhere it must be configured, because the data must be persistent.
    /// </summary>
    private static IEnumerable<Setting> DefaultsOf(SettingSet set, IHostEnvironment environment)
    {
        const string Where = "default of a server in a custom host";
        if (set["admin.serverPort"] is null)
        {
            // The admin port is off by default. The host maps the administration pages into its own site instead, and that site often uses port 8080.
            yield return new Setting("admin.enableServer", "false", Where);
        }

        if (environment.IsDevelopment() && Environment.GetFolderPath(Environment.SpecialFolder.LocalApplicationData) is { Length: > 0 } folder)
        {
            yield return new Setting("dataDir", Path.Combine(folder, "grainkeeper", environment.ApplicationName), Where);
        }

        if (set["clientPort"] is null && set["secureClientPort"] is null && !set.Any(s => KeyCatalogue.Find(s.NormalizedKey) == EnsembleKeys.Server))
        {
            yield return new Setting("clientPort", "2181", Where);
            yield return new Setting("clientPortAddress", "127.0.0.1", Where);
        }
    }

    private static Setting? Take(List<Setting> settings, string key)
    {
        var index = settings.FindIndex(s => s.Key.Equals(key, StringComparison.OrdinalIgnoreCase) && s.Value.Length > 0);
        if (index < 0)
        {
            return null;
        }

        var found = settings[index];
        settings.RemoveAt(index);
        return found;
    }

    private static FatalErrorAction ReadAction(Setting setting, List<ConfigurationProblem> problems)
    {
        if (EnumKey<FatalErrorAction>.Parse(setting.Value) is not { } action)
        {
            problems.Add(new ConfigurationProblem(true, setting.Key, setting.Where, setting.Value, "must be stopHost or endProcess",
                "write one of these words, or remove the setting to use stopHost"));
            return default;
        }

        return action;
    }

    // Returns the environment variables for expanding ~ and ${NAME} in values. Variables that are settings are left out, because this server takes
    // its settings from the host's configuration.
    private static Dictionary<string, string> EnvironmentOf() => Environment.GetEnvironmentVariables().Cast<System.Collections.DictionaryEntry>()
        .Where(e => e is { Key: string name, Value: string } && !name.StartsWith("GRAINKEEPER_", StringComparison.OrdinalIgnoreCase) && !name.StartsWith(LoggingSettingsReader.Section, StringComparison.OrdinalIgnoreCase))
        .ToDictionary(e => (string)e.Key, e => (string)e.Value!, StringComparer.Ordinal);
}

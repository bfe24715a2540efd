using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Commands.Dev;

/// <summary>Limits the output of a development ensemble's servers to warnings, and the audit log if enabled.</summary>
internal static class DevLogging
{
    private const string Default = "Logging:LogLevel:Default";
    private const string Audit = "Logging:LogLevel:GrainKeeper.Audit";

    /// <summary>Returns the settings to add. They override no level that the user has chosen.</summary>
    public static string[] Defaults(DevOptions options)
    {
        var sources = new ConfigurationSources
        {
            Settings = options.Settings,
            AppSettingsDirectory = Directory.GetCurrentDirectory(),
            Environment = ConfigurationArguments.ReadEnvironment(),
        };

        // The servers report invalid settings.
        var chosen = LoggingSettingsReader.Read(sources, problems: []);
        return options.LogLevel is not null || chosen.ContainsKey(Default) ? []
            : chosen.ContainsKey(Audit) ? [$"{Default}=Warning"]
            : [$"{Default}=Warning", $"{Audit}=Information"];
    }
}

using System.Text.Json;
using GrainKeeper.Platform.Native;
using GrainKeeper.Silo.Hosting;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Reads .NET's section <c>Logging</c> from the usual sources. Ignores invalid values with a warning, because logging must not prevent a start.</summary>
internal sealed class LoggingSettingsReader
{
    public const string Section = "Logging";

    /// <summary>Whether log lines contain scopes.</summary>
    public const string Scopes = Section + ":Console:FormatterOptions:IncludeScopes";

    private const string Prefix = Section + ":";
    private readonly Dictionary<string, (string Value, string Where)> _found = new(StringComparer.OrdinalIgnoreCase);

    /// <summary>Whether a command line setting belongs to the section <c>Logging</c>.</summary>
    public static bool IsLoggingSetting(string setting) => setting.StartsWith(Prefix, StringComparison.OrdinalIgnoreCase);

    /// <summary>Returns the settings by their full keys, such as <c>Logging:LogLevel:Default</c>.</summary>
    public static IReadOnlyDictionary<string, string> Read(ConfigurationSources request, List<ConfigurationProblem> problems)
    {
        var reader = new LoggingSettingsReader();
        if (request.AppSettingsDirectory is { } directory)
        {
            reader.AddFile(Path.Combine(directory, "appsettings.json"), isOurs: false);
        }

        if (request.File is { } file && file.EndsWith(".json", StringComparison.OrdinalIgnoreCase))
        {
            reader.AddFile(file, isOurs: true);
        }

        foreach (var (name, value) in request.Environment.OrderBy(e => e.Key, StringComparer.Ordinal))
        {
            reader.Add(name.Replace("__", ":", StringComparison.Ordinal), value, $"environment variable {name}");
        }

        foreach (var setting in request.Settings.Where(s => IsLoggingSetting(s) && s.Contains('=', StringComparison.Ordinal)))
        {
            var equals = setting.IndexOf('=', StringComparison.Ordinal);
            reader.Add(setting[..equals], setting[(equals + 1)..], "command line");
        }

        return reader.Checked(problems);
    }

    private void Add(string key, string? value, string where)
    {
        if (IsLoggingSetting(key) && value is not null)
        {
            _found[key] = (value.Trim(), where);
        }
    }

    /// <summary>
    /// Adds a file. An appsettings.json in the working directory can belong to another program, so it is used only if it has a section for this server or only logging settings.
    /// Errors in a file are reported when the other settings are read.
    /// </summary>
    private void AddFile(string path, bool isOurs)
    {
        try
        {
            using var stream = new MemoryStream(LimitedFile.ReadBytes(path));
            var settings = new ConfigurationBuilder().AddJsonStream(stream).Build();
            if (isOurs || settings.GetSection(JsonSettings.Section).Exists() || settings.GetChildren().All(s => s.Key.Equals(Section, StringComparison.OrdinalIgnoreCase)))
            {
                foreach (var (key, value) in settings.AsEnumerable())
                {
                    Add(key, value, path);
                }
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or JsonException or FormatException or InvalidDataException)
        {
            // The file usually does not exist.
        }
    }

    private Dictionary<string, string> Checked(List<ConfigurationProblem> problems)
    {
        var good = new Dictionary<string, string>(StringComparer.OrdinalIgnoreCase);
        foreach (var (key, (value, where)) in _found)
        {
            if (FindProblem(key, value) is var (what, remedy))
            {
                problems.Add(new ConfigurationProblem(false, key, where, value, "left out: " + what, remedy));
            }
            else
            {
                good[key] = value;
            }
        }

        return good;
    }

    private static (string What, string Remedy)? FindProblem(string key, string value)
    {
        if (key.Equals(Prefix + "Console:FormatterName", StringComparison.OrdinalIgnoreCase))
        {
            return LogFormats.Names.Contains(value, StringComparer.OrdinalIgnoreCase) ? null : ("is an unknown format", $"write {string.Join(", ", LogFormats.Names.SkipLast(1))} or {LogFormats.Names[^1]}");
        }

        var isLevel = key.Contains(":LogLevel:", StringComparison.OrdinalIgnoreCase);
        return !isLevel || (Enum.TryParse<LogLevel>(value, ignoreCase: true, out var level) && Enum.IsDefined(level)) ? null : ("is an unknown level", $"write {string.Join(", ", Enum.GetNames<LogLevel>().SkipLast(1))} or {nameof(LogLevel.None)}");
    }
}

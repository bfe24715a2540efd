using System.Collections;
using System.Globalization;
using System.Text.Json;
using System.Text.RegularExpressions;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Silo.Configuration;

/// <summary>All settings by key. If several sources set a key, the one with the highest priority applies.</summary>
internal sealed class SettingSet : IEnumerable<Setting>
{
    private const string EnvironmentPrefix = "GRAINKEEPER_";
    private readonly Dictionary<string, Setting> _byKey = new(StringComparer.Ordinal);
    private readonly List<ConfigurationProblem> _problems;
    private readonly SettingValueParser _written;

    public SettingSet(ConfigurationSources request, List<ConfigurationProblem> problems)
    {
        _problems = problems;
        _written = new SettingValueParser(request.Environment, problems);
    }

    /// <summary>The files with secrets or private keys that were read for these settings.</summary>
    public List<string> SecretFiles { get; } = [];

    public Setting? this[string key] => _byKey.GetValueOrDefault(Setting.Normalize(key));

    public static SettingSet Collect(ConfigurationSources request, List<ConfigurationProblem> problems)
    {
        var set = new SettingSet(request, problems);
        if (request.AppSettingsDirectory is { } directory && Path.Combine(directory, "appsettings.json") is var app && File.Exists(app))
        {
            set.AddAppSettings(app);
        }

        if (request.File is { } file)
        {
            set.AddFile(file);
        }

        // Environment and command line have priority over the dynamic configuration file, and can contain its path.
        var strongest = new SettingSet(request, problems);
        foreach (var setting in request.Host)
        {
            strongest.Add(setting, plain: true);
        }

        strongest.AddEnvironment(request.Environment);
        strongest.AddCommandLine(request);

        // An invalid value of the key is reported with all other keys.
        var isImage = ImageVariables.Key.Read(new(strongest[ImageVariables.Key] is null ? set : strongest, []));
        var (image, defaultPort) = (new ImageVariables(request, problems), set[ClientKeys.Port]);
        if (isImage)
        {
            set.Override(image.Read(set, strongest));
        }

        if ((strongest[EnsembleKeys.DynamicFile] ?? set[EnsembleKeys.DynamicFile]) is { Value.Length: > 0 } dynamic)
        {
            set.AddDynamic(dynamic);
        }

        set.Override(strongest);
        if (isImage)
        {
            image.Complete(set, strongest, defaultPort);
        }

        image.ReportIgnored(isImage);
        foreach (var setting in request.Defaults?.Invoke(set).ToList() ?? [])
        {
            if (set[setting.Key] is not { Value.Length: > 0 })
            {
                set.Add(setting, plain: true);
            }
        }

        DependentDefaults.Add(set);
        return set;
    }

    public void Remove(Setting setting) => _byKey.Remove(setting.NormalizedKey);

    public IEnumerator<Setting> GetEnumerator() => _byKey.Values.OrderBy(s => s.NormalizedKey, StringComparer.Ordinal).GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    private static bool IsJson(string path) => path.EndsWith(".json", StringComparison.OrdinalIgnoreCase);

    // The appsettings.json in the working directory can belong to another program. It is used only if it has settings of this server.
    private void AddAppSettings(string path)
    {
        try
        {
            var settings = JsonSettings.Read(path);
            if (!IsClientConfiguration(settings))
            {
                PutFile(path, settings, plain: true);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            AddProblem(isError: false, path, $"the file cannot be read and is ignored: {e.Message}", "make it readable if it contains settings of this server");
        }
        catch (Exception e) when (e is JsonException or FormatException)
        {
            if (Mentions(path, JsonSettings.Section))
            {
                AddFileProblem(path, e);
            }
        }
    }

    // The client library reads the same section. Its required key Servers is not a key of the server.
    private static bool IsClientConfiguration(IReadOnlyList<Setting> settings) =>
        settings.Any(s => s.NormalizedKey == "servers") && settings.All(s => s.NormalizedKey == "clusterid" || UnknownKeys.FindWarning(s) is not null);

    private static bool Mentions(string path, string word)
    {
        try
        {
            return LimitedFile.ReadText(path).Contains($"\"{word}\"", StringComparison.OrdinalIgnoreCase);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false;
        }
    }

    public void AddFile(string path)
    {
        try
        {
            PutFile(path, IsJson(path) ? JsonSettings.Read(path) : PropertiesFile.Read(path), IsJson(path));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException or JsonException)
        {
            AddFileProblem(path, e);
        }
    }

    private void PutFile(string path, IReadOnlyList<Setting> settings, bool plain)
    {
        if (settings.Any(s => s.Value.Length > 0 && KeyCatalogue.IsSecret(s.NormalizedKey)))
        {
            SecretFiles.Add(path);
        }

        Put(settings, plain);
    }

    private void AddFileProblem(string path, Exception e)
    {
        switch (e)
        {
            case JsonException damaged:
                // Removes the position from the message, because the reader counts lines from 0.
                var what = damaged.Message.Split(" LineNumber:", 2)[0].Split(" Path:", 2)[0];

                // The reader's message about an invalid literal is replaced, because it quotes the rest of the file, which may contain secrets.
                what = damaged.Message.Contains("is an invalid JSON literal", StringComparison.Ordinal) ? "a text value needs quotation marks." : what;
                AddProblem(isError: true, string.Create(CultureInfo.InvariantCulture, $"{path}:{damaged.LineNumber + 1}"), $"it is not valid JSON: {what}", "correct the file at this line or before it");
                break;
            case FormatException:
                AddProblem(isError: true, path, $"the file cannot be parsed: {e.Message}", IsJson(path) ? "correct it, and save it as UTF-8" : "save it as UTF-8");
                break;
            default:
                AddProblem(isError: true, path, $"the file cannot be read: {e.Message}", "set the path of a readable zoo.cfg or .json file");
                break;
        }
    }

    private void AddProblem(bool isError, string where, string what, string remedy) => _problems.Add(new ConfigurationProblem(isError, "config", where, null, what, remedy));

    private void AddDynamic(Setting setting)
    {
        try
        {
            PutFile(setting.Value, PropertiesFile.Read(setting.Value), plain: false);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException)
        {
            _problems.Add(new ConfigurationProblem(
                true, setting.Key, setting.Where, setting.Value, $"the file cannot be read: {e.Message}", "set the path of the file with the server lines, or move them to the zoo.cfg"));
        }
    }

    private void AddEnvironment(IReadOnlyDictionary<string, string> environment)
    {
        foreach (var (name, value) in environment.OrderBy(e => e.Key, StringComparer.Ordinal))
        {
            if (name.StartsWith(EnvironmentPrefix, StringComparison.OrdinalIgnoreCase) && name.Length > EnvironmentPrefix.Length && !KubernetesServiceLinks.IsServiceLink(name, environment))
            {
                Add(new Setting(name[EnvironmentPrefix.Length..], value.Trim(), $"environment variable {name}"), plain: false);
            }
        }
    }

    private void Override(SettingSet stronger)
    {
        SecretFiles.AddRange(stronger.SecretFiles);
        foreach (var (key, setting) in stronger._byKey)
        {
            _byKey[key] = setting;
        }
    }

    private void AddCommandLine(ConfigurationSources request)
    {
        foreach (var text in request.Settings.Where(s => !LoggingSettingsReader.IsLoggingSetting(s)))
        {
            var equals = text.IndexOf('=', StringComparison.Ordinal);
            if (equals <= 0)
            {
                _problems.Add(new ConfigurationProblem(true, "--set", "command line", text, "does not have the form key=value", "write, for example, --set tickTime=2000"));
                continue;
            }

            Add(new Setting(text[..equals], text[(equals + 1)..].Trim(), "command line"), plain: true);
        }

        if (request.Id is { } id)
        {
            Add(new Setting("id", id.ToString(CultureInfo.InvariantCulture), "command line"), plain: true);
        }
    }

    /// <summary>Validates and adds the settings of one source.</summary>
    public void Put(IReadOnlyList<Setting> settings, bool plain)
    {
        var here = new HashSet<string>(StringComparer.Ordinal);
        foreach (var setting in settings)
        {
            if (!here.Add(setting.NormalizedKey))
            {
                _problems.Add(new ConfigurationProblem(
                    false, setting.Key, setting.Where, null, $"the key is set twice; this line overrides {_byKey[setting.NormalizedKey].Where}", "delete one of them"));
            }

            if ((setting.Key + setting.Value).Contains(TextFileReader.Damaged, StringComparison.Ordinal) && UnknownKeys.FindWarning(setting) is null)
            {
                _problems.Add(new ConfigurationProblem(
                    true, setting.Key, setting.Where, null, "the line has characters that are not UTF-8: the file may be in ISO 8859-1 or Windows-1252", "save the file as UTF-8"));
            }

            Add(setting, plain);
        }
    }

    private void Add(Setting setting, bool plain) => _byKey[setting.NormalizedKey] = _written.Read(setting, plain);
}

/// <summary>A key and its value, with their source.</summary>
/// <param name="Key">The key as written.</param>
/// <param name="Value">The value as written, trimmed.</param>
/// <param name="Where">File and line, environment variable, or <c>command line</c>.</param>
internal sealed record Setting(string Key, string Value, string Where)
{
    /// <summary>The normalized key: environment variables cannot contain dots, and .NET configuration uses colons as separators.</summary>
    public string NormalizedKey { get; } = Normalize(Key);

    /// <summary>Whether a properties file had a single backslash before a name, as in a path of Windows.</summary>
    public bool HasLostBackslash { get; init; }

    public static string Normalize(string key)
    {
        var normal = key.Trim().Replace("__", ".", StringComparison.Ordinal).Replace(':', '.').Replace('_', '.').ToLowerInvariant();
        return normal.StartsWith("zookeeper.", StringComparison.Ordinal) ? normal["zookeeper.".Length..] : normal;
    }
}

/// <summary>
/// Recognizes the variables that Kubernetes adds to every container for each Service of the namespace. For a Service named grainkeeper-server they have the prefix of settings:
/// <c>GRAINKEEPER_SERVER_PORT=tcp://10.0.0.9:2181</c>.
/// </summary>
internal static partial class KubernetesServiceLinks
{
    /// <summary>Whether Kubernetes has added a variable for a Service.</summary>
    public static bool IsServiceLink(string name, IReadOnlyDictionary<string, string> environment) =>
        Parts().Match(name) is { Success: true } match && environment.ContainsKey(match.Groups["service"].Value + "_SERVICE_HOST");

    [GeneratedRegex("^(?<service>.+?)_(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$")]
    private static partial Regex Parts();
}

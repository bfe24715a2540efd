using System.Text.RegularExpressions;

namespace GrainKeeper.Silo.Configuration;

/// <summary>
/// Translates the environment variables of ZooKeeper's official image to settings, and reports variables that are
/// ignored. Messages contain no values, because those may be secret.
/// </summary>
internal sealed class ImageVariables(
    IReadOnlyDictionary<string, string> environment, List<ConfigurationProblem> problems)
{
    public static readonly BooleanKey Key = KeyFactories.Server.Switch(
        "imageVariables",
        c => c.ReadsImageVariables,
        "reads the [variables of ZooKeeper's image](install.md#the-image), such as `ZOO_SERVERS`",
        (c, on) => c with { ReadsImageVariables = on });

    private const string Id = "ZOO_MY_ID";
    private const string ConfigurationDirectory = "ZOO_CONF_DIR";

    private static readonly string[] Lists = ["ZOO_SERVERS", "ZOO_CFG_EXTRA"];
    private static readonly string[] Scripts = ["zookeeper-env.sh", "java.env"];
    private static readonly string[] JavaFlags = ["JAVA_TOOL_OPTIONS", "SERVER_JVMFLAGS", "JVMFLAGS"];
    private static readonly string[] OtherJavaFlags = ["KAFKA_OPTS", "EXTRA_ARGS", "JAVA_OPTS", "_JAVA_OPTIONS"];
    private static readonly string[] Properties =
        ["-Dzookeeper.", "-Djute.", "-Dznode.", "-Dreadonlymode.", "-Djava.security."];

    private static readonly string[] Prefixes = ["ZOO_", "ZOOKEEPER_", "ZK_", "ALLOW_ANONYMOUS_LOGIN"];

    private static readonly Dictionary<string, string> Keys = new(StringComparer.Ordinal)
    {
        ["ZOO_DATA_DIR"] = "dataDir",
        ["ZOO_DATA_LOG_DIR"] = "dataLogDir",
        ["ZOO_PORT"] = "clientPort",
        ["ZOO_TICK_TIME"] = "tickTime",
        ["ZOO_INIT_LIMIT"] = "initLimit",
        ["ZOO_SYNC_LIMIT"] = "syncLimit",
        ["ZOO_MAX_CLIENT_CNXNS"] = "maxClientCnxns",
        ["ZOO_STANDALONE_ENABLED"] = "standaloneEnabled",
        ["ZOO_ADMINSERVER_ENABLED"] = "admin.enableServer",
        ["ZOO_AUTOPURGE_PURGEINTERVAL"] = "autopurge.purgeInterval",
        ["ZOO_AUTOPURGE_SNAPRETAINCOUNT"] = "autopurge.snapRetainCount",
        ["ZOO_4LW_COMMANDS_WHITELIST"] = "4lw.commands.whitelist",
    };

    private readonly HashSet<string> _used = new(StringComparer.Ordinal);

    /// <summary>Returns the settings of the variables. Later ones have priority.</summary>
    /// <param name="given">The settings of all other sources. Later ones have priority.</param>
    public List<Setting> Read(IReadOnlyList<Setting> given)
    {
        string? Given(string key) => given.LastOrDefault(s => s.NormalizedKey == Setting.Normalize(key))?.Value;

        // A list from another source stays whole: a mixture of two lists would have other quorums.
        var settings = JavaFlags.SelectMany(name => Parse(name, PropertiesOf(Take(name))))
            .Concat(ReadJavaEnv()).Concat(ReadFile()).ToList();
        if (given.Any(IsServer))
        {
            Drop(settings, IsServer, "the server list is already set");
        }

        var directory = Given(ServerKeys.DataLogDir) ?? Given(ServerKeys.DataDir);
        if (directory is not null && ForeignDataDirectory.IsServerDirectory(directory))
        {
            Drop(settings, s => IsDirectory(s) && s.Value != directory, $"this server's data is in {directory}");
        }

        if (!settings.Exists(IsDirectory) && directory is not (null or "/data") && Directory.Exists("/data/version-2"))
        {
            Warn("/data", $"contains ZooKeeper's data, but this server uses {directory}", "see docs/use/import.md");
        }

        // As in the official image, the file myid has priority. A standalone server keeps the id of its data.
        var data = settings.FindLast(s => s.NormalizedKey == "datadir")?.Value ?? Given(ServerKeys.DataDir);
        if (Take(Id) is { } id
            && given.Concat(settings).Any(s => IsServer(s) || s.NormalizedKey == "dynamicconfigfile")
            && !File.Exists(Path.Combine(data ?? string.Empty, "myid")))
        {
            settings.Add(new Setting(EnsembleKeys.Id, id, WhereOf(Id)));
        }

        // The client ports of the server lines replace the image's default.
        if (settings.FindAll(IsServer) is [var line, ..] lines
            && lines.TrueForAll(s => s.Value.Contains(';', StringComparison.Ordinal)))
        {
            settings.Insert(0, new Setting(ClientKeys.Port, string.Empty, line.Where));
        }

        return settings;
    }

    /// <summary>Adds a warning for each variable of a ZooKeeper image that was not read.</summary>
    public void ReportIgnored(bool isEnabled)
    {
        foreach (var (name, value) in environment.OrderBy(e => e.Key, StringComparer.Ordinal))
        {
            if (value.Length == 0 || _used.Contains(name) || KubernetesServiceLinks.IsServiceLink(name, environment))
            {
                continue;
            }

            var isOfficial = name is Id or ConfigurationDirectory
                || Keys.ContainsKey(name) || Lists.Contains(name) || JavaFlags.Contains(name);
            var remedy = isOfficial && !isEnabled
                ? $"set {Key.Name}=true, or move the setting to the configuration file"
                : "set the key of docs/use/configuration.md in the file, or as GRAINKEEPER_KEY";
            if (Array.Exists(Prefixes, p => name.StartsWith(p, StringComparison.Ordinal)))
            {
                Warn(name, "this environment variable is ignored", remedy);
            }
            else if (JavaFlags.Concat(OtherJavaFlags).Contains(name) && PropertiesOf(value).Any())
            {
                var keys = PropertiesOf(value).Select(p => ConfigurationProblem.Clip(p.Split('=')[0]));
                Warn(name, $"this environment variable is ignored, with {string.Join(", ", keys)}", remedy);
            }
        }
    }

    private static bool IsServer(Setting setting) => KeyCatalogue.Find(setting.NormalizedKey) == EnsembleKeys.Server;

    private static bool IsDirectory(Setting setting) => setting.NormalizedKey is "datadir" or "datalogdir";

    private static string WhereOf(string name) => $"environment variable {name}";

    // Compose keeps the quotation marks of a list entry such as NAME="a b".
    private static string[] WordsOf(string? text) =>
        (text is ['"', .. var inner, '"'] ? inner : text ?? string.Empty)
            .Split(default(char[]), StringSplitOptions.RemoveEmptyEntries);

    private static IEnumerable<string> PropertiesOf(string? flags) => WordsOf(flags)
        .Where(word => Array.Exists(Properties, p => word.StartsWith(p, StringComparison.Ordinal)))
        .Select(word => word.Contains('=', StringComparison.Ordinal) ? word[2..] : word[2..] + "=");

    // The official image writes its file from the variables, unless one is mounted.
    private IEnumerable<Setting> ReadFile()
    {
        var file = Path.Combine(Take(ConfigurationDirectory) ?? "/conf", "zoo.cfg");
        try
        {
            return File.Exists(file)
                ? WithOwnPorts(PropertiesFile.Read(file))
                : Keys.Select(k => Take(k.Key) is { } value ? new Setting(k.Value, value, WhereOf(k.Key)) : null)
                    .OfType<Setting>()
                    .Concat(Lists.SelectMany(name => Parse(name, WordsOf(Take(name)))));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException)
        {
            problems.Add(new(true, "config", file, null, $"the file cannot be read: {e.Message}", "make it readable"));
            return [];
        }
    }

    // A file with only a port for TLS must not get the image's port, which admits clients without a certificate.
    private static IEnumerable<Setting> WithOwnPorts(IReadOnlyList<Setting> file) =>
        file.LastOrDefault(s => s.NormalizedKey == Setting.Normalize(ClientKeys.SecurePort)) is { Value: not "" } secure
            ? file.Prepend(new Setting(ClientKeys.Port, string.Empty, secure.Where))
            : file;

    // ZooKeeper's start script runs these files, whose properties may require authentication. They are only read here.
    private List<Setting> ReadJavaEnv()
    {
        var (directory, settings) = (Take(ConfigurationDirectory) ?? "/conf", new List<Setting>());
        foreach (var file in Scripts.Select(name => Path.Combine(directory, name)).Where(File.Exists))
        {
            try
            {
                var code = Regex.Replace(File.ReadAllText(file), @"(^|\s)#.*|=(?=[""']?-D)", " ");
                var found = PropertiesOf(Regex.Replace(code, @"[""'\\]", "")).Select(p => p.Split('=', 2))
                    .ToLookup(pair => pair[1].AsSpan().ContainsAny('$', '`'), p => new Setting(p[0], p[1], file));
                settings.AddRange(found[false]);
                problems.AddRange(found[true].Select(s => new ConfigurationProblem(
                    false, s.Key, file, null, "ignored, because it needs a shell", "write a literal value")));
                problems.Add(new(false, "config", file, null, "this script is not run: only its -D properties apply",
                    "move them to zoo.cfg"));
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                problems.Add(new(true, "config", file, null, $"it cannot be read: {e.Message}", "make it readable"));
            }
        }

        return settings;
    }

    private List<Setting> Parse(string name, IEnumerable<string> words)
    {
        var pairs = words.Select(word => word.Split('=', 2)).ToList();
        if (pairs.RemoveAll(pair => pair is not [{ Length: > 0 }, _]) > 0)
        {
            problems.Add(new(true, name, null, null, "an entry does not have the form key=value",
                "write entries such as server.1=host:2888:3888;2181, separated by spaces"));
        }

        return pairs.ConvertAll(pair => new Setting(pair[0], pair[1], WhereOf(name)));
    }

    private string? Take(string name)
    {
        _used.Add(name);
        return environment.GetValueOrDefault(name)?.Trim() is { Length: > 0 } value ? value : null;
    }

    private void Drop(List<Setting> settings, Predicate<Setting> match, string reason)
    {
        problems.AddRange(settings.FindAll(match).Select(s =>
            new ConfigurationProblem(false, s.Key, s.Where, null, $"ignored, because {reason}", "remove it")));
        settings.RemoveAll(match);
    }

    private void Warn(string name, string what, string remedy) =>
        problems.Add(new ConfigurationProblem(false, ConfigurationProblem.Clip(name), null, null, what, remedy));
}

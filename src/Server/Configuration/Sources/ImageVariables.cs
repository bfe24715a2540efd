namespace GrainKeeper.Silo.Configuration;

/// <summary>
/// Translates the environment variables of ZooKeeper's official image to settings, and reports variables that are
/// ignored. Messages contain no values, because those may be secret.
/// </summary>
internal sealed class ImageVariables(ConfigurationSources sources, List<ConfigurationProblem> problems)
{
    public static readonly BooleanKey Key = KeyFactories.Server.Switch(
        "imageVariables",
        c => c.ReadsImageVariables,
        "reads the [variables of ZooKeeper's image](install.md#the-image), such as `ZOO_SERVERS`",
        (c, on) => c with { ReadsImageVariables = on });

    private const string Id = "ZOO_MY_ID";
    private const string ConfigurationDirectory = "ZOO_CONF_DIR";
    private const string DefaultDataDirectory = "/var/lib/grainkeeper";
    private const string Default = "default of the image";

    private static readonly string[] Lists = ["ZOO_SERVERS", "ZOO_CFG_EXTRA"];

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
    private readonly SettingSet _settings = new(sources, problems);

    // The official image has a port without TLS only as a part of its default server line.
    private bool _replacesDefaultLine;

    /// <summary>Returns the settings of the variables and of the mounted files.</summary>
    /// <param name="weaker">The settings that they override.</param>
    /// <param name="stronger">The settings that override them.</param>
    public SettingSet Read(SettingSet weaker, SettingSet stronger)
    {
        string? Given(string key) => (stronger[key] ?? weaker[key]) is { Value: not "" } found ? found.Value : null;

        var scripts = new ImageScripts(Take(ConfigurationDirectory) ?? "/conf", sources.Environment, problems);
        ReadJavaFlags(scripts.Read());
        ReadFileOrVariables();
        scripts.ReportUnused(weaker.Concat(_settings).Concat(stronger));

        // A list from another source stays whole: a mixture of two lists would have other quorums.
        if (weaker.Concat(stronger).Any(IsServer))
        {
            Drop(IsServer, "the server list is already set");
        }

        var directory = Given(ServerKeys.DataLogDir) ?? Given(ServerKeys.DataDir);
        var isInUse = directory is not null && ForeignDataDirectory.IsServerDirectory(directory);
        if (isInUse)
        {
            Drop(s => IsDirectory(s) && s.Value != directory, $"this server's data is in {directory}");
        }

        if (directory is not null && directory != sources.ImageVolume && !_settings.Any(IsDirectory))
        {
            ConsiderVolume(directory, !isInUse && directory == DefaultDataDirectory && !stronger.Any(IsDirectory));
        }

        return _settings;
    }

    /// <summary>Decides the id and the ports, which depend on the settings of all sources.</summary>
    /// <param name="all">The effective settings.</param>
    /// <param name="stronger">The settings that override the variables.</param>
    /// <param name="defaultPort">The client port of the image's own file, or null.</param>
    public void Complete(SettingSet all, SettingSet stronger, Setting? defaultPort)
    {
        var values = new ValueReader(all, []);
        var data = values.Text(ServerKeys.DataDir) ?? string.Empty;
        var (id, servers) = (Take(Id), all.Count(IsServer));

        // As in the official image, the file myid has priority. A standalone server keeps the id of its data.
        if (servers > 0 && !File.Exists(Path.Combine(data, "myid")))
        {
            if (id is not null && stronger[EnsembleKeys.Id] is null)
            {
                all.Put([new Setting(EnsembleKeys.Id, id, WhereOf(Id))], plain: false);
            }
            else if (_replacesDefaultLine && !values.Has(EnsembleKeys.Id) && all["server.1"] is not null)
            {
                all.Put([new Setting(EnsembleKeys.Id, "1", Default)], plain: true);
                if (servers > 1)
                {
                    Warn(Id, "is not set, so this is server 1", "give each server its own id");
                }
            }
        }

        var defaults = new DependentDefaults(all, Default);
        var lineHasPort = defaults.OwnLine?.Contains(';', StringComparison.Ordinal) == true;
        var hasTls = _replacesDefaultLine && _settings[ClientKeys.SecurePort] is not null
            && ClientKeys.SecurePort.Read(values) > 0;
        if (defaultPort is not null && all[ClientKeys.Port] == defaultPort && (lineHasPort || hasTls))
        {
            all.Remove(defaultPort);
        }

        // Unlike in other configurations, neither the lines of other servers nor this server's host matter.
        if (!hasTls || !defaults.MayRequireTls || !(defaults.IsPlainPortClosed || defaults.IsPlainPortLocal))
        {
            return;
        }

        if (servers > 0)
        {
            defaults.RequireTlsAtGateway();
        }

        if (defaults.IsPlainPortClosed)
        {
            defaults.RequireCertificates();
        }
        else if (defaults.AdmitsOnlyCertificates)
        {
            defaults.HideRemoteReads();
        }
    }

    /// <summary>Adds a warning for each variable of a ZooKeeper image that was not read.</summary>
    public void ReportIgnored(bool isEnabled)
    {
        foreach (var (name, value) in sources.Environment.OrderBy(e => e.Key, StringComparer.Ordinal))
        {
            if (value.Length == 0 || _used.Contains(name) || IsServiceLink(name))
            {
                continue;
            }

            var isOfficial = name is Id or ConfigurationDirectory
                || Keys.ContainsKey(name) || Lists.Contains(name) || JavaProperties.Variables.Contains(name);
            var remedy = isOfficial && !isEnabled
                ? $"set {Key.Name}=true, or move the setting to the configuration file"
                : "set the key of docs/use/configuration.md in the file, or as GRAINKEEPER_KEY";
            if (Array.Exists(Prefixes, p => name.StartsWith(p, StringComparison.Ordinal)))
            {
                Warn(name, "this environment variable is ignored", remedy);
            }
            else if (JavaProperties.Variables.Concat(JavaProperties.OtherVariables).Contains(name)
                && JavaProperties.In(WordsOf(value), name).ToList() is [_, ..] properties)
            {
                var keys = properties.Select(p => ConfigurationProblem.Clip(p.Key));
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

    // File.Exists also returns false in a directory without permission, whose file may require TLS.
    private static bool MayExist(string file)
    {
        try
        {
            _ = File.GetAttributes(file);
            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return e is not (FileNotFoundException or DirectoryNotFoundException);
        }
    }

    // A directory with other content has another purpose, such as certificates.
    private static bool IsDataVolume(string directory)
    {
        try
        {
            return ForeignDataDirectory.IsServerDirectory(directory)
                || File.Exists(Path.Combine(directory, "server.lock"))
                || Directory.Exists(Path.Combine(directory, "version-2"))
                || (Directory.Exists(directory) && Directory.EnumerateFileSystemEntries(directory)
                    .All(entry => Path.GetFileName(entry) is "myid" or "lost+found" or ['.', ..]));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return true;
        }
    }

    // Users of the official image mount its data directory without naming it. Other data ends with the container.
    private void ConsiderVolume(string directory, bool isReplaceable)
    {
        var volume = sources.ImageVolume;
        var isPrepared = Path.Exists(Path.Combine(directory, "myid"))
            || Path.Exists(Path.Combine(directory, "lost+found"));
        if (isReplaceable && (isPrepared ? ForeignDataDirectory.IsServerDirectory(volume) : IsDataVolume(volume)))
        {
            _settings.Put([new Setting(ServerKeys.DataDir, volume, Default)], plain: true);
            Warn(volume, $"is mounted, so it replaces {directory}", "set ZOO_DATA_DIR to the directory for the data");
        }
        else if (Directory.Exists(Path.Combine(volume, "version-2")))
        {
            Warn(volume, $"contains ZooKeeper's data, but this server uses {directory}",
                "see docs/use/from-zookeeper.md#import-a-stopped-ensemble");
        }
        else if (directory == DefaultDataDirectory && Directory.Exists(volume))
        {
            Warn(volume, $"is mounted, but this server uses {directory}", "keep that directory on a volume");
        }
    }

    // The official image writes its file from the variables, unless one is mounted.
    private void ReadFileOrVariables()
    {
        var file = Path.Combine(Take(ConfigurationDirectory) ?? "/conf", "zoo.cfg");
        if (MayExist(file))
        {
            _settings.AddFile(file);
            _replacesDefaultLine = true;
            return;
        }

        var single = Keys.Select(k => Take(k.Key) is { } value ? new Setting(k.Value, value, WhereOf(k.Key)) : null);
        _settings.Put([.. single.OfType<Setting>()], plain: false);
        foreach (var name in Lists)
        {
            _settings.Put(Parse(name, WordsOf(Take(name))), plain: false);
        }

        _replacesDefaultLine = _settings.Any(IsServer);
    }

    // A script does not remove properties of the environment: a released server may rely on them for authentication.
    private void ReadJavaFlags(Dictionary<string, List<Setting>> scripts)
    {
        foreach (var name in ImageScripts.Variables)
        {
            var flags = WordsOf(JavaProperties.Variables.Contains(name) ? Take(name) : null);
            _settings.Put([.. JavaProperties.In(flags, WhereOf(name))], plain: false);
            _settings.Put(scripts[name], plain: false);
        }

        Drop(JavaProperties.IsOfClient, "it is not a property of servers");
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
        var value = sources.Environment.GetValueOrDefault(name)?.Trim();

        // A Service named zoo sets ZOO_PORT to a URL, unless the pod has its own value.
        return value is null or "" || (IsServiceLink(name) && value.Contains("://", StringComparison.Ordinal))
            ? null
            : value;
    }

    private bool IsServiceLink(string name) => KubernetesServiceLinks.IsServiceLink(name, sources.Environment);

    private void Drop(Func<Setting, bool> match, string reason)
    {
        foreach (var setting in _settings.Where(match).ToList())
        {
            problems.Add(new(false, setting.Key, setting.Where, null, $"ignored, because {reason}", "remove it"));
            _settings.Remove(setting);
        }
    }

    private void Warn(string name, string what, string remedy) =>
        problems.Add(new ConfigurationProblem(false, ConfigurationProblem.Clip(name), null, null, what, remedy));
}

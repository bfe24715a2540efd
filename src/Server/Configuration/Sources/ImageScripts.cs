using System.Text.RegularExpressions;

namespace GrainKeeper.Silo.Configuration;

/// <summary>
/// Finds the properties that the scripts in ZooKeeper's configuration directory give to its server. A property may
/// require authentication or disable it, so each doubt is an error. Messages contain no values.
/// </summary>
internal sealed partial class ImageScripts(
    string directory, IReadOnlyDictionary<string, string> environment, List<ConfigurationProblem> problems)
{
    private const int MaxBytes = 1024 * 1024;
    private const int MaxLoads = 16;
    private const string ClientFlags = "CLIENT_JVMFLAGS";
    private const string Remedy =
        "move the server's properties to zoo.cfg, or write only lines such as SERVER_JVMFLAGS=\"-Dkey=value\"";

    private static readonly string[] Names = ["zookeeper-env.sh", "java.env"];

    /// <summary>The variables of scripts that reach the server, the strongest last. Java itself reads three.</summary>
    public static readonly string[] Variables =
        ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "SERVER_JVMFLAGS", "JVMFLAGS", "_JAVA_OPTIONS"];

    private readonly ShellAssignments _shell =
        new(new Dictionary<string, string>(environment) { ["ZOOCFGDIR"] = directory, ["ZOO_CONF_DIR"] = directory });

    /// <summary>The server's properties that occur anywhere in the scripts.</summary>
    private readonly List<Setting> _mentioned = [];

    /// <summary>The first of the server's properties in the scripts, or in a variable that they use.</summary>
    private Setting? _first;

    /// <summary>The line from which a script may run code that cannot be read.</summary>
    private string? _unreadable;

    /// <summary>The keys that reach the server; null if a script was refused.</summary>
    private HashSet<string>? _used;

    /// <summary>Returns the properties of each of <see cref="Variables"/>.</summary>
    public Dictionary<string, List<Setting>> Read()
    {
        var isUsable = Names.Select(name => Path.Combine(directory, name)).Where(File.Exists).All(TryApply);
        var result = Variables.ToDictionary(name => name, name => isUsable ? PropertiesOf(name) : []);
        _used = isUsable ? [.. result.Values.SelectMany(list => list).Select(p => p.NormalizedKey)] : null;
        return result;
    }

    /// <summary>Reports the properties that <see cref="Read"/> has found, but not returned.</summary>
    /// <param name="settings">The settings of all sources.</param>
    public void ReportUnused(IEnumerable<Setting> settings)
    {
        if (_used is not { } used)
        {
            return;
        }

        foreach (var name in JavaProperties.OtherVariables.Append("JAVA_TOOL_OPTIONS"))
        {
            if (_shell.Assigned.TryGetValue(name, out var variable)
                && Mentions(variable.Value, name).Any(p => !used.Contains(p.NormalizedKey)))
            {
                Report(true, name, variable.Where, "has the server's properties, but does not reach the server");
                return;
            }
        }

        // Ignoring one of these properties could open a server.
        var kept = settings.Select(p => p.NormalizedKey).Concat(used);
        foreach (var property in _mentioned.Where(Protects).ExceptBy(kept, p => p.NormalizedKey).ToList())
        {
            used.Add(property.NormalizedKey);
            Report(true, property.Key, property.Where, "protects the server, but does not reach its final flags",
                "move it to zoo.cfg, or remove it from the script");
        }

        foreach (var property in _mentioned.ExceptBy(used, p => p.NormalizedKey))
        {
            Report(false, property.Key, property.Where, "ignored, because the server's final flags give it no value");
        }
    }

    private static IEnumerable<Setting> Mentions(string text, string where) => JavaProperties
        .In(PropertyName().Matches(Quoting().Replace(text, string.Empty)).Select(match => match.Value), where)
        .Where(p => JavaProperties.IsOfServer(p) || p.Key.EndsWith('$'));

    private static bool Protects(Setting property) => Protection().IsMatch($"{property.Key}={property.Value}");

    private static string Unquote(string text) =>
        text is ['"' or '\'', .. var inner, var last] && last == text[0] ? inner : text;

    private static bool IsDoubtful(string flag) => flag is ['#' or '@', ..]
        || (flag is not ['-', 'X', ..] && flag.Split('=')[0].AsSpan().Contains(ShellAssignments.Unknown[0]));

    private bool TryApply(string file)
    {
        try
        {
            var text = TextFileReader.Read(file, MaxBytes);
            var before = new Dictionary<string, Setting>(_shell.Assigned);
            var where = _shell.Apply(file, text);
            var code = Comment().Replace(text, string.Empty);
            code = where is null ? code : WithLoadedFiles(code, where);
            var withoutClient = ClientAssignment().Replace(code, string.Empty);
            code = ClientReference().IsMatch(withoutClient) ? code : withoutClient;
            var mentioned = Mentions(code, file).ToList();
            _mentioned.AddRange(mentioned);

            // The script may also pass on or remove properties that other variables have.
            var names = Word().Matches(code).Select(word => word.Value).Distinct().ToList();
            mentioned.AddRange(names
                .Select(name => before.GetValueOrDefault(name)?.Value
                    ?? (JavaProperties.Variables.Contains(name) ? "" : environment.GetValueOrDefault(name, "")))
                .SelectMany(value => Mentions(value, file)));
            _first ??= mentioned.FirstOrDefault();
            if (_first is not null && (_unreadable ?? (mentioned is [] ? null : where)) is { } line)
            {
                Report(true, _first.Key, line, "this line needs a shell, so it is unknown if the property applies");
                return false;
            }

            if (where is null)
            {
                Report(false, "config", file, "this script is not run: only the server's -D properties apply",
                    "move them to zoo.cfg");
                return true;
            }

            Report(false, "config", where, "this line needs a shell, so the script and all that it loads are ignored");
            foreach (var name in Target().Matches(code).Select(match => match.Value).Except(Variables))
            {
                _shell.Assigned[name] = new(name, ShellAssignments.Unknown, where);
            }

            return true;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or FormatException)
        {
            Report(true, "config", file, $"it cannot be read: {e.Message}",
                "correct that, or move the server's properties to zoo.cfg and remove the script");
            return false;
        }
    }

    private string WithLoadedFiles(string code, string where)
    {
        var (position, count) = (0, 0);
        for (var load = Load().Match(code); load.Success; load = Load().Match(code, position))
        {
            position = load.Index + load.Length;
            if (++count > MaxLoads)
            {
                _unreadable ??= where;
                break;
            }

            var path = _shell.Expand(code, position);
            var isFound = Path.IsPathRooted(path) && File.Exists(path);
            code += isFound ? "\n" + Comment().Replace(TextFileReader.Read(path!, MaxBytes), string.Empty) : null;

            // The script may have changed any other variable in the path.
            _unreadable ??= isFound && FixedPath().IsMatch(code, position) ? null : where;
        }

        return code;
    }

    private List<Setting> PropertiesOf(string name)
    {
        var isRead = name.EndsWith("JVMFLAGS", StringComparison.Ordinal) || _shell.IsExported(name);
        if (!isRead || !_shell.Assigned.TryGetValue(name, out var variable))
        {
            return [];
        }

        var flags = variable.Value.Split(default(char[]), StringSplitOptions.RemoveEmptyEntries)
            .Select(flag => Unquote(flag.TrimStart(ShellAssignments.Unset[0]))).ToList();
        var properties = JavaProperties.In(flags, variable.Where).ToList();
        if (flags.Exists(IsDoubtful))
        {
            var isError = _first is not null || properties.Exists(JavaProperties.IsOfServer);
            Report(isError, name, variable.Where, "contains a comment, or flags from a command or a file");
        }

        // Java removes quotes only in the variables that it reads itself.
        if (name.EndsWith("JVMFLAGS", StringComparison.Ordinal) && QuotedSkipAcl().IsMatch(variable.Value))
        {
            Report(true, "zookeeper.skipACL", variable.Where, "Java would get its quotes, and keep checking ACLs");
        }

        if (JavaProperties.Variables.Contains(name) && Mentions(environment.GetValueOrDefault(name, ""), name)
            .ExceptBy(properties.Select(p => p.NormalizedKey), p => p.NormalizedKey).Any())
        {
            Report(false, name, variable.Where, "the properties of the environment variable still apply",
                "remove them from the environment if this line must replace them");
        }

        // A value that is only an unset variable is empty for ZooKeeper too. A part of a path may come from its image.
        properties = [.. properties.GroupBy(p => p.Key, (_, same) => same.Last())];
        properties.RemoveAll(p => p.Value == ShellAssignments.Unset);
        foreach (var property in properties.Where(p => JavaProperties.IsOfServer(p) && Unresolved().IsMatch(p.Value)))
        {
            Report(true, property.Key, variable.Where, "its value needs a shell, or a variable that is not set");
        }

        properties.RemoveAll(p => Unresolved().IsMatch(p.Value));
        return properties.ConvertAll(p => p with { Value = Unquote(p.Value) });
    }

    private void Report(bool isError, string key, string where, string what, string remedy = Remedy) =>
        problems.Add(new(isError, ConfigurationProblem.Clip(key), where, null, what, remedy));

    [GeneratedRegex(@"^[ \t]*#.*|[ \t]#[^""'#\n]*$", RegexOptions.Multiline)]
    private static partial Regex Comment();

    [GeneratedRegex(@"\b" + ClientFlags + """\+?=(?:"[^"]*"|'[^']*'|[^\s;&|"']*)""")]
    private static partial Regex ClientAssignment();

    [GeneratedRegex(@"\$\{?" + ClientFlags)]
    private static partial Regex ClientReference();

    [GeneratedRegex("""\\\n|["'\\]""")]
    private static partial Regex Quoting();

    [GeneratedRegex(@"-D[\w.]+(?:\$|=\w*)?")]
    private static partial Regex PropertyName();

    [GeneratedRegex(@"\w+")]
    private static partial Regex Word();

    [GeneratedRegex(@"(?:^|[;&|(){]|\b(?:if|then|else|do|command|builtin) )[ \t]*(?:\.|source|eval)[ \t]+",
        RegexOptions.Multiline)]
    private static partial Regex Load();

    [GeneratedRegex("""\G"?(?:\$\{?(?:ZOOCFGDIR|ZOO_CONF_DIR)\b)?[^\s;$]*(?![^\s;])""")]
    private static partial Regex FixedPath();

    [GeneratedRegex("""(?i)skipACL=["']?yes["']""")]
    private static partial Regex QuotedSkipAcl();

    [GeneratedRegex(@"(?i)^(?=.*(?:auth|sslQuorum|ssl\..*(?:crl|ocsp)|secure|https|require)).*=(?:true|yes|need|\d+)$")]
    private static partial Regex Protection();

    // Commands such as read, for and unset change a variable without an equals sign.
    [GeneratedRegex(@"\b(?<!\$\{?)\w+|\b(?>\w+)(?=:?=)")]
    private static partial Regex Target();

    [GeneratedRegex(@"\$\{|[" + ShellAssignments.Unset + ShellAssignments.Unknown + "]")]
    private static partial Regex Unresolved();
}

namespace GrainKeeper.Silo.Configuration;

/// <summary>Finds ZooKeeper's system properties among the flags of Java.</summary>
internal static class JavaProperties
{
    /// <summary>The variables whose flags reach the official image's server, the strongest last.</summary>
    public static readonly string[] Variables = ["JAVA_TOOL_OPTIONS", "SERVER_JVMFLAGS", "JVMFLAGS"];

    /// <summary>The variables that have the server's flags in other installations.</summary>
    public static readonly string[] OtherVariables =
        ["KAFKA_OPTS", "EXTRA_ARGS", "JAVA_OPTS", "_JAVA_OPTIONS", "JDK_JAVA_OPTIONS"];

    private static readonly string[] Prefixes =
        ["-Dzookeeper.", "-Djute.", "-Dznode.", "-Dreadonlymode.", "-Djava.security."];

    public static IEnumerable<Setting> In(IEnumerable<string> flags, string source) =>
        from flag in flags
        where Array.Exists(Prefixes, prefix => flag.StartsWith(prefix, StringComparison.Ordinal))
        let pair = flag[2..].Split('=', 2)
        select new Setting(pair[0], pair is [_, var value] ? value : string.Empty, source);

    /// <summary>Whether a property only resembles a server line, as the client's <c>server.realm</c> does.</summary>
    public static bool IsOfClient(Setting property) =>
        KeyCatalogue.Find(property.NormalizedKey) == EnsembleKeys.Server
        && !property.NormalizedKey["server.".Length..].All(char.IsAsciiDigit);

    /// <summary>Whether a property has an effect on this server.</summary>
    public static bool IsOfServer(Setting property) =>
        KeyCatalogue.Find(property.NormalizedKey) is not null && !IsOfClient(property);
}

using GrainKeeper.Common;

namespace GrainKeeper.Silo.Configuration;

/// <summary>Creates warnings for keys without effect: ZooKeeper keys that do not apply, and unknown keys, for which it suggests the most similar one.</summary>
internal static class UnknownKeys
{
    public const string Unknown = "unknown key, ignored";
    public const string Unsupported = "not supported by this version";

    private static readonly string[] Prefixes = ["ssl.", "sasl.", "kerberos.", "quorum.auth.", "metricsprovider.", "x509."];

    /// <summary>ZooKeeper's provider classes for schemes that are always available.</summary>
    private static readonly string[] ProvidersHere = ["SASLAuthenticationProvider", "DigestAuthenticationProvider", "IPAuthenticationProvider", "X509AuthenticationProvider"];

    private static readonly string[] Names = [.. KeyCatalogue.Tables.SelectMany(t => t.Keys).SelectMany(k => k.Names)];

    private static readonly Dictionary<string, IgnoredZooKeeperKeys> Foreign =
        IgnoredZooKeeperKeys.All.SelectMany(group => group.Keys.Select(key => (Key: Setting.Normalize(key), Group: group))).ToDictionary(k => k.Key, k => k.Group);

    /// <summary>Returns the warning for a key, or null if the key is valid.</summary>
    public static ConfigurationProblem? FindWarning(Setting setting)
    {
        var key = setting.NormalizedKey;
        if (KeyCatalogue.Find(key) is not null || IsAsHere(setting))
        {
            return null;
        }

        if (Foreign.GetValueOrDefault(IsProvider(key) ? "authprovider" : key) is { } foreign)
        {
            return Warning(setting, "without effect: " + foreign.ActualBehavior, foreign.Alternative);
        }

        if (Prefixes.Any(p => key.StartsWith(p, StringComparison.Ordinal)))
        {
            return Warning(
                setting,
                Unsupported,
                "remove the line after you have checked that you do not need this protection or provider");
        }

        var guess = Spelling.FindSimilar(key, Names, Setting.Normalize) is { } near
            ? $"did you mean {near}?"
            : "see docs/use/configuration.md for the known keys";
        return Warning(setting, Unknown, guess);
    }

    /// <summary>Whether a ZooKeeper setting only requests what this server always does.</summary>
    private static bool IsAsHere(Setting setting) =>
        (setting.NormalizedKey == "digestauthenticationprovider.digestalg" && setting.Value.Equals("SHA1", StringComparison.OrdinalIgnoreCase))
        || (IsProvider(setting.NormalizedKey) && ProvidersHere.Contains(setting.Value[(setting.Value.LastIndexOf('.') + 1)..]));

    // The key can end with any number or name.
    private static bool IsProvider(string key) => key == "authprovider" || key.StartsWith("authprovider.", StringComparison.Ordinal);

    private static ConfigurationProblem Warning(Setting setting, string what, string remedy) =>
        new(false, setting.Key, setting.Where, null, what, remedy);
}

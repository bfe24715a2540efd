namespace GrainKeeper.Silo.Configuration;

/// <summary>All supported configuration keys.</summary>
internal static class KeyCatalogue
{
    /// <summary>The tables in the order in which they are read and documented in docs/use/configuration.md.</summary>
    public static readonly IReadOnlyList<KeyTable> Tables =
    [
        ServerKeys.Table, EnsembleKeys.Table, EnsembleKeys.Addresses, ClusteringKeys.Table, TimingKeys.Table, ElectionKeys.Table,
        ClientKeys.Ports, ClientKeys.Limits, ClientKeys.Features, AdminKeys.Table, StorageKeys.Table, SecurityKeys.Table, TlsKeys.OfClients, TlsKeys.OfServers, SaslKeys.Table,
        TransactionKeys.Table, DatabaseKeys.Table,
    ];

    /// <summary>
    /// Suffixes of keys with secret values. An unknown key with such a suffix is treated as secret too, because it may be a misspelled secret key.
    /// </summary>
    private static readonly string[] SecretEnds = ["password", "superdigest", "connectionstring"];

    private static readonly Dictionary<string, ConfigurationKey> ByName = Tables.SelectMany(t => t.Keys)
        .SelectMany(configurationKey => configurationKey.Names.Select(name => (Name: Setting.Normalize(name), Key: configurationKey))).ToDictionary(k => k.Name, k => k.Key);

    /// <summary>The text before and after the placeholder of keys such as <c>server.N</c>, longest suffix first.</summary>
    private static readonly (string Begin, string End, ConfigurationKey Key)[] Families =
    [
        .. from key in Tables.SelectMany(t => t.Keys)
           let chosen = key.Name.IndexOf(".N", StringComparison.Ordinal) + 1
           where chosen > 0
           let end = key.Name.IndexOf('.', chosen)
           let rest = end < 0 ? string.Empty : key.Name[end..].ToLowerInvariant()
           orderby rest.Length descending
           select (key.Name[..chosen].ToLowerInvariant(), rest, key),
    ];

    /// <summary>Returns the key with a normalized name, or null.</summary>
    public static ConfigurationKey? Find(string normal) => ByName.GetValueOrDefault(normal)
        ?? Array.Find(Families, f => normal.StartsWith(f.Begin, StringComparison.Ordinal) && normal.EndsWith(f.End, StringComparison.Ordinal)).Key;

    /// <summary>Whether the value of a key is secret.</summary>
    public static bool IsSecret(string normal) => Find(normal) is { } configurationKey ? configurationKey.Form == ValueSyntax.Secret : SecretEnds.Any(e => normal.EndsWith(e, StringComparison.Ordinal));
}

using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Tests;

/// <summary>Generates the manual's tables of configuration keys.</summary>
internal static class KeyDocumentation
{
    /// <summary>The tables of the keys that have an effect.</summary>
    public static IEnumerable<GeneratedTable> OfKeys => KeyCatalogue.Tables.Select(t => new GeneratedTable(
        "docs/use/configuration.md",
        t.Heading,
        ["key", "meaning", "range", "default"],
        t.Keys.Select(k => new[] { Code(k.Names), k.Meaning, k.Range, k.Default == "none" ? string.Empty : k.Default })));

    /// <summary>The tables of ZooKeeper's keys that have no effect.</summary>
    public static IEnumerable<GeneratedTable> OfIgnoredKeys =>
        [TableOf("Keys that concern clients", IgnoredZooKeeperKeys.OfClients), TableOf("Keys that concern servers", IgnoredZooKeeperKeys.OfServers)];

    private static GeneratedTable TableOf(string heading, IEnumerable<IgnoredZooKeeperKeys> groups) => new(
        "docs/use/configuration.md",
        heading,
        ["key", "behaviour and alternative"],
        groups.Select(g => new[] { Code(g.Keys), g.Alternative == "no action needed" ? g.ActualBehavior : $"{g.ActualBehavior}; {g.Alternative}" }));

    private static string Code(IEnumerable<string> names) => string.Join(", ", names.Select(n => $"`{n}`"));
}

using System.Text;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Gives histograms and summaries their types in a page for Prometheus. The server counts them itself, and .NET has no
/// observable instruments of these types, so the exporter writes each as three gauges.
/// </summary>
/// <remarks>
/// promtool objects only to names that must stay: gauges of ZooKeeper and .NET that end with _count, and three metrics
/// that end with _milliseconds.
/// </remarks>
internal static class MetricFamilies
{
    private static readonly Family[] Families =
    [
        new("grainkeeper_request_duration_seconds", "histogram", "Time from a client's request to its response"),
        new("readlatency", "summary", "Duration of reads in ms"),
        new("updatelatency", "summary", "Duration of writes in ms"),
        new("fsynctime", "summary", "Duration of flushes of the log in ms"),
        new("snapshottime", "summary", "Duration of snapshots in ms"),
        new("election_time", "summary", "Duration of elections in ms"),
    ];

    private static readonly string[] Suffixes = ["", "_bucket", "_count", "_sum"];

    private static readonly Dictionary<string, Family> ByGauge = Families
        .SelectMany(_ => Suffixes, (family, suffix) => (family.Name + suffix, family))
        .ToDictionary(StringComparer.Ordinal);

    /// <summary>Returns the page with the same samples. The joined families come first.</summary>
    public static string Join(string page)
    {
        var lines = page.Split('\n').ToLookup(line => ByGauge.GetValueOrDefault(NameOf(line)));
        var text = new StringBuilder(page.Length);
        foreach (var family in Families.Where(lines.Contains))
        {
            // The samples of one histogram must be adjacent. Its only label precedes that of the bucket.
            var samples = lines[family].Where(line => line[0] != '#').GroupBy(line => line.Split(',', '}')[0]
                .Split('{')[^1], StringComparer.Ordinal).SelectMany(group => group);
            string[] header = [$"# TYPE {family.Name} {family.Type}", $"# HELP {family.Name} {family.Help}"];
            text.AppendJoin('\n', header.Concat(samples)).Append('\n');
        }

        return text.AppendJoin('\n', lines[null]).ToString();
    }

    private static string NameOf(string line) =>
        line.Split([' ', '{'], 4) is var words && words is ["#", _, var name, ..] ? name : words[0];

    private sealed record Family(string Name, string Type, string Help);
}

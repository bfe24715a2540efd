using YamlDotNet.RepresentationModel;

namespace GrainKeeper.Silo.Tests;

/// <summary>Generates the manual's table of alarms from the annotations of the rules for Prometheus.</summary>
internal static class AlertDocumentation
{
    private const string Folder = "docs/use/";

    public static GeneratedTable Table => new(Folder + "operations.md", "Alarms", ["alarm", "meaning", "remedy"], Rules().Select(RowOf));

    private static IEnumerable<YamlNode> Rules()
    {
        var yaml = new YamlStream();
        yaml.Load(new StringReader(Repository.Read(Folder + "monitoring/alerts.yml")));
        return ((YamlSequenceNode)yaml.Documents.Single().RootNode["groups"]).SelectMany(group => (YamlSequenceNode)group["rules"]);
    }

    private static string[] RowOf(YamlNode rule)
    {
        var annotations = (YamlMappingNode)rule["annotations"];
        var link = annotations.Children.TryGetValue("manual", out var page) ? $" ([details]({page.ToString()[Folder.Length..]}))" : string.Empty;
        return [$"`{rule["alert"]}`", annotations["description"].ToString(), annotations["remedy"] + link];
    }
}

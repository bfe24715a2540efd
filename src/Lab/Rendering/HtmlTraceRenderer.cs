using System.Globalization;
using System.Reflection;
using System.Text;
using GrainKeeper.Lab.Traces;
using static GrainKeeper.Lab.Rendering.RenderingResource;
using static GrainKeeper.Lab.Rendering.SvgWriter;

namespace GrainKeeper.Lab.Rendering;

/// <summary>Renders a trace as a self-contained page: text beside a sequence chart, for screens and phones, light and dark.</summary>
internal static class HtmlTraceRenderer
{
    /// <summary>Renders the page.</summary>
    /// <param name="scenarioTrace">The trace.</param>
    public static string Render(ScenarioTrace scenarioTrace)
    {
        var page = new StringBuilder();
        page.Append("<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\"/>\n<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\"/>\n");
        page.Append(CultureInfo.InvariantCulture, $"<title>{Encode(scenarioTrace.Title)}</title>\n<style>\n{Resource("chart.css")}{Resource("page.css")}</style>\n</head>\n<body>\n");
        AppendHead(page, scenarioTrace);
        AppendSteps(page, scenarioTrace);
        AppendEnd(page, scenarioTrace);
        page.Append("<script>\n").Append(Resource("page.js")).Append("</script>\n</body>\n</html>\n");
        return page.ToString();
    }

    private static void AppendHead(StringBuilder page, ScenarioTrace scenarioTrace)
    {
        page.Append("<header class=\"top\">\n");
        page.Append(CultureInfo.InvariantCulture, $"<h1>{Encode(scenarioTrace.Title)}</h1>\n");
        foreach (var paragraph in scenarioTrace.About)
        {
            page.Append(CultureInfo.InvariantCulture, $"<p class=\"about\">{Encode(paragraph)}</p>\n");
        }

        var failed = scenarioTrace.Checks.Count(c => !c.Held);
        page.Append("<p class=\"facts\">");
        page.Append(failed == 0
            ? $"<span class=\"badge good\">{scenarioTrace.Checks.Count()} expectations hold</span>"
            : $"<span class=\"badge bad\">{failed} of {scenarioTrace.Checks.Count()} expectations do not hold</span>");
        page.Append(CultureInfo.InvariantCulture, $" <span>{TraceRowText.Time(scenarioTrace.Length)} s of virtual time</span> <span>seed {scenarioTrace.Seed}</span></p>\n");
        AppendLegend(page, scenarioTrace);
        page.Append("</header>\n");
    }

    private static void AppendLegend(StringBuilder page, ScenarioTrace scenarioTrace)
    {
        var families = scenarioTrace.Events.OfType<ScenarioEvent.Sent>().Where(s => !s.Quiet).Select(s => s.Family).Distinct().Order();
        page.Append("<ul class=\"legend\">");
        foreach (var family in families)
        {
            var words = family switch
            {
                MessageFamily.Election => "election",
                MessageFamily.Broadcast => "ZAB",
                MessageFamily.Client => "client",
                _ => "atomic commit",
            };
            page.Append(CultureInfo.InvariantCulture, $"<li><i class=\"key f-{family.ToString().ToLowerInvariant()}\"></i>{words}</li>");
        }

        page.Append("<li><i class=\"key lost\"></i>lost</li><li>■ log</li><li>◆ decision</li><li>times at the left in seconds; rows are not to scale</li></ul>\n");
    }

    private static void AppendSteps(StringBuilder page, ScenarioTrace scenarioTrace)
    {
        var wide = new SequenceChart(ChartLayout.Wide(scenarioTrace.Cast));
        var narrow = new SequenceChart(ChartLayout.Narrow(scenarioTrace.Cast));
        page.Append(CultureInfo.InvariantCulture, $"<main>\n<div class=\"names\"><nav><button id=\"back\" type=\"button\">‹ back</button><button id=\"next\" type=\"button\">next step ›</button></nav><div>{wide.Head()}{narrow.Head()}</div></div>\n");
        var number = 0;
        foreach (var section in TraceLayout.Of(scenarioTrace))
        {
            page.Append(CultureInfo.InvariantCulture, $"<section id=\"step-{++number}\">\n<div class=\"words\"><div class=\"stay\">\n<a class=\"number\" href=\"#step-{number}\">{number}</a>\n");
            foreach (var narration in section.Narration)
            {
                page.Append(CultureInfo.InvariantCulture, $"<p>{Encode(narration)}</p>\n");
            }

            AppendLines(page, "commands", section.Commands.Select(c => $"<li>{Encode(c.Text)}</li>"));
            AppendLines(page, "checks", section.Checks.Select(c =>
                $"<li class=\"{(c.Held ? "held" : "failed")}\" title=\"{Encode(c.Text)}, line {c.Line.ToString(CultureInfo.InvariantCulture)}\">{Encode(c.Held ? c.Found : $"{c.Text}, but {c.Found}")}</li>"));
            page.Append(CultureInfo.InvariantCulture, $"</div></div>\n<div class=\"picture\">{wide.Draw(section)}{wide.Filler()}{narrow.Draw(section)}</div>\n</section>\n");
        }

        page.Append("</main>\n");
    }

    private static void AppendLines(StringBuilder page, string style, IEnumerable<string> items)
    {
        var all = string.Concat(items);
        if (all.Length > 0)
        {
            page.Append(CultureInfo.InvariantCulture, $"<ul class=\"{style}\">{all}</ul>\n");
        }
    }

    private static void AppendEnd(StringBuilder page, ScenarioTrace scenarioTrace) => page.Append(
        CultureInfo.InvariantCulture,
        $"<footer><p>Generated by GrainKeeper's laboratory, which runs the servers' own protocol code in virtual time. Repeat it: <code>gk lab run {Encode(scenarioTrace.Name)} --seed {scenarioTrace.Seed}</code>. Change it: <code>gk lab show {Encode(scenarioTrace.Name)}</code>.</p></footer>\n");
}

/// <summary>Embedded stylesheets and scripts.</summary>
internal static class RenderingResource
{
    internal static string Resource(string name)
    {
        using var stream = Assembly.GetExecutingAssembly().GetManifestResourceStream(name) ?? throw new InvalidOperationException($"{name} is missing in this assembly");
        using var reader = new StreamReader(stream);
        return reader.ReadToEnd();
    }
}

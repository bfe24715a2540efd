using GrainKeeper.Lab.Traces;
using static GrainKeeper.Lab.Rendering.RenderingResource;
using static GrainKeeper.Lab.Rendering.SvgWriter;

namespace GrainKeeper.Lab.Rendering;

/// <summary>Renders a trace's sequence chart as one picture for a document, light and dark, with the scenario's text above each step.</summary>
internal static class SvgTraceRenderer
{
    private const double Margin = 10;
    private const double LetterSize = 13;
    private const double LineHeight = 18;
    private const int MaxLines = 12;

    /// <summary>Renders the picture.</summary>
    /// <param name="scenarioTrace">The trace.</param>
    public static string Render(ScenarioTrace scenarioTrace)
    {
        var geometry = ChartLayout.Wide(scenarioTrace.Cast);
        var chart = new SequenceChart(geometry);
        var steps = new SvgWriter();
        var y = Margin;
        Put(steps, chart.Head(), ref y, chart.HeadHeight);
        foreach (var section in TraceLayout.Of(scenarioTrace))
        {
            foreach (var line in section.Narration.SelectMany(s => ChartLayout.Break(s, geometry.Width - Margin, LetterSize, MaxLines)))
            {
                y += LineHeight;
                steps.Text("said", Margin, y, "start", LetterSize, line);
            }

            y += Margin;
            Put(steps, chart.Draw(section), ref y, chart.Height);
        }

        var (width, height) = (Number(geometry.Width + (2 * Margin)), Number(y + Margin));
        var svg = new SvgWriter();
        svg.Open(
            "svg",
            ("xmlns", "http://www.w3.org/2000/svg"),
            ("viewBox", $"0 0 {width} {height}"),
            ("width", width),
            ("height", height),
            ("font-family", "system-ui, sans-serif"));
        svg.Title(scenarioTrace.Title);
        svg.Append($"<style>\n{Resource("chart.css")}</style>");
        svg.Rectangle("page", 0, 0, geometry.Width + (2 * Margin), y + Margin, 8);
        svg.Append(steps);
        svg.Close("svg");
        return svg.ToString().Replace("><", ">\n<", StringComparison.Ordinal) + "\n";
    }

    private static void Put(SvgWriter picture, string part, ref double y, double height)
    {
        picture.Open("g", ("transform", $"translate({Number(Margin)} {Number(y)})"));
        picture.Append(part);
        picture.Close("g");
        y += height;
    }
}

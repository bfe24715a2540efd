using System.Globalization;
using System.Text;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Lab.Rendering;

/// <summary>Renders a trace as text.</summary>
internal static class TextTraceRenderer
{
    private const int Width = 100;

    /// <summary>Renders the title and the description.</summary>
    /// <param name="scenarioTrace">The trace.</param>
    public static string Head(ScenarioTrace scenarioTrace)
    {
        var text = new StringBuilder();
        text.AppendLine(CultureInfo.InvariantCulture, $"{scenarioTrace.Title}  [{scenarioTrace.Name}, seed {scenarioTrace.Seed}]");
        foreach (var paragraph in scenarioTrace.About)
        {
            text.AppendLine();
            Wrap(text, paragraph, "  ");
        }

        return text.ToString();
    }

    /// <summary>Renders the steps, in order.</summary>
    /// <param name="scenarioTrace">The trace.</param>
    public static IReadOnlyList<string> Steps(ScenarioTrace scenarioTrace) => [.. TraceLayout.Of(scenarioTrace).Select(Step)];

    /// <summary>Renders the result.</summary>
    /// <param name="scenarioTrace">The trace.</param>
    public static string End(ScenarioTrace scenarioTrace)
    {
        var failed = scenarioTrace.Checks.Count(c => !c.Held);
        return failed == 0
            ? $"all {scenarioTrace.Checks.Count()} expectations hold, after {TraceRowText.Time(scenarioTrace.Length)} s of virtual time\n"
            : $"{failed} of {scenarioTrace.Checks.Count()} expectations do not hold: see the lines that start with ✗\n";
    }

    /// <summary>Renders the whole trace.</summary>
    /// <param name="scenarioTrace">The trace.</param>
    public static string Render(ScenarioTrace scenarioTrace) => Head(scenarioTrace) + string.Concat(Steps(scenarioTrace)) + "\n" + End(scenarioTrace);

    private static string Step(TraceSection section)
    {
        var text = new StringBuilder();
        text.AppendLine();
        foreach (var narration in section.Narration)
        {
            Wrap(text, narration, "▌ ");
        }

        foreach (var command in section.Commands)
        {
            text.AppendLine(CultureInfo.InvariantCulture, $"  > {command.Text}");
        }

        foreach (var row in section.Rows.Where(r => r is not TraceRow.ProcessLifecycle { Quiet: true }))
        {
            text.AppendLine(Row(row));
        }

        foreach (var check in section.Checks)
        {
            text.AppendLine(CultureInfo.InvariantCulture, $"  {(check.Held ? "✓" : "✗")} {check.Text}: {check.Found}{(check.Held ? "" : $" (line {check.Line})")}");
        }

        return text.ToString().ReplaceLineEndings("\n");
    }

    private static string Row(TraceRow row)
    {
        var time = $"{TraceRowText.Time(row.At),10}  ";
        return row switch
        {
            TraceRow.Messages m => $"{time}{m.From} → {string.Join(' ', m.Legs.Select(l => l.To))}: {TraceRowText.Label(m)}{(TraceRowText.Losses(m) is { Length: > 0 } losses ? $"  ✗ {losses}" : "")}",
            TraceRow.States s => string.Join('\n', s.Changes.Select(c => $"{time}{c.Who} is {c.State}{(c.Detail.Length > 0 ? $", {c.Detail}" : "")}")),
            TraceRow.Note { Kind: NoteKind.Alarm } n => $"{time}!! {n.Text}",
            TraceRow.Note n => $"{time}{string.Join(", ", n.Who)}: {n.Text}",
            TraceRow.ProcessLifecycle l => $"{time}{l.Who} {l.Text}",
            TraceRow.Partitioned p => $"{time}{p.Text}",
            TraceRow.Gap g => $"{"",10}  … {TraceRowText.Gap(g)}",
            _ => throw new InvalidOperationException($"cannot print {row}"),
        };
    }

    private static void Wrap(StringBuilder text, string paragraph, string prefix)
    {
        var line = new StringBuilder(prefix);
        foreach (var word in paragraph.Split(' ', StringSplitOptions.RemoveEmptyEntries))
        {
            if (line.Length + word.Length > Width && line.Length > prefix.Length)
            {
                text.Append(line.ToString().TrimEnd()).AppendLine();
                line.Clear().Append(prefix);
            }

            line.Append(word).Append(' ');
        }

        text.Append(line.ToString().TrimEnd()).AppendLine();
    }
}

/// <summary>Texts that all output formats share.</summary>
internal static class TraceRowText
{
    internal static string Time(long microseconds) => (microseconds / 1_000_000.0).ToString("0.000", CultureInfo.InvariantCulture);

    internal static string Label(TraceRow.Messages row) => row.Times > 1 ? $"{row.Label} (sent {row.Times} times)" : row.Label;

    internal static string Gap(TraceRow.Gap gap)
    {
        var time = gap.Time >= 1_000_000
            ? (gap.Time / 1_000_000.0).ToString("0.0", CultureInfo.InvariantCulture) + " s"
            : (gap.Time / 1_000).ToString(CultureInfo.InvariantCulture) + " ms";
        return gap.Quiet > 0 ? $"{time} with {gap.Quiet} {(gap.Quiet == 1 ? "message" : "messages")} not shown" : $"{time} later";
    }

    /// <summary>Returns why messages did not arrive, with the receivers that they did not reach; empty if all arrived.</summary>
    internal static string Losses(TraceRow.Messages row) => string.Join(
        "; ",
        row.Legs.Where(l => l.LostBecause is not null).GroupBy(l => l.LostBecause!.EndsWith(" is down", StringComparison.Ordinal) ? "down" : l.LostBecause!).Select(g => $"{string.Join(' ', g.Select(l => l.To))} {g.Key}"));
}

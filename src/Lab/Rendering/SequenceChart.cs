using System.Globalization;
using System.Net;
using System.Text;
using GrainKeeper.Lab.Traces;
using static GrainKeeper.Lab.Rendering.SvgWriter;

namespace GrainKeeper.Lab.Rendering;

/// <summary>
/// Draws a trace as a sequence chart, one picture for each step; placed one below the other, the pictures form a single chart. Rows are in the order of events; their height depends
/// on their content, not on their duration, and the time is on the left.
/// </summary>
internal sealed class SequenceChart
{
    private const double LineHeight = 14;

    private readonly ChartLayout _geometry;
    private readonly bool[] _running;
    private IReadOnlyList<IReadOnlyList<string>> _groups = [];
    private string _lastShownTime = string.Empty;
    private SvgWriter _svg = new();
    private double _y;
    private double[] _since;
    private readonly List<(int Column, double From, double To, bool Up)> _incarnations = [];

    internal SequenceChart(ChartLayout geometry)
    {
        _geometry = geometry;

        // Servers start with the scenario's command; all other processes run from the beginning.
        _running = [.. geometry.Cast.Select(c => c.Role is not ("server" or "observer"))];
        _since = new double[geometry.Cast.Count];
    }

    internal double HeadHeight => _geometry.IsNarrow ? 30 : 40;

    /// <summary>The height of the last picture.</summary>
    internal double Height => _y;

    /// <summary>Draws the row of names above the chart.</summary>
    internal string Head()
    {
        var svg = new SvgWriter();
        var (size, height) = (_geometry.IsNarrow ? 10.0 : 13.0, HeadHeight);
        Begin(svg, height);
        foreach (var member in _geometry.Cast)
        {
            var x = _geometry.X(member.Name);
            svg.Rectangle($"name role-{member.Role}", x - (_geometry.Column / 2) + 3, 3, _geometry.Column - 6, height - 6, 6);
            var fits = ChartLayout.WidthOf(member.Name, size) <= _geometry.Column - 8;
            var name = ChartLayout.Break(fits ? member.Name : Short(member), _geometry.Column - 8, size, 1)[0];
            svg.Text("name-text", x, 19, "middle", size, name);
            if (!_geometry.IsNarrow)
            {
                svg.Text("role-text", x, 31, "middle", 9.5, member.Role);
            }
        }

        svg.Close("svg");
        return svg.ToString();
    }

    /// <summary>Returns a name for a narrow column that still distinguishes acceptors.</summary>
    private static string Short(ScenarioActor member) => member.Role switch
    {
        "coordinator" => "coord",
        "acceptor" => "acc" + member.Name[^1],
        _ => member.Name,
    };

    /// <summary>Draws a step. The steps must be drawn in order.</summary>
    internal string Draw(TraceSection section)
    {
        _svg = new SvgWriter();
        _y = 6;
        _since = new double[_since.Length];
        _incarnations.Clear();
        var bands = new List<(double From, double To, IReadOnlyList<IReadOnlyList<string>> Groups)>();
        var (bandFrom, groups) = (0.0, _groups);
        foreach (var row in section.Rows)
        {
            Draw(row);
            if (row is TraceRow.Partitioned)
            {
                bands.Add((bandFrom, _y - 8, groups));
                (bandFrom, groups) = (_y - 8, _groups);
            }
        }

        _y += 8;
        bands.Add((bandFrom, _y, groups));
        for (var i = 0; i < _running.Length; i++)
        {
            _incarnations.Add((i, _since[i], _y, _running[i]));
        }

        var whole = new SvgWriter();
        Begin(whole, _y);
        DrawBands(whole, bands);
        foreach (var (column, from, to, up) in _incarnations)
        {
            whole.Line(up ? "life" : "life down", _geometry.X(column), from, _geometry.X(column), to);
        }

        whole.Append(_svg);
        whole.Close("svg");
        return whole.ToString();
    }

    /// <summary>Extends the lifelines of a step if its text is longer than its picture.</summary>
    internal string Filler()
    {
        var svg = new SvgWriter();
        svg.Open(
            "svg",
            ("class", _geometry.IsNarrow ? "filler narrow" : "filler wide"),
            ("viewBox", $"0 0 {Number(_geometry.Width)} 10"),
            ("width", Number(_geometry.Width)),
            ("height", "0"),
            ("preserveAspectRatio", "none"));
        DrawBands(svg, [(0, 10, _groups)]);
        for (var i = 0; i < _running.Length; i++)
        {
            svg.Line(_running[i] ? "life" : "life down", _geometry.X(i), 0, _geometry.X(i), 10);
        }

        svg.Close("svg");
        return svg.ToString();
    }

    private void Begin(SvgWriter svg, double height) => svg.Open(
        "svg",
        ("class", _geometry.IsNarrow ? "chart narrow" : "chart wide"),
        ("viewBox", $"0 0 {Number(_geometry.Width)} {Number(height)}"),
        ("width", Number(_geometry.Width)),
        ("height", Number(height)),
        ("role", "img"),
        ("aria-label", "sequence chart"));

    private void DrawBands(SvgWriter svg, List<(double From, double To, IReadOnlyList<IReadOnlyList<string>> Groups)> bands)
    {
        foreach (var (from, to, groups) in bands)
        {
            for (var g = 0; g < groups.Count; g++)
            {
                foreach (var name in groups[g])
                {
                    svg.Rectangle($"side side-{g % 3}", _geometry.X(name) - (_geometry.Column / 2), from, _geometry.Column, to - from);
                }
            }
        }
    }

    private void Draw(TraceRow row)
    {
        if (row is not (TraceRow.Gap or TraceRow.ProcessLifecycle { Quiet: true }))
        {
            DrawTime(row.At);
        }

        switch (row)
        {
            case TraceRow.Messages messages:
                DrawMessages(messages);
                break;
            case TraceRow.States states:
                DrawStates(states);
                break;
            case TraceRow.Note note:
                DrawNote(note);
                break;
            case TraceRow.ProcessLifecycle processLifecycle:
                DrawLifecycle(processLifecycle);
                break;
            case TraceRow.Partitioned partitioned:
                DrawPartition(partitioned);
                break;
            case TraceRow.Gap gap:
                _svg.Line("gap", _geometry.Left, _y + 9, _geometry.Width - 2, _y + 9);
                Plate(TraceRowText.Gap(gap), "gap-text", (_geometry.Width + _geometry.Left) / 2, _y + 13, _geometry.FontSize - 1);
                _y += 24;
                break;
            default:
                throw new InvalidOperationException($"cannot draw {row}");
        }
    }

    private void DrawTime(long at)
    {
        var time = TraceRowText.Time(at);
        if (time != _lastShownTime)
        {
            _svg.Text("time", _geometry.Left - 8, _y + 12, "end", _geometry.IsNarrow ? 8 : 10.5, time);
            _lastShownTime = time;
        }
    }

    private void DrawMessages(TraceRow.Messages row)
    {
        var from = _geometry.X(row.From);
        var far = row.Legs.Select(l => _geometry.X(l.To)).MaxBy(x => Math.Abs(x - from));
        var lines = ChartLayout.Break(TraceRowText.Label(row), _geometry.Width - _geometry.Left - 8, _geometry.FontSize, 3);
        foreach (var line in lines)
        {
            Plate(line, $"label f-{Family(row.Family)}", (from + far) / 2, _y + 12, _geometry.FontSize);
            _y += LineHeight;
        }

        var y = _y + 5;
        foreach (var leg in row.Legs.OrderByDescending(l => Math.Abs(_geometry.X(l.To) - from)))
        {
            DrawLeg(leg, from, y, Family(row.Family));
        }

        _svg.Circle($"tail f-{Family(row.Family)}", from, y, 2.2);
        _y += 21;
    }

    private void DrawLeg(ScenarioEvent.Sent leg, double from, double y, string family)
    {
        var to = _geometry.X(leg.To);
        var (direction, end) = (Math.Sign(to - from), y + 7);
        _svg.Open("g");
        var fate = leg.LostBecause is not null ? $"lost: {leg.LostBecause}" : leg.ArrivedAt is { } arrived ? $"arrives at {TraceRowText.Time(arrived)}" : "still in transit at the end";
        _svg.Title($"{leg.From} → {leg.To}: {leg.Label} ({fate})");
        if (leg.LostBecause is not null)
        {
            // If the receiver is down, the arrow ends at its lifeline; otherwise the message is lost halfway.
            var share = leg.LostBecause.EndsWith(" is down", StringComparison.Ordinal) ? 1.0 : 0.55;
            var (x, at) = (from + ((to - from) * share) - (share < 1 ? 0 : direction * 8), y + (7 * share));
            _svg.Line("arrow lost", from, y, x, at);
            _svg.Path("cross", $"M{Number(x - 4)} {Number(at - 4)}l8 8m0 -8l-8 8");
        }
        else
        {
            _svg.Line($"arrow f-{family}", from, y, to - (direction * 2), end);
            _svg.Path($"head f-{family}", $"M{Number(to - (direction * 1))} {Number(end)}l{Number(-direction * 8)} -4.5l0 8z");
        }

        _svg.Close("g");
    }

    private void DrawStates(TraceRow.States row)
    {
        var small = _geometry.FontSize - (_geometry.IsNarrow ? 3.2 : 1.8);
        var width = _geometry.Column - (_geometry.IsNarrow ? 2 : 8);
        var details = row.Changes.Select(c => c.Detail.Length == 0 ? [] : ChartLayout.Break(c.Detail, width - 4, small, 3)).ToArray();
        var height = 18 + (details.Max(d => d.Count) * (small + 2.5));
        foreach (var (change, detail) in row.Changes.Zip(details))
        {
            var x = _geometry.X(change.Who);
            var own = 18 + (detail.Count * (small + 2.5));
            _svg.Open("g");
            _svg.Title($"{change.Who}: {change.State} {change.Detail}");
            _svg.Rectangle($"state m-{change.Mood.ToString().ToLowerInvariant()}", x - (width / 2), _y + 2, width, own, 5);
            var size = Math.Min(_geometry.FontSize - 1, (_geometry.FontSize - 1) * (width - 4) / Math.Max(1, ChartLayout.WidthOf(change.State, _geometry.FontSize - 1)));
            _svg.Text("state-text", x, _y + 14, "middle", size, change.State);
            for (var i = 0; i < detail.Count; i++)
            {
                _svg.Text("state-detail", x, _y + 14 + ((i + 1) * (small + 2.5)), "middle", small, detail[i]);
            }

            _svg.Close("g");
        }

        _y += height + 8;
    }

    private void DrawNote(TraceRow.Note row)
    {
        var style = $"n-{row.Kind.ToString().ToLowerInvariant()}";
        foreach (var process in row.Who)
        {
            DrawMark(row.Kind, style, _geometry.X(process), _y + 8);
        }

        Beside(row.Who, row.Text, $"note {style}");
        _y += 6;
    }

    /// <summary>Draws a text beside a lifeline, on the side with more space.</summary>
    private void Beside(IReadOnlyList<string> processes, string text, string style)
    {
        var (first, last) = (processes.Min(_geometry.X), processes.Max(_geometry.X));
        var right = _geometry.Width - last >= first - _geometry.Left;
        var availableWidth = right ? _geometry.Width - last - 14 : first - _geometry.Left - 14;
        foreach (var line in ChartLayout.Break(text, availableWidth * 0.94, _geometry.FontSize - 0.5, 4))
        {
            var width = ChartLayout.WidthOf(line, _geometry.FontSize - 0.5);
            var x = right ? last + 10 : first - 10;
            _svg.Rectangle("plate", right ? x - 2 : x - width - 2, _y + 1, width + 4, LineHeight);
            _svg.Text(style, x, _y + 12, right ? "start" : "end", _geometry.FontSize - 0.5, line);
            _y += LineHeight;
        }
    }

    private void DrawMark(NoteKind kind, string style, double x, double y)
    {
        switch (kind)
        {
            case NoteKind.Log:
                _svg.Path($"mark {style}", $"M{Number(x - 5)} {Number(y - 5)}h10v10h-10z");
                break;
            case NoteKind.Lock:
                _svg.Path($"mark {style}", $"M{Number(x - 5)} {Number(y)}h10v6h-10z");
                _svg.Path($"shackle {style}", $"M{Number(x - 3)} {Number(y)}v-2a3 3 0 0 1 6 0v2");
                break;
            case NoteKind.Decision or NoteKind.Alarm:
                _svg.Path($"mark {style}", $"M{Number(x)} {Number(y - 7)}l7 7l-7 7l-7 -7z");
                break;
            default:
                _svg.Circle($"mark {style}", x, y, 4);
                break;
        }
    }

    private void DrawLifecycle(TraceRow.ProcessLifecycle row)
    {
        var (column, x, at) = (_geometry.ColumnOf(row.Who), _geometry.X(row.Who), row.Quiet ? _y : _y + 9);
        _incarnations.Add((column, _since[column], at, _running[column]));
        (_running[column], _since[column]) = (row.Up, at);
        if (row.Quiet)
        {
            return;
        }

        if (row.Up)
        {
            _svg.Circle("birth", x, _y + 9, 6);
        }
        else
        {
            _svg.Path("death", $"M{Number(x - 7)} {Number(_y + 2)}l14 14m0 -14l-14 14");
        }

        Beside([row.Who], row.Text, row.Up ? "note life-text" : "note death-text");
        _y += 8;
    }

    private void DrawPartition(TraceRow.Partitioned row)
    {
        _groups = row.Groups;
        foreach (var line in ChartLayout.Break(row.Text, _geometry.Width - _geometry.Left - 10, _geometry.FontSize, 3))
        {
            Plate(line, "parted-text", (_geometry.Width + _geometry.Left) / 2, _y + 12, _geometry.FontSize);
            _y += LineHeight;
        }

        _svg.Line(row.Groups.Count > 0 ? "parted" : "healed", _geometry.Left, _y + 5, _geometry.Width - 2, _y + 5);
        _y += 16;
    }

    /// <summary>Draws a text on a background that hides the lifelines behind it, and keeps it within the picture.</summary>
    private void Plate(string text, string style, double middle, double baseline, double size)
    {
        var width = ChartLayout.WidthOf(text, size);
        var x = Math.Clamp(middle, _geometry.Left + (width / 2), Math.Max(_geometry.Left + (width / 2), _geometry.Width - (width / 2) - 2));
        _svg.Rectangle("plate", x - (width / 2) - 2, baseline - size + 1, width + 4, size + 3);
        _svg.Text(style, x, baseline, "middle", size, text);
    }

    private static string Family(MessageFamily family) => family.ToString().ToLowerInvariant();
}

/// <summary>Writes SVG elements and escapes every text.</summary>
internal sealed class SvgWriter
{
    private readonly StringBuilder _text = new();

    public override string ToString() => _text.ToString();

    internal static string Number(double value) => value.ToString("0.#", CultureInfo.InvariantCulture);

    internal static string Encode(string text) => WebUtility.HtmlEncode(text);

    internal void Open(string element, params (string Name, string Value)[] attributes) => Tag(element, ">", attributes);

    internal void Close(string element) => _text.Append("</").Append(element).Append('>');

    internal void Line(string style, double x1, double y1, double x2, double y2) =>
        Tag("line", "/>", ("class", style), ("x1", Number(x1)), ("y1", Number(y1)), ("x2", Number(x2)), ("y2", Number(y2)));

    internal void Rectangle(string style, double x, double y, double width, double height, double corner = 0) =>
        Tag("rect", "/>", ("class", style), ("x", Number(x)), ("y", Number(y)), ("width", Number(width)), ("height", Number(height)), ("rx", Number(corner)));

    internal void Circle(string style, double x, double y, double radius) =>
        Tag("circle", "/>", ("class", style), ("cx", Number(x)), ("cy", Number(y)), ("r", Number(radius)));

    internal void Path(string style, string shape) => Tag("path", "/>", ("class", style), ("d", shape));

    /// <summary>Writes a text element.</summary>
    /// <param name="style">Its class.</param>
    /// <param name="x">The horizontal position.</param>
    /// <param name="y">The baseline.</param>
    /// <param name="anchor">start, middle or end.</param>
    /// <param name="size">The font size.</param>
    /// <param name="text">The text.</param>
    internal void Text(string style, double x, double y, string anchor, double size, string text)
    {
        Open("text", ("class", style), ("x", Number(x)), ("y", Number(y)), ("text-anchor", anchor), ("font-size", Number(size)));
        _text.Append(Encode(text));
        Close("text");
    }

    internal void Title(string text) => _text.Append("<title>").Append(Encode(text)).Append("</title>");

    internal void Append(SvgWriter other) => _text.Append(other._text);

    /// <summary>Appends markup unchanged.</summary>
    internal void Append(string markup) => _text.Append(markup);

    private void Tag(string element, string end, params (string Name, string Value)[] attributes)
    {
        _text.Append('<').Append(element);
        foreach (var (name, value) in attributes)
        {
            _text.Append(' ').Append(name).Append("=\"").Append(Encode(value)).Append('"');
        }

        _text.Append(end);
    }
}

using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Traces;

/// <summary>Arranges a trace in steps and rows. Heartbeats are only counted, repeated messages appear once.</summary>
internal sealed class TraceLayout
{
    /// <summary>A pause of this length gets its own row.</summary>
    private const long LongPause = 150 * EventLoop.Millisecond;

    /// <summary>A pause of this length gets its own row if there are hidden messages to count.</summary>
    private const long ShortPause = 20 * EventLoop.Millisecond;

    /// <summary>Events within this time may share a row.</summary>
    private const long RowInterval = 5 * EventLoop.Millisecond;

    private readonly List<TraceSection> _sections = [];
    private TraceSection _section = new();
    private int _quiet;
    private long _last;

    private TraceLayout()
    {
    }

    /// <summary>Arranges a trace.</summary>
    internal static IReadOnlyList<TraceSection> Of(ScenarioTrace scenarioTrace)
    {
        var board = new TraceLayout();
        board._sections.Add(board._section);
        foreach (var happened in scenarioTrace.Events)
        {
            board.Take(happened);
        }

        board.AddGap(scenarioTrace.Length);
        board._sections.ForEach(s => RepetitionFilter.Collapse(s.Rows));
        return board._sections;
    }

    private void Take(ScenarioEvent happened)
    {
        switch (happened)
        {
            case ScenarioEvent.Said narration:
                if (_section.IsBegun)
                {
                    AddGap(narration.At);
                    _section = new TraceSection();
                    _sections.Add(_section);
                }

                _section.Narration.Add(narration.Text);
                break;
            case ScenarioEvent.Commanded commanded:
                _section.Commands.Add(commanded);
                break;
            case ScenarioEvent.Checked check:
                _section.Checks.Add(check);
                break;
            case ScenarioEvent.Sent { Quiet: true } or ScenarioEvent.Noted { Quiet: true } or ScenarioEvent.Changed { Quiet: true }:
                _quiet += happened is ScenarioEvent.Sent ? 1 : 0;
                break;
            case ScenarioEvent.Sent sent:
                AddMessage(sent);
                break;
            case ScenarioEvent.Changed changed:
                AddState(changed);
                break;
            case ScenarioEvent.Noted noted:
                AddNote(noted);
                break;
            case ScenarioEvent.Started started:
                AddLifecycle(new TraceRow.ProcessLifecycle(started.At, started.Who, true, started.Text, started.Quiet));
                break;
            case ScenarioEvent.Crashed crashed:
                AddLifecycle(new TraceRow.ProcessLifecycle(crashed.At, crashed.Who, false, crashed.Text, crashed.Quiet));
                break;
            case ScenarioEvent.Parted parted:
                Add(new TraceRow.Partitioned(parted.At, parted.Text, parted.Groups));
                break;
            default:
                throw new InvalidOperationException($"cannot arrange {happened}");
        }
    }

    private void AddLifecycle(TraceRow.ProcessLifecycle row)
    {
        if (row.Quiet)
        {
            _section.Rows.Add(row);
            return;
        }

        Add(row);
    }

    private void AddMessage(ScenarioEvent.Sent sent)
    {
        for (var i = _section.Rows.Count - 1; i >= 0 && _section.Rows[i].At == sent.At; i--)
        {
            if (_section.Rows[i] is TraceRow.Messages row && row.From == sent.From && row.Label == sent.Label && row.Legs.All(l => l.To != sent.To))
            {
                _section.Rows[i] = row with { Legs = [.. row.Legs, sent] };
                return;
            }
        }

        Add(new TraceRow.Messages(sent.At, sent.From, sent.Family, sent.Label, [sent], 1));
    }

    private void AddState(ScenarioEvent.Changed changed)
    {
        if (_section.Rows is [.., TraceRow.States row] && changed.At - row.At <= RowInterval && row.Changes.All(c => c.Who != changed.Who))
        {
            _section.Rows[^1] = row with { Changes = [.. row.Changes, changed] };
            return;
        }

        Add(new TraceRow.States(changed.At, [changed]));
    }

    private void AddNote(ScenarioEvent.Noted noted)
    {
        // The search for a row with the same action stops at a message, because that message may be the cause of the later action.
        for (var i = _section.Rows.Count - 1; i >= 0 && noted.At - _section.Rows[i].At <= RowInterval && _section.Rows[i] is TraceRow.Note or TraceRow.States; i--)
        {
            if (_section.Rows[i] is TraceRow.Note row && row.Text == noted.Text && !row.Who.Contains(noted.Who))
            {
                _section.Rows[i] = row with { Who = [.. row.Who, noted.Who] };
                return;
            }
        }

        Add(new TraceRow.Note(noted.At, [noted.Who], noted.Kind, noted.Text));
    }

    private void Add(TraceRow row)
    {
        AddGap(row.At);
        _section.Rows.Add(row);
        _last = row.At;
    }

    private void AddGap(long until)
    {
        if (until - _last >= (_quiet > 0 ? ShortPause : LongPause))
        {
            _section.Rows.Add(new TraceRow.Gap(_last, until - _last, _quiet));
            (_quiet, _last) = (0, until);
        }
    }
}

/// <summary>Merges messages that are sent repeatedly while nothing else happens.</summary>
internal static class RepetitionFilter
{
    /// <summary>Merges rows in place.</summary>
    internal static void Collapse(List<TraceRow> rows)
    {
        var kept = new List<TraceRow>(rows.Count);
        foreach (var row in rows)
        {
            if (row is TraceRow.Gap gap && kept is [.., TraceRow.Gap before])
            {
                kept[^1] = before with { Time = before.Time + gap.Time, Quiet = before.Quiet + gap.Quiet };
            }
            else if (row is not TraceRow.Messages messages || !Repeats(messages, kept))
            {
                kept.Add(row);
            }
        }

        rows.Clear();
        rows.AddRange(kept);
    }

    private static bool Repeats(TraceRow.Messages row, List<TraceRow> kept)
    {
        for (var i = kept.Count - 1; i >= 0 && kept[i] is TraceRow.Messages or TraceRow.Gap; i--)
        {
            if (kept[i] is TraceRow.Messages earlier && earlier.From == row.From && earlier.Label == row.Label && Fates(earlier).SequenceEqual(Fates(row)))
            {
                kept[i] = earlier with { Times = earlier.Times + 1 };
                return true;
            }
        }

        return false;
    }

    private static IEnumerable<(string To, string? LostBecause)> Fates(TraceRow.Messages row) => row.Legs.Select(l => (l.To, l.LostBecause)).Order();
}

/// <summary>A line of the text output and a row of the chart, for events that belong together.</summary>
/// <param name="At">The time of the first event, in microseconds.</param>
internal abstract record TraceRow(long At)
{
    /// <summary>The same message to one or several receivers at one moment, and the number of times it was sent.</summary>
    internal sealed record Messages(long At, string From, MessageFamily Family, string Label, IReadOnlyList<ScenarioEvent.Sent> Legs, int Times) : TraceRow(At);

    /// <summary>States that change at the same time.</summary>
    internal sealed record States(long At, IReadOnlyList<ScenarioEvent.Changed> Changes) : TraceRow(At);

    /// <summary>The same action of one or several processes.</summary>
    internal sealed record Note(long At, IReadOnlyList<string> Who, NoteKind Kind, string Text) : TraceRow(At);

    /// <summary>A process starts or ends. If it is quiet, only the lifeline shows it.</summary>
    internal sealed record ProcessLifecycle(long At, string Who, bool Up, string Text, bool Quiet) : TraceRow(At);

    /// <summary>The network is partitioned or healed.</summary>
    internal sealed record Partitioned(long At, string Text, IReadOnlyList<IReadOnlyList<string>> Groups) : TraceRow(At);

    /// <summary>A pause without visible events.</summary>
    internal sealed record Gap(long At, long Time, int Quiet) : TraceRow(At);
}

/// <summary>A step of a trace: the scenario's text and commands, the resulting events, and the expectations.</summary>
internal sealed class TraceSection
{
    internal List<string> Narration { get; } = [];

    internal List<ScenarioEvent.Commanded> Commands { get; } = [];

    internal List<TraceRow> Rows { get; } = [];

    internal List<ScenarioEvent.Checked> Checks { get; } = [];

    /// <summary>Whether the step has any content besides its text. Further text then starts a new step.</summary>
    internal bool IsBegun => Commands.Count > 0 || Rows.Count > 0 || Checks.Count > 0;
}

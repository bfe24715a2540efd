using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Traces;

/// <summary>Records the trace of a run.</summary>
internal sealed class TraceRecorder(EventLoop loop)
{
    /// <summary>The maximum number of events: a longer trace is unreadable.</summary>
    internal const int MaxEvents = 20_000;

    private readonly List<ScenarioEvent> _events = [];
    private readonly SortedDictionary<string, ScenarioEvent.Changed> _states = new(StringComparer.Ordinal);

    /// <summary>The recorded events.</summary>
    internal IReadOnlyList<ScenarioEvent> Events => _events;

    /// <summary>Whether new events are marked as hidden.</summary>
    internal bool Hidden { get; private set; }

    internal void Hide() => Hidden = true;

    /// <summary>Stops hiding events. First records the current states of the processes, so that the trace shows them.</summary>
    internal void Show()
    {
        if (Hidden)
        {
            Hidden = false;
            foreach (var state in _states.Values)
            {
                Add(state with { At = loop.Now, Quiet = false });
            }
        }
    }

    internal void AddNarration(string text) => Add(new ScenarioEvent.Said(loop.Now, text));

    internal void Command(int line, string text) => Add(new ScenarioEvent.Commanded(loop.Now, line, text));

    internal void Check(int line, string text, bool held, string found) => Add(new ScenarioEvent.Checked(loop.Now, line, text, held, found));

    internal void Note(string process, NoteKind kind, string text) => Add(new ScenarioEvent.Noted(loop.Now, process, kind, text, Hidden && kind != NoteKind.Alarm));

    internal void Start(string process, string text) => Add(new ScenarioEvent.Started(loop.Now, process, text, Hidden));

    internal void AddPartition(string text, IReadOnlyList<IReadOnlyList<string>> groups) => Add(new ScenarioEvent.Parted(loop.Now, text, groups));

    internal void Crash(string process, string text)
    {
        _states.Remove(process);
        Add(new ScenarioEvent.Crashed(loop.Now, process, text, Hidden));
    }

    /// <summary>Records a state if it has changed.</summary>
    internal void State(string process, string state, string detail, StateMood mood)
    {
        if (!_states.TryGetValue(process, out var before) || (before.State, before.Detail) != (state, detail))
        {
            _states[process] = new ScenarioEvent.Changed(loop.Now, process, state, detail, mood, Hidden);
            Add(_states[process]);
        }
    }

    /// <summary>Records a message that is in transit.</summary>
    /// <returns>Its index, for <see cref="Arrived"/> or <see cref="Lost"/>.</returns>
    internal int Send(string from, string to, MessageFamily family, string label, bool routine)
    {
        Add(new ScenarioEvent.Sent(loop.Now, from, to, family, label, routine || Hidden));
        return _events.Count - 1;
    }

    internal void Arrived(int message) => _events[message] = (ScenarioEvent.Sent)_events[message] with { ArrivedAt = loop.Now };

    internal void Lost(int message, string reason) => _events[message] = (ScenarioEvent.Sent)_events[message] with { LostBecause = reason };

    private void Add(ScenarioEvent happened)
    {
        if (_events.Count >= MaxEvents)
        {
            throw new TraceTooLongException(MaxEvents);
        }

        _events.Add(happened);
    }
}

/// <summary>A run has more events than a trace can have.</summary>
/// <param name="limit">The limit.</param>
internal sealed class TraceTooLongException(int limit)
    : Exception($"the run has more than {limit} events: run the scenario for a shorter time, with fewer servers or fewer requests");

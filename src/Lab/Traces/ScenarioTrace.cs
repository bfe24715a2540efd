namespace GrainKeeper.Lab.Traces;

/// <summary>All events of one run of a scenario. The same scenario and seed always produce the same trace.</summary>
/// <param name="Name">The scenario's name.</param>
/// <param name="Title">Its title.</param>
/// <param name="About">The description, one paragraph per entry.</param>
/// <param name="Seed">The seed.</param>
/// <param name="Cast">The processes, in the order of a chart.</param>
/// <param name="Events">The events, in order.</param>
internal sealed record ScenarioTrace(string Name, string Title, IReadOnlyList<string> About, long Seed, IReadOnlyList<ScenarioActor> Cast, IReadOnlyList<ScenarioEvent> Events)
{
    /// <summary>The results of all expectations.</summary>
    public IEnumerable<ScenarioEvent.Checked> Checks => Events.OfType<ScenarioEvent.Checked>();

    /// <summary>Whether every expectation held.</summary>
    public bool Holds => Checks.All(c => c.Held);

    /// <summary>The end of the run, in microseconds of virtual time.</summary>
    public required long Length { get; init; }
}

/// <summary>A process in a trace: a server, a client, or a party of transactions.</summary>
/// <param name="Name">Its name in the scenario.</param>
/// <param name="Role">Its role.</param>
internal sealed record ScenarioActor(string Name, string Role);

/// <summary>The protocol of a message.</summary>
internal enum MessageFamily
{
    /// <summary>The election of a leader.</summary>
    Election,

    /// <summary>Atomic broadcast: ZAB.</summary>
    Broadcast,

    /// <summary>Requests and replies between a client and its server.</summary>
    Client,

    /// <summary>Atomic commit: 2PC, 3PC, Paxos Commit.</summary>
    Commit,
}

/// <summary>The kind of a process's action.</summary>
internal enum NoteKind
{
    /// <summary>Any other action.</summary>
    Plain,

    /// <summary>A record was written to the log, or became durable.</summary>
    Log,

    /// <summary>A lock was taken, waited for or released.</summary>
    Lock,

    /// <summary>Votes were counted.</summary>
    Count,

    /// <summary>A final decision was made.</summary>
    Decision,

    /// <summary>A guarantee is violated: replicas or parties disagree.</summary>
    Alarm,
}

/// <summary>The category of a process's state, which determines how a chart displays the state.</summary>
internal enum StateMood
{
    /// <summary>No operation is in progress.</summary>
    Calm,

    /// <summary>An operation is in progress.</summary>
    Busy,

    /// <summary>The process serves, or has committed.</summary>
    Good,

    /// <summary>The process leads.</summary>
    Leading,

    /// <summary>The process is blocked until others act, or has aborted.</summary>
    Bad,
}

/// <summary>An event of a run. Times are virtual, in microseconds since the start of the run.</summary>
/// <param name="At">The time.</param>
internal abstract record ScenarioEvent(long At)
{
    /// <summary>A text of the scenario.</summary>
    /// <param name="At">The time.</param>
    /// <param name="Text">The text.</param>
    public sealed record Said(long At, string Text) : ScenarioEvent(At);

    /// <summary>A line of the scenario is executed.</summary>
    /// <param name="At">The time.</param>
    /// <param name="Line">Its number in the file, from 1.</param>
    /// <param name="Text">The line.</param>
    public sealed record Commanded(long At, int Line, string Text) : ScenarioEvent(At);

    /// <summary>An expectation was evaluated.</summary>
    /// <param name="At">The time.</param>
    /// <param name="Line">Its number in the file, from 1.</param>
    /// <param name="Text">The expectation.</param>
    /// <param name="Held">Whether it holds.</param>
    /// <param name="Found">The actual state.</param>
    public sealed record Checked(long At, int Line, string Text, bool Held, string Found) : ScenarioEvent(At);

    /// <summary>A message was sent.</summary>
    /// <param name="At">The time.</param>
    /// <param name="From">The sender.</param>
    /// <param name="To">The receiver.</param>
    /// <param name="Family">The protocol.</param>
    /// <param name="Label">The content.</param>
    /// <param name="Quiet">Whether to hide it, because it is a heartbeat or the scenario hides events.</param>
    public sealed record Sent(long At, string From, string To, MessageFamily Family, string Label, bool Quiet) : ScenarioEvent(At)
    {
        /// <summary>The arrival time; null if it was lost, or is in transit when the run ends.</summary>
        public long? ArrivedAt { get; init; }

        /// <summary>Why it was lost; null if it was not.</summary>
        public string? LostBecause { get; init; }
    }

    /// <summary>A process has changed its state.</summary>
    /// <param name="At">The time.</param>
    /// <param name="Who">The process.</param>
    /// <param name="State">The name of the state, such as LOOKING.</param>
    /// <param name="Detail">Additional information; may be empty.</param>
    /// <param name="Mood">The meaning of the state.</param>
    /// <param name="Quiet">Whether the scenario hides it.</param>
    public sealed record Changed(long At, string Who, string State, string Detail, StateMood Mood, bool Quiet) : ScenarioEvent(At);

    /// <summary>A process has done something other than sending a message.</summary>
    /// <param name="At">The time.</param>
    /// <param name="Who">The process.</param>
    /// <param name="Kind">The kind of action.</param>
    /// <param name="Text">The action.</param>
    /// <param name="Quiet">Whether the scenario hides it.</param>
    public sealed record Noted(long At, string Who, NoteKind Kind, string Text, bool Quiet) : ScenarioEvent(At);

    /// <summary>A process started.</summary>
    /// <param name="At">The time.</param>
    /// <param name="Who">The process.</param>
    /// <param name="Text">The data found on its disk.</param>
    /// <param name="Quiet">Whether the scenario hides it.</param>
    public sealed record Started(long At, string Who, string Text, bool Quiet) : ScenarioEvent(At);

    /// <summary>A process crashed, as in a power failure.</summary>
    /// <param name="At">The time.</param>
    /// <param name="Who">The process.</param>
    /// <param name="Text">The circumstances.</param>
    /// <param name="Quiet">Whether the scenario hides it.</param>
    public sealed record Crashed(long At, string Who, string Text, bool Quiet) : ScenarioEvent(At);

    /// <summary>The network was partitioned or healed.</summary>
    /// <param name="At">The time.</param>
    /// <param name="Text">A description.</param>
    /// <param name="Groups">The groups that cannot reach each other; empty if the network is healed.</param>
    public sealed record Parted(long At, string Text, IReadOnlyList<IReadOnlyList<string>> Groups) : ScenarioEvent(At);
}

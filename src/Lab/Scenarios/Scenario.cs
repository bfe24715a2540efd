using System.Globalization;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Jute;
using GrainKeeper.Lab.Programs;
using GrainKeeper.Lab.Traces;

namespace GrainKeeper.Lab.Scenarios;

/// <summary>A parsed scenario: its processes and its commands (docs/use/lab.md has the format).</summary>
internal sealed record Scenario
{
    /// <summary>The maximum size of a file, in bytes.</summary>
    public const int MaxBytes = 64 * 1024;

    /// <summary>The maximum number of lines.</summary>
    public const int MaxLines = 500;

    /// <summary>The maximum number of voting servers, and of participants of transactions.</summary>
    public const int MaxServers = 9;

    /// <summary>The maximum number of observers, of clients, of acceptors, of programs, and of databases.</summary>
    public const int MaxOthers = 5;

    /// <summary>The maximum duration of a run, in seconds of virtual time.</summary>
    public const int MaxSeconds = 600;

    /// <summary>Its name: the file name without its extension.</summary>
    public required string Name { get; init; }

    /// <summary>Its title.</summary>
    public required string Title { get; init; }

    /// <summary>The description, one paragraph per entry.</summary>
    public required IReadOnlyList<string> About { get; init; }

    /// <summary>The number of voting servers, which are numbered from 1.</summary>
    public required int Servers { get; init; }

    /// <summary>The number of observers, which are numbered after the voting servers.</summary>
    public required int Observers { get; init; }

    /// <summary>The election algorithm: 0, 2 or 3, as in <c>electionAlg</c>.</summary>
    public required int Algorithm { get; init; }

    /// <summary>Whether servers without a leader serve reads to clients that connect read-only.</summary>
    public required bool ReadOnlyMode { get; init; }

    /// <summary>The names of the clients.</summary>
    public required IReadOnlyList<string> Clients { get; init; }

    /// <summary>The names of the participants of transactions.</summary>
    public required IReadOnlyList<string> Participants { get; init; }

    /// <summary>The number of acceptors of Paxos Commit.</summary>
    public required int Acceptors { get; init; }

    /// <summary>The names of the programs that commit in databases. With them come a tree and a worker.</summary>
    public IReadOnlyList<string> Programs { get; init; } = [];

    /// <summary>The names of their databases.</summary>
    public IReadOnlyList<string> Databases { get; init; } = [];

    /// <summary>The commands, in order.</summary>
    internal IReadOnlyList<ScenarioStep> Steps { get; init; } = [];

    /// <summary>All processes, in the order of a chart.</summary>
    public IReadOnlyList<ScenarioActor> Cast =>
    [
        .. Clients.Select(c => new ScenarioActor(c, "client")),
        .. Enumerable.Range(1, Servers + Observers).Select(i => new ScenarioActor($"{i}", i <= Servers ? "server" : "observer")),
        .. Participants.Count > 0 ? [new ScenarioActor(Transactions.LabTransactionCluster.CoordinatorName, "coordinator")] : Array.Empty<ScenarioActor>(),
        .. Participants.Select(p => new ScenarioActor(p, "participant")),
        .. Enumerable.Range(1, Acceptors).Select(i => new ScenarioActor(Lab.Transactions.LabTransactionCluster.AcceptorName(i), "acceptor")),
        .. Programs.Select(p => new ScenarioActor(p, "program")),
        .. Programs.Take(1).Select(_ => new ScenarioActor(ProgramWorld.TreeName, "ensemble")),
        .. Databases.Select(d => new ScenarioActor(d, "database")),
        .. Programs.Take(1).Select(_ => new ScenarioActor(ProgramWorld.WorkerName, "recovery")),
    ];
}

/// <summary>A command of a scenario. Times are in microseconds.</summary>
internal abstract record ScenarioCommand
{
    private ScenarioCommand()
    {
    }

    /// <summary>Prints a text.</summary>
    internal sealed record Say(string Text) : ScenarioCommand;

    /// <summary>Starts processes.</summary>
    internal sealed record Start(IReadOnlyList<string> Names) : ScenarioCommand;

    /// <summary>Crashes processes.</summary>
    internal sealed record Crash(IReadOnlyList<string> Names) : ScenarioCommand;

    /// <summary>Crashes a process immediately before or after it performs the given action.</summary>
    internal sealed record CrashAt(string Name, bool Before, string Action) : ScenarioCommand;

    /// <summary>Advances the time.</summary>
    internal sealed record Run(long Time) : ScenarioCommand;

    /// <summary>Advances the time until an expectation holds.</summary>
    internal sealed record Await(Expectation Expectation, long AtMost) : ScenarioCommand;

    /// <summary>Divides the network into groups.</summary>
    internal sealed record Partition(IReadOnlyList<IReadOnlyList<string>> Groups) : ScenarioCommand;

    /// <summary>Removes partitions and delays.</summary>
    internal sealed record Heal : ScenarioCommand;

    /// <summary>Drops the next messages in one direction.</summary>
    internal sealed record Drop(string From, string To, string Word, int Count) : ScenarioCommand;

    /// <summary>Delays messages in one direction.</summary>
    internal sealed record Slow(string From, string To, long Delay) : ScenarioCommand;

    /// <summary>Connects a client to a server.</summary>
    internal sealed record Connect(string Client, string Server, bool ReadOnly) : ScenarioCommand;

    /// <summary>Sends a client's request.</summary>
    internal sealed record Ask(string Client, OpCode Type, string Path, string Data) : ScenarioCommand;

    /// <summary>Starts a transaction.</summary>
    internal sealed record Transaction(string Name, CommitProtocol Protocol, IReadOnlyList<string> No) : ScenarioCommand;

    /// <summary>Starts a transaction that a program commits.</summary>
    internal sealed record Commit(string Name, ProgramWork Work) : ScenarioCommand;

    /// <summary>Checks an expectation.</summary>
    internal sealed record Expect(Expectation Expectation) : ScenarioCommand;

    /// <summary>Determines whether the following events are shown, or only counted.</summary>
    internal sealed record Show(bool Shown) : ScenarioCommand;
}

/// <summary>A line of a scenario with a command.</summary>
/// <param name="Line">Its number, from 1.</param>
/// <param name="Text">The line's text.</param>
/// <param name="Command">The command.</param>
internal sealed record ScenarioStep(int Line, string Text, ScenarioCommand Command);

/// <summary>A scenario is invalid or cannot run; the message names the line, the problem and the remedy.</summary>
/// <param name="line">The line, from 1; 0 for the whole file.</param>
/// <param name="problem">The problem and the remedy.</param>
internal sealed class ScenarioException(int line, string problem)
    : Exception(line == 0 ? problem : string.Create(CultureInfo.InvariantCulture, $"line {line}: {problem}"))
{
    /// <summary>The line, from 1; 0 for the whole file.</summary>
    public int Line { get; } = line;
}

using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.Exploration;

/// <summary>A few processes with one task, whose runs can be enumerated.</summary>
/// <param name="Name">Its name on the command line.</param>
/// <param name="Bound">The number of deviations in the gate.</param>
/// <param name="Run">Runs a schedule, with a listener for the trace or null. Throws if a property is violated.</param>
/// <remarks>
/// <para>
/// A message is lost, or repeated or delayed by 3 ms; or it waits, with all later ones, until the receiver's next timer
/// has fired, or for 30 s. Messages that have waited arrive in order, without another deviation. Before a process
/// sends, writes or reports a result, it can crash, and starts at once or after 30 s. A participant can vote No.
/// </para>
/// <para>
/// Every run must end. A transaction has the outcome that it reports, and leaves no lock, record or timer. After an
/// election all servers serve, and commit a write. Elections use the default algorithm, and only votes and the writes
/// of epochs offer deviations. A fixed seed determines when a crash is noticed, and what it leaves of ZAB's unflushed
/// writes; the log of a commit protocol loses all of them. Only seeded runs try participants that are read-only or
/// databases, and writes with an unknown result.
/// </para>
/// </remarks>
internal sealed record SmallWorld(string Name, int Bound, Action<Schedule, Action<string>?> Run)
{
    public static IReadOnlyList<SmallWorld> All { get; } =
    [
        Of(CommitProtocol.TwoPhase, bound: 2),
        Of(CommitProtocol.ThreePhase, bound: 2) with
        {
            IsKnown = (property, taken) => property == "AC1 agreement" && !CommitRun.IsTimely(taken),
        },
        Of(CommitProtocol.PaxosCommit, bound: 2),
        new("Program", 2, ProgramRun.OfProgram) { IsKnown = ProgramRun.IsKnown },
        new("Service", 2, ProgramRun.OfService) { IsKnown = ProgramRun.IsKnown },
        new("Ahead", 2, ProgramRun.OfRecordAhead),
        new("Restored", 1, ProgramRun.OfRestore) { IsKnown = ProgramRun.IsKnown },
        new("Cart", 2, ProgramRun.OfCart),
        new("LastGrains", 2, ProgramRun.OfLastWithGrains) { IsKnown = ProgramRun.IsKnown },
        new("LastService", 1, (schedule, listener) => ProgramRun.OfLastWithService(schedule, listener, isAhead: false))
        {
            IsKnown = ProgramRun.IsKnown,
        },
        new("LastAhead", 1, (schedule, listener) => ProgramRun.OfLastWithService(schedule, listener, isAhead: true)),
        new("LastCart", 1, ProgramRun.OfLastWithCart),
        new("Founding", 1, (schedule, listener) => new ElectionRun(schedule, new(), listener).Found()),
        new("FirstStart", 1, FirstStartRun.Run),
        new("Election", 2, (schedule, listener) => new ElectionRun(schedule, new(), listener).Restart()),
        new("Failover", 2, (schedule, listener) => new ElectionRun(schedule, new(), listener).FailOver()),
    ];

    /// <summary>Whether the protocol is known to violate a property after these deviations.</summary>
    public Func<string, Deviations, bool>? IsKnown { get; init; }

    public static SmallWorld? Find(string name) => All.FirstOrDefault(world => world.Name == name);

    public ExplorationResult Explore(int? bound, int threads, int part = 0, int parts = 1) =>
        new Explorer(this, bound ?? Bound, part, parts).Run(threads);

    private static SmallWorld Of(CommitProtocol protocol, int bound) =>
        new($"{protocol}", bound, (schedule, listener) => new CommitRun(protocol, schedule, listener).Run());
}

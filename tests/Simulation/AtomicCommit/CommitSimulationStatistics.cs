namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>The statistics of runs of atomic commit.</summary>
public sealed class CommitSimulationStatistics
{
    /// <summary>The number of runs.</summary>
    public long Runs { get; set; }

    /// <summary>The number of steps of parties, each followed by the checks.</summary>
    public long Steps { get; set; }

    /// <summary>The number of started transactions.</summary>
    public long Begun { get; set; }

    /// <summary>The number of committed transactions.</summary>
    public long Committed { get; set; }

    /// <summary>The number of aborted transactions.</summary>
    public long Aborted { get; set; }

    /// <summary>The number of times a caller received an in-doubt outcome.</summary>
    public long InDoubt { get; set; }

    /// <summary>The number of crashes.</summary>
    public long Crashes { get; set; }

    /// <summary>The number of parties that restarted in doubt.</summary>
    public long RecoveredInDoubt { get; set; }

    /// <summary>The number of messages sent.</summary>
    public long Messages { get; set; }

    /// <summary>The number of messages lost.</summary>
    public long Lost { get; set; }

    /// <summary>The number of forced writes.</summary>
    public long Forced { get; set; }

    /// <summary>The number of records lost in crashes.</summary>
    public long LostRecords { get; set; }

    /// <summary>The number of recovery requests: state requests of substitute coordinators (3PC), and promise requests of leaders (Paxos Commit).</summary>
    public long Recoveries { get; set; }

    /// <summary>The maximum time, in virtual milliseconds, from the end of all faults until all transactions were decided and finished.</summary>
    public long LongestHealing { get; set; }

    /// <summary>Adds the statistics of another run.</summary>
    public void Add(CommitSimulationStatistics other)
    {
        Runs += other.Runs;
        Steps += other.Steps;
        Begun += other.Begun;
        Committed += other.Committed;
        Aborted += other.Aborted;
        InDoubt += other.InDoubt;
        Crashes += other.Crashes;
        RecoveredInDoubt += other.RecoveredInDoubt;
        Messages += other.Messages;
        Lost += other.Lost;
        Forced += other.Forced;
        LostRecords += other.LostRecords;
        Recoveries += other.Recoveries;
        LongestHealing = Math.Max(LongestHealing, other.LongestHealing);
    }

    /// <inheritdoc/>
    public override string ToString() =>
        $"{Runs} runs, {Steps} checked steps, {Crashes} crashes, {Messages} messages, {Lost} lost, {Forced} forced writes, {LostRecords} lost records; "
        + $"{Begun} transactions, {Committed} committed, {Aborted} aborted, {InDoubt} times in doubt, {RecoveredInDoubt} started again in doubt, {Recoveries} questions of substitutes and leaders; "
        + $"healed after at most {LongestHealing} ms";
}

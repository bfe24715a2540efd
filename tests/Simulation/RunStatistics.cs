namespace GrainKeeper.Simulation;

/// <summary>The statistics of one or more runs. They show whether the simulation has covered enough.</summary>
public sealed class RunStatistics
{
    /// <summary>The number of runs.</summary>
    public long Runs { get; set; }

    /// <summary>The number of replicas' steps, each followed by all checks.</summary>
    public long Steps { get; set; }

    /// <summary>The number of events.</summary>
    public long Events { get; set; }

    /// <summary>The duration in virtual milliseconds.</summary>
    public long Milliseconds { get; set; }

    /// <summary>The number of epochs with an established leader.</summary>
    public long Epochs { get; set; }

    /// <summary>The number of committed transactions.</summary>
    public long Committed { get; set; }

    /// <summary>The number of successful writes.</summary>
    public long AcknowledgedWrites { get; set; }

    /// <summary>The number of writes with an unknown outcome.</summary>
    public long UnknownWrites { get; set; }

    /// <summary>The number of completed writes that were sent more than once.</summary>
    public long RepeatsAnswered { get; set; }

    /// <summary>The number of completed reads.</summary>
    public long Reads { get; set; }

    /// <summary>The number of watch events.</summary>
    public long WatchEvents { get; set; }

    /// <summary>The number of expired sessions.</summary>
    public long ExpiredSessions { get; set; }

    /// <summary>The number of truncated logs (TRUNC).</summary>
    public long Truncations { get; set; }

    /// <summary>The number of installed snapshots (SNAP).</summary>
    public long Installs { get; set; }

    /// <summary>The number of times that a leader has received committed transactions from the witness.</summary>
    public long TakenFromWitness { get; set; }

    /// <summary>
    /// The number of runs in which the remaining servers could not serve while a site was down, because the witness had dropped transactions that they lacked.
    /// </summary>
    public long StoppedWithoutSite { get; set; }

    /// <summary>The number of appends and truncations interrupted by a crash.</summary>
    public long Torn { get; set; }

    /// <summary>The number of completed linearizable reads.</summary>
    public long LinearizableReads { get; set; }

    /// <summary>The number of servers' states compared with each other and with the model.</summary>
    public long ComparedStates { get; set; }

    /// <summary>The number of lost messages.</summary>
    public long LostMessages { get; set; }

    /// <summary>The number of messages that arrived over connections, each in a stream.</summary>
    public long StreamMessages { get; set; }

    /// <summary>The number of such messages that were lost with a connection.</summary>
    public long LostStreamMessages { get; set; }

    /// <summary>The number of faults.</summary>
    public long Faults { get; set; }

    /// <summary>The number of damaged disks.</summary>
    public long Damages { get; set; }

    /// <summary>The number of histories that the linearizability check could not decide within the limit.</summary>
    public long Undecided { get; set; }

    /// <summary>The number of acknowledged records of atomic commit.</summary>
    public long PartyRecords { get; set; }

    /// <summary>The number of reads of such records.</summary>
    public long PartyReads { get; set; }

    /// <summary>The number of such records that a later leader has found to be lost.</summary>
    public long LostPartyRecords { get; set; }

    /// <summary>The number of transactions applied by a tree.</summary>
    public long TreeTransactions { get; set; }

    /// <summary>The number of prepared transactions aborted by a tree.</summary>
    public long TreeTransactionsGivenUp { get; set; }

    /// <summary>The number of client requests that timed out while waiting for a locked path.</summary>
    public long LockTimeouts { get; set; }

    /// <summary>The maximum time, in virtual milliseconds, from the end of all faults until all servers served the same state and all clients had their answers.</summary>
    public long LongestHealing { get; set; }

    /// <summary>Adds the statistics of another run.</summary>
    public void Add(RunStatistics other)
    {
        Runs += other.Runs;
        Steps += other.Steps;
        Events += other.Events;
        Milliseconds += other.Milliseconds;
        Epochs += other.Epochs;
        Committed += other.Committed;
        AcknowledgedWrites += other.AcknowledgedWrites;
        UnknownWrites += other.UnknownWrites;
        RepeatsAnswered += other.RepeatsAnswered;
        Reads += other.Reads;
        LinearizableReads += other.LinearizableReads;
        WatchEvents += other.WatchEvents;
        ExpiredSessions += other.ExpiredSessions;
        Truncations += other.Truncations;
        Installs += other.Installs;
        ComparedStates += other.ComparedStates;
        TakenFromWitness += other.TakenFromWitness;
        StoppedWithoutSite += other.StoppedWithoutSite;
        Torn += other.Torn;
        LostMessages += other.LostMessages;
        StreamMessages += other.StreamMessages;
        LostStreamMessages += other.LostStreamMessages;
        Faults += other.Faults;
        Damages += other.Damages;
        Undecided += other.Undecided;
        PartyRecords += other.PartyRecords;
        PartyReads += other.PartyReads;
        LostPartyRecords += other.LostPartyRecords;
        TreeTransactions += other.TreeTransactions;
        TreeTransactionsGivenUp += other.TreeTransactionsGivenUp;
        LockTimeouts += other.LockTimeouts;
        LongestHealing = Math.Max(LongestHealing, other.LongestHealing);
    }

    /// <inheritdoc/>
    public override string ToString() =>
        $"{Runs} runs, {Milliseconds / 1000} virtual s, {Events} events, {Steps} checked steps, {Faults} faults, {LostMessages} lost messages, {StreamMessages} in streams and {LostStreamMessages} lost there, {Torn} torn writes, {Damages} damaged disks; "
        + $"{Epochs} epochs, {Committed} commits, {Truncations} TRUNC, {Installs} SNAP, {TakenFromWitness} taken from a witness, {StoppedWithoutSite} stopped without a site, {ComparedStates} compared states; "
        + $"{AcknowledgedWrites} acknowledged and {UnknownWrites} unknown writes, {RepeatsAnswered} answered when sent again, {Reads} reads, {LinearizableReads} of them linearizable, {WatchEvents} watch events, {ExpiredSessions} expired sessions, {Undecided} undecided histories; "
        + $"{PartyRecords} commit records, {LostPartyRecords} lost, {PartyReads} reads of them, {TreeTransactions} transactions of trees, {TreeTransactionsGivenUp} abandoned, {LockTimeouts} lock timeouts; "
        + $"healed after at most {LongestHealing} ms";
}

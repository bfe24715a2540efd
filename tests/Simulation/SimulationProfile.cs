using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Simulation;

/// <summary>
/// The parameters of one run: sizes, latencies and faults. All of them follow from the seed, so that the seed is sufficient to repeat a run.
/// Times are in microseconds unless stated otherwise.
/// </summary>
public sealed record SimulationProfile
{
    private static readonly int[] Far = [0, 256, 1, 257, 1001, ServerId.Max];

    /// <summary>The number of voting servers: 3 or 5.</summary>
    public required int Participants { get; init; }

    /// <summary>The number of observers.</summary>
    public int Observers { get; init; }

    /// <summary>The participants' weights; empty if each has weight 1.</summary>
    public IReadOnlyList<int> Weights { get; init; } = [];

    /// <summary>The number of groups of a hierarchical quorum, among which the participants are distributed; 0 for a majority quorum.</summary>
    public int Groups { get; init; }

    /// <summary>Whether to run only ZAB, with a trivial state machine and without clients.</summary>
    public bool Bare { get; init; }

    /// <summary>The election algorithm: 0, 2 or 3, as in zoo.cfg's <c>electionAlg</c>.</summary>
    public int ElectionAlgorithm { get; init; } = 3;

    /// <summary>The duration of the faults.</summary>
    public long FaultyTime { get; init; } = 15 * EventLoop.Second;

    /// <summary>The maximum time in which the ensemble must elect a leader, commit and converge after the faults.</summary>
    public long HealingTime { get; init; } = 30 * EventLoop.Second;

    /// <summary>The number of clients whose replies are compared with the model; 0 for no model.</summary>
    public int Clients { get; init; } = 3;

    /// <summary>The mean pause between a client's requests.</summary>
    public long ClientPause { get; init; } = 60 * EventLoop.Millisecond;

    /// <summary>The maximum number of a client's outstanding requests.</summary>
    public int ClientWindow { get; init; } = 4;

    /// <summary>The number of keys that the clients share.</summary>
    public int Keys { get; init; } = 5;

    /// <summary>The tickTime in milliseconds: session timeouts are 2 to 20 ticks.</summary>
    public int TickTime { get; init; } = 500;

    /// <summary>The minimum delay of a message between servers.</summary>
    public long MinDelay { get; init; } = 100;

    /// <summary>The usual maximum of this delay.</summary>
    public long MaxDelay { get; init; } = 2 * EventLoop.Millisecond;

    /// <summary>The probability that a message is delayed by up to 200 ms.</summary>
    public double Stragglers { get; init; }

    /// <summary>The probability that a message is lost silently, duplicated or reordered during chaos.</summary>
    public double Chaos { get; init; }

    /// <summary>
    /// Whether a lost message may be reported seconds later, and to the receiver too. That can end a leadership long
    /// after the last fault.
    /// </summary>
    public bool ReportsLossesLate { get; init; } = true;

    /// <summary>Whether each message is encoded and decoded.</summary>
    public bool UseCodecs { get; init; }

    /// <summary>Whether ZAB's messages use connections with streams of several trees, as between real servers.</summary>
    public bool Channels { get; init; }

    /// <summary>The minimum duration of a flush.</summary>
    public long MinFlush { get; init; } = 100;

    /// <summary>The usual maximum duration of a flush.</summary>
    public long MaxFlush { get; init; } = 2 * EventLoop.Millisecond;

    /// <summary>The probability that a flush takes up to 1.5 seconds.</summary>
    public double SlowFlush { get; init; }

    /// <summary>The number of snapshots that a server keeps; the log starts at the oldest.</summary>
    public int SnapshotsKept { get; init; } = 2;

    /// <summary>The number of transactions after which a server takes a snapshot.</summary>
    public int SnapshotEvery { get; init; } = 200;

    /// <summary>The number of bytes that a snapshot writes in one step.</summary>
    public int SnapshotSlice { get; init; } = 1_000;

    /// <summary>The time in ms for which servers without clients may be excluded from small rounds.</summary>
    public int ThriftyDelay { get; init; } = ShippedOptions.Zab.ThriftyDelay;

    /// <summary>False for servers whose configuration sets the sync timeout.</summary>
    public bool LearnsSilence { get; init; } = ShippedOptions.Zab.LearnsSilence;

    /// <summary>The number of transactions that a leader keeps in memory for its learners.</summary>
    public int RecentTxns { get; init; } = 50;

    /// <summary>The size of the missing log, in bytes, above which a learner gets a snapshot.</summary>
    public int MaxDiffBytes { get; init; } = 4_000;

    /// <summary>The maximum size of the transactions in one message, in bytes.</summary>
    public int MaxBatchBytes { get; init; } = 500;

    /// <summary>The maximum number of outstanding proposals, above which the leader queues requests.</summary>
    public int MaxOutstanding { get; init; } = 20_000;

    /// <summary>The last counter of an epoch, after which a new epoch must start.</summary>
    public uint LastCounter { get; init; } = Zxid.LastCounter;

    /// <summary>The maximum delay between a server's election and its replica; 0 connects them in one step.</summary>
    public long JoinDelay { get; init; }

    /// <summary>The probability that a server's replica is given a different leader than the elected one. ZAB must be safe for any result of an election.</summary>
    public double FalseElections { get; init; }

    /// <summary>The mean time between faults; 0 for none.</summary>
    public long FaultPause { get; init; } = 1_500 * EventLoop.Millisecond;

    /// <summary>The relative frequency of each fault, by <see cref="Faults.FaultKind"/>.</summary>
    public IReadOnlyList<int> FaultOdds { get; init; } = [];

    /// <summary>The probability that the disk of a crashed server is damaged, provided that the others are a quorum.</summary>
    public double DamagedDisks { get; init; }

    /// <summary>Whether the servers start one after another, with long pauses.</summary>
    public bool SlowStart { get; init; }

    /// <summary>The maximum deviation of a server's monotonic clock, in parts per million.</summary>
    public int MaxDrift { get; init; }

    /// <summary>The mean time between operations on the records of atomic commit; 0 for none.</summary>
    public long PartyPause { get; init; }

    /// <summary>Whether the tree takes part in transactions.</summary>
    public bool PartyTransactions { get; init; }

    /// <summary>The number of clients that number their writes and send them again, like GrainKeeper's own client; the others behave like ZooKeeper's.</summary>
    public int NumberingClients { get; init; }

    /// <summary>The length of the leader's queue above which writes are refused; 0 for no limit.</summary>
    public int ThrottleAbove { get; init; }

    /// <summary>Whether the last participant is a witness.</summary>
    public bool HasWitness { get; init; }

    /// <summary>The additional delay of messages from and to the witness.</summary>
    public long WitnessDelay { get; init; }

    /// <summary>Whether clients request a different session timeout each time they connect.</summary>
    public bool ChangingTimeouts { get; init; }

    /// <summary>Whether some of the clients' reads are linearizable.</summary>
    public bool LinearizableReads { get; init; }

    /// <summary>Whether clients authenticate, and half of their requests concern nodes with ACLs.</summary>
    public bool Acls { get; init; }

    /// <summary>Whether the servers have ids as in some ZooKeeper ensembles (0, above 255, and equal in the lowest byte) instead of 1, 2, 3 and so on.</summary>
    public bool FarIds { get; init; }

    /// <summary>All servers.</summary>
    public int Servers => Participants + Observers;

    /// <summary>Whether a server is the witness.</summary>
    public bool IsWitness(ServerId id) => HasWitness && PlaceOf(id) == Participants;

    /// <summary>Returns the id of the nth server, starting with 1.</summary>
    public ServerId IdOf(int place) => new(FarIds ? Far[place - 1] : place);

    /// <summary>Returns the position of the server with the id, starting with 1.</summary>
    public int PlaceOf(ServerId id) => FarIds ? Array.IndexOf(Far, id.Value) + 1 : id.Value;
}

using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Simulation.AtomicCommit;

/// <summary>The parameters of one run of atomic commit. Times are in microseconds; those of the options in milliseconds.</summary>
public sealed record CommitSimulationProfile
{
    /// <summary>The protocol.</summary>
    public required CommitProtocol Protocol { get; init; }

    /// <summary>The number of participants.</summary>
    public required int Participants { get; init; }

    /// <summary>The number of acceptors: 0 unless the protocol is Paxos Commit.</summary>
    public int Acceptors { get; init; }

    /// <summary>The number of transactions.</summary>
    public int Transactions { get; init; } = 1;

    /// <summary>The duration of the faults.</summary>
    public long FaultyTime { get; init; } = 10 * EventLoop.Second;

    /// <summary>The time in which transactions start; 0 for three quarters of <see cref="FaultyTime"/>.</summary>
    public long BeginningTime { get; init; }

    /// <summary>The maximum time after the end of the faults in which all transactions must be decided and finished.</summary>
    public long HealingTime { get; init; } = 120 * EventLoop.Second;

    /// <summary>The mean time between faults; 0 for none.</summary>
    public long FaultPause { get; init; }

    /// <summary>Whether the only faults are crashes, at most one for each process, each before a selected send, write or decision.</summary>
    public bool HasOnlyTargetedCrashes { get; init; }

    /// <summary>The probability that a process crashes before a send, write or decision.</summary>
    public double DiesInStep { get; init; }

    /// <summary>The usual maximum delay of a message.</summary>
    public long MaxDelay { get; init; } = 2 * EventLoop.Millisecond;

    /// <summary>The maximum duration of a flush.</summary>
    public long MaxFlush { get; init; } = 2 * EventLoop.Millisecond;

    /// <summary>The maximum duration of a resource's operation.</summary>
    public long MaxWork { get; init; } = 5 * EventLoop.Millisecond;

    /// <summary>The probability that a message is lost.</summary>
    public double Loss { get; init; }

    /// <summary>The probability that a message arrives twice.</summary>
    public double Duplicates { get; init; }

    /// <summary>The probability that a message is delayed by up to <see cref="Lateness"/>.</summary>
    public double Stragglers { get; init; }

    /// <summary>The maximum delay of such a message.</summary>
    public long Lateness { get; init; } = 3 * EventLoop.Second;

    /// <summary>Whether faults include partitions.</summary>
    public bool Partitions { get; init; }

    /// <summary>The probability that a forced write ends with an unknown result.</summary>
    public double UnknownWrites { get; init; }

    /// <summary>The probability that a crash loses all unflushed records, and not a random part.</summary>
    public double LosesUnflushed { get; init; } = 0.5;

    /// <summary>The probability of a No vote.</summary>
    public double No { get; init; }

    /// <summary>The probability of a ReadOnly vote.</summary>
    public double ReadOnly { get; init; }

    /// <summary>The probability that a resource never answers.</summary>
    public double Silent { get; init; }

    /// <summary>Whether resources store prepared transactions themselves, so that participants write a mark to their logs first.</summary>
    public bool Announces { get; init; }

    /// <summary>The maximum time for which a crashed process is down.</summary>
    public long MaxAway { get; init; } = 4 * EventLoop.Second;

    /// <summary>Whether messages and records are encoded and decoded.</summary>
    public bool UseCodecs { get; init; }

    /// <summary>The time for which a caller repeats its request for an outcome.</summary>
    public long CallerTimeout { get; init; } = 100 * EventLoop.Second;

    /// <summary>The parties' options.</summary>
    public required CommitOptions Options { get; init; }

    /// <summary>Whether the run has no faults, so that no message has to be repeated.</summary>
    public bool IsFaultFree => FaultPause == 0 && !HasOnlyTargetedCrashes && DiesInStep == 0 && Loss == 0 && Stragglers == 0 && UnknownWrites == 0 && Silent == 0;

    /// <summary>Creates the parameters of a seed.</summary>
    public static CommitSimulationProfile Make(CommitProtocol protocol, long seed)
    {
        var random = new SimRandom(((ulong)seed * 0x2545F4914F6CDD1DUL) ^ ((ulong)protocol << 56));
        var calm = random.Chance(0.08);
        var bounded = protocol == CommitProtocol.ThreePhase;
        var shortMemory = random.Chance(0.3);
        var surgical = !calm && random.Chance(bounded ? 0.6 : 0.3);
        var hostile = !calm && !bounded && !surgical && random.Chance(0.8);
        return new CommitSimulationProfile
        {
            Protocol = protocol,
            Participants = random.Between(1, 5),
            Acceptors = protocol == CommitProtocol.PaxosCommit ? random.Pick([1, 3, 3, 3, 5]) : 0,
            Transactions = calm ? 1 : surgical ? random.Between(1, 2) : random.Between(1, 8),
            HasOnlyTargetedCrashes = surgical,
            FaultyTime = (shortMemory ? random.Between(6, 14) : random.Between(2, 8)) * EventLoop.Second,
            BeginningTime = shortMemory ? 2 * EventLoop.Second : 0,
            FaultPause = calm || surgical ? 0 : random.Pick([150, 400, 1_000]) * EventLoop.Millisecond,
            DiesInStep = calm || surgical ? 0 : random.Pick([0, 0.01, 0.03, 0.08]),
            MaxDelay = random.Pick([1, 5, 20]) * EventLoop.Millisecond,
            MaxFlush = random.Pick([1, 5, 20]) * EventLoop.Millisecond,
            MaxWork = random.Pick([1, 10, 50]) * EventLoop.Millisecond,
            Loss = hostile ? random.Between(0, 30) / 100.0 : 0,
            Duplicates = random.Chance(0.7) ? 0.15 : 0,
            Stragglers = hostile ? random.Between(0, 20) / 100.0 : 0,
            Partitions = hostile,
            UnknownWrites = !calm && random.Chance(0.3) ? 0.05 : 0,
            No = random.Chance(0.4) ? 0.2 : 0,
            ReadOnly = random.Chance(0.4) ? 0.3 : 0,
            Silent = !calm && random.Chance(0.2) ? 0.05 : 0,
            MaxAway = random.Pick([1, 4, 40]) * EventLoop.Second,
            UseCodecs = random.Chance(0.25),
            CallerTimeout = (shortMemory ? 2 : 100) * EventLoop.Second,

            // The retention time of a transaction must exceed the longest delay of a message. A process, however, may be down for
            // longer than the retention time.
            Lateness = (shortMemory ? 1 : 3) * EventLoop.Second,
            Options = new CommitOptions
            {
                VoteTimeout = 1_000,
                LockWait = random.Pick([100, 400]),
                ResourcePatience = 200,
                ResendInterval = 100,
                MaxResendInterval = 2_000,
                InquiryInterval = random.Pick([100, 400]),
                RollbackResends = random.Between(0, 5),
                Retention = shortMemory ? 4_500 : 600_000,
                RoundTrip = 250,
                BundleWait = random.Pick([0, 5, 30]),
                AcceptorPatience = random.Pick([1_000, 5_000]),
            },
            Announces = random.Chance(0.3),
        };
    }
}

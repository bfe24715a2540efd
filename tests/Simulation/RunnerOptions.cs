using System.Globalization;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Simulation.Exploration;
using GrainKeeper.Simulation.Pairs;

namespace GrainKeeper.Simulation;

/// <summary>The runner's command line.</summary>
public sealed record RunnerOptions
{
    /// <summary>The usage text.</summary>
    public const string Usage = """
        usage: dotnet run -c Release --project tests/Simulation -- [options]
          --seeds N      run N seeds, starting with --from (default: 80 to 2,000, depending on the mode)
          --from N       the first seed (default 1)
          --minutes N    run seeds for N minutes, starting with --from (default: a seed derived from the clock)
          --seed N       replay one seed
          --trace        with --seed: print all events
          --hashes       print a hash of each seed's trace, to compare the behavior of two versions
          --threads N    number of parallel runs (default: all processors)
          --bare         ZAB and election only, without tree and clients: many more runs per minute
          --damage       damage disks, too
          --witness      make one of the voting servers a witness
          --acls         an ensemble whose clients authenticate as two users, and change ACLs
          --commit P     atomic commit instead: TwoPhase, ThreePhase or PaxosCommit
          --grains       a bank of participant grains instead, under all three protocols
          --migration    a migration from ZooKeeper instead
          --liveness     progress of a working majority, while all other faults are permanent
          --failover     new leaders crash at once, and clients of other servers must stay connected
          --combined     all features together: each seed chooses some, with faults and operator commands
          --with F,G     the same, but each seed includes these features, for example Witness,PaxosCommit
          --pairs        the same as --with Pair
          --client       the .NET client with all recipes, in programs whose threads and links stall
          --applications counters, invoices and leaders that commit under locks with the .NET client
          --restores     orders in two databases, which crash and are restored from a backup
          --carts        carts of several calls to a service with Continues, with lost responses and retries
          --reads        works that release and repeat their reads of grains, while others change these
          --explore W    all runs of a small world: TwoPhase, ThreePhase, PaxosCommit, Program, Service, Cart,
                         LastGrains, LastService, LastAhead, LastCart, Founding, FirstStart, Election or Failover
          --deviations N with --explore: the most deviations from the normal run (default: as in the gate)
          --sample N     with --explore: try only about one of N runs
          --part P       with --sample N: which of the N samples, from 1. Together they have every run once
          --keep-going   do not stop at the first failure
        """;

    /// <summary>The number of seeds to run.</summary>
    public long Seeds => Wanted ?? this switch
    {
        { Applications: true } => DefaultSeeds.Applications,
        { Restores: true } => DefaultSeeds.Restores,
        { Carts: true } => DefaultSeeds.Carts,
        { Reads: true } => DefaultSeeds.Reads,
        { Client: true } => DefaultSeeds.Client,
        { Grains: true } => DefaultSeeds.Grains,
        { Migration: true } => DefaultSeeds.Migration,
        { Liveness: true } => DefaultSeeds.Liveness,
        { Combined: not null } => DefaultSeeds.Combined,
        { Commit: not null } => DefaultSeeds.Commit,
        { Bare: true } => Witness ? DefaultSeeds.Witness : DefaultSeeds.Bare,
        _ => DefaultSeeds.Whole,
    };

    /// <summary>The first seed.</summary>
    public long? From { get; private init; }

    /// <summary>The only seed to run.</summary>
    public long? Seed { get; private init; }

    /// <summary>The duration, in minutes.</summary>
    public double? Minutes { get; private init; }

    /// <summary>The first seed to run.</summary>
    public long First => From ?? (Minutes is null ? 1 : DateTimeOffset.UtcNow.ToUnixTimeSeconds() * 1_000_000);

    /// <summary>The number of seeds to run, unless <see cref="Limit"/> is reached first.</summary>
    public long Count => Minutes is null ? Seeds : long.MaxValue / 2;

    /// <summary>The time after which no further run starts; null for no limit.</summary>
    public TimeSpan? Limit => Minutes is { } minutes ? TimeSpan.FromMinutes(minutes) : null;

    /// <summary>Whether to print the trace.</summary>
    public bool Trace { get; private init; }

    /// <summary>Whether to print a hash of each seed's trace.</summary>
    public bool Hashes { get; private init; }

    /// <summary>The number of parallel runs.</summary>
    public int Threads { get; private init; } = Environment.ProcessorCount;

    /// <summary>Whether to run only ZAB.</summary>
    public bool Bare { get; private init; }

    /// <summary>Whether to damage disks.</summary>
    public bool Damage { get; private init; }

    /// <summary>Whether one of the voting servers is a witness.</summary>
    public bool Witness { get; private init; }

    /// <summary>The protocol of atomic commit to run, or null for an ensemble.</summary>
    public CommitProtocol? Commit { get; private init; }

    /// <summary>Whether to run a migration from ZooKeeper instead of an ensemble.</summary>
    public bool Migration { get; private init; }

    /// <summary>Whether to run a bank of participant grains.</summary>
    public bool Grains { get; private init; }

    /// <summary>Whether the clients use ACLs.</summary>
    public bool Acls { get; private init; }

    /// <summary>Whether to kill new leaders.</summary>
    public bool Failover { get; private init; }

    /// <summary>Whether to check progress under permanent faults.</summary>
    public bool Liveness { get; private init; }

    /// <summary>For runs of all features together: those that each seed includes. Otherwise null.</summary>
    public Features? Combined { get; private init; }

    /// <summary>Whether to run applications with locks and transactions.</summary>
    public bool Applications { get; private init; }

    /// <summary>Whether to simulate the restore of programs' databases.</summary>
    public bool Restores { get; private init; }

    /// <summary>Whether to run carts with open branches.</summary>
    public bool Carts { get; private init; }

    /// <summary>Whether to run works that repeat their reads of grains.</summary>
    public bool Reads { get; private init; }

    /// <summary>Whether to run the .NET client.</summary>
    public bool Client { get; private init; }

    /// <summary>Whether to continue after a failure.</summary>
    public bool KeepGoing { get; private init; }

    /// <summary>The world whose runs to enumerate, or null.</summary>
    internal SmallWorld? Explored { get; private init; }

    /// <summary>The most deviations in a run of that world; null for its default.</summary>
    internal int? Bound { get; private init; }

    /// <summary>One of this many runs of that world is tried.</summary>
    internal int Sample { get; private init; } = 1;

    /// <summary>The number of the sample, from 1.</summary>
    internal int Part { get; private init; } = 1;

    private long? Wanted { get; init; }

    /// <summary>Parses the command line.</summary>
    /// <exception cref="ArgumentException">The command line is invalid; the message says why.</exception>
    public static RunnerOptions Parse(IReadOnlyList<string> arguments)
    {
        var options = new RunnerOptions();
        for (var i = 0; i < arguments.Count; i++)
        {
            var name = arguments[i];
            options = name switch
            {
                "--trace" => options with { Trace = true },
                "--hashes" => options with { Hashes = true },
                "--bare" => options with { Bare = true },
                "--damage" => options with { Damage = true },
                "--witness" => options with { Witness = true },
                "--acls" => options with { Acls = true },
                "--grains" => options with { Grains = true },
                "--migration" => options with { Migration = true },
                "--liveness" => options with { Liveness = true },
                "--failover" => options with { Failover = true },
                "--combined" => options with { Combined = Features.None },
                "--with" => options with { Combined = Required() },
                "--pairs" => options with { Combined = Features.Pair },
                "--restores" => options with { Restores = true },
                "--carts" => options with { Carts = true },
                "--reads" => options with { Reads = true },
                "--applications" => options with { Applications = true },
                "--client" => options with { Client = true },
                "--keep-going" => options with { KeepGoing = true },
                "--seeds" => options with { Wanted = Number(1) },
                "--from" => options with { From = Number(0) },
                "--seed" => options with { Seed = Number(0) },
                "--minutes" => options with { Minutes = Number(1) },
                "--threads" => options with { Threads = (int)Math.Min(Number(1), 1_024) },
                "--explore" => options with { Explored = World() },
                "--deviations" => options with { Bound = (int)Math.Min(Number(0), int.MaxValue) },
                "--sample" => options with { Sample = (int)Math.Min(Number(1), int.MaxValue) },
                "--part" => options with { Part = (int)Math.Min(Number(1), int.MaxValue) },
                "--commit" => options with { Commit = Protocol() },
                _ => throw new ArgumentException($"unknown option {name}"),
            };

            CommitProtocol Protocol() => ++i < arguments.Count && Enum.TryParse<CommitProtocol>(arguments[i], out var protocol) && Enum.IsDefined(protocol)
                ? protocol
                : throw new ArgumentException($"{name} needs TwoPhase, ThreePhase or PaxosCommit");

            SmallWorld World() => (++i < arguments.Count ? SmallWorld.Find(arguments[i]) : null)
                ?? throw new ArgumentException(
                    $"{name} needs one of {string.Join(", ", SmallWorld.All.Select(world => world.Name))}");

            Features Required() => ++i < arguments.Count && Enum.TryParse<Features>(arguments[i], out var features)
                ? features
                : throw new ArgumentException($"{name} needs some of {string.Join(',', Enum.GetNames<Features>())}");

            long Number(long min) =>
                ++i < arguments.Count && long.TryParse(arguments[i], NumberStyles.None, CultureInfo.InvariantCulture, out var value) && value >= min
                    ? value
                    : throw new ArgumentException($"{name} needs a whole number of at least {min}");
        }

        return options.Part <= options.Sample
            ? options
            : throw new ArgumentException($"--part {options.Part} needs --sample with at least that number");
    }
}

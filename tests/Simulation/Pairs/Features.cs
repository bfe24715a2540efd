namespace GrainKeeper.Simulation.Pairs;

/// <summary>What a run may contain beside clients' writes, locks and watches, and faults.</summary>
[Flags]
public enum Features
{
    /// <summary>Nothing.</summary>
    None = 0,

    /// <summary>The operator makes the second ensemble the standby of the first.</summary>
    Pair = 1 << 0,

    /// <summary>The pair has a lease.</summary>
    Lease = 1 << 1,

    /// <summary>A second tree.</summary>
    Trees = 1 << 2,

    /// <summary>Callers request 2PC.</summary>
    TwoPhase = 1 << 3,

    /// <summary>Callers request 3PC.</summary>
    ThreePhase = 1 << 4,

    /// <summary>Callers request Paxos Commit.</summary>
    PaxosCommit = 1 << 5,

    /// <summary>Databases take part in the servers' transactions.</summary>
    Databases = 1 << 6,

    /// <summary>Programs run transactions over their own connections, and recovery workers finish them.</summary>
    Programs = 1 << 7,

    /// <summary>The last server of the first ensemble is a witness.</summary>
    Witness = 1 << 8,

    /// <summary>The operator changes the server list.</summary>
    Reconfiguration = 1 << 9,

    /// <summary>The first ensemble begins by taking over from ZooKeeper.</summary>
    Migration = 1 << 10,

    /// <summary>A server gets an empty disk.</summary>
    EmptiedDisk = 1 << 11,

    /// <summary>A server gets the disk of another ensemble.</summary>
    ForeignDisk = 1 << 12,

    /// <summary>The ensemble is restored from an older copy.</summary>
    RestoredDisk = 1 << 13,

    /// <summary>A planned switch.</summary>
    Switch = 1 << 14,

    /// <summary>A promotion.</summary>
    Promotion = 1 << 15,

    /// <summary>A decision may be lost, so a transaction stays in doubt.</summary>
    LostDecision = 1 << 16,

    /// <summary>Files of a replica are missing, short or unreadable.</summary>
    DamagedFiles = 1 << 17,

    /// <summary>Empty servers wait for the operator.</summary>
    ExplicitFounding = 1 << 18,

    /// <summary>The operator has recovered a tree that had no quorum of complete copies.</summary>
    Recovery = 1 << 19,

    /// <summary>A new, empty server has become a voter.</summary>
    NewServer = 1 << 20,

    /// <summary>A server gets a disk on which a recovery or restore was tried.</summary>
    TrialDisk = 1 << 21,

    /// <summary>Finished roles were kept without their state machines, and forgotten after the retention.</summary>
    PackedRoles = 1 << 24,
}

/// <summary>Chooses the features of a run.</summary>
internal static class FeatureChoice
{
    private static readonly (Features Feature, double Chance)[] _chances =
    [
        (Features.Pair, 0.65), (Features.Lease, 0.33), (Features.Trees, 0.65), (Features.TwoPhase, 0.6),
        (Features.ThreePhase, 0.4), (Features.PaxosCommit, 0.6), (Features.Databases, 0.6), (Features.Programs, 0.5),
        (Features.Witness, 0.2), (Features.Reconfiguration, 0.45), (Features.Migration, 0.25),
        (Features.EmptiedDisk, 0.45), (Features.ForeignDisk, 0.2), (Features.RestoredDisk, 0.25),
        (Features.DamagedFiles, 0.45), (Features.ExplicitFounding, 0.4), (Features.Recovery, 0.25),
        (Features.TrialDisk, 0.25),
    ];

    /// <summary>Returns a random set that includes the required features, and nothing that would exclude one.</summary>
    public static Features Make(SimRandom random, Features required)
    {
        var chosen = _chances.Where(c => random.Chance(c.Chance)).Aggregate(required, (all, c) => all | c.Feature);
        if ((required & Features.Pair) != 0)
        {
            // A witness and a pair may be chosen together, but the product then refuses the pair.
            chosen &= required | ~Features.Witness;
        }

        return Exclude(chosen, required, Features.Witness, Features.Migration);
    }

    /// <summary>Whether the product, or this simulation, lets all the features have an effect in one run.</summary>
    public static bool CanMeet(Features features)
    {
        const Features ofPair = Features.Pair | Features.Lease | Features.Switch | Features.Promotion;
        return !features.HasFlag(Features.Witness) || (features & (ofPair | Features.Migration)) == 0;
    }

    private static Features Exclude(Features chosen, Features required, Features first, Features second) =>
        !chosen.HasFlag(first | second) ? chosen : chosen & ~(required.HasFlag(second) ? first : second);
}

/// <summary>Counts the runs in which two features have both had an effect.</summary>
public sealed class FeatureMatrix
{
    private static readonly Features[] _all = [.. Enum.GetValues<Features>().Where(f => f != Features.None)];

    private readonly List<Features> _runs = [];

    /// <summary>Adds a run.</summary>
    public void Add(Features used) => _runs.Add(used);

    /// <summary>Returns the number of runs that have used all the given features.</summary>
    public int Count(Features features) => _runs.Count(run => run.HasFlag(features));

    /// <summary>Formats the count of each feature that was used.</summary>
    public string FormatCounts() => string.Join(", ", _all.Where(f => Count(f) > 0).Select(f => $"{f} {Count(f)}"));

    /// <summary>Formats the counts as a triangle. The last number of a row counts the feature itself.</summary>
    public override string ToString()
    {
        var rows = _all.Select((row, i) =>
            $"{i + 1,2} {row,-16}{string.Concat(_all.Take(i + 1).Select(column => $"{Count(row | column),6}"))}");
        return string.Join('\n', rows.Append($"{"",19}{string.Concat(_all.Select((_, i) => $"{i + 1,6}"))}"));
    }
}

using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Core.Replica.Transactions.Hosting;

/// <summary>
/// Learns whether most of a coordinator's transactions over trees find their nodes locked. Asking all participants at
/// once then only causes votes that must be withdrawn. It affects only speed: both plans prevent deadlocks.
/// </summary>
internal sealed class TreeContention
{
    /// <summary>The excess of conflicts over other samples from which participants are asked in order.</summary>
    public const int Threshold = 4;

    /// <summary>A transaction that asks in order shows no conflict, so one of this many still asks at once.</summary>
    public const int SampleInterval = 32;

    /// <summary>With more trees, asking in order would add too many round trips to those without a conflict.</summary>
    private const int MaxTrees = 3;

    private int _excess;
    private int _sinceSample;

    /// <summary>Whether the plan of a transaction depends on this estimate.</summary>
    public static bool Covers(IReadOnlyList<ParticipantId> participants) => participants.Count is > 1 and <= MaxTrees
        && participants.All(static p => p.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal));

    /// <summary>Returns the plan of the next transaction.</summary>
    public LockPlan ChoosePlan()
    {
        _sinceSample = _excess < Threshold ? 0 : (_sinceSample + 1) % SampleInterval;
        return _sinceSample == 0 ? LockPlan.Optimistic : LockPlan.InOrder;
    }

    /// <summary>Notes whether a transaction that asked all at once has found a participant busy.</summary>
    public void AddSample(bool wasBusy) => _excess = Math.Clamp(_excess + (wasBusy ? 1 : -1), 0, 2 * Threshold);
}

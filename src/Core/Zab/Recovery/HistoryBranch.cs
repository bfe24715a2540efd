using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Recovery;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Each loss begins a new branch of a history, and branches never mix. A disk cannot show whether its recovery was real
/// or a drill, so a later branch is not a better one.
/// </summary>
/// <param name="Loss">The epoch of the replica's <see cref="LossRecord"/>, which identifies the branch.</param>
/// <param name="Current">Its current epoch. Without one it may join any branch.</param>
/// <param name="Accepted">Its accepted epoch.</param>
/// <param name="Serves">Whether it belongs to a quorum.</param>
/// <param name="Tag">The <see cref="LossRecord.Tag"/>, if it is known.</param>
internal readonly record struct HistoryBranch(
    Epoch Loss, Epoch Current, Epoch Accepted, bool Serves, HistoryId Tag = default)
{
    /// <summary>Whether the replica is <see cref="ReplicaCondition.Foreign"/>.</summary>
    public bool IsStopped { get; init; }

    /// <inheritdoc cref="LossRecord.MayBeVoidIn"/>
    public bool MayBeVoid { get; init; }

    /// <summary>Whether the replica has entered the branch. Otherwise its loss is only declared.</summary>
    public bool HasBegun => Current >= Loss;

    public static HistoryBranch Of(ReplicaSummary r) => new(
        r.Loss.Epoch, r.CurrentEpoch, r.AcceptedEpoch, r.Serves, r.Loss.Tag)
    {
        IsStopped = r.Condition == ReplicaCondition.Foreign,
        MayBeVoid = r.Loss.MayBeVoidIn(r.CurrentEpoch),
    };

    /// <summary>Whether it is in a later epoch than a quorum. If that still exists, it has run elsewhere.</summary>
    public bool IsAheadOf(HistoryBranch other) => other.Serves && Current > other.Current;

    /// <summary>Whether two replicas with one <see cref="HistoryId"/> must not follow each other.</summary>
    public bool Excludes(HistoryBranch other) => Current != Epoch.None && other.Current != Epoch.None
        && (HasBegun, other.HasBegun) switch
        {
            _ when (IsStopped && IsAheadOf(other)) || (other.IsStopped && other.IsAheadOf(this)) => true,
            _ when (MayBeVoid || other.MayBeVoid) && Tag == other.Tag => false,
            (true, true) => Loss != other.Loss || (Tag != other.Tag && Tag != default && other.Tag != default),
            (false, false) => false,
            _ when Loss == other.Loss => false,
            (true, false) => other.Excludes(this),

            // A copy that is declared as old may join a later branch, but must not give it a quorum.
            _ when other.Loss > Current => !other.Serves,

            // Its declaration must not end the epoch of a quorum.
            _ => IsStopped || (other.Serves && Accepted >= Loss && Accepted > other.Current),
        };
}

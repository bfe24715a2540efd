using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Tree;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>Fits the result of <see cref="LossEpoch"/> to the state that remains of a tree.</summary>
internal static class RestoreEpoch
{
    /// <summary>Returns the first epoch after a loss. A pair stays in the range of its generation.</summary>
    /// <param name="state">The state that remains.</param>
    /// <param name="last">The epoch of the last transaction that remains.</param>
    /// <param name="chosen">The epoch of the rule.</param>
    /// <returns><see cref="Epoch.None"/> for a standby, and for a pair that has no epochs left.</returns>
    public static Epoch Find(ReplicaState state, Epoch last, Epoch chosen)
    {
        if (state.Standby is { } record)
        {
            return record.EpochAfterRestore(last);
        }

        // A participant's transaction has the epoch of its coordinator's tree, which may be ahead of this one.
        var ofRoles = state.TransactionRecordTable.Unsettled.Select(r => r.Key.Id.Incarnation).DefaultIfEmpty().Max();
        Epoch[] used = [last, StoredEpochFloor.Read(state.Tree), new((int)Math.Clamp(ofRoles, 0, EpochFloor.Max))];
        return Epoch.Max(chosen, used.Max().Next());
    }

    /// <summary>See <see cref="LossEpoch.FindClockProblem"/>. A pair needs no clock.</summary>
    public static string? FindClockProblem(ReplicaState state, IReadOnlyCollection<long> clocks) =>
        state.Standby is null ? LossEpoch.FindClockProblem(clocks, state.FindLastChange()) : null;
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;

namespace GrainKeeper.Core.Standby;

/// <summary>Derives a <see cref="Lineage"/> from the record of a pair.</summary>
internal static class PairLineage
{
    /// <summary>Adds the events that the record of a pair shows. Adding a record again changes nothing.</summary>
    public static Lineage With(this Lineage lineage, StandbyRecord? record)
    {
        if (record is null or { NeedsCopy: true })
        {
            return lineage;
        }

        var complete = record.IsDetached ? record.FollowingEpoch(record.Generation)
            : record.LastPromotion > 0 ? record.PromotionEpoch(record.LastPromotion)
            : default;
        return new Lineage(
            Epoch.Max(lineage.CompleteFrom, complete),
            record.IsSecond ? Epoch.Max(lineage.AcceptorsFrom, record.ActiveEpoch(1)) : lineage.AcceptorsFrom,
            record.IsDetached ? record.Pair : lineage.Copy)
        {
            Id = record.IsDetached ? ~record.Pair : lineage.Id != 0 ? lineage.Id : record.Pair,
        };
    }
}

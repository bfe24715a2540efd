using System.Globalization;
using System.Text;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// What the history of an ensemble may lack because of its present and earlier pairs. It applies to all trees. The
/// default value describes an ensemble that has lost nothing.
/// </summary>
/// <param name="CompleteFrom">
/// The first epoch after the last promotion or detachment. The other ensemble may have committed transactions of
/// earlier epochs that are missing here.
/// </param>
/// <param name="AcceptorsFrom">
/// Paxos Commit transactions of earlier epochs may have used the other ensemble's acceptors, which are not copied.
/// </param>
/// <param name="Copy">
/// Distinguishes a detached standby from the ensemble that it has copied; 0 in the original. Names in external
/// databases include it, so that neither ensemble fences the other or finishes its prepared transactions.
/// </param>
public readonly record struct Lineage(Epoch CompleteFrom, Epoch AcceptorsFrom, long Copy)
{
    /// <summary>The virtual node from which clients read the lineage, below any chroot.</summary>
    public const string Path = "/zookeeper/lineage";

    /// <summary>The node of the root tree that stores the lineage after the end of a pair.</summary>
    public const string StoredPath = "/zookeeper/config/lineage";

    /// <summary>The lowest epoch for leaders after the end of the pair, also in new trees.</summary>
    public Epoch FirstEpoch => Epoch.Max(CompleteFrom, AcceptorsFrom);

    /// <summary>Whether votes of an epoch may be missing in this ensemble's acceptors or participants.</summary>
    public bool MayLackVotes(long epoch) => epoch < FirstEpoch.Value;

    /// <summary>Whether records of an epoch may be lost. If so, a missing decision does not prove an abort.</summary>
    public bool MayHaveLost(long epoch) => epoch < CompleteFrom.Value;

    /// <summary>Adds the events that the record of a pair shows. Adding a record again changes nothing.</summary>
    public Lineage With(StandbyRecord? record)
    {
        if (record is null or { NeedsCopy: true })
        {
            return this;
        }

        var complete = record.IsDetached ? record.FollowingEpoch(record.Generation)
            : record.LastPromotion > 0 ? record.PromotionEpoch(record.LastPromotion)
            : default;
        return new Lineage(
            Epoch.Max(CompleteFrom, complete),
            record.IsSecond ? Epoch.Max(AcceptorsFrom, record.ActiveEpoch(1)) : AcceptorsFrom,
            record.IsDetached ? record.Pair : Copy);
    }

    /// <summary>Returns the data of the node: three decimal numbers.</summary>
    public byte[] Encode() => Encoding.ASCII.GetBytes(
        string.Create(CultureInfo.InvariantCulture, $"{CompleteFrom.Value} {AcceptorsFrom.Value} {Copy}"));

    /// <summary>Parses the data of the node; null if it has another form. Later versions may append fields.</summary>
    public static Lineage? Decode(ReadOnlySpan<byte> data) =>
        Encoding.ASCII.GetString(data).Split(' ', 4) is [var first, var second, var third, ..]
            && int.TryParse(first, NumberStyles.None, CultureInfo.InvariantCulture, out var complete)
            && int.TryParse(second, NumberStyles.None, CultureInfo.InvariantCulture, out var acceptors)
            && long.TryParse(third, CultureInfo.InvariantCulture, out var copy)
            ? new Lineage(new Epoch(complete), new Epoch(acceptors), copy)
            : null;
}

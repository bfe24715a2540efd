using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Standby;

/// <summary>Zxids that are not part of a tree's history, although clients may have seen them in a lost one.</summary>
/// <param name="Last">The last transaction before the gap.</param>
/// <param name="Next">The first epoch after the gap.</param>
internal readonly record struct HistoryGap(Zxid Last, Epoch Next)
{
    /// <summary>Whether a zxid lies in the gap.</summary>
    public bool Contains(Zxid zxid) => zxid > Last && zxid.Epoch < Next;
}

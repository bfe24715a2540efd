using GrainKeeper.Core.AtomicCommit;

namespace GrainKeeper.Common.AtomicCommit;

/// <summary>Reads the facts of outcomes and timelines that released servers report only as text.</summary>
internal static class TransactionReportCodec
{
    /// <summary>The start of a timeline's line for a decision. A part of the protocol.</summary>
    public const string Decides = "decides ";

    /// <summary>The reason of an outcome that stays in doubt because records may be lost.</summary>
    public const string LostDecision = "it began in another ensemble, or before a promotion, a restore or the loss of "
        + "disks, so its decision may be missing here: compare the participants' data";

    /// <summary>Whether the reason of an outcome in doubt means that no coordinator will decide.</summary>
    public static bool IsDecisionLost(string reason) => reason == LostDecision;

    /// <summary>Returns the decision that a line of a timeline reports, or null.</summary>
    public static Decision? ReadDecision(string line) =>
        line.StartsWith(Decides + nameof(Decision.Commit), StringComparison.Ordinal) ? Decision.Commit
        : line.StartsWith(Decides + nameof(Decision.Abort), StringComparison.Ordinal) ? Decision.Abort
        : null;
}

using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// What the replicated state shows of its origin. Version 0.3.0 stores no identity, but keeps this state. So a server
/// that has received an original history with that version can prove it after its upgrade.
/// </summary>
/// <param name="Noted">The identity that a leader has written into the tree for a learner of 0.3.0.</param>
/// <param name="Witness">A witness that has followed with 0.3.0. It has no tree, so the leader vouches for it.</param>
internal readonly record struct OriginEvidence(HistoryId Noted, ServerId? Witness)
{
    /// <summary>Identifies this ensemble in its pair, if any. A standby cannot write into its tree.</summary>
    public HistoryId OfPair { get; init; }

    /// <summary>On the leader: whether a learner without an identity has this history.</summary>
    public bool Covers(ServerId learner, bool isWitness, HistoryOrigin origin) => origin.Id == HistoryId.None
        && (isWitness ? learner == Witness : OfPair != HistoryId.None && origin.Evidence == OfPair);
}

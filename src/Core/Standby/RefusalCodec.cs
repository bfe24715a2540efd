namespace GrainKeeper.Core.Standby;

/// <summary>
/// Released servers send a pair's refusals and inconsistencies only as text. This class alone reads their kind from it.
/// The constants are a part of the protocol, and must not change.
/// </summary>
internal static class RefusalCodec
{
    /// <summary>The start of <see cref="RefusalKind.NotInPair"/>.</summary>
    public const string NotInPair = "this ensemble does not belong to the pair";

    /// <summary>The end of <see cref="RefusalKind.Detached"/>.</summary>
    public const string Detached = " has left the pair";

    /// <summary>The start of <see cref="RefusalKind.UnknownRequest"/>.</summary>
    public const string UnknownRequest = "this server does not know request";

    /// <summary>The end of <see cref="RefusalKind.NoLeader"/>.</summary>
    public const string NoLeader = "has no leader";

    /// <summary>The start of <see cref="RefusalKind.MixedHistories"/>.</summary>
    public const string MixedHistories = "the trees have different histories: ";

    /// <summary>The text of <see cref="RefusalKind.NewerTree"/>.</summary>
    public const string NewerTree = MixedHistories + "one tree was copied as a whole, and may be newer than the "
        + "others, so transactions over trees may be partially applied";

    /// <summary>Reads a signed answer of the other ensemble.</summary>
    public static RefusalKind Read(StandbyAnswer.Refused answer) =>
        answer is { Generation: 0, Leader: null, Reason: NotInPair } ? RefusalKind.NotInPair
        : answer.Reason.EndsWith(Detached, StringComparison.Ordinal) ? RefusalKind.Detached
        : RefusalKind.Other;

    /// <summary>Reads the error of a call that the other ensemble has not answered with a signature.</summary>
    public static RefusalKind ReadCallError(string error) =>
        error.Contains(NotInPair, StringComparison.Ordinal) ? RefusalKind.NotInPair : RefusalKind.Other;

    /// <summary>Reads the refusal of a command or the inconsistency in a server's report; null without one.</summary>
    public static RefusalKind? ReadReport(string? text) => text switch
    {
        null => null,
        NewerTree => RefusalKind.NewerTree,
        _ when text.StartsWith(MixedHistories, StringComparison.Ordinal) => RefusalKind.MixedHistories,
        _ when text.StartsWith(UnknownRequest, StringComparison.Ordinal) => RefusalKind.UnknownRequest,
        _ when text.EndsWith(NoLeader, StringComparison.Ordinal) => RefusalKind.NoLeader,
        _ => RefusalKind.Other,
    };
}

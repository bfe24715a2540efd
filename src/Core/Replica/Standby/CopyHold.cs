using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>
/// Keeps all trees of one server from copying anything that could give them <see cref="MixedHistories"/>. So a check
/// of the trees stays valid until the ensemble serves. Other transactions are still copied.
/// </summary>
/// <param name="Pair">The number of the pair.</param>
/// <param name="Generation">The next generation in which this ensemble is active, which ends the hold.</param>
/// <param name="Until">Monotonic ms at which it ends otherwise, because the command may have been interrupted.</param>
internal sealed record CopyHold(long Pair, int Generation, long Until)
{
    /// <summary>Milliseconds after a hold in which the server accepts the promotion that has requested it.</summary>
    public const int CommandTime = 30_000;

    /// <summary>
    /// Milliseconds for which a hold lasts, with a margin for clock drift. The last server may be held one <see
    /// cref="CommandTime"/> after the first, and begin its promotion another one later.
    /// </summary>
    public const int Duration = ((2 * CommandTime) + PromotionTicket.MaxTime) * 9 / 8;

    /// <summary>Begins a hold in a replica of the root tree that belongs to a pair.</summary>
    public static CopyHold Begin(PairContext pair) =>
        new(pair.Record!.Pair, pair.Record.NextOwnGeneration(pair.Generation), pair.Now.Monotonic + Duration);

    public bool IsInForce(StandbyRecord? record, long now) =>
        record?.Pair == Pair && record.Generation < Generation && now < Until;
}

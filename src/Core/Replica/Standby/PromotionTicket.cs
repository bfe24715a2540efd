using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>
/// This server's consent to the promotion of its standby ensemble to the active one. A promotion has two steps. First the administration tool gets a
/// ticket, before the operator states that the active ensemble is stopped. Then the tool starts the promotion with that ticket. The ticket and the
/// promotion become invalid when this server permits the other ensemble to serve, restarts, or is suspended.
/// </summary>
internal sealed class PromotionTicket
{
    /// <summary>The maximum time for the election of a promotion, in ms.</summary>
    private const int MaxTime = 60_000;

    private long _number;
    private long _givenAt;
    private (int Generation, long Until)? _promotion;

    /// <summary>Returns the generation for which this server may promise an epoch; null if no promotion is in progress.</summary>
    /// <param name="now">Monotonic ms.</param>
    public int? GetPromotion(long now) => _promotion is { } promotion && now <= promotion.Until ? promotion.Generation : null;

    /// <summary>Issues a ticket.</summary>
    /// <param name="number">The number of the promotion.</param>
    /// <param name="now">Monotonic ms.</param>
    public void Give(long number, long now) => (_number, _givenAt) = (number, now);

    /// <summary>Invalidates the ticket and cancels the promotion.</summary>
    public void Void() => (_number, _promotion) = (0, null);

    /// <summary>Returns why this server does not consent to a promotion; null if it does.</summary>
    /// <param name="command">The command.</param>
    /// <param name="record">The pair.</param>
    /// <param name="known">The highest known generation.</param>
    /// <param name="hadContact">Whether this standby has had contact with the active ensemble in this generation.</param>
    /// <param name="now">Monotonic ms.</param>
    public string? FindProblem(StandbyCommand.Promote command, StandbyRecord? record, int known, bool hadContact, long now)
    {
        if (record is null || _number == 0 || _number != command.Number)
        {
            return "the ticket of this server is no longer valid: the active ensemble was started, or this server was restarted or suspended. Repeat the command";
        }

        if (command.Generation <= known || command.Generation != record.NextOwnGeneration(command.Generation - 1))
        {
            return $"generation {command.Generation} cannot follow {known}";
        }

        if (!command.IsStated && (record.IsActive || record.AwaitsReturn || !hadContact))
        {
            return "the other ensemble may have been promoted after the last contact, and then needs no lease: stop it, and state that with --stopped";
        }

        return !command.IsStated && (record.Lease == 0 || now - _givenAt < record.LeaseWait) ? "the leases of the active ensemble have not ended yet" : null;
    }

    /// <summary>Begins the promotion.</summary>
    /// <param name="generation">The generation that the promotion begins.</param>
    /// <param name="now">Monotonic ms.</param>
    public void Promote(int generation, long now) => _promotion = (generation, now + MaxTime);

    /// <summary>Completes the promotion if the generation that has just begun belongs to it.</summary>
    /// <returns>Whether the promotion was completed.</returns>
    public bool TryComplete(int generation)
    {
        if (_promotion?.Generation != generation)
        {
            return false;
        }

        _promotion = null;
        return true;
    }
}

namespace GrainKeeper.Core.Standby;

/// <summary>
/// This server's consent to the promotion of its standby ensemble to the active one. A promotion has two steps. First the administration tool gets a
/// ticket, before the operator states that the active ensemble is stopped. Then the tool starts the promotion with that ticket. The ticket and the
/// promotion become invalid when this server permits the other ensemble to serve, restarts, or is suspended.
/// </summary>
/// <remarks>
/// A suspension counts from 10 s. A promotion by lease also waits PermissionWait after the record began to require the
/// lease, because an active server that has missed that record serves until its permission ends. A tree's first
/// transaction after a promotion records where the histories diverge.
/// </remarks>
internal sealed class PromotionTicket
{
    /// <summary>The maximum time for the election of a promotion, in ms.</summary>
    public const int MaxTime = 60_000;

    /// <summary>
    /// Milliseconds for which a promotion may obstruct the other ensemble or this ensemble's elections. If it takes
    /// longer, probably only some servers have received the command.
    /// </summary>
    private const int PriorityTime = 5_000;

    /// <summary>The lifetime of a permission in ms, with a margin for clock drift.</summary>
    private const int PermissionWait = StandbyPermission.Lifetime * 5 / 4;

    private (long Pair, int Promotion)? _leasedRecord;
    private long _leasedSince;
    private long _promotedAt;
    private long? _firstElection;
    private long _number;
    private long _givenAt;
    private long _checked;
    private (int Generation, long Until)? _promotion;

    /// <inheritdoc cref="StandbyRecord.ChecksTrees"/>
    public bool ChecksTrees { get; private set; }

    /// <summary>Returns the generation for which this server may promise an epoch; null if no promotion is in progress.</summary>
    /// <param name="now">Monotonic ms.</param>
    public int? GetPromotion(long now) => _promotion is { } promotion && now <= promotion.Until ? promotion.Generation : null;

    /// <summary>Whether a promotion has priority over a request of the given generation for permission.</summary>
    public bool HasPriority(int generation, long now) =>
        GetPromotion(now) > generation && now - _promotedAt < PriorityTime;

    /// <summary>Called when this server is elected. Cancels a promotion for which it has found no quorum.</summary>
    public void OnElected(long now)
    {
        if (_promotion is not null && now - (_firstElection ??= now) >= PriorityTime)
        {
            _promotion = null;
        }
    }

    /// <summary>Notes when the record begins to require a lease. Call it in each step.</summary>
    public void Observe(StandbyRecord record, long now)
    {
        (long, int)? leased = record is { IsComplete: true, AwaitsReturn: false }
            ? (record.Pair, record.LastPromotion)
            : null;
        _leasedSince = leased is not null && leased == _leasedRecord ? _leasedSince : now;
        _leasedRecord = leased;
    }

    /// <summary>
    /// Returns the time in ms from a ticket until no server of the active ensemble can serve. A server that has missed
    /// the record that requires the lease serves until its permission ends, which may be later than a short lease.
    /// </summary>
    /// <param name="record">The pair.</param>
    /// <param name="givenAt">Monotonic ms of the ticket.</param>
    public long GetLeaseWait(StandbyRecord record, long givenAt) =>
        Math.Max(record.LeaseWait, _leasedSince + PermissionWait - givenAt);

    /// <summary>Issues a ticket.</summary>
    /// <param name="number">The number of the promotion.</param>
    /// <param name="now">Monotonic ms.</param>
    public void Give(long number, long now) => (_number, _givenAt) = (number, now);

    /// <summary>Notes that a promotion lacks the operator's consent to mixed trees.</summary>
    public void RequireCheck(long number) => _checked = number == _number ? number : _checked;

    /// <summary>Invalidates the ticket and cancels the promotion.</summary>
    public void Void() => (_number, _promotion) = (0, null);

    /// <summary>Returns why this server does not consent to a promotion; null if it does.</summary>
    /// <param name="command">The command.</param>
    /// <param name="record">The pair.</param>
    /// <param name="known">The highest known generation.</param>
    /// <param name="trustsLease">Whether the other ensemble is known to obey a lease.</param>
    /// <param name="now">Monotonic ms.</param>
    public string? FindProblem(
        StandbyCommand.Promote command, StandbyRecord? record, int known, bool trustsLease, long now)
    {
        if (record is null || _number == 0 || _number != command.Number)
        {
            return "the ticket of this server is no longer valid: the active ensemble was started, or this server was restarted or suspended. Repeat the command";
        }

        if (command.Generation <= known || command.Generation != record.NextOwnGeneration(command.Generation - 1))
        {
            return $"generation {command.Generation} cannot follow {known}";
        }

        if (!command.IsStated && !trustsLease)
        {
            return "the other ensemble may have been promoted or detached, and then needs no lease: "
                + "stop it, and state that with --stopped";
        }

        return !command.IsStated && now - _givenAt < GetLeaseWait(record, _givenAt)
            ? "the leases of the active ensemble have not ended yet"
            : null;
    }

    /// <summary>Begins the promotion.</summary>
    /// <param name="generation">The generation that the promotion begins.</param>
    /// <param name="now">Monotonic ms.</param>
    public void Promote(int generation, long now)
    {
        (_promotion, _promotedAt, _firstElection) = ((generation, now + MaxTime), now, null);
        ChecksTrees = _checked == _number;
    }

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

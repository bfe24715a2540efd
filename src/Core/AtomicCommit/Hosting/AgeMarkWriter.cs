namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Logs the passing of time as <see cref="AgeMark"/>s, for as long as an incarnation may have inherited roles.
/// Otherwise servers that restart more often than the retention ends would never forget a transaction.
/// </summary>
/// <remarks>
/// Each server measures the age of finished roles by its own clock, while the tree has a leader, and snapshots contain
/// the ages. So only the first restart begins a retention again. Each further one adds up to 2.5 s, or 8.5 s if it
/// loads a new snapshot. Roles from before a promotion, recovery or restore get the whole retention from each new
/// leader, because another tree may have lost the decision.
/// </remarks>
/// <param name="incarnation">The incarnation.</param>
/// <param name="hasInherited">Whether it has inherited roles. Without them it writes nothing.</param>
internal sealed class AgeMarkWriter(HostIncarnation incarnation, bool hasInherited)
{
    private const int MarksPerRetention = 10;

    private long? _until = hasInherited ? null : long.MinValue;

    // The start of the next mark's time. It follows the commit of the last mark, so a stalled log counts once.
    private long? _since;

    /// <summary>Writes a mark if one is due.</summary>
    /// <returns>The monotonic time at which the next call is due; <see cref="long.MaxValue"/> for never.</returns>
    public long Tick(long now)
    {
        var options = incarnation.Options.Commit;
        if (_until is null)
        {
            (_until, _since) = (now + options.AcceptorPatience + options.Retention, now);
        }

        if (now >= _until || incarnation.RoleCount == 0 || incarnation.HasEnded)
        {
            _until = long.MinValue;
            return long.MaxValue;
        }

        var interval = Math.Min(options.Retention / MarksPerRetention, AgeMark.MaxOfLog / 2);
        if (now - _since is { } passed && passed >= interval)
        {
            _since = null;
            incarnation.Environment.Forget(
                [AgeMark.Of(Math.Min(passed, AgeMark.MaxOfLog))], _ => _since = incarnation.Environment.Time);
        }

        return (_since ?? now) + interval;
    }
}

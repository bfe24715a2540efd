using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Standby;

/// <summary>The lease of one server of the active ensemble. The server may serve clients for a limited time after a majority of the standby's servers has granted permission.</summary>
/// <param name="calls">Sends requests to the standby's servers.</param>
internal sealed class StandbyLease(RemoteCalls calls)
{
    private long _grantedFrom = long.MinValue;

    /// <summary>Monotonic ms at which the lease ends.</summary>
    public long End { get; private set; }

    /// <summary>Monotonic ms at which <see cref="Renew"/> is due.</summary>
    public long NextRenewal { get; private set; }

    /// <summary>Requests a renewal from all servers of the standby. The lease period starts when the requests are sent, not when the responses arrive.</summary>
    /// <param name="record">The pair.</param>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="isCurrent">Returns whether a generation is still the current one.</param>
    /// <param name="answered">Receives each response.</param>
    public void Renew(StandbyRecord record, long now, Func<int, bool> isCurrent, Action<StandbyAnswer?> answered)
    {
        NextRenewal = now + Math.Max(1, record.Lease / 4);
        var grants = 0;
        for (var i = 0; i < record.Remote.Servers.Count; i++)
        {
            // Only the initial permission depends on this server's history, so a renewal sends the maximum zxid.
            calls.Ask(i, new StandbyQuestion.Permission(record.Pair, record.Generation, new Zxid(long.MaxValue), record.LastPromotion), now, answer =>
            {
                // A response may take longer than the interval of renewals. It counts unless a later renewal was granted.
                if (answer is StandbyAnswer.Permitted && now >= _grantedFrom && isCurrent(record.Generation) && ++grants > record.Remote.Servers.Count / 2)
                {
                    (End, _grantedFrom) = (now + record.Lease, now);
                }

                answered(answer);
            });
        }
    }
}

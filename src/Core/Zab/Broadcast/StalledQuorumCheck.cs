using GrainKeeper.Common;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Ends a leadership that has a quorum connected but cannot commit, if other servers may do better. A server with a
/// hanging disk still answers heartbeats, so contact alone would keep such a leader forever.
/// </summary>
/// <remarks>
/// The leader stays while its connected servers with working disks are a quorum, and while no quorum is possible
/// without the hanging disks. Disks that are only very slow must not prevent every leadership. So each time that this
/// server steps down, it doubles its patience, until no quorum has stalled for a while.
/// <para>The leader infers a hanging disk for a learner that answers later pings, but does not acknowledge. A disk also
/// hangs if it confirms no received snapshot for the init timeout.</para>
/// </remarks>
internal sealed class StalledQuorumCheck(ZabPeer peer)
{
    private const int MaxPatience = 60_000;

    /// <summary>The time in ms without a stalled quorum after which the patience is reset.</summary>
    private const int QuietTime = 30_000;

    private readonly List<ServerId> _working = [];
    private readonly List<ServerId> _hanging = [];
    private long _patience;
    private long _patientUntil = long.MinValue;

    /// <summary>Call it after each heartbeat.</summary>
    public void Run(LearnerTable learners, Now now)
    {
        for (var i = 0; i < learners.Count; i++)
        {
            Observe(learners[i], learners.Durable[learners[i].ServerIndex]);
        }

        if (!peer.IsPeerSilenceReliable(now) || !IsStalled(learners, DiskMonitor.Timeout, now))
        {
            return;
        }

        _patience = now.Monotonic < _patientUntil ? _patience : DiskMonitor.Timeout;
        _patientUntil = now.Monotonic + _patience + QuietTime;
        if (IsStalled(learners, _patience, now))
        {
            peer.Leave(_hanging.Count > 0
                ? $"the disk of server {string.Join(", ", _hanging)} has confirmed no write for {_patience} ms"
                : $"only server {string.Join(", ", _working)} has answered within {_patience} ms: no quorum");
            _patience = Math.Min(2 * _patience, MaxPatience);
        }
    }

    /// <summary>
    /// Restarts a learner's time unless its disk owes an answer. That requires an answer to a later heartbeat, which
    /// proves that the data has arrived: a slow link is no fault of the disk.
    /// </summary>
    private static void Observe(LearnerProgress link, long durable)
    {
        var isOwed = link.State is LearnerProgress.Stage.EpochSent or LearnerProgress.Stage.NewLeaderSent
            || (link.HasAcknowledgedEpoch && durable < link.Sent.Value);
        if (!isOwed || link.DiskMark.State != link.State || link.DiskMark.Durable != durable)
        {
            link.DiskMark = (link.State, durable, isOwed ? link.Pings : link.Pings + 1);
            link.DiskOwesSince = null;
        }
        else if (link.Pongs >= link.DiskMark.Pings)
        {
            link.DiskOwesSince ??= link.LastMessageAt;
        }
    }

    private bool IsStalled(LearnerTable learners, long limit, Now now)
    {
        _working.Clear();
        _hanging.Clear();
        var isOwnHanging = now.Monotonic - peer.DiskHangsSince >= limit;
        (isOwnHanging ? _hanging : _working).Add(peer.Self);
        for (var i = 0; i < learners.Count; i++)
        {
            var link = learners[i];
            var isInstalling = link.SnapshotSent && !link.HasAcknowledgedEpoch;
            var wait = isInstalling ? Math.Max(limit, peer.Options.InitTimeout) : limit;
            if (link.LastMessageAt - link.DiskOwesSince >= wait)
            {
                _hanging.Add(link.Id);
            }
            else if (!IsSilentInDiscovery(link, limit, now))
            {
                _working.Add(link.Id);
            }
        }

        // Only an established leader can commit without its own disk.
        var configurations = peer.History.Configurations;
        var isBlocked = (isOwnHanging && peer.Phase != ZabPhase.Broadcast)
            || (_working.Count <= learners.Count && !configurations.IsQuorum(_working));
        return isBlocked && configurations.IsQuorumWithout(_hanging);
    }

    /// <summary>In later stages a learner may be silent because it receives large messages.</summary>
    private bool IsSilentInDiscovery(LearnerProgress link, long limit, Now now) =>
        link.State <= LearnerProgress.Stage.HistoryKnown
        && now.Monotonic - link.LastMessageAt > Math.Max(limit, peer.Options.JoinTimeout);
}

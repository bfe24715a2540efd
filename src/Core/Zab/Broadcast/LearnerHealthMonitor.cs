using GrainKeeper.Common;

namespace GrainKeeper.Core.Zab;

/// <summary>Sends the leader's heartbeats. It drops learners that are silent or too far behind, and ends the leadership when no quorum forms.</summary>
/// <remarks>
/// In broadcast, a learner is dropped after silence for the sync timeout, or for the init timeout until it acknowledges
/// NEWLEADER. It is also dropped if it is behind by more than 40,000 transactions and lacks some that were sent a sync
/// timeout ago, or if a ping is unanswered for the init timeout and the quorum does not need it. A leader that was
/// itself stalled for longer than the sync timeout steps down.
/// </remarks>
internal sealed class LearnerHealthMonitor(ZabPeer peer, LearnerTable learners, EpochNegotiation choice)
{
    private const int IntervalsAlone = 4;
    private const int AttemptsThatCount = 3;

    private long _progressAt;

    /// <summary>The monotonic time in ms at which the next heartbeat is due.</summary>
    public long NextHeartbeat { get; private set; }

    private ZabOptions Options => peer.Options;

    public void Begin(Now now)
    {
        _progressAt = now.Monotonic;
        NextHeartbeat = now.Monotonic + Options.HeartbeatInterval;
    }

    /// <summary>Records progress towards a quorum.</summary>
    public void NoteProgress(Now now) => _progressAt = now.Monotonic;

    public void OnJoined(LearnerProgress link, Now now)
    {
        NextHeartbeat = Math.Min(NextHeartbeat, now.Monotonic + Options.HeartbeatInterval);
        if (link.Attempt == 1)
        {
            NoteProgress(now);
        }
    }

    public void OnMessageReceived(LearnerProgress link, ZabMessage message, Now now)
    {
        link.LastMessageAt = now.Monotonic;
        link.Pongs += message is ZabMessage.Pong ? 1 : 0;
        if (IsProgress(link, message))
        {
            NoteProgress(now);
        }
    }

    /// <summary>Sends a heartbeat if one is due.</summary>
    /// <returns>Whether one was due and this server still leads.</returns>
    public bool TrySendHeartbeat(Now now, List<Effect> effects)
    {
        if (now.Monotonic < NextHeartbeat)
        {
            return false;
        }

        // Without learners there is nothing to send. A learner that joins brings the next heartbeat forward.
        NextHeartbeat = now.Monotonic + (Options.HeartbeatInterval * (learners.Count == 0 && peer.Phase == ZabPhase.Broadcast ? IntervalsAlone : 1L));
        if (peer.Phase == ZabPhase.Broadcast && peer.WasStalledBeyondSyncTimeout && !peer.History.Configurations.IsQuorum([peer.Self]))
        {
            peer.Leave("this server was stalled for longer than the sync timeout: its followers have abandoned it");
            return false;
        }

        for (var i = 0; i < learners.Count; i++)
        {
            learners[i].SendPing(peer.History.LastCommitted, effects);
        }

        return true;
    }

    /// <summary>Drops silent learners. Before the epoch is established, it ends a leadership that makes no progress.</summary>
    public void CheckTimeouts(Now now, List<Effect> effects)
    {
        peer.StalledQuorum.Run(learners, now);
        if (!peer.IsPeerSilenceReliable(now))
        {
            return;
        }

        if (peer.Phase == ZabPhase.Broadcast)
        {
            DropSilent(now, effects);
            learners.StepDownWithoutQuorum();
        }
        else
        {
            CheckProgress(now, effects);
        }
    }

    /// <summary>
    /// Whether a message is progress towards a quorum. Learners that leave and rejoin repeatedly must not keep the leader waiting forever. So in discovery only
    /// a learner's first join and its promise count, because each happens only once. In later phases only messages on a learner's first
    /// <see cref="AttemptsThatCount"/> channels count.
    /// </summary>
    private bool IsProgress(LearnerProgress link, ZabMessage message) =>
        peer.Phase != ZabPhase.Discovery
        && link.Attempt <= AttemptsThatCount
        && peer.History.Configurations.IsParticipant(link.Id)
        // A learner that was sent a long history and answers only heartbeats is still writing that history to its disk.
        && (message is not ZabMessage.Pong || link.State == LearnerProgress.Stage.NewLeaderSent);

    private void DropSilent(Now now, List<Effect> effects)
    {
        for (var i = learners.Count - 1; i >= 0; i--)
        {
            var link = learners[i];
            var silence = now.Monotonic - link.LastMessageAt;
            if (silence > (link.HasAcknowledgedEpoch ? Options.SyncTimeout : Options.InitTimeout))
            {
                learners.Drop(link, $"server {link.Id} was silent for {silence} ms", now, effects);
            }
            else if (IsLeftBehind(link, now))
            {
                learners.Drop(
                    link, $"server {link.Id} is {learners.Backlog(link)} transactions behind, and has been for {now.Monotonic - link.BacklogMark.At} ms", now, effects);
            }
            else if (link.State == LearnerProgress.Stage.UpToDate && LatenessOf(link, now) is var late && late > Options.InitTimeout && learners.IsQuorumInTouch(acknowledged: true, except: link))
            {
                learners.Drop(link, $"server {link.Id} has not answered a heartbeat sent {late} ms ago", now, effects);
                learners.NoteLateDrop(link.Id, now.Monotonic + late);
            }
        }
    }

    /// <summary>
    /// Whether a learner is far behind and lacks even transactions that were sent more than a sync timeout ago. A learner with a shorter delay is not dropped
    /// and keeps its clients, because under load even a short delay amounts to many transactions.
    /// </summary>
    private bool IsLeftBehind(LearnerProgress link, Now now)
    {
        if (learners.Durable[link.ServerIndex] >= link.BacklogMark.Sent.Value)
        {
            link.BacklogMark = (link.Sent, now.Monotonic);
        }

        return link.State == LearnerProgress.Stage.UpToDate
            && learners.Backlog(link) > 2L * Options.MaxOutstanding
            && now.Monotonic - link.BacklogMark.At > Options.SyncTimeout;
    }

    /// <summary>
    /// The time in ms since the leader sent a serving learner the first heartbeat that it has not answered. Over a slow connection this can be
    /// minutes although messages arrive all the time. The learner's clients then read old data and wait as long for their replies.
    /// </summary>
    private static long LatenessOf(LearnerProgress link, Now now)
    {
        if (link.Pongs >= link.HeartbeatMark.Pings)
        {
            link.HeartbeatMark = (link.Pings, now.Monotonic);
        }

        return now.Monotonic - link.HeartbeatMark.At;
    }

    private void CheckProgress(Now now, List<Effect> effects)
    {
        for (var i = 0; i < learners.Count; i++)
        {
            if (learners[i].SnapshotAwaitedSince is { } since && now.Monotonic - since > Options.SyncTimeout)
            {
                peer.Restart($"server {learners[i].Id} needs a snapshot that covers this server's whole log, and no quorum is possible without that server", effects);
                return;
            }
        }

        // Joining needs only messages, so the short join timeout applies. Once a quorum has joined, progress depends on disks, which may be slow, so
        // the init timeout applies. If learners disconnect and no quorum is left, the join timeout applies again: these learners look for a leader, and
        // do not accept a leader that has no quorum.
        var isQuorumConnected = learners.IsQuorumInTouch(acknowledged: false);
        if (now.Monotonic - _progressAt > (choice.Chosen is not null && isQuorumConnected ? Options.InitTimeout : Options.JoinTimeout))
        {
            peer.Leave(choice.Obstacle ?? $"no quorum joined in {peer.Phase} for {now.Monotonic - _progressAt} ms", failedToLead: isQuorumConnected);
        }
    }
}

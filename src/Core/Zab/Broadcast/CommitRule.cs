using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>Commits the transactions that a quorum has on disk, in order, and informs the learners.</summary>
/// <remarks>
/// <para>The first commit covers the whole history with which the leader began its epoch. It establishes the epoch: phase 2 ends, and the leader serves.</para>
/// <para>
/// <b>Leader pairs.</b> A learner may form a quorum together with the leader, as every follower in an ensemble of three does. The leader sends such a
/// learner an ACK for the transactions on the leader's disk, and the learner commits those that are on both disks. So the learner's clients get their
/// replies one round trip earlier than by ACK and COMMIT. The leader sends it a COMMIT only if the learner's disk takes too long.
/// </para>
/// </remarks>
internal sealed class CommitRule(
    ZabPeer peer, LearnerTable learners, ProposalBroadcast broadcast, Synchronizer synchronizer, OriginCheck origins)
{
    /// <summary>
    /// Milliseconds after which a learner that can commit by itself gets a COMMIT if its disk has not confirmed the transactions. The disk is nearly
    /// always faster, which saves one message for each commit.
    /// </summary>
    private const int CommitNoticeDelay = 10;

    private readonly int _ownIndex = peer.History.Configurations.ServerIndexes.IndexOf(peer.Self);

    /// <summary>
    /// The highest zxid that the leader has reported to a learner as durable on the leader's disk. That learner may have
    /// committed up to this zxid before the leader has.
    /// </summary>
    public Zxid MaxLeaderDurableSent { get; private set; }

    /// <summary>Monotonic ms at which <see cref="Tick"/> sends delayed COMMITs; long.MaxValue when none are delayed.</summary>
    public long Due { get; private set; } = long.MaxValue;

    private ZabHistory History => peer.History;

    /// <summary>Counts the leader's own disk as one vote. Call it only when the leader's history and epoch are durable.</summary>
    /// <returns>Whether the disk has more transactions than at the last call.</returns>
    public bool TryCountOwnDisk(Now now, List<Effect> effects)
    {
        if (History.LastDurable.Value <= learners.Durable[_ownIndex])
        {
            return false;
        }

        learners.Durable[_ownIndex] = History.LastDurable.Value;
        AdvanceCommit(now, effects);
        SendLeaderDurable(effects);
        return true;
    }

    /// <summary>Establishes the first epoch, if it has waited only for another disk with the identity.</summary>
    public void OnIdentityStored(Now now, List<Effect> effects)
    {
        if (peer.Phase == ZabPhase.Synchronization && origins.HasCreatedFirstIdentity)
        {
            AdvanceCommit(now, effects);
        }
    }

    /// <summary>Records that a learner has acknowledged everything up to a zxid.</summary>
    public void OnDurable(LearnerProgress link, Zxid upTo, Now now, List<Effect> effects)
    {
        if (upTo.Value > learners.Durable[link.ServerIndex])
        {
            learners.Durable[link.ServerIndex] = upTo.Value;
            link.LastAckAt = now.Monotonic;
            var committed = History.LastCommitted;
            AdvanceCommit(now, effects);
            if (History.LastCommitted > committed)
            {
                broadcast.OnCommitted(link, committed, now);
            }

            CancelUnneededNotices();
        }
    }

    /// <summary>Sends UPTODATE to a learner once its history is committed. The learner then serves clients.</summary>
    public void TryDeclareUpToDate(LearnerProgress link, Now now, List<Effect> effects)
    {
        if (peer.Phase == ZabPhase.Broadcast
            && link.State == LearnerProgress.Stage.EpochAcknowledged
            && History.LastCommitted >= link.HistoryEnd)
        {
            link.State = LearnerProgress.Stage.UpToDate;
            link.Channel.Send(new ZabMessage.UpToDate(History.LastCommitted), effects);
            peer.Application.LearnerJoined(link.Id, now, effects);
        }
    }

    /// <summary>Sends a COMMIT to the learners that could commit by themselves, but have waited too long for their disks.</summary>
    public void Tick(Now now, List<Effect> effects)
    {
        if (now.Monotonic < Due)
        {
            return;
        }

        Due = long.MaxValue;
        for (var i = 0; i < learners.Count; i++)
        {
            if (LacksNotice(learners[i], out var upTo))
            {
                learners[i].Channel.Send(new ZabMessage.Commit(upTo), effects);
            }
        }
    }

    private void AdvanceCommit(Now now, List<Effect> effects)
    {
        if (peer.Phase == ZabPhase.Synchronization)
        {
            // No part of the initial history may be counted as committed before a quorum has all of it in this epoch.
            if (History.Configurations.CommitTarget(learners.Durable) < synchronizer.InitialEnd.Value)
            {
                return;
            }

            if (!origins.TryCreateFirstIdentity(effects))
            {
                return;
            }

            Establish(now, effects);
        }

        if (peer.Phase != ZabPhase.Broadcast)
        {
            return;
        }

        while (!peer.IsLeaving)
        {
            var target = new Zxid(Math.Max(0, History.Configurations.CommitTarget(learners.Durable)));
            if (target <= History.LastCommitted)
            {
                break;
            }

            CommitUpTo(target, now, effects);
        }

        if (broadcast.IsCounterUsedUp && broadcast.OutstandingCount == 0)
        {
            peer.Leave($"the counter of epoch {History.AcceptedEpoch} is exhausted: a new epoch is needed");
        }
    }

    private void Establish(Now now, List<Effect> effects)
    {
        synchronizer.IsEstablished = true;
        History.Commit(synchronizer.InitialEnd, now, effects);
        peer.Advance(ZabPhase.Broadcast, $"a quorum has the history of epoch {History.AcceptedEpoch}", now, effects);
        for (var i = 0; i < learners.Count; i++)
        {
            learners[i].LastMessageAt = now.Monotonic;
            TryDeclareUpToDate(learners[i], now, effects);
        }

        synchronizer.StartWaiting(now, effects);
        LeaveWithoutVote();
    }

    private void CommitUpTo(Zxid target, Now now, List<Effect> effects)
    {
        // Release the capacity before the transactions are applied, because applying them may lead to further proposals.
        broadcast.OnCommitted(target);
        var reconfigured = History.Commit(target, now, effects);
        for (var i = 0; i < learners.Count; i++)
        {
            var link = learners[i];
            if (link.IsLive && link.Sent >= target)
            {
                if (!CommitsByItself(link, target, now))
                {
                    link.Channel.Send(new ZabMessage.Commit(target), effects);
                }
            }
            else if (link.IsLive)
            {
                broadcast.Advance(link, isCommitted: true, now, effects);
            }
            else if (link.State == LearnerProgress.Stage.HistoryKnown)
            {
                synchronizer.Start(link, now, effects);
            }

            TryDeclareUpToDate(link, now, effects);
        }

        if (reconfigured)
        {
            LeaveWithoutVote();
        }
    }

    /// <summary>
    /// Steps down if the committed configuration does not let this server lead. The learners know of the commit and elect a leader under that configuration.
    /// </summary>
    private void LeaveWithoutVote()
    {
        if (!peer.Configuration.CanLead(peer.Self))
        {
            peer.Leave($"configuration {peer.Configuration.Version} does not let this server lead");
        }
    }

    /// <summary>Sends the leader's durable position to the learners that form a quorum with the leader.</summary>
    private void SendLeaderDurable(List<Effect> effects)
    {
        // During a reconfiguration, some transactions need quorums of two configurations, and only the leader knows which.
        if (peer.Phase != ZabPhase.Broadcast || peer.IsLeaving || History.LastDurable <= History.LastCommitted || History.Configurations.IsAnyPending)
        {
            return;
        }

        for (var i = 0; i < learners.Count; i++)
        {
            var link = learners[i];
            var upTo = History.LastDurable < link.Sent ? History.LastDurable : link.Sent;
            if (link.State == LearnerProgress.Stage.UpToDate && upTo > link.LeaderDurableSent && upTo > History.LastCommitted && IsQuorumWithLeader(link))
            {
                link.LeaderDurableSent = upTo;
                MaxLeaderDurableSent = upTo > MaxLeaderDurableSent ? upTo : MaxLeaderDurableSent;
                link.Channel.Send(new ZabMessage.Ack(upTo), effects);
            }
        }
    }

    private bool IsQuorumWithLeader(LearnerProgress link)
    {
        if (link.QuorumWithLeader is not { } known || !ReferenceEquals(known.Of, peer.Configuration))
        {
            known = (peer.Configuration, peer.Configuration.IsQuorum([peer.Self, link.Id]));
            link.QuorumWithLeader = known;
        }

        return known.IsQuorum;
    }

    /// <summary>Whether a learner commits up to the target without a COMMIT, as soon as the target is on the learner's disk.</summary>
    private bool CommitsByItself(LearnerProgress link, Zxid target, Now now)
    {
        if (link.LeaderDurableSent < target)
        {
            return false;
        }

        if (learners.Durable[link.ServerIndex] < target.Value)
        {
            Due = Math.Min(Due, now.Monotonic + CommitNoticeDelay);
        }

        return true;
    }

    private void CancelUnneededNotices()
    {
        if (Due == long.MaxValue)
        {
            return;
        }

        for (var i = 0; i < learners.Count; i++)
        {
            if (LacksNotice(learners[i], out _))
            {
                return;
            }
        }

        Due = long.MaxValue;
    }

    /// <summary>Whether a learner got no COMMIT because it commits by itself, and its disk does not have the transactions yet.</summary>
    private bool LacksNotice(LearnerProgress link, out Zxid upTo)
    {
        upTo = link.LeaderDurableSent < History.LastCommitted ? link.LeaderDurableSent : History.LastCommitted;
        return upTo > Zxid.Zero && upTo.Value > learners.Durable[link.ServerIndex];
    }
}

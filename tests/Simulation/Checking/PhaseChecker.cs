using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Simulation.Checking;

/// <summary>
/// Checks the messages of ZAB's phases against the logs and disks. <see cref="BroadcastChecker"/> sees a wrong message
/// only if a quorum depends on it.
/// </summary>
/// <remarks>
/// A promise is durable before ACKEPOCH, and afterwards the learner acknowledges nothing to an earlier leader. A
/// leader's initial history is the latest of a quorum, and no synchronization takes a part of it from a learner. A
/// server acknowledges only what is on its disk: for NEWLEADER, both history and epoch.
/// </remarks>
internal sealed class PhaseChecker(BroadcastChecker broadcast)
{
    private readonly Dictionary<(ServerId Learner, ServerId Leader, long Channel), ZabMessage.AckEpoch> _promises = [];
    private readonly Dictionary<ServerId, (Epoch Epoch, Zxid? InitialEnd)> _before = [];

    /// <summary>Checks a step that <see cref="BroadcastChecker"/> has seen.</summary>
    public void Stepped(ICheckedServer server, ReplicaStatus status, IReadOnlyList<Effect> effects)
    {
        var (epoch, initialEnd) = _before.GetValueOrDefault(server.Id);
        var leads = status.Role == ReplicaRole.Leading && status.Phase != ZabPhase.Discovery;
        if (leads && initialEnd is null)
        {
            initialEnd = broadcast.LogOf(server.Id).Last;
            CheckInitialHistory(server, status.CurrentEpoch, epoch, initialEnd.Value);
        }

        _before[server.Id] = (status.CurrentEpoch, leads ? initialEnd : null);
        for (var i = 0; i < effects.Count; i++)
        {
            if (effects[i] is ZabEffect.Send send)
            {
                Check(server, send, initialEnd);
            }
        }
    }

    private static void Require(bool holds, string property, ICheckedServer server, ZabEffect.Send send)
    {
        if (!holds)
        {
            var disk = server.Image;
            throw new PropertyViolatedException(
                property,
                $"server {server.Id} sends {send.Envelope.Message} to {send.To}; its disk has {disk.Last}, "
                + $"epochs {disk.AcceptedEpoch}/{disk.CurrentEpoch}");
        }
    }

    private void Check(ICheckedServer server, ZabEffect.Send send, Zxid? initialEnd)
    {
        var (disk, channel) = (server.Image, (server.Id, send.To, send.Envelope.Channel));
        switch (send.Envelope.Message)
        {
            case ZabMessage.AckEpoch promise:
                _promises[channel] = promise;
                Require(disk.AcceptedEpoch >= promise.Promised, "ACKEPOCH follows a durable promise", server, send);
                break;
            case ZabMessage.AckNewLeader ack:
                var isDurable = disk.Covers(ack.LastZxid) && disk.CurrentEpoch == _promises[channel].Promised;
                Require(isDurable, "a learner stores history and epoch before it joins", server, send);
                RequirePromiseKept(server, send);
                break;
            case ZabMessage.Ack ack:
                Require(disk.Covers(ack.UpTo), "only durable transactions are acknowledged", server, send);
                RequirePromiseKept(server, send);
                break;
            case ZabMessage.LeadershipConfirmed:
                RequirePromiseKept(server, send);
                break;
            case ZabMessage.SyncSnapshot snapshot when snapshot.Zxid < initialEnd:
                RequireHistoryKept(server, send, snapshot.Zxid);
                break;
            case ZabMessage.SyncTruncate truncate when truncate.KeepUpTo < initialEnd:
                RequireHistoryKept(server, send, truncate.KeepUpTo);
                break;
        }
    }

    /// <summary>A leader sends ACK too, but has promised nothing on that channel.</summary>
    private void RequirePromiseKept(ICheckedServer server, ZabEffect.Send send)
    {
        var promise = _promises.GetValueOrDefault((server.Id, send.To, send.Envelope.Channel));
        var isKept = promise is null || server.Image.AcceptedEpoch <= promise.Promised;
        Require(isKept, "a learner supports no leader before its latest promise", server, send);
    }

    /// <summary>The leader cannot know which part of its initial history is committed, so all of it counts.</summary>
    private void RequireHistoryKept(ICheckedServer leader, ZabEffect.Send send, Zxid kept)
    {
        var log = broadcast.LogOf(leader.Id);
        if (log.FirstAfter(kept) is var next && next < log.Zxids.Count
            && log.Zxids[next] <= _promises.GetValueOrDefault((send.To, leader.Id, send.Envelope.Channel))?.LastZxid)
        {
            var isRemoved = broadcast.LogOf(send.To).Contains(log.Zxids[next]);
            Require(!isRemoved, "a synchronization removes nothing of the initial history", leader, send);
        }
    }

    /// <summary>A later epoch alone is not more history here, because a leader may copy the log of a witness.</summary>
    private void CheckInitialHistory(ICheckedServer leader, Epoch epoch, Epoch former, Zxid last)
    {
        var behind = _promises.Where(p => p.Key.Leader == leader.Id && p.Value.Promised == epoch
            && (p.Value.CurrentEpoch < former || p.Value.LastZxid <= last));
        List<ServerId> servers = [leader.Id, .. behind.Select(p => p.Key.Learner).Distinct()];
        if (!broadcast.RuleOf(leader.ReplicaQuorum).IsQuorum(servers))
        {
            throw new PropertyViolatedException(
                "the initial history is the latest of a quorum",
                $"server {leader.Id} begins epoch {epoch} at {last}, which covers only {string.Join(", ", servers)}");
        }
    }
}

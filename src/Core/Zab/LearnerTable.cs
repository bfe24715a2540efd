using System.Diagnostics.CodeAnalysis;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>The learners of a leader by id, and the durable position of each server. It decides whether the leader still has a quorum.</summary>
internal sealed class LearnerTable(ZabPeer peer)
{
    private readonly SortedList<ServerId, LearnerProgress> _links = [];
    private readonly List<ServerId> _connected = [];
    private readonly HashSet<ServerId> _lost = [];
    private readonly Dictionary<ServerId, Zxid> _lastOfRemoved = [];
    private readonly Dictionary<ServerId, long> _servesUntil = [];

    public int Count => _links.Count;

    /// <summary>Called when a learner is lost in <see cref="ZabPhase.Broadcast"/>.</summary>
    public Action<List<Effect>>? Removed { private get; set; }

    /// <summary>
    /// Called when the witness is lost while this leader fetches the witness's history. The argument is whether the remaining servers form a quorum.
    /// </summary>
    public Action<bool>? HistorySourceLost { private get; set; }

    /// <summary>The last durable zxid of each server, including the leader.</summary>
    public DurablePositions Durable { get; } = new();

    public bool IsAnyCatchingUp
    {
        get
        {
            for (var i = 0; i < Count; i++)
            {
                if (this[i].IsCatchingUp)
                {
                    return true;
                }
            }

            return false;
        }
    }

    /// <summary>The positions of all learners, for administrators.</summary>
    public IReadOnlyList<LearnerPosition> Positions =>
    [
        .. _links.Values.Select(l => new LearnerPosition(
            l.Id,
            l.State == LearnerProgress.Stage.UpToDate,
            Configurations.IsParticipant(l.Id) ? new Zxid(Math.Max(0, Durable[l.ServerIndex])) : l.Sent)
        {
            IsWitness = l.IsWitness,
        }),
    ];

    /// <summary>
    /// Whether the loss of this leader would stop the ensemble even if all other servers were running. This is the case if every other server that can lead
    /// lacks transactions that the witness no longer has.
    /// </summary>
    public bool IsLeaderIrreplaceable
    {
        get
        {
            var configuration = peer.Configuration;
            return peer.Phase == ZabPhase.Broadcast
                && _links.Values.FirstOrDefault(l => l.IsWitness && l.HasAcknowledgedEpoch) is { } witness
                && configuration.Participants.All(p => p == peer.Self || !configuration.CanLead(p) || LastKnown(p) < witness.LogStart);
        }
    }

    /// <summary>The longest time in ms that a server needs to detect that its peer is silent.</summary>
    private long DetectionTime => (long)peer.Options.SyncTimeout + peer.Options.HeartbeatInterval;

    private ActiveConfigurations Configurations => peer.History.Configurations;

    public LearnerProgress this[int index] => _links.GetValueAtIndex(index);

    public bool TryGet(ServerId learner, [NotNullWhen(true)] out LearnerProgress? link) => _links.TryGetValue(learner, out link);

    /// <summary>Adds a learner that has joined. Its earlier acknowledgements are discarded until it repeats them, because its disk may have been replaced.</summary>
    public void Add(LearnerProgress link)
    {
        Durable[link.ServerIndex] = DurablePositions.None;
        _lost.Remove(link.Id);
        _links[link.Id] = link;
    }

    /// <summary>The number of transactions that were sent to a learner and not acknowledged.</summary>
    public long Backlog(LearnerProgress link)
    {
        var durable = new Zxid(Math.Max(0, Durable[link.ServerIndex]));
        return link.Sent.Epoch == durable.Epoch ? (long)link.Sent.Counter - durable.Counter : link.Sent.Counter;
    }

    /// <summary>
    /// The largest backlog of a serving voter. The witness is excluded, because it has no clients that would wait. A server that has acknowledged nothing for a sync timeout is excluded, because its disk hangs.
    /// </summary>
    public long LargestBacklog(Now now)
    {
        long max = 0;
        for (var i = 0; i < Count; i++)
        {
            if (this[i] is { State: LearnerProgress.Stage.UpToDate, IsWitness: false } link
                && now.Monotonic - link.LastAckAt <= peer.Options.SyncTimeout
                && Configurations.IsParticipant(link.Id))
            {
                max = Math.Max(max, Backlog(link));
            }
        }

        return max;
    }

    /// <summary>
    /// The monotonic time in ms until which a learner may still answer its clients, although it has been cut off from this leader. Null if it was not cut off.
    /// </summary>
    /// <param name="learner">The learner.</param>
    /// <param name="minSilence">The silence in ms from which a connected learner counts as cut off.</param>
    /// <param name="now">Monotonic ms.</param>
    public long? CutOffServesUntil(ServerId learner, long minSilence, long now)
    {
        if (_links.TryGetValue(learner, out var link) && IsCutOff(link, minSilence, now))
        {
            // The learner may still receive this leader's messages until it is dropped, and miss the last of them.
            return link.LastMessageAt + (2 * DetectionTime);
        }

        return _servesUntil.TryGetValue(learner, out var until) ? until : null;
    }

    /// <summary>
    /// Records that a dropped learner receives this leader's messages late. The learner continues to serve its clients until it notices the drop, at about
    /// the monotonic time <paramref name="noticedAt"/>.
    /// </summary>
    public void NoteLateDrop(ServerId learner, long noticedAt) => _servesUntil[learner] = noticedAt + DetectionTime;

    /// <summary>Records that a removed learner serves no clients: it has left, or has opened another channel.</summary>
    public void NoteStopped(ServerId learner, Now now)
    {
        if (_servesUntil.TryGetValue(learner, out var until) && until > now.Monotonic)
        {
            _servesUntil[learner] = now.Monotonic;
        }
    }

    public void Drop(LearnerProgress link, string reason, Now now, List<Effect> effects)
    {
        link.Channel.Send(new ZabMessage.Leaving(reason), effects);
        Remove(link.Id, isBack: false, now, effects);
    }

    public void DropForFault(LearnerProgress link, string problem, Now now, List<Effect> effects)
    {
        effects.Add(new ZabEffect.PeerProtocolViolation(link.Id, problem));
        Drop(link, problem, now, effects);
    }

    /// <summary>Removes a learner after its channel has ended.</summary>
    /// <param name="learner">The learner.</param>
    /// <param name="isBack">Whether it has just opened another channel.</param>
    /// <param name="now">The time.</param>
    /// <param name="effects">Receives the effects.</param>
    public void Remove(ServerId learner, bool isBack, Now now, List<Effect> effects)
    {
        if (!_links.Remove(learner, out var link))
        {
            return;
        }

        _lastOfRemoved[learner] = LastKnown(link);
        if (link.State == LearnerProgress.Stage.UpToDate)
        {
            // A broken connection does not prove that the learner has stopped serving: perhaps only this end was reset.
            _servesUntil[learner] = now.Monotonic + DetectionTime;
            peer.Application.LearnerLost(learner, now, effects);
        }

        if (link.IsHistoryNeeded)
        {
            HistorySourceLost?.Invoke(IsQuorumInTouch(acknowledged: false));
        }

        if (peer.Phase == ZabPhase.Broadcast)
        {
            StepDownWithoutQuorum();
            Removed?.Invoke(effects);
        }
        else if (!isBack)
        {
            OnDisconnected(learner);
        }
    }

    /// <summary>
    /// Handles a server that has disconnected before the epoch is established. Such a server looks for a leader again, and returns to this one only
    /// if a quorum elects it. The leader steps down if no quorum is possible without the lost servers.
    /// </summary>
    public void OnDisconnected(ServerId server)
    {
        if (peer.Phase == ZabPhase.Broadcast)
        {
            return;
        }

        _lost.Add(server);
        if (!Configurations.IsQuorumWithout(_lost))
        {
            peer.Leave($"servers {string.Join(", ", _lost.Order())} have disconnected: no quorum can join in {peer.Phase}");
        }
    }

    /// <summary>Steps down if no quorum is connected. Nothing can be committed then, and another leader may already have been elected.</summary>
    public void StepDownWithoutQuorum()
    {
        if (!IsQuorumInTouch(acknowledged: true))
        {
            peer.Leave($"only servers {string.Join(", ", _connected)} are connected: no quorum");
        }
    }

    private bool IsCutOff(LearnerProgress link, long minSilence, long now) =>
        link.State == LearnerProgress.Stage.UpToDate && now - link.LastMessageAt > Math.Max(minSilence, 2L * peer.Options.HeartbeatInterval);

    /// <summary>The last transaction that a server is known to have. A server that has not joined in this epoch has no transaction of this epoch.</summary>
    private Zxid LastKnown(ServerId server) =>
        _links.TryGetValue(server, out var link) ? LastKnown(link) : _lastOfRemoved.GetValueOrDefault(server, Zxid.Of(peer.AcceptedEpoch, 0));

    private Zxid LastKnown(LearnerProgress link)
    {
        var last = link.State >= LearnerProgress.Stage.HistoryKnown ? link.LastZxid : _lastOfRemoved.GetValueOrDefault(link.Id, Zxid.Of(peer.AcceptedEpoch, 0));
        return Durable[link.ServerIndex] > last.Value ? new Zxid(Durable[link.ServerIndex]) : last;
    }

    /// <summary>Whether this server and its learners form a quorum.</summary>
    /// <param name="acknowledged">Whether to count only learners that have acknowledged the epoch.</param>
    /// <param name="except">A learner to exclude, or null.</param>
    public bool IsQuorumInTouch(bool acknowledged, LearnerProgress? except = null)
    {
        _connected.Clear();
        _connected.Add(peer.Self);
        for (var i = 0; i < Count; i++)
        {
            if (this[i] != except && (!acknowledged || this[i].HasAcknowledgedEpoch))
            {
                _connected.Add(this[i].Id);
            }
        }

        return Configurations.IsQuorum(_connected);
    }
}

/// <summary>The position of a learner, as its leader knows it.</summary>
/// <param name="Server">The learner.</param>
/// <param name="IsSynchronized">Whether it serves clients. If not, it is being synchronized.</param>
/// <param name="Acknowledged">The last transaction that it has acknowledged; for an observer, the last one that it was sent.</param>
internal readonly record struct LearnerPosition(ServerId Server, bool IsSynchronized, Zxid Acknowledged)
{
    /// <summary>Whether it keeps only the end of the log.</summary>
    public bool IsWitness { get; init; }
}

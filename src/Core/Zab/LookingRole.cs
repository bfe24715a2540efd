using GrainKeeper.Common;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// The role of a server without a leader. Learners may learn the result of the election before the elected server does. So this server keeps the
/// first message of each learner until it knows whether it leads. After the join timeout, or at once if its disk
/// hangs, it refuses the waiting learners, because a learner takes no part in an election while it waits.
/// </summary>
internal sealed class LookingRole(ZabPeer peer) : PeerRole(peer)
{
    private readonly SortedDictionary<ServerId, ZabEnvelope> _waiting = [];
    private long? _refusalDue;

    public override ReplicaRole Role => ReplicaRole.Looking;

    public override ServerId? Leader => null;

    public override long? NextTick => _waiting.Count > 0 ? _refusalDue : null;

    /// <summary>The learners that wait for this server, with their first messages.</summary>
    public IReadOnlyCollection<KeyValuePair<ServerId, ZabEnvelope>> Waiting => _waiting;

    public override void Enter(Now now, List<Effect> effects)
    {
    }

    public override void Exit(string reason, List<Effect> effects)
    {
    }

    public override void MessageReceived(ServerId from, ZabEnvelope envelope, Now now, List<Effect> effects)
    {
        if (envelope is { Sequence: 0, Message: ZabMessage.FollowerInfo } && Peer.AdmitChannel(from, envelope.Channel))
        {
            _waiting[from] = envelope;
            _refusalDue ??= now.Monotonic + (Peer.DiskHangsSince is null ? Options.JoinTimeout : 0);
        }
        else if (envelope.Message is ZabMessage.Leaving && _waiting.TryGetValue(from, out var first) && first.Channel == envelope.Channel)
        {
            Forget(from);
        }
    }

    public override void MessageRejected(ServerId peer, string problem, Now now, List<Effect> effects)
    {
        // The message belongs to a channel that no longer exists.
    }

    public override void PeerLost(ServerId peer, Now now, List<Effect> effects) => Forget(peer);

    public override void Persisted(Now now, List<Effect> effects)
    {
    }

    public override void Tick(Now now, List<Effect> effects)
    {
        foreach (var (from, first) in _waiting)
        {
            Peer.Refuse(from, first, effects);
        }

        _waiting.Clear();
        _refusalDue = null;
    }

    private void Forget(ServerId peer)
    {
        if (_waiting.Remove(peer) && _waiting.Count == 0)
        {
            _refusalDue = null;
        }
    }
}

using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Server;

/// <summary>
/// Connects one server's election and replica for one tree, which have no reference to each other. When the replica has no leader, this class asks the
/// election for a leader. Each request has a new ticket (a sequence number), so that answers to earlier requests are ignored. The object exists as long as
/// the process, even if the replica is loaded again.
/// </summary>
/// <remarks>
/// A leader is no candidate for 10 s after it steps down without serving: after the init timeout with a quorum
/// connected, or for the third time in a row. An unreadable disk or lost large packets can cause that. A server that is
/// shutting down is no candidate either, and one whose disk hangs takes no part in elections.
/// </remarks>
internal sealed class QuorumPeer
{
    private const int MaxFailedLeaderships = 3;

    private ReplicaRole _role = ReplicaRole.Looking;
    private ZabPhase _phase = ZabPhase.Election;
    private ServerId? _successor;
    private ServerId? _unresponsive;
    private ServerId? _foreign;
    private int _failedLeaderships;
    private bool _hasAbstained;
    private bool _hasElected;
    private long _ticket;

    /// <summary>The ticket of the last request for a leader. May be read on any thread.</summary>
    public long Ticket => Volatile.Read(ref _ticket);

    /// <summary>Handles an input and appends the effects.</summary>
    public void Step(QuorumPeerInput input, List<Effect> effects)
    {
        switch (input)
        {
            case QuorumPeerInput.Loaded loaded:
                (_role, _phase, _hasElected) = (ReplicaRole.Looking, ZabPhase.Election, false);
                StartElection(new ElectionInput.StartLooking(loaded.LastLogged, loaded.CurrentEpoch, IsAfterLoad: true), loaded.IsHistoryLost, effects);
                break;
            case QuorumPeerInput.Unloaded:
                // Withdraw from the election, so that other servers do not follow this server while it loads. Loading can take long, and never finishes if
                // the data is damaged.
                Withdraw(effects);
                break;
            case QuorumPeerInput.RoleChanged(var change, var isHistoryLost):
                NoteLeadership(change);

                // After following in vain it competes again, because the others may need its history.
                var hasFailedOften = _role == ReplicaRole.Leading && _failedLeaderships >= MaxFailedLeaderships;
                (_role, _phase) = (change.Role, change.Phase);
                if (change.IsExcluded || change.DiskHangs)
                {
                    Withdraw(effects);
                }
                else if (_role == ReplicaRole.Looking)
                {
                    // A leader that waited for voters stays a candidate, or empty servers could elect each other.
                    var failedToLead = !change.AwaitedVoters && (change.FailedToLead || hasFailedOften);

                    // The election knows only one list. Servers that another one needs could abstain in turn forever.
                    failedToLead &= !(change.IsNeeded && _hasAbstained);
                    _hasAbstained |= failedToLead;
                    (_unresponsive, _foreign) = (change.UnresponsiveLeader, change.ForeignLeader);
                    StartElection(new ElectionInput.StartLooking(change.LastLogged, change.CurrentEpoch, FailedToLead: failedToLead), isHistoryLost, effects);
                }
                else if (_phase == ZabPhase.Broadcast)
                {
                    Serve(change, effects);
                }

                break;
            case QuorumPeerInput.Elected elected when Awaits(elected.Ticket):
                effects.Add(new QuorumPeerEffect.ToReplica(new ZabInput.Elected(elected.Leader)));
                break;
            case QuorumPeerInput.LeaderFound found when Awaits(found.Ticket):
                effects.Add(new QuorumPeerEffect.ToReplica(new ZabInput.EstablishedLeaderFound(found.Leader, found.Epoch)));
                break;
            case QuorumPeerInput.LeaderVoteReceived reported when reported.Ticket == _ticket:
                effects.Add(new QuorumPeerEffect.ToElection(new ElectionInput.FollowEstablishedLeader(reported.Vote, reported.Round), _ticket));
                break;
            case QuorumPeerInput.TransferLeadership(var successor) when _role == ReplicaRole.Leading && _phase == ZabPhase.Broadcast:
                _successor = successor;
                effects.Add(new QuorumPeerEffect.ToReplica(new ZabInput.StepDown($"it transfers the leadership to server {successor}")));
                break;
            case QuorumPeerInput.Superseded(var rival, var asked) when asked == _ticket && _phase != ZabPhase.Broadcast:
                effects.Add(new QuorumPeerEffect.ToReplica(new ZabInput.StepDown($"server {rival} has a later epoch")));
                break;
            case QuorumPeerInput.Superseded:
            case QuorumPeerInput.Elected or QuorumPeerInput.LeaderFound or QuorumPeerInput.LeaderVoteReceived or QuorumPeerInput.TransferLeadership:
                // The answer is too late: the replica has continued without it.
                break;
            default:
                throw new InvariantViolationException($"unknown input {input.GetType().Name} of a quorum peer");
        }
    }

    /// <summary>Counts the consecutive times that this server was elected but failed to serve.</summary>
    private void NoteLeadership(ZabEffect.RoleChanged change)
    {
        if (change.Phase == ZabPhase.Broadcast || change.AwaitedVoters)
        {
            (_failedLeaderships, _hasAbstained) = (0, false);
        }
        else if (change.Role == ReplicaRole.Looking && _role == ReplicaRole.Leading && _phase != ZabPhase.Broadcast)
        {
            _failedLeaderships++;
        }
    }

    private void Withdraw(List<Effect> effects)
    {
        Volatile.Write(ref _ticket, _ticket + 1);
        effects.Add(new QuorumPeerEffect.ToElection(new ElectionInput.Withdraw(), _ticket));
    }

    private bool Awaits(long ticket) => ticket == _ticket && _role == ReplicaRole.Looking;

    private void StartElection(ElectionInput.StartLooking question, bool isHistoryLost, List<Effect> effects)
    {
        question = question with
        {
            Successor = _successor,
            UnresponsiveLeader = _unresponsive,
            ForeignLeader = _foreign,
        };
        (_successor, _unresponsive, _foreign) = (null, null, null);
        if (isHistoryLost && _hasElected)
        {
            // The operator's order, which has let this server vote, has ended.
            _hasElected = false;
            Withdraw(effects);
        }

        Volatile.Write(ref _ticket, _ticket + 1);
        if (isHistoryLost)
        {
            // This server must not vote, because an election would rely on the history that it has lost. It looks for an established leader instead.
            effects.Add(new QuorumPeerEffect.FindLeader(_ticket));
            return;
        }

        _hasElected = true;
        effects.Add(new QuorumPeerEffect.ToElection(question, _ticket));
    }

    private void Serve(ZabEffect.RoleChanged change, List<Effect> effects)
    {
        if (_hasElected)
        {
            effects.Add(new QuorumPeerEffect.ToElection(new ElectionInput.EpochEstablished(change.CurrentEpoch), _ticket));
            return;
        }

        // This server follows a leader that it has not elected. It needs the leader's vote to report that leader to other servers. Otherwise a server that
        // rejoins might find no quorum that reports this leader.
        _hasElected = true;
        effects.Add(new QuorumPeerEffect.RequestLeaderVote(change.Leader!.Value, _ticket));
    }
}

/// <summary>An effect of <see cref="QuorumPeer"/>. The effects keep election and replica consistent.</summary>
internal abstract record QuorumPeerEffect : Effect
{
    private QuorumPeerEffect()
    {
    }

    /// <summary>Pass an input to the election.</summary>
    /// <param name="Input">The input. <see cref="ElectionInput.StartLooking"/> is a request for a leader.</param>
    /// <param name="Ticket">Returned with the answer to that request.</param>
    public sealed record ToElection(ElectionInput Input, long Ticket) : QuorumPeerEffect;

    /// <summary>Pass an input to the replica.</summary>
    /// <param name="Input">The input.</param>
    public sealed record ToReplica(ZabInput Input) : QuorumPeerEffect;

    /// <summary>Ask the other servers whether one of them serves as leader. Repeat this until one does, or until the ticket is no longer <see cref="QuorumPeer.Ticket"/>.</summary>
    /// <param name="Ticket">Returned with the answer.</param>
    public sealed record FindLeader(long Ticket) : QuorumPeerEffect;

    /// <summary>
    /// Ask a leader for its vote. This is needed when a replica that had lost its history has synchronized with a leader without taking part in the
    /// election. Repeat the request until the leader answers, or until the ticket is no longer <see cref="QuorumPeer.Ticket"/>.
    /// </summary>
    /// <param name="Leader">The leader.</param>
    /// <param name="Ticket">Returned with the answer.</param>
    public sealed record RequestLeaderVote(ServerId Leader, long Ticket) : QuorumPeerEffect;
}

/// <summary>An input of <see cref="QuorumPeer"/>: an event that concerns the leadership of the tree.</summary>
internal abstract record QuorumPeerInput
{
    private QuorumPeerInput()
    {
    }

    /// <summary>The replica was loaded from its disk, at a start or again.</summary>
    /// <param name="LastLogged">The last zxid of its log.</param>
    /// <param name="CurrentEpoch">Its epoch.</param>
    /// <param name="IsHistoryLost">Whether it has lost transactions that it has acknowledged. Then it has no vote.</param>
    public sealed record Loaded(Zxid LastLogged, Epoch CurrentEpoch, bool IsHistoryLost) : QuorumPeerInput;

    /// <summary>The replica was closed, and will be loaded again.</summary>
    public sealed record Unloaded : QuorumPeerInput;

    /// <summary>The replica has another role or phase.</summary>
    /// <param name="Change">The new role and phase.</param>
    /// <param name="IsHistoryLost">Whether it has lost transactions that it has acknowledged.</param>
    public sealed record RoleChanged(ZabEffect.RoleChanged Change, bool IsHistoryLost) : QuorumPeerInput;

    /// <summary>The election has found a leader.</summary>
    /// <param name="Leader">The leader; this server itself when it leads.</param>
    /// <param name="Ticket">The ticket of the request, which was the last one to the election.</param>
    public sealed record Elected(ServerId Leader, long Ticket) : QuorumPeerInput;

    /// <summary>The election reports <see cref="ElectionEffect.Superseded"/>.</summary>
    /// <param name="Leader">The other leader.</param>
    /// <param name="Ticket">The ticket of the last request to the election.</param>
    public sealed record Superseded(ServerId Leader, long Ticket) : QuorumPeerInput;

    /// <summary>The answer to <see cref="QuorumPeerEffect.FindLeader"/>.</summary>
    /// <param name="Leader">The server that serves as leader.</param>
    /// <param name="Epoch">Its epoch.</param>
    /// <param name="Ticket">The ticket of the request.</param>
    public sealed record LeaderFound(ServerId Leader, Epoch Epoch, long Ticket) : QuorumPeerInput;

    /// <summary>The answer to <see cref="QuorumPeerEffect.RequestLeaderVote"/>.</summary>
    /// <param name="Vote">The leader's own vote.</param>
    /// <param name="Round">The election round of the vote.</param>
    /// <param name="Ticket">The ticket of the request.</param>
    public sealed record LeaderVoteReceived(Vote Vote, long Round, long Ticket) : QuorumPeerInput;

    /// <summary>Transfer the leadership to another server, if this server leads.</summary>
    /// <param name="Successor">The other server.</param>
    public sealed record TransferLeadership(ServerId Successor) : QuorumPeerInput;
}

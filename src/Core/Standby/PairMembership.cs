using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>The parts of a replica that outlive its pairs and leaderships.</summary>
internal sealed record PairServices(
    PairContext Pair,
    ReplicaState State,
    ZabPeer Peer,
    TreeLineage Lineage,
    RemoteCalls Calls,
    PendingCommands Commands,
    StepDownRequest StepDown,
    PairServerLists ServerLists,
    int RangeBytes);

/// <summary>
/// This replica's membership of one pair: its permission, its lease and its part in a promotion. Each pair counts its
/// generations from 1, so nothing of this may apply to the next one.
/// </summary>
internal sealed class PairMembership
{
    private readonly PairServices _services;
    private readonly PairContext _pair;
    private readonly ZabPeer _peer;
    private readonly TreeLineage _lineage;
    private readonly TreeCheck _check;
    private PairLeadership? _leadership;

    public PairMembership(PairServices services)
    {
        (_services, _pair, _peer, _lineage) = (services, services.Pair, services.Peer, services.Lineage);
        _check = new TreeCheck(_pair, services.State, _peer);
        Promotion = new Promotion(_pair, _peer, _lineage, services.Commands, services.StepDown, Ages, _check);
        Permission = new StandbyPermission(_pair, _peer, _lineage, services.Calls, Promotion);
    }

    public StandbyPermission Permission { get; }

    public Promotion Promotion { get; }

    public CopyAges Ages { get; } = new();

    /// <summary>The present leadership; null unless this server leads.</summary>
    public PairLeadership? Leadership =>
        _pair.IsLeader ? _leadership ??= new PairLeadership(_services, Permission, Promotion, Ages, _check) : null;

    /// <summary>
    /// Monotonic ms of the next step. The root tree's replica runs periodic steps even without a leader, so a long gap
    /// between steps means that the server was suspended.
    /// </summary>
    public long NextDeadline => Math.Min(
        Math.Min(_services.Calls.NextDeadline, Permission.NextDeadline),
        Math.Min(
            _pair.IsRoot ? _pair.Now.Monotonic + StandbyPermission.Interval : long.MaxValue,
            Leadership?.NextDeadline ?? long.MaxValue));

    private StandbyRecord Record => _pair.Record!;

    /// <summary>Returns the status for administrators.</summary>
    public StandbyStatus Describe()
    {
        var (record, now) = (Record, _pair.Now);
        var status = new StandbyStatus(record, _pair.Mode, now.Monotonic < Permission.ServesUntil)
        {
            Role = _pair.Role,
            LeaseWait = Promotion.LeaseWait,
            CompleteUntil = CopyAges.WallOf(Ages.CompleteAt, now),
            CompleteAt = Ages.CompleteAt,
            ContactAt = Ages.ContactAt,
            CopiedAt = CopyAges.WallOf(Ages.CopiedAt, now),
            PassedAt = CopyAges.WallOf(Ages.PassedAt, now),
            Delay = -1,
            LastContact = CopyAges.WallOf(Ages.ContactAt, now),
            ContactAge = Ages.ContactAt is { } contact ? now.Monotonic - contact : -1,
            NextGeneration =
                record.NextOwnGeneration(Math.Max(_pair.Generation, record.GenerationOf(_peer.AcceptedEpoch))),
            ServerListProblem = (_pair.IsRoot ? record.FindServerListProblem(_peer.Configuration) : null) ?? "",
            Problem = Permission.Problem,
            Inconsistency = _check.DescribeData(),
            IsUnchecked = _check.MayReceiveCopy,
        };
        return Leadership?.Describe(status) ?? status;
    }

    /// <summary>Begins a step.</summary>
    /// <param name="before">Monotonic ms of the previous step; 0 in the first.</param>
    public void Begin(long before)
    {
        Leadership?.Copier?.Begin(_pair.Now, _pair.Effects);
        _services.Calls.Tick(_pair.Now.Monotonic);
        Promotion.Observe(Record);
        if (_pair.IsRoot && before != 0 && _pair.Now.Monotonic - before > StandbyPermission.Lifetime)
        {
            // Treat a suspension like a restart: this server's ticket and queued messages may predate a promotion of
            // the other ensemble.
            Permission.Revoke();
            Promotion.Cancel();
            _services.StepDown.RequestAfterSuspension();
        }
    }

    /// <inheritdoc cref="StandbyCoordinator.MayServe"/>
    public bool MayServe(bool isServing) =>
        (isServing || !Permission.AwaitsLeader) && _pair.Now.Monotonic < Permission.ServesUntil && _pair.Mode switch
        {
            StandbyMode.Active => isServing || _pair.HasPresentRecord,
            StandbyMode.Closed => isServing && _pair.ClosedForSwitch is not null,
            _ => false,
        };

    /// <summary>Begins a role or phase.</summary>
    public void BeginRole(ZabPhase phase)
    {
        Permission.AwaitsLeader = phase == ZabPhase.Broadcast && _peer.Role != ReplicaRole.Leading;
        Permission.AskSoon();
        if (_lineage.MustStore && _lineage.IsRestoredInPair)
        {
            // This server may have kept running while the others lost their disks. The standby may have what they had.
            Permission.Revoke();
        }

        if (_pair.IsLeader && _pair.Mode == StandbyMode.Active && !Record.IsComplete)
        {
            // No permission is needed: the standby has no complete copy yet, so it cannot have replaced this ensemble.
            Permission.Grant();
        }
    }

    /// <summary>Ends the leadership and all requests, so that a late permission does not count for the next.</summary>
    public void EndRole()
    {
        _leadership?.End();
        _leadership = null;
        Permission.EndLeadership();
        _services.Calls.Forget();
    }

    /// <summary>Ends the membership. A late response would look like a promotion, or would grant a lease.</summary>
    public void End()
    {
        _lineage.ForgetPair();
        if (_leadership?.Copier?.Demand is { } demand)
        {
            // The learners still lack the copied state.
            _lineage.Demand(demand);
        }

        EndRole();
    }

    public void BeginGeneration()
    {
        Leadership?.BeginGeneration();
        Permission.AskSoon();
        Ages.Reset();
    }

    /// <summary>In the root tree: handles the first record of a generation.</summary>
    /// <param name="hasServed">Whether the ensemble has served without a standby until this record.</param>
    public void OnGenerationRecorded(bool hasServed)
    {
        BeginGeneration();
        Permission.Revoke();
        if (Record.Generation >= Permission.HigherGeneration)
        {
            Permission.HigherGeneration = 0;
        }

        if (Record.IsActive && hasServed)
        {
            Permission.Grant();
        }
        else if (Promotion.TryComplete(Record.Generation))
        {
            Permission.Grant();
            if (_pair.IsLeader)
            {
                _services.StepDown.Request("the promotion is complete: the next leader serves clients");
            }
        }
    }

    /// <summary>In the root tree: handles the record of a detached standby.</summary>
    public void OnDetached()
    {
        Promotion.Cancel();
        Permission.HigherGeneration = 0;
    }

    /// <summary>In another tree: handles a state change of the root tree's replica.</summary>
    public void OnRootChanged(RootStandbyState before)
    {
        if (Record.Pair != before.Record?.Pair || Record.Generation != before.Record.Generation
            || _pair.Root.Generation > before.Generation)
        {
            BeginGeneration();
        }

        if (!Record.IsActive || _pair.Root.Generation != Record.Generation)
        {
            Permission.Revoke();
        }
        else if (before.Record is null && _peer.Phase == ZabPhase.Broadcast)
        {
            // A tree that served without a standby continues to serve.
            Permission.Grant();
        }
    }

    /// <summary>Handles the permission of the leader, or of a learner.</summary>
    public void OnPermitted()
    {
        if (!_services.StepDown.IsRequested && (!_pair.IsLeader || Record is { AwaitsReturn: true, IsActive: true }))
        {
            Permission.AwaitsLeader = false;
            Permission.OnReceived();
        }
    }

    /// <summary>Handles a request of the other ensemble. Returns the answer; null if it follows later.</summary>
    public StandbyAnswer? Answer(long ticket, StandbyQuestion question, bool isServing)
    {
        var record = Record;
        switch (question)
        {
            case StandbyQuestion.Permission permission:
                return Permission.FindObjection(record, permission, isServing) is { } objection
                    ? _pair.Refuse(objection)
                    : new StandbyAnswer.Permitted();
            case var _ when record.IsDetached:
                return _pair.Refuse(StandbyAnswer.DescribeDetached(record.Own));
            case StandbyQuestion.FindServer { Server: var id }:
                return record.Own.Servers.FirstOrDefault(s => s.Id == id).Address is { } address
                    ? new StandbyAnswer.Found(address)
                    : new StandbyAnswer.Refused(_pair.ReportedGeneration, null, $"server {id} is not recorded yet");
            case StandbyQuestion.Servers servers:
                _services.ServerLists.OnReported(record, servers, isServing && Leadership is { IsChanging: false });
                return new StandbyAnswer.Permitted();
            default:
                return Leadership is { } leadership
                    ? leadership.Answer(ticket, question, record)
                    : _pair.Refuse($"server {_peer.Self} does not lead the tree");
        }
    }
}

using System.Buffers;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// One leadership within one pair. It serves the other ensemble's requests, or copies from it, and carries out switches
/// and departures. When it ends, its commands fail.
/// </summary>
internal sealed class PairLeadership(
    PairServices services, StandbyPermission permission, Promotion promotion, CopyAges ages, TreeCheck check)
{
    /// <summary>Milliseconds between messages that report the age of the copy to the learners of a standby.</summary>
    private const int CopyInterval = 1_000;

    private readonly PairContext _pair = services.Pair;
    private readonly ZabPeer _peer = services.Peer;
    private readonly TreeLineage _lineage = services.Lineage;
    private readonly PendingCommands _commands = services.Commands;
    private readonly StandbySource _source = new(services.State, services.Peer);
    private readonly PlannedSwitch _switch = new(services.Pair, services.State, services.Peer, services.Commands);
    private readonly PairFloor _floor = new(services);
    private readonly PairDeparture _departure =
        new(services.Pair, services.State, services.Peer, services.Commands, services.Lineage, services.Calls);

    private StandbyCopier? _copier;
    private long _sealTicket;
    private bool _treesCopied;
    private bool _wasServing;
    private long _nextMessage = services.Pair.Now.Monotonic;

    /// <summary>Whether the leader holds back clients' writes, for a switch or for the end of the pair.</summary>
    public bool IsHolding => _switch.Number is not null || _pair.ClosedForSwitch is not null || _departure.IsLeaving;

    /// <summary>Whether this leader is changing the record.</summary>
    public bool IsChanging => _switch.Number is not null || _departure.IsLeaving || _commands.HasProposals;

    /// <summary>Monotonic ms at which <see cref="Continue"/> is due.</summary>
    public long NextDeadline => Math.Min(
        Math.Min(_nextMessage, Math.Min(_switch.NextDeadline, _departure.NextDeadline)),
        Math.Min(_source.NextDeadline, _copier?.NextDeadline ?? long.MaxValue));

    /// <summary>The copier; null unless this leader follows the other ensemble.</summary>
    public StandbyCopier? Copier => _copier;

    /// <summary>Adds what only a leader knows.</summary>
    public StandbyStatus Describe(StandbyStatus status) => status with
    {
        Delay = _copier?.Delay ?? -1,
        ReceivingAt = _copier?.ReceivingAt,
        RemoteCommitted = _copier?.RemoteCommitted ?? Zxid.Zero,
        IsCaughtUp = _copier?.IsCaughtUp ?? false,
        StandbyCommitted = _source.StandbyCommitted,
        IsStandbyConnected = _pair.Now.Monotonic - _source.LastQuestionAt < StandbyPermission.Interval,
        Inconsistency = check.Obstacle ?? status.Inconsistency,
        Problem = check.Obstacle is { } mixed
            ? $"tree '{_pair.Tree}' does not serve, because {mixed}. {MixedHistories.Remedy}"
            : _copier?.Problem ?? status.Problem,
    };

    /// <summary>
    /// Schedules an immediate message to the learners, because a newly synchronized learner needs permission before it
    /// serves clients.
    /// </summary>
    public void OnLearnerJoined() => _nextMessage = _pair.Now.Monotonic;

    /// <summary>Handles the result of a log read for the other ensemble.</summary>
    public void OnLogRead(ZabInput.LogRead read) => _source.OnLogRead(read, _pair.Now.Monotonic);

    /// <summary>Ends a wait for other trees. If it has failed, each server gets its mark before the proposal.</summary>
    public void OnTransactionsReached(long ticket, DependencyResult result)
    {
        if (_copier is null)
        {
            return;
        }

        _copier.OnTransactionsReached(ticket, result);
        ages.Update(_copier);
        if (ages.ReportOvertaking(_pair.Effects))
        {
            _nextMessage = _pair.Now.Monotonic;
            InformLearners(isServing: false);
        }
    }

    /// <summary>Proposes copied transactions that had to wait. Call it before the proposals are flushed.</summary>
    public void ContinueCopying()
    {
        DropUnusedCopier();
        _copier?.ContinueProposing();
    }

    /// <summary>A leadership outlasts a switch, which ends with the generation that it decides.</summary>
    public void BeginGeneration()
    {
        _switch.Reset();
        _nextMessage = _pair.Now.Monotonic;
    }

    /// <summary>Carries out a command for the leader of a paired tree.</summary>
    public CommandResult Command(long ticket, StandbyCommand command, bool isServing) => command switch
    {
        StandbyCommand.SetRecord => _departure.Leave(ticket, new(_pair.Record!.Pair, _pair.Role, PairRole.Alone)),
        StandbyCommand.LeavePair leave => _departure.Leave(ticket, leave),
        StandbyCommand.SetTreesCopied copied => SetTreesCopied(copied),
        StandbyCommand.Switch change => _switch.Begin(ticket, change.Number, isServing, IsChanging),
        StandbyCommand.SetTreesClosed closed => _switch.SetTreesClosed(closed),
        StandbyCommand.Close close => _switch.Close(ticket, close.Number, isServing),
        StandbyCommand.Reopen reopen =>
            _switch.Reopen(ticket, reopen.Number, _pair.Now.Monotonic < _pair.Root.ServesUntil),
        StandbyCommand.ConfirmFailed failed => _switch.ConfirmFailed(ticket, failed.Number),
        StandbyCommand.Seal => BeginSeal(ticket),
        StandbyCommand.AcceptTrees => AcceptTrees(ticket, isServing),
        _ => throw new InvariantViolationException($"unknown command {command.GetType().Name}"),
    };

    /// <summary>Handles a request for data or the position. Returns the refusal; null if the answer follows.</summary>
    public StandbyAnswer? Answer(long ticket, StandbyQuestion question, StandbyRecord record)
    {
        if (question.Generation > record.Generation)
        {
            // The other ensemble is active according to a record that this server does not have yet.
            return _pair.Refuse($"generation {question.Generation} is not known here yet");
        }

        if (question is StandbyQuestion.Fetch or StandbyQuestion.Copy
            && (_pair.OwnGeneration == 0 || (_pair.Mode == StandbyMode.Active
                && (!_pair.HasPresentRecord || _pair.Now.Monotonic >= permission.ServesUntil))))
        {
            // Serve no data until this tree has the current record and permission. Without the current record, the
            // standby could not distinguish a copy from its own data, and would not learn that a promotion has replaced
            // some of its transactions. Without permission, this ensemble may have been restored from a backup that is
            // older than the standby.
            return _pair.Refuse($"tree {_pair.Tree} does not serve generation {record.Generation} yet");
        }

        if (question is StandbyQuestion.Fetch fetch)
        {
            _source.Fetch(ticket, fetch, _pair.Now.Monotonic);
        }
        else if (question is StandbyQuestion.Copy copy)
        {
            _source.Copy(ticket, copy, record, _pair.Now.Monotonic);
        }
        else if (question.Generation < _pair.Generation || _pair.Mode == StandbyMode.Following
            || _pair.Now.Monotonic >= permission.ServesUntil)
        {
            // Only an active ensemble can confirm that it has acknowledged no later writes. If the requesting ensemble
            // was replaced and does not know it yet, it learns that from this response.
            return _pair.Refuse("this ensemble is not active");
        }
        else
        {
            _source.Position(ticket, _pair.Now.Monotonic);
        }

        return null;
    }

    /// <summary>Advances the operations in progress, when all proposals of the step are in the log.</summary>
    public void Continue(StandbyRecord record, bool isServing)
    {
        if (_copier?.Demand is { } ofCopier && (_pair.Role != PairRole.Standby || _departure.IsLeaving))
        {
            // A copied state may contain a switch, and so end the copying. The learners still lack that state.
            _lineage.Demand(ofCopier);
            return;
        }

        _commands.Continue(services.State.LastApplied, _switch.FindProgress);
        _departure.Continue(isServing, _source.StandbyCommitted);
        ContinueSeal(record);
        if (promotion.Continue(record, IsChanging) is { } promoted)
        {
            DropCopier();
            _commands.ProposeRecord(promoted, 0);
            return;
        }

        switch (_pair.Mode)
        {
            case StandbyMode.Following:
                Copy(record);
                break;
            case StandbyMode.Active:
                DropCopier();
                ContinueActive(record);
                break;
            default:
                DropCopier();
                break;
        }

        _source.Flush(_pair.Now.Monotonic, IsHolding, _pair.Effects);
        if (_source.Demand is { } demand)
        {
            _lineage.Demand(demand);
        }

        _commands.OnCopied(_source.StandbyCommitted, _peer.LastProposed);
    }

    /// <summary>
    /// Grants and renews the learners' permission to serve clients. In a standby, sends the learners the age of the
    /// copy, so that the next leader knows it.
    /// </summary>
    public void InformLearners(bool isServing)
    {
        _nextMessage = isServing && !_wasServing ? _pair.Now.Monotonic : _nextMessage;
        _wasServing = isServing;
        if (_pair.Now.Monotonic < _nextMessage)
        {
            return;
        }

        var isStandby = _pair.Mode == StandbyMode.Following;
        _nextMessage = _pair.Now.Monotonic + (isStandby ? CopyInterval : StandbyPermission.Interval);
        if (!isStandby && permission.IsHeld)
        {
            permission.Renew();
        }

        if (!isServing && !isStandby)
        {
            return;
        }

        var message = new ArrayBufferWriter<byte>(17);
        var writer = new CompactWriter(message);
        writer.Byte((byte)(isServing ? ForwardingMessageKind.Permitted : ForwardingMessageKind.Copied));
        if (!isServing)
        {
            if (_pair.Root.HasCopyMark)
            {
                ages.AssumeOvertaking(_pair.Now.Monotonic);
            }

            ages.Write(writer, _pair.Now, _pair.Root.IsMarked);
        }

        foreach (var learner in _peer.Learners)
        {
            if (learner.IsSynchronized)
            {
                _peer.SendApplication(learner.Server, message.WrittenMemory, _pair.Effects);
            }
        }
    }

    /// <summary>Fails the commands in progress, and releases the log and an incomplete copy.</summary>
    public void End()
    {
        _commands.Complete(_switch.Ticket, PendingCommands.Interrupted);
        _commands.Complete(_sealTicket, PendingCommands.Interrupted);
        _departure.End(PendingCommands.Interrupted);
        services.ServerLists.Forget();
        DropCopier();
        _source.End(_pair.Effects);
    }

    /// <summary>Ends the copying if this ensemble no longer follows.</summary>
    public void DropUnusedCopier()
    {
        if (_copier is not null && (_pair.Role != PairRole.Standby || _departure.IsLeaving))
        {
            DropCopier();
        }
    }

    private void DropCopier()
    {
        // A copier that requires a step-down stays until the leadership has ended.
        if (_copier is { Demand: null })
        {
            _copier = null;
            services.Calls.Forget();
            _peer.AbandonCopiedState(_pair.Effects);
        }
    }

    private void Copy(StandbyRecord record)
    {
        if (_commands.HasProposals || _departure.IsLeaving || record.IsDetached || check.IsSealed
            || services.StepDown.IsDue)
        {
            // Either this ensemble leaves the pair, or this leader is stepping down and the next leader will copy.
            return;
        }

        _copier ??= new StandbyCopier(_pair, services.RangeBytes, services.State, _peer, services.Calls);
        _copier.Continue(record, _pair.Generation, _treesCopied && _copier.IsCaughtUp, _pair.Now, _pair.Effects);
        ages.Update(_copier);
        if (_pair.IsRoot)
        {
            services.ServerLists.ContinueStandby(record);
        }

        permission.HigherGeneration = Math.Max(permission.HigherGeneration, _copier.HigherGeneration);
        if (_copier.Demand is { } demand)
        {
            _lineage.Demand(demand);
        }
    }

    private void ContinueActive(StandbyRecord record)
    {
        if (!_pair.IsRoot && _pair.Now.Monotonic >= _pair.Root.ServesUntil)
        {
            return;
        }

        var isPromoted = !_pair.IsRoot && record.LastPromotion > _pair.OwnGeneration;
        if ((isPromoted || (_pair.IsRoot && record.LastPromotion > 0))
            && _peer.CurrentEpoch < record.PromotionEpoch(record.LastPromotion))
        {
            _lineage.Demand(new(
                record.PromotionEpoch(record.LastPromotion),
                "another ensemble was replaced, and may have used greater epochs: a new epoch is needed"));
            return;
        }

        if (!permission.TryAcquire(record, isPromoted))
        {
            return;
        }

        if (_lineage.MustStore)
        {
            // The standby has nothing newer, so the writes after the restored copy are lost in both ensembles.
            if (_pair.CanPropose && !services.StepDown.IsDue)
            {
                _lineage.TryStore(_pair.Now.Wall);
            }

            return;
        }

        var isNewEpoch = _peer.LastLogged.Epoch < record.ActiveEpoch(record.Generation)
            && _peer.CurrentEpoch >= record.ActiveEpoch(record.Generation);
        if (!_commands.HasProposals && _pair.CanPropose)
        {
            if (check.Obstacle is not null)
            {
                return;
            }

            if (!_pair.HasPresentRecord || isNewEpoch || services.State.Standby!.IsComplete != record.IsComplete)
            {
                // The record is the first transaction of a generation, and the first in its active epochs. It shows the
                // standby that its own earlier transactions are replaced.
                _commands.ProposeRecord(_pair.RecordOfTree(record), 0);
            }
            else if (_pair.IsRoot && (!record.IsComplete || record.AwaitsReturn) && _source.IsStandbyComplete
                && permission.HasLease)
            {
                // From now on this ensemble needs a lease, if the pair uses leases.
                _commands.ProposeRecord(record with { IsComplete = true, AwaitsReturn = false }, 0);
            }
            else if (_pair.IsRoot && record.IsEnding && !_departure.IsLeaving)
            {
                // The departure has failed, and this ensemble has obeyed the lease throughout.
                _commands.ProposeRecord(record with { IsEnding = false }, 0);
            }
        }

        if (_pair.IsRoot)
        {
            services.ServerLists.ContinueActive(record, _source.StandbyCommitted, IsChanging);
        }

        if (!IsChanging)
        {
            _floor.Continue(record);
        }

        _switch.Continue(record, _source.StandbyCommitted, _pair.Now.Monotonic);
    }

    private CommandResult AcceptTrees(long ticket, bool isServing)
    {
        if (!isServing)
        {
            return CommandResult.Refused("this ensemble does not serve: repeat the command");
        }

        _commands.ProposeRecord(_pair.Record! with { ChecksTrees = false }, ticket);
        return CommandResult.Pending;
    }

    private CommandResult BeginSeal(long ticket)
    {
        _commands.Complete(_sealTicket, "another command checks the trees");
        _sealTicket = ticket;
        return CommandResult.Pending;
    }

    /// <summary>Waits until this server knows of the detachment, and has applied all that it has copied.</summary>
    private void ContinueSeal(StandbyRecord record)
    {
        if (_sealTicket == 0 || !record.IsDetached || !_pair.CanPropose || _peer.OutstandingCount > 0
            || services.StepDown.IsDue || _peer.Application.IsStateReleased)
        {
            return;
        }

        // Before the first copy, the trees have this ensemble's own data.
        var isDone = check.IsSealed || record.NeedsCopy;
        var mixed = isDone ? null : check.FindMixture();
        if (isDone || mixed is not null)
        {
            _commands.Complete(_sealTicket, mixed);
            _sealTicket = 0;
        }
        else if (_lineage.TryStore(_pair.Now.Wall))
        {
            // The lineage is first, because its gap begins after the last copied transaction.
            var own = _pair.OwnGeneration > 0 ? services.State.Standby! : record with { Forks = [] };
            _commands.ProposeRecord(own with { IsDetached = true }, 0);
        }
    }

    private CommandResult SetTreesCopied(StandbyCommand.SetTreesCopied command)
    {
        _treesCopied = command.AreCopied;
        return CommandResult.Done;
    }
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// Changes the <see cref="PairRole"/> when an ensemble leaves its pair, and refuses unsafe changes. It runs on
/// the leader of the root tree.
/// </summary>
internal sealed class PairDeparture(
    PairContext pair,
    ReplicaState state,
    ZabPeer peer,
    PendingCommands commands,
    TreeLineage lineage,
    RemoteCalls calls)
{
    private readonly LeaseRelease _lease = new(pair, calls, commands);
    private (long Ticket, PairRole From, PairRole To)? _leaving;
    private bool _mayEndLease;
    private int _unknownPromotions;

    // The last transaction before the detachment. If another leader has detached the ensemble, it is unknown, and all
    // earlier transactions count as lost.
    private Zxid _lastShared;

    /// <summary>Whether the ensemble is leaving its pair. During that time it neither writes nor copies.</summary>
    public bool IsLeaving => _leaving is not null;

    /// <summary>Monotonic ms at which a departure that waits for the standby fails.</summary>
    public long NextDeadline => _lease.Deadline;

    /// <summary>Begins to leave the pair.</summary>
    public CommandResult Leave(long ticket, StandbyCommand.LeavePair command)
    {
        if (state.Standby?.Pair != command.Pair || command.To is not (PairRole.Alone or PairRole.Detached))
        {
            return CommandResult.Refused("this ensemble does not belong to that pair: check 'gk standby status'");
        }

        (_leaving, _mayEndLease) = ((ticket, command.From, command.To), command.IsStated);
        _unknownPromotions = command.UnknownPromotions;
        return CommandResult.Pending;
    }

    /// <summary>
    /// Proposes the next transaction of a departure: the detached record, the lineage, or the end of the pair. Each
    /// leaves a safe state, from which a repeated command continues.
    /// </summary>
    public void Continue(bool isServing, Zxid standbyCommitted)
    {
        if (pair.Now.Monotonic >= _lease.Deadline)
        {
            End(LeaseRelease.DescribeFailure(state.Standby!));
        }

        if (_leaving is not var (ticket, from, to) || !pair.CanPropose || peer.OutstandingCount > 0)
        {
            return;
        }

        // The role is checked only now, because one of the last copied transactions may have been a switch.
        if (state.Standby is not { } record || pair.Role != from || (isServing && to == PairRole.Detached))
        {
            End("the role of this ensemble has changed: check 'gk standby status', and repeat the command");
        }
        else if (from == PairRole.Standby || (from == PairRole.Active && to == PairRole.Detached))
        {
            (_leaving, _lastShared) = ((ticket, PairRole.Detached, to), peer.LastProposed);
            commands.ProposeRecord(record.Detach(), 0);
        }
        else if ((from != PairRole.Active || TryEndLease(record, isServing, standbyCommitted))
            && lineage.TryStore(pair.Now.Wall, DetachmentOf(record), FindUnknownEpochs(record)))
        {
            if (to == PairRole.Alone)
            {
                commands.ProposeRecord(null, ticket);
                _leaving = null;
            }

            End(null);
        }
    }

    /// <summary>Completes the departure in progress, if any.</summary>
    public void End(string? problem)
    {
        commands.Complete(_leaving?.Ticket ?? 0, problem);
        (_leaving, _lastShared) = (null, Zxid.Zero);
        _lease.Reset();
    }

    private bool TryEndLease(StandbyRecord record, bool isServing, Zxid standbyCommitted)
    {
        if (!_mayEndLease && _lease.TryRelease(record, peer.LastProposed, isServing, standbyCommitted))
        {
            _mayEndLease = true;
            _lease.Reset();
        }

        return _mayEndLease;
    }

    private HistoryGap? DetachmentOf(StandbyRecord record) =>
        record.IsDetached ? new HistoryGap(_lastShared, peer.CurrentEpoch) : null;

    /// <summary>
    /// A replaced ensemble that has not returned may have served in later generations, after promotions of its own.
    /// Once the pair has ended it cannot report that, so this ensemble counts those epochs as lost, and skips them.
    /// </summary>
    private Epoch FindUnknownEpochs(StandbyRecord record) => record is { IsActive: true, AwaitsReturn: true }
        ? record.PromotionEpoch(Math.Min(
            Math.Max(record.Generation, record.GenerationOf(peer.CurrentEpoch)) + (2 * _unknownPromotions),
            record.GenerationOf(new Epoch(int.MaxValue))))
        : Epoch.None;
}

using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// A leader's part in a planned switch, in which the active and the standby ensemble exchange roles. The leader of the
/// root tree decides the switch. The leader of any other tree closes that tree for writes.
/// </summary>
/// <remarks>
/// A closed tree reopens when the leader of the root tree confirms that the switch has failed.
/// </remarks>
internal sealed class PlannedSwitch(PairContext pair, ReplicaState state, ZabPeer peer, PendingCommands commands)
{
    /// <summary>The maximum duration of a switch until it is decided, in ms. Writes wait for that time.</summary>
    private const int MaxTime = 5_000;

    private (long Ticket, long Until)? _undecided;
    private IReadOnlyCollection<ListedTree>? _closedTrees;

    /// <summary>The number of the switch in progress, or null.</summary>
    public long? Number { get; private set; }

    /// <summary>Monotonic ms at which the switch times out.</summary>
    public long NextDeadline => _undecided?.Until ?? long.MaxValue;

    /// <summary>The command that waits for the decision; 0 for none.</summary>
    public long Ticket => _undecided?.Ticket ?? 0;

    /// <summary>Forgets the switch.</summary>
    public void Reset() => (Number, _undecided, _closedTrees) = (null, null, null);

    /// <summary>In the root tree: begins a switch.</summary>
    public CommandResult Begin(long ticket, long number, bool isServing, bool isChanging)
    {
        if (!pair.IsRoot || !isServing || pair.Mode != StandbyMode.Active
            || pair.Record is not { IsComplete: true, AwaitsReturn: false } record)
        {
            return CommandResult.Refused("this ensemble is not active, or its standby has no complete copy yet");
        }

        if (record.FindServerListProblem(peer.Configuration) is { } problem)
        {
            return CommandResult.Refused(problem);
        }

        if (isChanging || peer.IsReconfiguring || !record.HasVoters(peer.Configuration))
        {
            return CommandResult.Refused("another change is in progress");
        }

        (Number, _undecided) = (number, (ticket, pair.Now.Monotonic + MaxTime));
        return CommandResult.Pending;
    }

    /// <summary>In the root tree: records that the other trees are closed and copied.</summary>
    public CommandResult SetTreesClosed(StandbyCommand.SetTreesClosed command)
    {
        if (Number != command.Number)
        {
            return CommandResult.Refused("the switch has ended");
        }

        _closedTrees = command.Trees;
        return CommandResult.Done;
    }

    /// <summary>In the root tree: decides the switch when the standby has everything, or abandons it.</summary>
    public void Continue(StandbyRecord record, Zxid standbyCommitted, long now)
    {
        if (_undecided is not var (ticket, until))
        {
            return;
        }

        // No further proposal is possible until the switch is decided, so the list of trees is final.
        var isCopied = _closedTrees is not null && pair.CanPropose && peer.LastCommitted == peer.LastProposed
            && standbyCommitted >= peer.LastProposed;
        var problem = now >= until ? $"the standby did not catch up within {MaxTime} ms: nothing has changed"
            : isCopied ? FindOpenTree()
            : null;
        if (problem is not null)
        {
            Reset();
            commands.Complete(ticket, problem);
        }
        else if (isCopied)
        {
            // This transaction is the decision. If this leader fails, the switch happens only if the next one has it.
            _undecided = null;
            commands.ProposeRecord(record with { Generation = record.Generation + 1 }, ticket);
        }
    }

    /// <summary>In the root tree: confirms with a quorum that a switch can no longer be decided.</summary>
    public CommandResult ConfirmFailed(long ticket, long number)
    {
        commands.AwaitConfirmation(ticket, peer.RequestConfirmation(), number);
        return CommandResult.Pending;
    }

    /// <summary>Returns why a switch does not count as failed; null if it does.</summary>
    public string? FindProgress(long number) =>
        Number == number || pair.Mode != StandbyMode.Active ? "the switch is in progress, or decided" : null;

    /// <summary>In another tree: closes the tree.</summary>
    public CommandResult Close(long ticket, long number, bool isServing)
    {
        if (pair.IsRoot || !isServing || pair.Mode != StandbyMode.Active || Number is not null || !pair.CanPropose
            || !pair.HasPresentRecord)
        {
            return CommandResult.Refused("the tree cannot be closed now");
        }

        Number = number;
        commands.AwaitCopy(ticket, commands.ProposeRecord(pair.RecordOfTree(pair.Record!) with { Switch = number }, 0));
        return CommandResult.Pending;
    }

    /// <summary>In another tree: opens the tree after a failed switch.</summary>
    public CommandResult Reopen(long ticket, long number, bool mayWrite)
    {
        if (pair.IsRoot || state.Standby?.Switch != number || !pair.CanPropose || !mayWrite)
        {
            return CommandResult.Refused("the tree is not closed for this switch, or this ensemble may not write");
        }

        Reset();
        commands.ProposeRecord(state.Standby with { Switch = 0 }, ticket);
        return CommandResult.Pending;
    }

    private string? FindOpenTree() => TreeList.Of(state).Find(t => !_closedTrees!.Contains(t)) is { Name: { } open }
        ? $"tree {open} was created during the switch, or does not run on server {peer.Self}: "
            + "nothing has changed. Try again"
        : null;
}

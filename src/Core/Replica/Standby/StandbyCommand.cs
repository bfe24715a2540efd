using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Standby;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>A command about a pair of ensembles, for the replica of one tree.</summary>
public abstract record StandbyCommand
{
    private StandbyCommand()
    {
    }

    /// <summary>Replace the record of the pair, on the leader of the root tree.</summary>
    /// <param name="Record">The record; null makes this ensemble independent.</param>
    public sealed record SetRecord(StandbyRecord? Record) : StandbyCommand;

    /// <summary>On the leader of the root tree: all other trees have a complete copy, or they no longer do.</summary>
    /// <param name="AreCopied">Whether they do.</param>
    public sealed record SetTreesCopied(bool AreCopied) : StandbyCommand;

    /// <summary>On the active ensemble's leader of the root tree: hold all writes, and make the standby active as soon as it has everything. If that takes too long, nothing changes.</summary>
    /// <param name="Number">The number of the switch.</param>
    public sealed record Switch(long Number) : StandbyCommand;

    /// <summary>During a switch, on the leader of the root tree: all other trees are closed for it, and the standby has everything from them.</summary>
    /// <param name="Number">The number of the switch.</param>
    /// <param name="Trees">The trees.</param>
    public sealed record SetTreesClosed(long Number, IReadOnlyCollection<ListedTree> Trees) : StandbyCommand;

    /// <summary>On the leader of another tree: close it for a switch. Completed when the standby has everything up to the closing transaction.</summary>
    /// <param name="Number">The number of the switch.</param>
    public sealed record Close(long Number) : StandbyCommand;

    /// <summary>On the leader of another tree: open it again, because the switch has failed. The leader of the root tree must have confirmed that.</summary>
    /// <param name="Number">The number of the switch.</param>
    public sealed record Reopen(long Number) : StandbyCommand;

    /// <summary>On the leader of the root tree: completed when a quorum has confirmed that a switch is neither in progress nor decided. Then it never will be.</summary>
    /// <param name="Number">The number of the switch.</param>
    public sealed record ConfirmFailed(long Number) : StandbyCommand;

    /// <summary>On each server of the standby, before the operator states that the active ensemble is stopped: give a ticket for a promotion. It is void once this server permits the other ensemble to serve, or restarts.</summary>
    /// <param name="Number">The number of the promotion.</param>
    public sealed record GiveTicket(long Number) : StandbyCommand;

    /// <summary>On each server of the standby, after that statement: elect a leader that makes this ensemble active.</summary>
    /// <param name="Number">The number of the promotion.</param>
    /// <param name="Generation">The generation to begin.</param>
    /// <param name="IsStated">Whether the operator has stated that the active ensemble is stopped. Otherwise its leases must have ended since the ticket.</param>
    public sealed record Promote(long Number, int Generation, bool IsStated) : StandbyCommand;
}

/// <summary>The state of a pair, as one server's replica of the root tree sees it. It decides whether the other trees serve clients.</summary>
/// <param name="Record">The record; null if this ensemble belongs to no pair.</param>
/// <param name="Generation">The highest generation that this server knows. Above that of the record, the other ensemble was promoted, and this one must follow it.</param>
/// <param name="ServesUntil">The monotonic time in ms until which this server may serve clients if the root tree reports nothing else; 0 if it may not.</param>
public sealed record RootStandbyState(StandbyRecord? Record, int Generation, long ServesUntil);

/// <summary>What a replica does for its pair of ensembles.</summary>
public enum StandbyMode
{
    /// <summary>The ensemble belongs to no pair.</summary>
    None,

    /// <summary>The ensemble is active, and serves if it has the permission.</summary>
    Active,

    /// <summary>The tree is closed for a switch, or waits for the root tree's replica on this server.</summary>
    Closed,

    /// <summary>The ensemble is the standby.</summary>
    Following,
}

/// <summary>The state of a replica in a pair of ensembles.</summary>
/// <param name="Record">The pair, as in the root tree.</param>
/// <param name="Mode">What the replica does.</param>
/// <param name="IsPermitted">Whether it may serve clients.</param>
public sealed record StandbyStatus(StandbyRecord Record, StandbyMode Mode, bool IsPermitted)
{
    /// <summary>In a standby: the wall clock, in ms, of the last moment before which everything acknowledged by the active ensemble is here; 0 if there was none.</summary>
    public long CompleteUntil { get; init; }

    /// <summary><see cref="CompleteUntil"/> in monotonic ms; null if there was none.</summary>
    public long? CompleteAt { get; init; }

    /// <summary><see cref="LastContact"/> in monotonic ms; null if there was none.</summary>
    public long? ContactAt { get; init; }

    /// <summary>In a standby: the wall clock, in ms, of the last copy of the whole tree; 0 if there was none. Other trees may lack something from before that moment.</summary>
    public long CopiedAt { get; init; }

    /// <summary>In a standby: the wall clock, in ms, at which the last transaction was copied although another tree lacked its record; 0 if there was none.</summary>
    public long PassedAt { get; init; }

    /// <summary>Trees that lack something from before this moment, in ms of the wall clock, may not fit together.</summary>
    public long InconsistentUntil => Math.Max(CopiedAt, PassedAt);

    /// <summary>The lowest generation that this ensemble may begin by a promotion, as far as this server knows.</summary>
    public int NextGeneration { get; init; }

    /// <summary>On the standby's leader: the time in ms until a write of the active ensemble is here, as last measured; −1 if it is unknown.</summary>
    public long Delay { get; init; } = -1;

    /// <summary>In a standby: the wall clock, in ms, of the last answer of the active ensemble; 0 if there was none.</summary>
    public long LastContact { get; init; }

    /// <summary>Milliseconds since <see cref="LastContact"/>; −1 if there was none.</summary>
    public long ContactAge { get; init; } = -1;

    /// <summary>On the standby's leader: the last transaction that the active ensemble has reported as committed.</summary>
    public Zxid RemoteCommitted { get; init; }

    /// <summary>On the standby's leader: whether everything that was committed at the last answer is here.</summary>
    public bool IsCaughtUp { get; init; }

    /// <summary>On the active ensemble's leader: the last transaction that a quorum of the standby has.</summary>
    public Zxid StandbyCommitted { get; init; }

    /// <summary>On the active ensemble's leader: whether the standby has asked within the last seconds.</summary>
    public bool IsStandbyConnected { get; init; }

    /// <summary>In the root tree: why this ensemble's server list no longer matches the record of the pair, and the remedy; empty if it matches.</summary>
    public string ServerListProblem { get; init; } = string.Empty;

    /// <summary>Why nothing is copied, or no permission is given; empty if all is well.</summary>
    public string Problem { get; init; } = string.Empty;
}

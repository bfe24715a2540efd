using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Standby;

/// <summary>An administrative command for an active/standby pair of ensembles, addressed to the replica of one tree.</summary>
internal abstract record StandbyCommand
{
    private StandbyCommand()
    {
    }

    /// <summary>Replace the record of the pair, on the leader of the root tree.</summary>
    /// <param name="Record">The record; null makes this ensemble independent.</param>
    public sealed record SetRecord(StandbyRecord? Record) : StandbyCommand;

    /// <summary>On the leader of the root tree: leave a pair.</summary>
    /// <param name="Pair">The number of the pair.</param>
    /// <param name="From">The role that the sender has seen. The command is refused if the role has changed.</param>
    /// <param name="To"><see cref="PairRole.Alone"/> or <see cref="PairRole.Detached"/>.</param>
    /// <param name="IsStated">
    /// Whether the sender has seen that the standby has left the pair, or the operator has stated that it is stopped.
    /// If not, an active ensemble with a lease leaves only after it has informed the standby.
    /// </param>
    public sealed record LeavePair(long Pair, PairRole From, PairRole To, bool IsStated = false) : StandbyCommand
    {
        /// <summary>The default and the lowest value of <see cref="UnknownPromotions"/>.</summary>
        public const int UsualPromotions = 2;

        /// <summary>Its highest value.</summary>
        public const int MaxPromotions = 100;

        /// <summary>How often a replaced ensemble may have been promoted without contact with this one.</summary>
        public int UnknownPromotions { get; init => field = Math.Clamp(value, UsualPromotions, MaxPromotions); }
            = UsualPromotions;
    }

    /// <summary>On the root tree's leader in a detached standby: change the server list, as a client would.</summary>
    public sealed record Reconfigure(
        ReadOnlyMemory<byte> Joining, ReadOnlyMemory<byte> Leaving, ReadOnlyMemory<byte> Members) : StandbyCommand;

    /// <summary>On the leader of the root tree: set whether all other trees have a complete copy.</summary>
    /// <param name="AreCopied">Whether all other trees have a complete copy.</param>
    public sealed record SetTreesCopied(bool AreCopied) : StandbyCommand;

    /// <summary>On the leader of the active ensemble's root tree: hold all writes, and make the standby active as soon as it has caught up. If the switch times out, nothing changes.</summary>
    /// <param name="Number">The number of the switch.</param>
    public sealed record Switch(long Number) : StandbyCommand;

    /// <summary>On the leader of the root tree, during a switch: report that all other trees are closed, and that the standby has caught up with them.</summary>
    /// <param name="Number">The number of the switch.</param>
    /// <param name="Trees">The trees.</param>
    public sealed record SetTreesClosed(long Number, IReadOnlyCollection<ListedTree> Trees) : StandbyCommand;

    /// <summary>On the leader of a non-root tree: close the tree for a switch. Completes when the standby has all transactions up to and including the closing one.</summary>
    /// <param name="Number">The number of the switch.</param>
    public sealed record Close(long Number) : StandbyCommand;

    /// <summary>On the leader of a non-root tree: reopen the tree, because the switch has failed. The leader of the root tree must have confirmed the failure.</summary>
    /// <param name="Number">The number of the switch.</param>
    public sealed record Reopen(long Number) : StandbyCommand;

    /// <summary>On the leader of the root tree: confirm with a quorum that a switch is neither in progress nor decided. After that confirmation the switch can never be decided.</summary>
    /// <param name="Number">The number of the switch.</param>
    public sealed record ConfirmFailed(long Number) : StandbyCommand;

    /// <summary>On each server of the standby, before the operator states that the active ensemble is stopped: issue a ticket for a promotion. The ticket becomes invalid when this server permits the other ensemble to serve, or restarts.</summary>
    /// <param name="Number">The number of the promotion.</param>
    public sealed record GiveTicket(long Number) : StandbyCommand;

    /// <summary>On each server of the standby, after the operator has stated that the active ensemble is stopped: elect a leader that makes this ensemble active.</summary>
    /// <param name="Number">The number of the promotion.</param>
    /// <param name="Generation">The generation to begin.</param>
    /// <param name="IsStated">Whether the operator has stated that the active ensemble is stopped. If not, the leases of that ensemble must have expired since the ticket was issued.</param>
    public sealed record Promote(long Number, int Generation, bool IsStated) : StandbyCommand;

    /// <summary>
    /// On each server, before its ensemble begins to serve without the operator's consent to mixed trees: require the
    /// <see cref="TreeCheck"/>. The host answers with its own <see cref="MixedHistories"/> as the refusal, if any.
    /// </summary>
    /// <param name="Number">The number of the promotion; 0 for none.</param>
    internal sealed record CheckTrees(long Number) : StandbyCommand;

    /// <summary>On the leader of another tree in a detached standby: check it, and end its copying for good.</summary>
    internal sealed record Seal : StandbyCommand;

    /// <summary>On the root tree's leader: add the consent to the record of the last promotion.</summary>
    internal sealed record AcceptTrees : StandbyCommand;
}

/// <summary>The state of a pair, as seen by one server's replica of the root tree. This state determines whether the other trees serve clients.</summary>
/// <param name="Record">The record; null if this ensemble belongs to no pair.</param>
/// <param name="Generation">The highest generation that this server knows. If it exceeds the generation of the record, the other ensemble was promoted, and this ensemble must follow it.</param>
/// <param name="ServesUntil">The monotonic time in ms until which this server may serve clients, unless the root tree reports a new state; 0 if the server may not serve.</param>
internal sealed record RootStandbyState(StandbyRecord? Record, int Generation, long ServesUntil)
{
    /// <summary>The lineage of the ensemble, which remains after the end of a pair.</summary>
    public Lineage Lineage { get; init; }

    /// <summary>The first epoch of new trees: the root tree's floor, or that of deleted trees.</summary>
    internal Epoch Floor { get; init; }

    /// <inheritdoc cref="TreeLineage.IsRestoring"/>
    internal bool IsRestoring { get; init; }

    /// <summary>Whether another tree must know this state before its first step.</summary>
    internal bool ConcernsTrees => Record is not null || Lineage != default || Floor != default;

    /// <summary>Whether the record was loaded from a log that no leader has confirmed since.</summary>
    internal bool MayBeUncommitted { get; init; }

    /// <summary>In a pair: the epoch of the last applied transaction.</summary>
    internal Epoch Epoch { get; init; }

    /// <summary>Whether this server has a <see cref="FullCopyMark"/>, and several trees. The host sets it.</summary>
    internal bool HasCopyMark { get; init; }

    /// <summary>Whether the server has that mark, even if it does not know yet that it has several trees.</summary>
    internal bool IsMarked { get => field || HasCopyMark; init; }

    /// <summary>Whether a new core must receive this state before its first step.</summary>
    internal bool IsNeededAfterLoad(bool isRoot) => isRoot ? IsMarked : ConcernsTrees;
}

/// <summary>The mode in which a replica operates in a pair of ensembles.</summary>
internal enum StandbyMode
{
    /// <summary>The ensemble belongs to no pair.</summary>
    None,

    /// <summary>The ensemble is active, and serves clients if it has permission.</summary>
    Active,

    /// <summary>The tree is closed for a switch, or waits for the root tree's replica on this server.</summary>
    Closed,

    /// <summary>The ensemble is the standby.</summary>
    Following,
}

/// <summary>The state of a replica in a pair of ensembles.</summary>
/// <param name="Record">The record of the pair, as stored in the root tree.</param>
/// <param name="Mode">The mode of the replica.</param>
/// <param name="IsPermitted">Whether the replica may serve clients.</param>
internal sealed record StandbyStatus(StandbyRecord Record, StandbyMode Mode, bool IsPermitted)
{
    /// <summary>The role of the ensemble.</summary>
    public PairRole Role { get; init; }

    /// <summary>
    /// In the root tree: the time in ms from a ticket until this server consents to a promotion without the operator's
    /// statement; 0 if it needs the statement.
    /// </summary>
    public long LeaseWait { get; init; }

    /// <summary>
    /// Returns the lowest generation for a promotion, from one server's replicas of all trees. A tree that has copied a
    /// later generation than the root tree would not serve in a lower one.
    /// </summary>
    public int FindNextGeneration(IEnumerable<StandbyStatus?> trees) =>
        trees.Append(this).Max(t => t?.Record.Pair == Record.Pair ? t.NextGeneration : 0);

    /// <summary>In a standby: the latest wall-clock time, in ms, such that the standby has all writes that the active ensemble acknowledged before it; 0 if unknown.</summary>
    public long CompleteUntil { get; init; }

    /// <summary><see cref="CompleteUntil"/> in monotonic ms; null if unknown.</summary>
    public long? CompleteAt { get; init; }

    /// <summary><see cref="LastContact"/> in monotonic ms; null if no contact is known.</summary>
    public long? ContactAt { get; init; }

    /// <inheritdoc cref="StandbyCopier.ReceivingAt"/>
    internal long? ReceivingAt { get; init; }

    /// <summary>In a standby: the wall-clock time, in ms, of the last full copy of the tree; 0 if no full copy is known. Other trees may lack transactions from before that time.</summary>
    public long CopiedAt { get; init; }

    /// <summary>In a standby: the last wall-clock time, in ms, at which a transaction was copied although another tree lacked a record on which it depends; 0 if no such case is known.</summary>
    public long PassedAt { get; init; }

    /// <summary>A wall-clock time in ms. The trees may be inconsistent with each other while any of them lacks transactions from before this time.</summary>
    public long InconsistentUntil => Math.Max(CopiedAt, PassedAt);

    /// <summary>The lowest generation that this ensemble may begin by a promotion, as far as this server knows.</summary>
    public int NextGeneration { get; init; }

    /// <summary>On the standby's leader: the last measured replication lag in ms, which is the time until a write of the active ensemble reaches the standby; −1 if unknown.</summary>
    public long Delay { get; init; } = -1;

    /// <summary>In a standby: the wall-clock time, in ms, of the last response from the active ensemble; 0 if no contact is known.</summary>
    public long LastContact { get; init; }

    /// <summary>Milliseconds since <see cref="LastContact"/>; −1 if no contact is known.</summary>
    public long ContactAge { get; init; } = -1;

    /// <summary>On the standby's leader: the last transaction that the active ensemble has reported as committed.</summary>
    public Zxid RemoteCommitted { get; init; }

    /// <summary>On the standby's leader: whether it has all transactions that were committed at the time of the last response.</summary>
    public bool IsCaughtUp { get; init; }

    /// <summary>On the active ensemble's leader: the last transaction that a quorum of the standby has.</summary>
    public Zxid StandbyCommitted { get; init; }

    /// <summary>On the active ensemble's leader: whether the standby has sent a request within the last few seconds.</summary>
    public bool IsStandbyConnected { get; init; }

    /// <summary>In the root tree: why this ensemble's server list no longer matches the record of the pair, and the remedy; empty if it matches.</summary>
    public string ServerListProblem { get; init; } = string.Empty;

    /// <summary>
    /// A description if this tree is fuzzy, or if it and the root tree have <see cref="MixedHistories"/>; or empty.
    /// </summary>
    public string Inconsistency { get; init; } = string.Empty;

    /// <summary>Whether a received state may have copied data that no <see cref="TreeCheck"/> has passed.</summary>
    internal bool IsUnchecked { get; init; }

    /// <summary>Why copying has stopped or permission was refused; empty if no problem exists.</summary>
    public string Problem { get; init; } = string.Empty;
}

using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>
/// A leader's state during a planned switch, in which the active and the standby ensemble exchange roles. The root tree's leader keeps this state until
/// the switch is decided. The leader of any other tree keeps it while that tree is closed for writes.
/// </summary>
/// <param name="number">The number of the switch.</param>
/// <param name="ticket">The command that waits for the switch; 0 for none.</param>
/// <param name="until">Monotonic ms at which the switch times out.</param>
internal sealed class PlannedSwitch(long number, long ticket, long until)
{
    /// <summary>The maximum duration of a switch until it is decided, in ms. Clients' writes wait for that time.</summary>
    public const int MaxTime = 5_000;

    public long Number { get; } = number;

    public long Ticket { get; } = ticket;

    public long Until { get; set; } = until;

    public IReadOnlyCollection<ListedTree>? ClosedTrees { get; set; }

    public bool IsDecided { get; set; }

    /// <summary>Returns the error of a switch that has timed out at a monotonic time; otherwise null.</summary>
    public string? FindTimeout(long now) => now >= Until ? $"the standby did not catch up within {MaxTime} ms: nothing has changed" : null;

    /// <summary>Returns an error if the root tree lists a tree that is not among <see cref="ClosedTrees"/>; otherwise null.</summary>
    public string? FindOpenTree(ReplicaState root, ServerId leader) => TreeList.Of(root).Find(t => !ClosedTrees!.Contains(t)) is { Name: { } open }
        ? $"tree {open} was created during the switch, or does not run on server {leader}: nothing has changed. Try again"
        : null;
}

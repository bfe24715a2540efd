using GrainKeeper.Core.Replica.State;

namespace GrainKeeper.Core.Replica.Standby;

/// <summary>A leader's state of a planned switch. The root tree's leader keeps it until the switch is decided. Another tree's leader keeps it while that tree is closed.</summary>
/// <param name="number">The number of the switch.</param>
/// <param name="ticket">The command that waits for the switch; 0 for none.</param>
/// <param name="until">Monotonic ms at which the switch times out.</param>
internal sealed class PlannedSwitch(long number, long ticket, long until)
{
    public long Number { get; } = number;

    public long Ticket { get; } = ticket;

    public long Until { get; set; } = until;

    public IReadOnlyCollection<ListedTree>? ClosedTrees { get; set; }

    public bool IsDecided { get; set; }
}

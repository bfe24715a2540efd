using GrainKeeper.Common.Recovery;

namespace GrainKeeper.Core.Zab;

/// <summary>Converts between a plan, its orders on the wire, and the input of a core.</summary>
internal static class RecoveryOrders
{
    /// <summary>Converts an order for its receiver.</summary>
    public static RecoveryOrder ToMessage(this PlannedOrder order) =>
        new(order.Step, order.Replica.Stamp, order.Details.Leader, order.Promised)
        {
            Lost = order.Details.Lost,
            AreEmptyVotersNew = order.Details.AreEmptyVotersNew,
            Declares = order.Details.Declares,
            Replaces = order.Details.Replaces,
        };

    /// <summary>Returns the details for the core.</summary>
    public static ZabInput.RecoveryOrdered ToInput(this RecoveryOrder order) => new(order.Leader)
    {
        Lost = order.Lost,
        Declares = order.Declares,
        Replaces = order.Replaces,
        AreEmptyVotersNew = order.AreEmptyVotersNew,
    };
}

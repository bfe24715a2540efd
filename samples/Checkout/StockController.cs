using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Mvc;

namespace GrainKeeper.Samples.Checkout;

/// <summary>An ordinary controller. The attribute makes it join the transaction of its caller.</summary>
[ApiController, JoinTransaction<Store>]
public sealed class StockController(Store store) : ControllerBase
{
    /// <summary>Reserves the goods of an order.</summary>
    [HttpPost("/{order}")]
    public Task Reserve(string order, CancellationToken token) => store.AddEntryAsync(order, token);
}

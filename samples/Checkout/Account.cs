using Orleans.Concurrency;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Samples.Checkout;

/// <summary>A customer's account in the service payment. It is an ordinary transactional grain.</summary>
public interface IAccount : IGrainWithStringKey
{
    /// <summary>Charges the customer for an order.</summary>
    [Transaction(TransactionOption.CreateOrJoin)]
    Task Charge(string order);

    /// <summary>Returns how often an order was charged.</summary>
    [Transaction(TransactionOption.CreateOrJoin)]
    Task<int> CountCharges(string order);
}

[Reentrant]
internal sealed class Account([TransactionalState("charges")] ITransactionalState<List<string>> state) : Grain, IAccount
{
    public Task Charge(string order) => state.PerformUpdate(charges => charges.Add(order));

    public Task<int> CountCharges(string order) => state.PerformRead(charges => charges.Count(c => c == order));
}

using Orleans.Concurrency;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Samples.Crash;

/// <summary>An ordinary transactional grain, which does not depend on GrainKeeper.</summary>
internal interface IAccount : IGrainWithStringKey
{
    [Transaction(TransactionOption.Join)]
    Task Add(int amount);

    [Transaction(TransactionOption.CreateOrJoin)]
    Task<int> Read();
}

[GenerateSerializer]
internal sealed class Balance
{
    [Id(0)]
    public int Value { get; set; }
}

[Reentrant]
internal sealed class AccountGrain([TransactionalState("balance")] ITransactionalState<Balance> state) : Grain, IAccount
{
    public Task Add(int amount) => state.PerformUpdate(balance => balance.Value += amount);

    public Task<int> Read() => state.PerformRead(balance => balance.Value);
}

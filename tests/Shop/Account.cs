using Orleans.Concurrency;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Shop;

internal interface IAccount : IGrainWithStringKey
{
    [Transaction(TransactionOption.Join)]
    Task Add(Order order, int amount);

    [Transaction(TransactionOption.CreateOrJoin)]
    Task<Statement> Read();
}

/// <summary>A balance, and the orders that have changed it.</summary>
[GenerateSerializer]
internal sealed class Statement
{
    [Id(0)]
    public List<int> Orders { get; set; } = [];

#if EDITION2
    [Id(1)]
    public long Balance { get; set; }

    [Id(2)]
    public string? Currency { get; set; }
#else
    [Id(1)]
    public int Balance { get; set; }
#endif
}

[Reentrant]
internal sealed class Account([TransactionalState("statement")] ITransactionalState<Statement> state) : Grain, IAccount
{
    public Task Add(Order order, int amount) => state.PerformUpdate(statement =>
    {
        statement.Balance += amount;
        statement.Orders.Add(order.Id);
#if EDITION2
        statement.Currency = order.Currency;
#endif
    });

    public Task<Statement> Read() => state.PerformRead(statement => statement);
}

using Orleans.Concurrency;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.ClusterBank;

internal interface IAccount : IGrainWithStringKey
{
    [Transaction(TransactionOption.Join)]
    Task Add(string transfer, int amount);

    [Transaction(TransactionOption.CreateOrJoin)]
    Task<Statement> Read();

    [Transaction(TransactionOption.Join)]
    [UseExclusiveLock]
    Task<long> ReadBalanceExclusively();
}

/// <summary>A balance, and the transfers that have changed it.</summary>
[GenerateSerializer]
internal sealed class Statement
{
    [Id(0)]
    public long Balance { get; set; }

    [Id(1)]
    public List<string> Transfers { get; set; } = [];
}

internal abstract class Account(ITransactionalState<Statement> state) : Grain, IAccount
{
    public Task Add(string transfer, int amount) => state.PerformUpdate(statement =>
    {
        statement.Balance += amount;
        statement.Transfers.Add(transfer);
    });

    public Task<Statement> Read() => state.PerformRead(statement => statement);

    public Task<long> ReadBalanceExclusively() => state.PerformRead(statement => statement.Balance);
}

/// <summary>Stored in GrainKeeper, where Orleans' own transactions are also safe from suspended silos.</summary>
[Reentrant]
internal sealed class NodeAccount([TransactionalState("s", "nodes")] ITransactionalState<Statement> s) : Account(s);

/// <summary>Stored in PostgreSQL, where only ETags stop an outdated activation.</summary>
[Reentrant]
internal sealed class RowAccount([TransactionalState("s", "rows")] ITransactionalState<Statement> s) : Account(s);

using Orleans.Concurrency;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Tests;

/// <summary>A grain with a transactional state.</summary>
public interface IWalletGrain : IGrainWithIntegerKey
{
    /// <summary>Adds an amount and returns the balance. 0 only reads it.</summary>
    [Transaction(TransactionOption.CreateOrJoin)]
    Task<int> AddAsync(int amount);

    /// <summary>Sets the balance and returns it. Can be repeated after an unknown outcome.</summary>
    [Transaction(TransactionOption.Create)]
    Task<int> SetAsync(int balance);
}

/// <summary>Runs transactions over several wallets.</summary>
public interface ITellerGrain : IGrainWithIntegerKey
{
    /// <summary>Transfers an amount. Fails if the first wallet has too little. The wallet with the lower number decides whether the transaction commits, because it is changed first.</summary>
    [Transaction(TransactionOption.Create)]
    Task TransferAsync(int from, int to, int amount);

    /// <summary>Returns the sum of all balances at one moment.</summary>
    [Transaction(TransactionOption.Create)]
    Task<int> TotalAsync(int wallets);
}

/// <summary>See <see cref="IWalletGrain"/>. Transactions wait for each other without blocking the grain.</summary>
[Reentrant]
public sealed class WalletGrain([TransactionalState("balance", SiloCluster.WalletStorage)] ITransactionalState<Account> account) : Grain, IWalletGrain
{
    public Task<int> AddAsync(int amount) => amount == 0 ? account.PerformRead(a => a.Balance) : account.PerformUpdate(a => a.Balance += amount);

    public Task<int> SetAsync(int balance) => account.PerformUpdate(a => a.Balance = balance);
}

/// <summary>See <see cref="ITellerGrain"/>. Runs on the caller's silo.</summary>
[StatelessWorker]
public sealed class TellerGrain : Grain, ITellerGrain
{
    public async Task TransferAsync(int from, int to, int amount)
    {
        // All transactions use wallets in the same order. Otherwise they can wait for each other until Orleans aborts them after ten seconds.
        foreach (var (wallet, change) in new[] { (from, -amount), (to, amount) }.Order())
        {
            if (await GrainFactory.GetGrain<IWalletGrain>(wallet).AddAsync(change) < 0)
            {
                throw new InvalidOperationException("the balance is too small");
            }
        }
    }

    public async Task<int> TotalAsync(int wallets)
    {
        var total = 0;
        for (var wallet = 0; wallet < wallets; wallet++)
        {
            total += await GrainFactory.GetGrain<IWalletGrain>(wallet).AddAsync(0);
        }

        return total;
    }
}

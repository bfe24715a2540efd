using System.Data.Common;
using Dapper;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using Orleans.Transactions;

namespace GrainKeeper.Samples.Crash;

/// <summary>Pays from alice to bob. Their balances are grains, and each payment is a row in SQLite.</summary>
internal sealed class Bank(IGrainKeeperClient keeper, IGrainFactory grains, DbDataSource database)
{
    private const int MaxReads = 10;
    private readonly IAccount _alice = grains.GetGrain<IAccount>("alice");
    private readonly IAccount _bob = grains.GetGrain<IAccount>("bob");

    /// <summary>Commits both grains and the row, or none of them.</summary>
    /// <param name="amount">The amount.</param>
    /// <param name="crash">Arranges the end of this process, or is null.</param>
    public async Task PayAsync(int amount, Action<DbConnection>? crash = null)
    {
        Console.WriteLine($"alice pays {amount} to bob");
        await using var connection = database.CreateConnection();
        await keeper.Transactions.RunAsync(connection, async (_, _) =>
        {
            await _alice.Add(-amount);
            await _bob.Add(amount);
            await connection.ExecuteAsync("insert into payments values (@amount)", new { amount });
            crash?.Invoke(connection);
        });
    }

    /// <summary>Prints the balances and the sum of the rows, and throws unless they agree.</summary>
    public async Task CompareAsync()
    {
        var (alice, bob) = (await ReadAsync(_alice), await ReadAsync(_bob));
        await using var connection = database.CreateConnection();
        var rows = await connection.ExecuteScalarAsync<int>("select sum(amount) from payments");
        var found = $"alice has {alice}, bob has {bob}, and the rows sum to {rows}";
        Console.WriteLine(alice == -rows && bob == rows
            ? $"  they agree: {found}"
            : throw new InvalidOperationException($"they disagree: {found}"));
    }

    /// <summary>A read waits for a prepared payment, and Orleans aborts it if that payment aborts.</summary>
    private static async Task<int> ReadAsync(IAccount account, int attempt = 1)
    {
        try
        {
            return await account.Read();
        }
        catch (OrleansTransactionException) when (attempt < MaxReads)
        {
            return await ReadAsync(account, attempt + 1);
        }
    }
}

using System.Globalization;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Three servers with a till, which is a node of a tree, and two vaults, each in a PostgreSQL database. All have the same initial balance. Needs the Debian package postgresql.</summary>
public sealed class VaultBankFixture : IAsyncLifetime
{
    internal const string Tree = "tree." + TreeBankCluster.Left;
    private const int Balance = 1_000;
    private const string Till = "/till";

    // Only the databases crash, so no message between servers is lost, and none has to be resent soon. The time that
    // 3PC allows for messages and writes can therefore be as long as a busy machine needs.
    private static readonly CommitOptions Waits = TreeBankCluster.ShortWaits with
    {
        VoteTimeout = 20_000, LockWait = 3_000, ResourcePatience = 3_000, ResendInterval = 2_000, MaxResendInterval = 2_000, InquiryInterval = 2_000, AcceptorPatience = 3_000, BundleWait = 200, RoundTrip = 20_000,
    };

    private GrainKeeperClient _left = null!;

    internal VaultPostgresServer Databases { get; private set; } = null!;

    internal TreeBankCluster Trees { get; private set; } = null!;

    internal GrainKeeperClient Client { get; private set; } = null!;

    public async Task InitializeAsync()
    {
        Databases = await VaultPostgresServer.OpenAsync(Balance);
        Trees = await TreeBankCluster.OpenAsync(Waits, Databases.Bank.Options, Databases.Branch.Options);
        Client = await Trees.Cluster.ConnectAsync(Trees.Cluster.Ids);
        await Client.AddAuthAsync("digest", "teller:secret"u8.ToArray());
        _left = await Trees.Cluster.ConnectAsync(Trees.Cluster.Ids, TreeBankCluster.Left);
        await _left.CreateAsync(Till, Encode(Balance));
        var problems = "";
        await Eventually.Is(
            async () =>
            {
                var all = (await Client.Transactions.ListDatabasesAsync()).Databases;
                problems = string.Join('\n', all);
                return all.Count == 2 && all.All(d => d is { Server: not null, Problem: null });
            },
            () => problems,
            Ensemble.TimeoutMilliseconds);
    }

    public async Task DisposeAsync()
    {
        await _left.DisposeAsync();
        await Client.DisposeAsync();
        await Trees.DisposeAsync();
        await Databases.DisposeAsync();
    }

    /// <summary>Returns the balances of the till, the bank and its branch.</summary>
    internal async Task<int[]> BalancesAsync() => [(await TillAsync()).Balance, await Databases.Bank.BalanceAsync(), await Databases.Branch.BalanceAsync()];

    /// <summary>Creates a transaction that transfers money.</summary>
    /// <param name="settings">The settings of the transaction.</param>
    /// <param name="changes">The changes of the till, the bank and its branch. Accounts with a change of 0 do not participate.</param>
    /// <param name="refused">Whether the tree is to vote No.</param>
    internal async Task<TransactionBuilder> BeginAsync(TransactionSettings settings, int[] changes, bool refused)
    {
        var transaction = await Client.Transactions.BeginAsync(settings);
        if (changes[0] != 0)
        {
            var (balance, version) = await TillAsync();
            transaction.Tree(TreeBankCluster.Left, new TreeOperation.SetData(Till, Encode(balance + changes[0]), refused ? version + 1 : version));
        }

        foreach (var (vaultDatabase, change) in new[] { (Databases.Bank, changes[1]), (Databases.Branch, changes[2]) }.Where(v => v.Item2 != 0))
        {
            transaction.Database(vaultDatabase.Options.Name, VaultDatabase.Add(change));
        }

        return transaction;
    }

    /// <summary>Returns the parties of a transaction that have unfinished work, or an empty string if all have finished.</summary>
    internal async Task<string> UnfinishedAsync(string id)
    {
        var lists = await Task.WhenAll(Trees.Cluster.Running.SelectMany(s => s.Services.GetRequiredService<TransactionHosts>().Hosts).Select(h => h.ListAsync(20)));
        return string.Join('\n', lists.SelectMany(l => l).Where(p => !p.Finished && p.Transaction == id));
    }

    /// <summary>Waits until no party has unfinished work, and no transaction is in doubt or prepared and nothing is locked anywhere.</summary>
    internal async Task SettleAsync(string id)
    {
        var open = "";
        await Eventually.Is(async () => (open = await UnfinishedAsync(id)).Length == 0, () => $"{open}\n{Trees.Cluster.Describe()}", Ensemble.TimeoutMilliseconds);
        await Eventually.Is(async () => (open = await Databases.Bank.HeldAsync()).Length == 0, () => $"{open}\n{Trees.Cluster.Describe()}", Ensemble.TimeoutMilliseconds);
        await Trees.SettleAsync();
    }

    private static byte[] Encode(int balance) => Encoding.ASCII.GetBytes(balance.ToString(CultureInfo.InvariantCulture));

    private async Task<(int Balance, int Version)> TillAsync()
    {
        await _left.SyncAsync();
        var node = await _left.GetDataAsync(Till);
        return (int.Parse(Encoding.ASCII.GetString(node.Data.Span), CultureInfo.InvariantCulture), node.Stat.Version);
    }
}

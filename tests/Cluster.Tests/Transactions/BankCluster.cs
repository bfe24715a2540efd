using System.Collections.Concurrent;
using System.Globalization;
using System.Text;
using GrainKeeper.Cluster.Tests.Ensembles;
using GrainKeeper.Cluster.Tests.Hosting;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;
using GrainKeeper.Grains.Transactions.Postgres;
using GrainKeeper.Silo.Configuration;
using Microsoft.Extensions.DependencyInjection;
using Orleans.Hosting;
using Orleans.Storage;

namespace GrainKeeper.Cluster.Tests.Transactions;

/// <summary>Servers with the product's own hosting, and accounts that are users' grains.</summary>
internal sealed class BankCluster : IAsyncDisposable
{
    public static readonly string[] Accounts = ["alice", "bob", "carol"];

    private BankCluster(BankDatabase? database, Func<ServerConfiguration, ServerConfiguration>? change, int servers) => Cluster = new MiniCluster(servers, change, withGrains: true, configureSilo: silo =>
    {
        silo.AddTransactionParticipant<IAccountGrain>("account", TreeName.Root, "world:anyone");
        if (database is not null)
        {
            silo.AddPostgresParticipant(database.Options);
        }

        silo.Services.AddKeyedSingleton<IGrainStorage>(SharedGrainStorage.Name, Storage);
        silo.AddIncomingGrainCallFilter(async call =>
        {
            if (call.MethodName == nameof(IAccountGrain.ApplyTransaction))
            {
                ApplyCalls.Enqueue(call.TargetId.Key.ToString()!);
            }

            await call.Invoke();
            if (ReplaceResult is { } replace)
            {
                call.Result = replace(call.MethodName, call.Result);
            }
        });
    });

    public MiniCluster Cluster { get; }

    public SharedGrainStorage Storage { get; } = new();

    /// <summary>The account of each call that applies a transaction, in the order of arrival.</summary>
    public ConcurrentQueue<string> ApplyCalls { get; } = [];

    /// <summary>Receives the method name and the result of each grain call, and returns the result for the caller.</summary>
    public Func<string, object?, object?>? ReplaceResult { get; set; }

    public static async Task<BankCluster> OpenAsync(BankDatabase? database = null, Func<ServerConfiguration, ServerConfiguration>? change = null, int servers = 3)
    {
        var bankCluster = new BankCluster(database, change, servers);
        try
        {
            await bankCluster.Cluster.StartAsync([.. bankCluster.Cluster.Ids]);
            return bankCluster;
        }
        catch
        {
            await bankCluster.DisposeAsync();
            throw;
        }
    }

    public static TransactionSubmission Transfer(TransactionAnswer id, CommitProtocol protocol, params (string Account, int Amount)[] changes) => new(
        id.Transaction!,
        (int)protocol,
        [.. changes.Select(c => "account." + c.Account)],
        [.. changes.Select(c => Encoding.ASCII.GetBytes(c.Amount.ToString(CultureInfo.InvariantCulture)))],
        protocol == CommitProtocol.PaxosCommit ? [.. id.Sites.Take(3)] : []) { Until = id.Until, Seal = id.Seal };

    /// <summary>Adds a change of the vault, which is stored in the database, to a transfer.</summary>
    public static TransactionSubmission WithVault(TransactionSubmission transfer, int amount) => transfer with
    {
        Participants = [.. transfer.Participants, BankDatabase.Participant],
        Operations = [.. transfer.Operations, BankDatabase.Add(amount)],
        Proofs = [BankDatabase.Teller],
    };

    public Task<TransactionAnswer> AllotAsync() => Cluster.CallCoordinatorAsync(g => g.AllotTransaction());

    public Task<TransactionAnswer> RunAsync(TransactionSubmission submission) => Cluster.CallCoordinatorAsync(g => g.SubmitTransaction(submission, 1_000));

    public TransactionHost LeadersHost(int leader) => Cluster[leader].Services.GetRequiredService<TransactionHosts>().HostOf(TreeName.Root)!;

    /// <summary>Waits until no party has unfinished work.</summary>
    public async Task SettleAsync()
    {
        var open = "";
        await Eventually.Is(
            async () =>
            {
                var leader = await Cluster.WaitForLeaderAsync();
                var summaries = await LeadersHost(leader).ListAsync(10_000);
                open = string.Join('\n', summaries.Where(s => s is { Finished: false, Party: not "coordinator" }));
                return open.Length == 0;
            },
            () => open + "\n" + Cluster.Describe(),
            Ensemble.TimeoutMilliseconds);
    }

    public int BalanceOf(string account) => Storage.Balances.GetValueOrDefault(account, 100);

    public ValueTask DisposeAsync() => Cluster.DisposeAsync();
}

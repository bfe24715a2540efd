using System.Net;
using GrainKeeper.Benchmarks.Databases;
using GrainKeeper.Client;
using GrainKeeper.Client.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Orleans.Configuration;
using Operation = System.Func<int, System.Threading.CancellationToken, System.Threading.Tasks.Task>;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>
/// Transfers between two grains. Unless a function chooses the accounts, each client uses its own pairs in turn, so
/// that no transfer waits for the locks of an earlier one.
/// </summary>
/// <param name="servers">The gateways.</param>
internal sealed class Transfers(ConnectString servers) : IAsyncDisposable
{
    private const int PairsOfClient = 16;
    private const int FewAccounts = 8;
    private static readonly byte[] Withdrawal = BitConverter.GetBytes(-1);
    private static readonly byte[] Deposit = BitConverter.GetBytes(1);
    private IHost? _orleans;

    public static Operation ByGrainKeeper(TransactionClient client, string prefix, int clients) =>
        InTurn(clients, async (pair, token) =>
        {
            var transaction = await client.BeginAsync(cancellationToken: token);
            transaction
                .Grain(AccountGrain.Name, $"{prefix}{pair}a", Withdrawal)
                .Grain(AccountGrain.Name, $"{prefix}{pair}b", Deposit);
            DatabasesBenchmark.RequireCommitted(await transaction.TryCommitAsync(token));
        });

    /// <summary>Two of eight accounts, in random order.</summary>
    public static (string From, string To) AmongEight(int client)
    {
        var from = Random.Shared.Next(FewAccounts);
        return ($"few{from}", $"few{(from + Random.Shared.Next(1, FewAccounts)) % FewAccounts}");
    }

    /// <summary>The client's own account and a common one, whose key is the first.</summary>
    public static (string From, string To) ToOne(int client) => ($"own{client}", "common");

    public static Operation ByGrainKeeper(TransactionClient client, Func<int, (string From, string To)> choose) =>
        async (number, token) =>
        {
            var (from, to) = choose(number);
            var transaction = await client.BeginAsync(cancellationToken: token);
            transaction.Grain(from, new Payment(-1)).Grain(to, new Payment(1));
            DatabasesBenchmark.RequireCommitted(await transaction.TryCommitAsync(token));
        };

    public async Task<Operation> ByOrleansAsync(int clients, CancellationToken token)
    {
        var teller = await ConnectAsync(token);
        return InTurn(clients, (pair, _) => teller.Transfer($"{pair}a", $"{pair}b"));
    }

    public async Task<Operation> ByOrleansAsync(Func<int, (string From, string To)> choose, CancellationToken token)
    {
        var teller = await ConnectAsync(token);
        return (number, _) =>
        {
            var (from, to) = choose(number);
            return teller.TransferInOrder(from, to);
        };
    }

    public async ValueTask DisposeAsync()
    {
        await (_orleans?.StopAsync() ?? Task.CompletedTask);
        _orleans?.Dispose();
    }

    private async Task<IOrleansTellerGrain> ConnectAsync(CancellationToken token)
    {
        if (_orleans is null)
        {
            var builder = Host.CreateEmptyApplicationBuilder(null);
            builder.UseOrleansClient(client => client
                .UseStaticClustering([.. servers.Servers.Select(s => new IPEndPoint(IPAddress.Parse(s.Host), s.Port))])
                .Configure<ClusterOptions>(o => (o.ClusterId, o.ServiceId) = ("grainkeeper", "grainkeeper"))
                .UseTransactions());
            _orleans = builder.Build();
            await _orleans.StartAsync(token);
        }

        return _orleans.Services.GetRequiredService<IGrainFactory>().GetGrain<IOrleansTellerGrain>(0);
    }

    private static Operation InTurn(int clients, Operation transfer)
    {
        var counts = new int[clients];
        return (client, token) => transfer((client * PairsOfClient) + (counts[client]++ % PairsOfClient), token);
    }
}

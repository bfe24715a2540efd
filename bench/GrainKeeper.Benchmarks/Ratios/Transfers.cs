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
/// Transfers between two grains. Each client uses its pairs of accounts in turn, so that no transfer waits for the
/// locks of an earlier one.
/// </summary>
/// <param name="servers">The gateways.</param>
internal sealed class Transfers(ConnectString servers) : IAsyncDisposable
{
    private const int PairsOfClient = 16;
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
            DatabasesBenchmark.RequireCommitted(await transaction.CommitAsync(token));
        });

    public async Task<Operation> ByOrleansAsync(int clients, CancellationToken token)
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

        var teller = _orleans.Services.GetRequiredService<IGrainFactory>().GetGrain<IOrleansTellerGrain>(0);
        return InTurn(clients, (pair, _) => teller.Transfer($"{pair}a", $"{pair}b"));
    }

    public async ValueTask DisposeAsync()
    {
        await (_orleans?.StopAsync() ?? Task.CompletedTask);
        _orleans?.Dispose();
    }

    private static Operation InTurn(int clients, Operation transfer)
    {
        var counts = new int[clients];
        return (client, token) => transfer((client * PairsOfClient) + (counts[client]++ % PairsOfClient), token);
    }
}

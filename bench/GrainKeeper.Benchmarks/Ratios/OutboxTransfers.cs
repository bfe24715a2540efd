using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Npgsql;
using Orleans.Providers;
using Orleans.Runtime.Hosting;
using Orleans.Serialization;
using Operation = System.Func<int, System.Threading.CancellationToken, System.Threading.Tasks.Task>;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>
/// Transfers between two grains that also insert a row. It runs three silos and their client in this process, connected
/// by TCP. They use GrainKeeper only if the transfers are atomic.
/// </summary>
internal sealed class OutboxTransfers(ConnectString servers, string postgres, bool isAtomic) : IAsyncDisposable
{
    private const int PairsOfClient = 16;
    private readonly NpgsqlDataSource _source = NpgsqlDataSource.Create(postgres);
    private readonly NpgsqlDataSource _states = NpgsqlDataSource.Create(postgres + ";Max Auto Prepare=4");
    private readonly string _service = $"{Random.Shared.Next():x}";
    private readonly Stack<IHost> _hosts = [];

    /// <summary>Whether all transfers go to one grain.</summary>
    public bool IsHot { get; init; }

    /// <summary>Whether a transfer changes only one grain, in a cluster of one silo.</summary>
    public bool HasOneGrain { get; init; }

    private int Silos => HasOneGrain ? 1 : 3;

    public async Task<Operation> StartAsync(int clients, CancellationToken token)
    {
        await using var create = _source.CreateCommand(
            "create table if not exists outbox (pair int); "
            + "create table if not exists states (key text primary key, version bigint, data bytea)");
        await create.ExecuteNonQueryAsync(token);
        var ports = FindPorts(2 * Silos);
        for (var i = 0; i < Silos; i++)
        {
            await StartAsync(b => b.UseOrleans(silo => Configure(silo, ports[i], ports[Silos + i], ports[0])), token);
        }

        await StartAsync(
            b => b.UseOrleansClient(c => (isAtomic ? c.UseGrainKeeperTransactions() : c.UseTransactions())
                .UseLocalhostClustering(ports[Silos..], _service, _service)),
            token);
        if (isAtomic)
        {
            Get<RecoveryWorkers>().Add("outbox", o => o.Recover(_source));
        }

        var counts = new int[clients];
        Operation transfer = isAtomic ? CommitTogetherAsync : CommitInTurnAsync;
        return (client, stop) => transfer((client * PairsOfClient) + (counts[client]++ % PairsOfClient), stop);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (var host in _hosts)
        {
            await host.StopAsync();
            host.Dispose();
        }

        await _source.DisposeAsync();
        await _states.DisposeAsync();
    }

    private static int[] FindPorts(int count)
    {
        var listeners = Enumerable.Range(0, count).Select(_ => new TcpListener(IPAddress.Loopback, 0)).ToList();
        listeners.ForEach(l => l.Start());
        int[] ports = [.. listeners.Select(l => ((IPEndPoint)l.LocalEndpoint).Port)];
        listeners.ForEach(l => l.Dispose());
        return ports;
    }

    private static async Task InsertAsync(NpgsqlConnection connection, int pair, CancellationToken token)
    {
        await using var insert = new NpgsqlCommand("insert into outbox values ($1)", connection);
        insert.Parameters.AddWithValue(pair);
        await insert.ExecuteNonQueryAsync(token);
    }

    private void Configure(ISiloBuilder silo, int port, int gateway, int primary) =>
        (isAtomic ? silo.UseGrainKeeperTransactions(o => o.Recover(_source)) : silo.UseTransactions())
        .UseLocalhostClustering(port, gateway, new IPEndPoint(IPAddress.Loopback, primary), _service, _service)
        .Services.AddGrainStorage(
            ProviderConstants.DEFAULT_STORAGE_PROVIDER_NAME,
            (services, _) => new PostgresGrainStorage(_states, services.GetRequiredService<Serializer>()));

    private Task StartAsync(Action<HostApplicationBuilder> configure, CancellationToken token)
    {
        var builder = Host.CreateEmptyApplicationBuilder(null);
        if (isAtomic)
        {
            builder.Services.AddGrainKeeperClient(settings => settings.Servers = servers.ToString());
        }

        configure(builder);
        _hosts.Push(builder.Build());
        return _hosts.Peek().StartAsync(token);
    }

    private async Task CommitTogetherAsync(int pair, CancellationToken token)
    {
        await using var connection = await _source.OpenConnectionAsync(token);
        await using var transaction = await Get<IGrainKeeperClient>().Transactions.BeginAsync(null, token);
        await transaction.EnlistAsync(connection, cancellationToken: token);
        await transaction.EnlistAsync(Get<GrainTransactions>(), () => MoveAsync(pair), token);
        await InsertAsync(connection, pair, token);
        await transaction.CommitOrThrowAsync(token);
    }

    private async Task CommitInTurnAsync(int pair, CancellationToken token)
    {
        await Get<ITransactionClient>().RunTransaction(TransactionOption.Create, () => MoveAsync(pair));
        await using var connection = await _source.OpenConnectionAsync(token);
        await InsertAsync(connection, pair, token);
    }

    private async Task MoveAsync(int pair)
    {
        await Get<IGrainFactory>().GetGrain<IOrleansAccountGrain>($"{_service}-{pair}a").Add(-1);
        if (!HasOneGrain)
        {
            await Get<IGrainFactory>().GetGrain<IOrleansAccountGrain>($"{_service}-{(IsHot ? 0 : pair)}b").Add(1);
        }
    }

    private T Get<T>()
        where T : notnull => _hosts.Peek().Services.GetRequiredService<T>();
}

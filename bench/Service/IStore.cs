using GrainKeeper.Client;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans;
using Medallion.Threading.Postgres;
using Medallion.Threading.Redis;
using Npgsql;
using Orleans.Persistence;
using StackExchange.Redis;

namespace GrainKeeper.Benchmarks.Service;

/// <summary>One client of a library. It lasts as long as the process.</summary>
internal interface IStore
{
    Task LockAsync(string name, Func<Task> work);

    Task CreateAsync(string key, byte[] value);

    Task GetAsync(string key) => throw new NotSupportedException();

    Task SetAsync(string key, byte[] value) => throw new NotSupportedException();

    void AddGrainStorage(ISiloBuilder silo) => throw new NotSupportedException();
}

internal sealed class GrainKeeperStore(GrainKeeperClient client, string server) : IStore
{
    public GrainKeeperClient Client => client;

    public static async Task<IStore> ConnectAsync(string server, ClientTls? tls) => new GrainKeeperStore(
        await GrainKeeperClient.ConnectAsync(
            new GrainKeeperClientOptions { Servers = ConnectString.Parse(server), Tls = tls }),
        server);

    public Task CreateAsync(string key, byte[] value) => client.CreateIfMissingAsync(key, value);

    public Task GetAsync(string key) => client.GetDataAsync(key);

    public Task GetLatestAsync(string key) => client.GetDataAsync(key, consistency: ReadConsistency.Linearizable);

    public Task SetAsync(string key, byte[] value) => client.SetDataAsync(key, value);

    public async Task LockAsync(string name, Func<Task> work)
    {
        await using var held = await new DistributedLock(client, name).AcquireAsync();
        held.Lost.ThrowIfCancellationRequested();
        await work();
    }

    public void AddGrainStorage(ISiloBuilder silo) =>
        silo.AddGrainKeeperGrainStorageAsDefault((GrainKeeperGrainStorageOptions o) => o.Client.Servers = server);

    /// <summary>Updates a row in two databases.</summary>
    public async Task CommitAsync(NpgsqlDataSource[] databases, int row)
    {
        await using NpgsqlConnection a = await databases[0].OpenConnectionAsync(),
            b = await databases[1].OpenConnectionAsync();
        await using var transaction = await client.Transactions.BeginAsync();
        await transaction.EnlistAsync(a);
        await transaction.EnlistAsync(b);
        foreach (var connection in new[] { a, b })
        {
            await using var update = new NpgsqlCommand($"update counts set n = n + 1 where id = {row}", connection);
            await update.ExecuteNonQueryAsync();
        }

        await transaction.CommitOrThrowAsync();
    }
}

internal sealed class RedisStore(IDatabase database, string server) : IStore
{
    public static async Task<IStore> ConnectAsync(string server) =>
        new RedisStore((await ConnectionMultiplexer.ConnectAsync(server)).GetDatabase(), server);

    public Task CreateAsync(string key, byte[] value) => SetAsync(key, value);

    public Task GetAsync(string key) => database.StringGetAsync(key);

    public Task SetAsync(string key, byte[] value) => database.StringSetAsync(key, value);

    public async Task LockAsync(string name, Func<Task> work)
    {
        await using var held = await new RedisDistributedLock(name, database).AcquireAsync();
        await work();
    }

    public void AddGrainStorage(ISiloBuilder silo) => silo.AddRedisGrainStorageAsDefault(
        (RedisStorageOptions options) => options.ConfigurationOptions = ConfigurationOptions.Parse(server));
}

/// <summary>Advisory locks, which store nothing.</summary>
internal sealed class PostgresStore(string connection) : IStore
{
    public Task CreateAsync(string key, byte[] value) => Task.CompletedTask;

    public async Task LockAsync(string name, Func<Task> work)
    {
        var key = new PostgresAdvisoryLockKey(name, allowHashing: true);
        await using var held = await new PostgresDistributedLock(key, connection).AcquireAsync();
        await work();
    }
}

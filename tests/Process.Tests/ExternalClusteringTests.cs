using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Process.Tests.Harness;
using Npgsql;

namespace GrainKeeper.Process.Tests;

/// <summary>Tests Orleans' membership in an external store instead of the static server list. Needs the Debian packages postgresql and redis-server.</summary>
[Trait("Tier", "Full")]
public sealed class ExternalClusteringTests
{
    [Fact]
    public async Task Killed_server_rejoins_an_ensemble_with_PostgreSQL_clustering()
    {
        // After a failover the primary is not the first host in the list.
        using var primary = await ExternalStoreProcess.StartPostgresAsync();
        using var standby = await ExternalStoreProcess.StartStandbyAsync(primary.Port);
        await using var servers = new Ensemble(
            3,
            "clustering=postgres",
            $"clustering.connectionString=Host=127.0.0.1:{standby.Port},127.0.0.1:{primary.Port};"
            + "Username=gk;Database=postgres");
        await ServeAsync(servers);

        // The running servers restore tables that have lost all rows.
        await using var database = NpgsqlDataSource.Create($"Host=127.0.0.1:{primary.Port};Username=gk;Database=postgres");
        await using var clear = database.CreateCommand("TRUNCATE OrleansMembershipTable, OrleansMembershipVersionTable");
        await using var count = database.CreateCommand("SELECT count(*) FROM OrleansMembershipTable WHERE Status = 3");
        await clear.ExecuteNonQueryAsync();
        await Eventually.Is(async () => await count.ExecuteScalarAsync() is 3L, () => servers.Tails);

        // A start replaces the cleanup query of 0.3.0.
        const string Cleanup = "QueryKey = 'CleanupDefunctSiloEntriesKey'";
        await using var downgrade = database.CreateCommand(
            $"UPDATE OrleansQuery SET QueryText = replace(QueryText, 'Status = 6', 'Status <> 3') WHERE {Cleanup}");
        await using var isCurrent = database.CreateCommand(
            $"SELECT QueryText LIKE '%Status = 6%' FROM OrleansQuery WHERE {Cleanup}");
        await downgrade.ExecuteNonQueryAsync();
        await servers.KillAsync(1);
        servers.Start(1);
        await Eventually.Is(
            async () => await isCurrent.ExecuteScalarAsync() is true, () => servers.Tails);
    }

    [Fact]
    public async Task Killed_servers_rejoin_with_Redis_clustering_after_Redis_lost_its_data()
    {
        using var store = await ExternalStoreProcess.StartRedisAsync();
        await using var servers = new Ensemble(
            3,
            "clustering=redis",
            $"clustering.connectionString=127.0.0.1:{store.Port}");
        await servers.StartAllAsync();

        // All servers must have joined before Redis is killed.
        foreach (var id in servers.Ids)
        {
            await using var client = await ConnectAsync(servers, id);
            await client.CreateAsync($"/joined-{id}");
        }

        await using (var client = await ConnectAsync(servers, 1))
        {
            await client.CreateAsync("/value", "before"u8.ToArray());
        }

        // Redis stores nothing on disk here, so the membership is lost. The servers restart one after another.
        store.Kill();
        await store.StartAgainAsync();
        foreach (var id in servers.Ids)
        {
            await servers.KillAsync(id);
            servers.Start(id);
            await servers.AllServeAsync();
            await using var there = await ConnectAsync(servers, id);
            await there.SetDataAsync("/value", Encoding.ASCII.GetBytes($"after {id}"));
        }

        Assert.Equal(servers.Ids, servers.Running);
    }

    private static Task<GrainKeeperClient> ConnectAsync(Ensemble servers, params int[] ids) =>
        GrainKeeperClient.ConnectAsync(servers.ClientOf(ids));

    private static async Task ServeAsync(Ensemble servers)
    {
        await servers.StartAllAsync();
        await using var client = await ConnectAsync(servers, 1, 2, 3);
        await client.CreateAsync("/value", "1"u8.ToArray());
        await servers.KillAsync(3);
        await using var other = await ConnectAsync(servers, 1, 2);
        await other.SetDataAsync("/value", "2"u8.ToArray());

        servers.Start(3);
        await using var there = await ConnectAsync(servers, 3);
        await there.SyncAsync("/value");
        Assert.Equal("2", Encoding.ASCII.GetString((await there.GetDataAsync("/value")).Data.Span));
        await there.SetDataAsync("/value", "3"u8.ToArray());
        Assert.Equal(3, there.Server);
    }
}

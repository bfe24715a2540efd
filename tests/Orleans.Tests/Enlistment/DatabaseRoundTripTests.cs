using GrainKeeper.Client.Transactions;
using Npgsql;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>Counts what enlisted connections and grains send to their databases, for docs/use/client.md.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class DatabaseRoundTripTests(GrainKeeperFixture keeper)
{
    [Fact]
    public async Task Each_connection_takes_four_round_trips_and_each_grain_two_writes()
    {
        using var postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
        await using var link = new PortForward(postgres.Port);
        await using NpgsqlDataSource first = SourceOf("postgres"), second = SourceOf("template1");
        await first.CreateCommand("create table outbox (id int)").ExecuteNonQueryAsync();
        await second.CreateCommand("create table outbox (id int)").ExecuteNonQueryAsync();
        await using var bank = await new PurseCluster(await PurseCluster.CreateChrootAsync(keeper), new()).StartAsync();
        IPurse[] purses = [bank.NewPurse(), bank.NewPurse()];

        var ofTwoConnections = await link.CountRoundTripsAsync(() => CommitAsync([], hasSecond: true));
        var ofOutbox = await link.CountRoundTripsAsync(() => CommitAsync(purses, hasSecond: false));

        Assert.Equal((8, 4), (ofTwoConnections, ofOutbox));
        Assert.All(purses, purse => Assert.Equal((1, 3 * 2), bank.Storage.AccessesOf(purse)));

        NpgsqlDataSource SourceOf(string database) =>
            NpgsqlDataSource.Create($"Host=127.0.0.1:{link.Port};Username=gk;Database={database}");

        async Task CommitAsync(IPurse[] grains, bool hasSecond)
        {
            await using NpgsqlConnection one = first.CreateConnection(), two = second.CreateConnection();
            await using var transaction = await bank.AddAsync(1, grains);
            foreach (var connection in new[] { one, two }.Take(hasSecond ? 2 : 1))
            {
                await transaction.EnlistAsync(connection);
                await new NpgsqlCommand("insert into outbox values (1)", connection).ExecuteNonQueryAsync();
            }

            await transaction.CommitOrThrowAsync();
        }
    }
}

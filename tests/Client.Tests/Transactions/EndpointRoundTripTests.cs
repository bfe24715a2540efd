using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.EntityFrameworkCore;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Counts what joined endpoints send to PostgreSQL, for docs/use/client.md#costs-of-calls.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class EndpointRoundTripTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    [Theory]
    [InlineData(false, "save", 4)]
    [InlineData(false, "save-twice", 5)]
    [InlineData(false, "idle", 0)]
    [InlineData(true, "save", 5)]
    [InlineData(true, "save save", 5 + 2)]
    [InlineData(true, "save save save", 5 + 2 + 2)]
    [InlineData(true, "idle", 0)]
    [InlineData(true, "save idle save idle", 5 + 2)]
    public async Task Calls_and_their_commit_take_the_documented_round_trips(bool continues, string calls, int trips)
    {
        await using var link = new PortForward(shop.Port);
        var text = new NpgsqlConnectionStringBuilder(shop.Stock.ConnectionString)
        {
            Host = "127.0.0.1", Port = link.Port,
        }.ToString();
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.PooledPostgres);
        var (cart, saves) = (0, 0);
        await service.StartAsync(app =>
        {
            var group = app.MapGroup("/").JoinTransaction<CartStore>(new() { Continues = continues });
            group.MapPost("/save", SaveAsync);
            group.MapPost("/save-twice", async (Cart own) => await SaveAsync(own) + await SaveAsync(own));
            group.MapPost("/idle", (Cart own) => own.Id);
        });
        cart = await service.CreateCartAsync();

        var counted = await link.CountRoundTripsAsync(CommitAsync);

        Assert.Equal((trips, 1 + saves), (counted, (await service.ReadAsync(cart)).Split(' ').Length));

        Task<int> SaveAsync(Cart own)
        {
            own.Store.Database.SetConnectionString(text);
            return own.SaveAsync($"{++saves}");
        }

        async Task CommitAsync()
        {
            await using var transaction = await service.Keeper.Transactions.BeginAsync();
            foreach (var path in calls.Split(' '))
            {
                await transaction.CallAsync(async () =>
                    (await service.Http.PostAsync($"{path}?cart={cart}", null)).EnsureSuccessStatusCode());
            }

            await transaction.CommitOrThrowAsync();
            await service.Keeper.Branches.Idle;
        }
    }
}

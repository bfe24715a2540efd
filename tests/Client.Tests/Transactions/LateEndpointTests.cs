using System.Net;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>An endpoint with <c>Begins</c> that outlasts its timeout.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class LateEndpointTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    [Fact]
    public async Task Endpoint_that_ignores_its_timeout_does_not_commit()
    {
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(app => app.MapPost("/", SaveAsync)
            .JoinTransaction<CartStore>(new() { Begins = true, Timeout = TimeSpan.FromSeconds(3) }));
        var cart = await service.CreateCartAsync();

        using var response = await service.Http.PostAsync($"/?cart={cart}", null);

        Assert.Equal(
            (HttpStatusCode.ServiceUnavailable, JoiningService.Unchanged),
            (response.StatusCode, await service.ReadAsync(cart)));

        static async Task SaveAsync(Cart own, CancellationToken token)
        {
            await own.SaveAsync("late");
            await Task.WhenAny(Task.Delay(Timeout.Infinite, token));
        }
    }
}

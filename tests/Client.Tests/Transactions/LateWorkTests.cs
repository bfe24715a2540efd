using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>What <c>RunAsync</c> reports about a commit that is decided, but not visible everywhere in time.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class LateWorkTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Work_succeeds_if_only_a_service_is_late_and_never_advises_another_commit(bool isOwnLate)
    {
        var resumed = new TaskCompletionSource();
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.Postgres);
        await service.StartAsync(
            app => app.MapPost("/", (Cart cart) =>
            {
                TransactionWork.Current!.Enlist(new HookedResource { OnCommit = () => resumed.Task });
                return cart.SaveAsync("a");
            }).JoinTransaction<CartStore>(),
            builder => builder.Services.AddFakeLogging());
        var (cart, runs, actions) = (await service.CreateCartAsync(), 0, 0);
        await using var orders = shop.Orders.CreateConnection();
        var options = new EnlistedWorkOptions { Settings = new() { Timeout = TimeSpan.FromSeconds(3) } };

        var failure = await Record.ExceptionAsync(() => service.Keeper.Transactions.RunAsync(orders, Work, options));

        resumed.SetResult();
        var logged = service.CountLogged("a service is late, or has died");
        Assert.Equal((1, "a=1 old=1"), (runs, await service.ReadAsync(cart)));
        Assert.Equal(isOwnLate ? typeof(CommitInDoubtException) : null, failure?.GetType());
        Assert.Equal(isOwnLate ? (0, 0) : (1, 1), (logged, actions));
        Assert.Equal(isOwnLate, failure?.Message.Contains("do not repeat the work", StringComparison.Ordinal) == true);
        Assert.DoesNotContain("again", failure?.Message ?? string.Empty, StringComparison.Ordinal);

        async Task Work(TransactionBuilder transaction, CancellationToken token)
        {
            runs++;
            transaction.AfterCommit(_ => Task.FromResult(actions++));
            _ = isOwnLate ? transaction.Enlist(new HookedResource { OnCommit = () => throw new IOException() }) : null;
            (await service.Http.PostAsync($"/?cart={cart}", null, token)).EnsureSuccessStatusCode();
        }
    }
}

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
    public Task Calls_and_their_commit_take_the_documented_round_trips(bool continues, string calls, int trips) =>
        RequireRoundTripsAsync(continues, calls, trips, isOvertaken: false);

    [Fact]
    public Task Decision_that_overtakes_the_end_of_its_request_costs_no_round_trip() =>
        RequireRoundTripsAsync(continues: false, "save", 4, isOvertaken: true);

    private async Task RequireRoundTripsAsync(bool continues, string calls, int trips, bool isOvertaken)
    {
        await using var link = new PortForward(shop.Port);

        // With a larger pool, a call would open another session while a late request still has the first.
        var text = new NpgsqlConnectionStringBuilder(shop.Stock.ConnectionString)
        {
            Host = "127.0.0.1", Port = link.Port, MaxPoolSize = 1,
        }.ToString();
        await using var service = new JoiningService(shop, server.ConnectString, StoreKind.PooledPostgres);
        var (cart, saves) = (0, 0);
        var decided = new TaskCompletionSource();
        await service.StartAsync(app =>
        {
            app.Use(async (http, next) =>
            {
                var mayEnd = isOvertaken ? decided.Task : Task.CompletedTask;
                await next(http);
                await http.Response.CompleteAsync();
                await mayEnd;
            });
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
            decided = new(TaskCreationOptions.RunContinuationsAsynchronously);
            await using var transaction = await service.Keeper.Transactions.BeginAsync();
            foreach (var path in calls.Split(' '))
            {
                await transaction.CallAsync(async () =>
                    (await service.Http.PostAsync($"{path}?cart={cart}", null)).EnsureSuccessStatusCode());
            }

            // The first call opens the finishing session in the background.
            await service.Keeper.Branches.Finishers.Opened;
            await (isOvertaken ? transaction.Enlist(new AfterDecision(EndRequestAsync)) : transaction)
                .CommitOrThrowAsync();
            await service.Keeper.Branches.Idle;
        }

        async Task EndRequestAsync()
        {
            // The branch gets the event of the decision before this answer.
            await service.Keeper.ExistsAsync("/");
            decided.SetResult();
        }
    }

    private sealed class AfterDecision(Func<Task> step) : ITransactionResource
    {
        public string Name => "step";

        public string DatabaseId => Name;

        public Task<string?> PrepareAsync(string branch, CancellationToken cancellationToken) =>
            Task.FromResult<string?>(null);

        public Task CommitAsync(string branch, CancellationToken cancellationToken) => step();

        public Task RollbackAsync(string? branch, CancellationToken cancellationToken) => Task.CompletedTask;
    }
}

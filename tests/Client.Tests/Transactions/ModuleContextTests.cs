using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Npgsql;
using static GrainKeeper.Client.Tests.Transactions.ModuleService;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>Modules enlist their own contexts in the running work, and share a pool.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ModuleContextTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    private const string Unchanged = JoiningService.Unchanged;
    private const string Second = "a second Sales would miss the rows of the first";

    [Theory]
    [InlineData(CommandWork.Behaviour)]
    [InlineData(CommandWork.Begins)]
    [InlineData(CommandWork.Called)]
    public async Task Context_gets_the_connection_that_its_type_has_used(CommandWork kind)
    {
        await using var service = new ModuleService(shop, server.ConnectString);
        await service.StartAsync(async (_, _, cart) =>
        {
            await using (Sales sales = await JoinAsync(new Sales(service.Options())))
            await using (Books books = await JoinAsync(new Books(service.Options())))
            {
                await sales.CountAsync(cart);
                await books.SaveAsync(cart, "a");
            }

            await using var later = await JoinAsync(new Books(service.Options()));
            return await later.CountAsync(cart);
        });

        Assert.Equal(("200 2", "a=1 old=1"), await service.PostAsync(kind));
    }

    [Theory]
    [InlineData(CommandWork.Behaviour)]
    [InlineData(CommandWork.Begins)]
    [InlineData(CommandWork.Called)]
    public async Task Module_keeps_its_connection_although_the_context_of_the_work_runs_in_between(CommandWork kind)
    {
        await using var service = new ModuleService(shop, server.ConnectString);
        await service.StartAsync(async (sales, _, cart) =>
        {
            await using (var books = await JoinAsync(new Books(service.Options())))
            {
                await books.SaveAsync(cart, "a");
            }

            await sales.SaveAsync(cart, "b");
            await using var later = await JoinAsync(new Books(service.Options()));
            return await later.CountAsync(cart);
        });

        Assert.Equal(("200 2", "a=1 b=1 old=1"), await service.PostAsync(kind));
    }

    [Theory]
    [InlineData(CommandWork.Behaviour, "beside", "Sales")]
    [InlineData(CommandWork.Begins, "beside", "Sales")]
    [InlineData(CommandWork.Called, "between", "Books")]
    [InlineData(CommandWork.CalledWithTwoBranches, "beside", "Sales")]
    public async Task Context_is_refused_while_another_has_the_connection_of_its_type(
        CommandWork kind, string way, string user)
    {
        await using var service = new ModuleService(shop, server.ConnectString);
        await service.StartAsync(async (sales, books, cart) =>
        {
            await using var second = await JoinAsync(new Sales(service.Options()));
            await sales.SaveAsync(cart, "a");
            if (way == "between")
            {
                await sales.DisposeAsync();
                await (await JoinAsync(books)).CountAsync(cart);
            }

            await Record.ExceptionAsync(() => second.CountAsync(cart));
            return "caught";
        });

        var (response, lines) = await service.PostAsync(kind);

        Assert.StartsWith($"500 {Second}, because {user} still has their connection", response);
        Assert.Equal(Unchanged, lines);
    }

    [Fact]
    public async Task Context_is_refused_while_another_of_its_type_still_connects()
    {
        await using var service = new ModuleService(shop, server.ConnectString, "Maximum Pool Size=1");
        await service.StartAsync(async (sales, _, _) =>
        {
            await using var second = await JoinAsync(new Sales(service.Options()));
            await using var only = new NpgsqlConnection(sales.Database.GetConnectionString());
            using (TransactionWork.Separately())
            {
                await only.OpenAsync();
            }

            var opening = sales.Database.OpenConnectionAsync();
            await Record.ExceptionAsync(() => second.Database.OpenConnectionAsync());
            await only.CloseAsync();
            await opening;
            return "caught";
        });

        Assert.StartsWith($"500 {Second}", (await service.PostAsync(CommandWork.Begins)).Response);
    }

    [Theory]
    [InlineData(true, false)]
    [InlineData(true, true)]
    [InlineData(false, false)]
    public async Task Context_of_RunAsync_may_be_enlisted_again_but_no_second_one_of_its_type(bool canJoin, bool isOpen)
    {
        await using var service = new ModuleService(shop, server.ConnectString);
        await service.StartAsync((_, _, _) => throw new NotSupportedException());
        await using Sales sales = new(service.Options(canJoin)), second = new(service.Options());
        await (isOpen ? sales.Database.OpenConnectionAsync() : Task.CompletedTask);
        var cart = await service.CreateCartAsync();

        await service.Transactions.RunAsync(sales, async (_, _) =>
        {
            await sales.SaveAsync(cart, "a");
            sales.Add(cart, "b");
            await JoinAsync(sales);
        });
        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => service.Transactions.RunAsync(sales, async (_, _) =>
            {
                await sales.SaveAsync(cart, "c");
                await (await JoinAsync(second)).CountAsync(cart);
            }));

        Assert.StartsWith(Second, error.Message);
        Assert.Equal("a=1 b=1 old=1", await service.ReadAsync(cart));
    }

    [Fact]
    public async Task Enlisting_does_nothing_for_the_context_of_an_enclosing_work()
    {
        await using var service = new ModuleService(shop, server.ConnectString);
        await service.StartAsync(async (sales, books, cart) =>
        {
            sales.Add(cart, "a");
            books.Add(cart, "b");
            await Task.WhenAll(JoinAsync(sales), JoinAsync(books));
            return await sales.SaveChangesAsync() + await books.SaveChangesAsync();
        });

        Assert.Equal(("200 2", "a=1 b=1 old=1"), await service.PostAsync(CommandWork.CalledWithTwoBranches));
    }

    [Theory]
    [InlineData(CommandWork.Begins)]
    [InlineData(CommandWork.Called)]
    public async Task Setting_of_an_enlisted_context_does_not_reach_the_next_one_of_its_endpoint(CommandWork kind)
    {
        await using var service = new ModuleService(shop, server.ConnectString);
        await service.StartAsync(async (_, _, cart) =>
        {
            await using (var books = await JoinAsync(new Books(service.Options())))
            {
                await books.Database.OpenConnectionAsync();
                await books.Database.ExecuteSqlAsync($"SET search_path = nowhere");
            }

            await using var later = await JoinAsync(new Sales(service.Options()));
            return await later.SaveAsync(cart, "a");
        });

        Assert.Equal(("200 1", "a=1 old=1"), await service.PostAsync(kind));
    }

    [Theory]
    [InlineData(CommandWork.Behaviour, true, false)]
    [InlineData(CommandWork.Behaviour, false, false)]
    [InlineData(CommandWork.Begins, true, false)]
    [InlineData(CommandWork.Begins, false, true)]
    [InlineData(CommandWork.Called, true, false)]
    [InlineData(CommandWork.Called, true, true)]
    [InlineData(CommandWork.CalledWithTwoBranches, true, false)]
    public async Task More_works_with_two_contexts_than_their_pool_has_connections_all_commit(
        CommandWork kind, bool namesBoth, bool isMySql)
    {
        const int Pool = 3, Requests = 5;
        await using var service = new ModuleService(shop, server.ConnectString, $"Maximum Pool Size={Pool}", isMySql);
        var (asking, allAsk) = (0, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously));
        var earlier = 0;
        await service.StartAsync(
            async (sales, books, cart) =>
            {
                var first = sales.SaveAsync(cart, "a");
                _ = cart != earlier && Interlocked.Increment(ref asking) == Requests && allAsk.TrySetResult();
                await Task.WhenAll(first, cart == earlier ? first : allAsk.Task);
                return await (await JoinAsync(books)).SaveAsync(cart, "b");
            },
            namesBoth);

        // One work shows that the works of this pool name a context late.
        earlier = await service.CreateCartAsync();
        Assert.Equal("200 1", namesBoth ? "200 1" : await service.SendAsync(kind, earlier));
        var carts = await Task.WhenAll(Enumerable.Range(0, Requests).Select(_ => service.CreateCartAsync()));

        var responses = await Task.WhenAll(carts.Select(cart => service.SendAsync(kind, cart)));

        Assert.All(responses, response => Assert.Equal("200 1", response));
        Assert.All(await Task.WhenAll(carts.Select(service.ReadAsync)), lines => Assert.Equal("a=1 b=1 old=1", lines));
    }

    [Fact]
    public async Task Failed_opening_leaves_its_place_and_its_type_to_the_next_context()
    {
        await using var service = new ModuleService(shop, server.ConnectString, "Maximum Pool Size=1");
        await service.StartAsync(async (sales, _, cart) =>
        {
            await using var early = await JoinAsync(new Sales(service.Options()));
            early.Database.SetConnectionString($"{sales.Database.GetConnectionString()};Database=missing");
            sales.Database.SetConnectionString(early.Database.GetConnectionString());
            var first = await Assert.ThrowsAsync<PostgresException>(() => early.CountAsync(cart));
            var second = await Assert.ThrowsAsync<PostgresException>(() => sales.CountAsync(cart));
            return $"{first.SqlState} {second.SqlState}";
        });

        Assert.Equal(("200 3D000 3D000", Unchanged), await service.PostAsync(CommandWork.Behaviour));
    }
}

using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A work catches the failure of a save, such as that of a key of idempotency.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class FailedSaveTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>
{
    private const string Unchanged = JoiningService.Unchanged;

    [Theory]
    [InlineData(CommandWork.Begins, false)]
    [InlineData(CommandWork.Called, true)]
    [InlineData(CommandWork.CalledWithTwoBranches, false)]
    public async Task Caught_duplicate_and_conflict_are_no_unsaved_changes(CommandWork kind, bool isMySql)
    {
        await using var service = new ModuleService(shop, server.ConnectString, isMySql: isMySql);
        await service.StartAsync(async (sales, books, cart) =>
        {
            await sales.SaveAsync(cart, "a");
            sales.Add(cart, "lost");
            await Assert.ThrowsAsync<DbUpdateException>(() => sales.SaveAsync(cart, "old"));
            (await ModuleService.JoinAsync(books)).Remove(new CartLine { Cart = -cart, Item = "gone" });
            Assert.Throws<DbUpdateConcurrencyException>(() => books.SaveChanges());
            return "known";
        });

        Assert.Equal(("200 known", "a=1 old=1"), await service.PostAsync(kind));
    }

    [Theory]
    [InlineData("further entity")]
    [InlineData("fewer entities")]
    [InlineData("other value")]
    [InlineData("other key")]
    [InlineData("other state")]
    [InlineData("resolved conflict")]
    public async Task Change_after_the_failure_is_unsaved(string change)
    {
        await using var service = new ModuleService(shop, server.ConnectString);
        await service.StartAsync(async (sales, _, cart) =>
        {
            var (old, added) = (sales.Update(new CartLine { Cart = cart, Item = "old", N = 7 }), sales.Add(cart, "a"));
            await Assert.ThrowsAsync<DbUpdateConcurrencyException>(() => sales.SaveChangesAsync());
            return change switch
            {
                "further entity" => sales.Add(cart, "b"),
                "fewer entities" => old.State = EntityState.Detached,
                "other value" => added.N = 2,
                "other key" => added.Item = "b",
                "other state" => old.State = EntityState.Deleted,
                _ => old.Property(line => line.N).OriginalValue = 1,
            };
        });

        var (response, lines) = await service.PostAsync(CommandWork.Begins);

        Assert.StartsWith("500 Sales has unsaved changes", response);
        Assert.Equal(Unchanged, lines);
    }

    [Theory]
    [InlineData("enlisted")]
    [InlineData("replaced exception")]
    public async Task Save_after_the_work_does_not_commit_the_failed_changes_alone(string way)
    {
        await using var service = await StartAsync();
        var options = new DbContextOptionsBuilder(service.Options())
            .AddInterceptors(way == "replaced exception" ? [new Translator()] : []);
        await using ModuleContext sales = new Sales(options.Options), books = new Books(service.Options());
        var cart = await service.CreateCartAsync();

        await service.Transactions.RunAsync(books, async (transaction, token) =>
        {
            await transaction.EnlistAsync(sales, token);
            await sales.SaveAsync(cart, "a");
            await Assert.ThrowsAnyAsync<DbUpdateException>(() => sales.SaveAsync(cart, "old"));
        });
        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => sales.SaveChangesAsync());
        sales.ChangeTracker.Clear();
        await sales.SaveAsync(cart, "b");

        Assert.EndsWith("would commit them alone: call ChangeTracker.Clear() after that failure", error.Message);
        Assert.Equal("a=1 b=1 old=1", await service.ReadAsync(cart));
    }

    [Fact]
    public async Task Failure_that_an_earlier_work_has_caught_does_not_excuse_the_same_change()
    {
        await using var service = await StartAsync();
        await using ModuleContext sales = new Sales(service.Options()), books = new Books(service.Options());
        var duplicate = new CartLine { Cart = await service.CreateCartAsync(), Item = "old", N = 2 };
        await RunAsync(() => Assert.ThrowsAsync<DbUpdateException>(() => sales.SaveChangesAsync()));
        sales.ChangeTracker.Clear();

        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => RunAsync(() => books.SaveAsync(duplicate.Cart, "a")));

        Assert.StartsWith("Sales has unsaved changes", error.Message);
        Assert.Equal(Unchanged, await service.ReadAsync(duplicate.Cart));

        Task RunAsync(Func<Task> work) => service.Transactions.RunAsync(books, async (_, _) =>
        {
            (await ModuleService.JoinAsync(sales)).Add(duplicate);
            await work();
        });
    }

    [Fact]
    public async Task RunAsync_saves_the_changes_if_the_work_has_removed_the_cause()
    {
        await using var service = await StartAsync();
        await using var sales = new Sales(service.Options());
        var cart = await service.CreateCartAsync();

        await service.Transactions.RunAsync(sales, async (_, token) =>
        {
            sales.Add(cart, "old").N = 2;
            await Assert.ThrowsAsync<DbUpdateException>(() => sales.SaveChangesAsync(token));
            await sales.Set<CartLine>().Where(line => line.Cart == cart).ExecuteDeleteAsync(token);
        });

        Assert.Equal("old=2", await service.ReadAsync(cart));
    }

    [Theory]
    [InlineData("never saved")]
    [InlineData("changed since")]
    [InlineData("caught")]
    public async Task RunAsync_throws_the_failure_of_its_own_save(string way)
    {
        await using var service = await StartAsync(isMySql: true);
        await using var sales = new Sales(service.Options());
        var cart = await service.CreateCartAsync();

        await Assert.ThrowsAsync<DbUpdateException>(() => service.Transactions.RunAsync(sales, async (_, token) =>
        {
            await sales.SaveAsync(cart, "a");
            sales.Add(cart, "left to RunAsync");
            var duplicate = sales.Add(cart, "old");
            var saving = way == "never saved" ? Task.CompletedTask : sales.SaveChangesAsync(token);
            await Record.ExceptionAsync(() => saving);
            duplicate.N += way == "changed since" ? 1 : 0;
        }));

        Assert.Equal(Unchanged, await service.ReadAsync(cart));
    }

    [Fact]
    public void Temporary_failure_is_no_rejection()
    {
        Assert.False(FailedSave.IsRejection(Failure("40P01")));
        Assert.True(FailedSave.IsRejection(Failure("23505")));

        static DbUpdateException Failure(string code) => new("failed", new Npgsql.PostgresException("", "", "", code));
    }

    private async Task<ModuleService> StartAsync(bool isMySql = false)
    {
        var service = new ModuleService(shop, server.ConnectString, isMySql: isMySql);
        await service.StartAsync((_, _, _) => throw new NotSupportedException());
        return service;
    }

    /// <summary>Replaces the exception, so that the context raises no event.</summary>
    private sealed class Translator : SaveChangesInterceptor
    {
        public override Task SaveChangesFailedAsync(
            DbContextErrorEventData eventData, CancellationToken cancellationToken = default) =>
            throw new DbUpdateException("the key exists", eventData.Exception);
    }
}

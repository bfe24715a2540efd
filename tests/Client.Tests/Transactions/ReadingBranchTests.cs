using System.Data;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.EntityFrameworkCore;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A branch that has only read does not block a later call of its service.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class ReadingBranchTests(ShopDatabases shop, GrainKeeperTestServer server)
    : IClassFixture<GrainKeeperTestServer>, IAsyncLifetime, IAsyncDisposable
{
    private static readonly Dictionary<string, string> Statements = new()
    {
        ["read"] = "SELECT count(*) FROM line",
        ["write"] = "INSERT INTO line VALUES ({0}, 'a', 1)",
        ["share"] = "SELECT FROM line WHERE cart = -{0} FOR SHARE",
        ["update"] = "UPDATE line SET n = 2 WHERE cart = -{0}",
        ["advisory"] = "SELECT pg_advisory_xact_lock_shared({0})",
        ["identify"] = "SELECT pg_current_xact_id()",
    };

    private readonly JoiningService _service = new(shop, server.ConnectString, StoreKind.Postgres);
    private int _cart;

    public async Task InitializeAsync()
    {
        await _service.StartAsync(app =>
        {
            app.MapPost("/{name}", RunAsync).JoinTransaction<CartStore>();
            app.MapPost("/open/{name}", RunAsync).JoinTransaction<CartStore>(new() { Continues = true });
            app.MapPost("/repeatable/{name}", RunAsync)
                .JoinTransaction<CartStore>(new() { IsolationLevel = IsolationLevel.RepeatableRead });
        });
        _cart = await _service.CreateCartAsync();

        static Task<int> RunAsync(Cart cart, string name) =>
            cart.Store.Database.ExecuteSqlRawAsync(Statements[name], cart.Id);
    }

    public ValueTask DisposeAsync() => _service.DisposeAsync();

    Task IAsyncLifetime.DisposeAsync() => DisposeAsync().AsTask();

    [Theory]
    [InlineData("read read write", true)]
    [InlineData("read open/write", true)]
    [InlineData("read write read", false)]
    [InlineData("open/read write", false)]
    [InlineData("repeatable/read write", false)]
    [InlineData("share write", false)]
    [InlineData("update write", false)]
    [InlineData("advisory write", false)]
    [InlineData("identify write", false)]
    public Task Only_a_plain_read_admits_a_later_call(string calls, bool commits) =>
        ExpectAsync(calls, commits, (transaction, path) => transaction.CallAsync(async () =>
            (await _service.Http.PostAsync($"/{path}?cart={_cart}", null)).EnsureSuccessStatusCode().Dispose()));

    [Theory]
    [InlineData("read read write", true)]
    [InlineData("write read", false)]
    public Task Transport_without_keys_has_the_same_rule(string calls, bool commits) =>
        ExpectAsync(calls, commits, (transaction, name) => transaction.CallServiceAsync(async token =>
        {
            using var service = TransactionWork.Separately();
            var branch = await _service.Keeper.Transactions.JoinAsync(token, shop.Stock, async (_, connection, end) =>
            {
                await using var command = connection.CreateCommand();
                command.CommandText = Statements[name].Replace("{0}", $"{_cart}", StringComparison.Ordinal);
                return await command.ExecuteNonQueryAsync(end);
            });
            return (0, (string?)branch.Vote);
        }));

    /// <summary>Expects a commit of all calls, or the refusal of the last one.</summary>
    private async Task ExpectAsync(string calls, bool commits, Func<TransactionBuilder, string, Task> call)
    {
        await using (var transaction = await _service.Keeper.Transactions.BeginAsync())
        {
            foreach (var earlier in calls.Split(' ')[..^1])
            {
                await call(transaction, earlier);
            }

            var error = await Record.ExceptionAsync(() => call(transaction, calls.Split(' ')[^1]));
            Assert.Equal(
                commits ? null : new JoinFailedException(JoinFailure.Separate).Message,
                error?.GetBaseException().Message);
            await (commits ? transaction.CommitAsync() : Task.CompletedTask);
        }

        await _service.Keeper.Branches.Idle;
        Assert.Equal(commits ? "a=1 old=1" : JoiningService.Unchanged, await _service.ReadAsync(_cart));
        Assert.Equal(0, await shop.CountPreparedAsync());
    }
}

using System.Data;
using System.Data.Common;
using System.Net;
using System.Net.Sockets;
using Dapper;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.Data.Sqlite;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>With <c>JoinTransactions=false</c>, <c>RunAsync</c> commits an ordinary transaction.</summary>
[Collection(nameof(ShopDatabases))]
[Trait("Tier", "Full")]
public sealed class LocalWorkTests : IAsyncLifetime, IDisposable
{
    private const int Cart = 1;
    private readonly TcpListener _silent = new(IPAddress.Loopback, 0);
    private readonly SqliteConnection _sqlite = new("Data Source=:memory:");
    private readonly List<string> _actions = [];
    private readonly ShopDatabases _shop;
    private readonly IHost _host;
    private readonly Sales _sales;

    public LocalWorkTests(ShopDatabases shop)
    {
        _silent.Start();
        var builder = Host.CreateEmptyApplicationBuilder(null);
        builder.Configuration["GrainKeeper:Servers"] = _silent.LocalEndpoint.ToString();
        builder.Configuration["GrainKeeper:JoinTransactions"] = "false";
        builder.AddGrainKeeperClient();
        (_shop, _host) = (shop, builder.Build());
        _sales = new(new DbContextOptionsBuilder().UseSqlite(_sqlite).UseGrainKeeperTransactions()
            .EnableServiceProviderCaching(false).Options);
    }

    private ITransactions Transactions => _host.Services.GetRequiredService<IGrainKeeperClient>().Transactions;

    public async Task InitializeAsync()
    {
        await _sqlite.OpenAsync();
        await _sales.Database.EnsureCreatedAsync();
        await _sales.SaveAsync(Cart, "old");
    }

    public Task DisposeAsync() => ((IAsyncDisposable)_host).DisposeAsync().AsTask();

    public void Dispose()
    {
        _sales.Dispose();
        _sqlite.Dispose();
        _silent.Dispose();
        _host.Dispose();
    }

    [Theory]
    [InlineData(false, "a called inner last old")]
    [InlineData(true, "old")]
    public async Task Context_commits_with_a_nested_work_and_then_runs_the_actions(bool fails, string rows)
    {
        var error = await Record.ExceptionAsync(() => Transactions.RunAsync(_sales, async (transaction, token) =>
        {
            await transaction.EnlistAsync(_sales, token);
            await _sales.SaveAsync(Cart, "a");
            await transaction.CallAsync(() => _sales.SaveAsync(Cart, "called"), token);
            await Transactions.RunAsync(_sales, InnerAsync, token);
            _sales.Add(Cart, "last");
            await (fails ? throw new OverflowException() : Task.CompletedTask);
        }));
        await _sales.SaveChangesAsync();

        Assert.Equal((fails ? typeof(OverflowException) : null, rows), (error?.GetType(), await ReadAsync()));
        Assert.Equal(fails ? [] : [rows], _actions);

        Task InnerAsync(TransactionBuilder transaction, CancellationToken token)
        {
            transaction.AfterCommit(async _ => _actions.Add(await ReadAsync()));
            return Task.FromResult(_sales.Add(Cart, "inner"));
        }
    }

    [Fact]
    public async Task Context_has_the_rule_on_older_entities()
    {
        var older = _sales.Set<CartLine>().Local.Single();

        await Transactions.RunAsync(_sales, (_, _) => _sales.SaveAsync(Cart, "a"));
        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => Transactions.RunAsync(_sales, (_, _) => Task.FromResult(older.N++)));

        Assert.StartsWith("a CartLine from before a work has changed", error.Message);
        Assert.Equal("a old", await ReadAsync());
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Further_participant_is_refused_with_the_name_of_the_setting(bool isTree)
    {
        var error = await Assert.ThrowsAsync<InvalidOperationException>(
            () => Transactions.RunAsync(_sales, async (transaction, _) =>
            {
                await _sales.SaveAsync(Cart, "a");
                return isTree ? transaction.Tree("root") : transaction.Enlist(new HookedResource());
            }));

        Assert.Contains("because GrainKeeper:JoinTransactions is false", error.Message);
        Assert.Equal("old", await ReadAsync());
    }

    [Theory]
    [InlineData("SQLite")]
    [InlineData("PostgreSQL")]
    [InlineData("MySQL")]
    public async Task Connection_commits_only_after_a_success_and_keeps_its_state(string kind)
    {
        await using DbConnection own = (kind == "MySQL" ? (DbDataSource)_shop.MySql.Stock : _shop.Stock)
            .CreateConnection();
        var (connection, order) = (kind == "SQLite" ? _sqlite : own, _shop.NextOrder());
        await _sqlite.ExecuteAsync("CREATE TABLE taken (id int PRIMARY KEY)");

        await Assert.ThrowsAsync<OverflowException>(() => RunAsync(() => throw new OverflowException()));
        await (kind == "PostgreSQL"
            ? Assert.ThrowsAnyAsync<DbException>(() => RunAsync(() => Record.ExceptionAsync(InsertAsync)))
            : Task.CompletedTask);
        await RunAsync(() => Task.CompletedTask);

        Assert.Equal(kind == "SQLite" ? ConnectionState.Open : ConnectionState.Closed, connection.State);
        await connection.ExecuteAsync("BEGIN; ROLLBACK");
        Assert.Equal(1, await connection.ExecuteScalarAsync<int>($"SELECT count(*) FROM taken WHERE id = {order}"));

        Task InsertAsync() => connection.ExecuteAsync($"INSERT INTO taken VALUES ({order})");

        Task RunAsync(Func<Task> end) => Transactions.RunAsync(connection, async (_, _) =>
        {
            await Transactions.RunAsync(connection, (_, _) => InsertAsync(), CancellationToken.None);
            await end();
        });
    }

    [Fact]
    public async Task Context_does_not_report_success_after_a_caught_error_of_PostgreSQL()
    {
        var options = new DbContextOptionsBuilder().UseNpgsql(_shop.Stock).EnableServiceProviderCaching(false);
        await using var sales = new Sales(options.Options);

        var error = await Assert.ThrowsAnyAsync<DbException>(() => Transactions.RunAsync(
            sales, (_, token) => Record.ExceptionAsync(() => sales.Database.ExecuteSqlAsync($"SELECT 1 / 0", token))));

        Assert.Equal("25P02", error.SqlState);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Work_that_ignores_its_cancellation_does_not_commit(bool hasContext)
    {
        using var stop = new CancellationTokenSource();

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => hasContext
            ? Transactions.RunAsync(_sales, WorkAsync, stop.Token)
            : Transactions.RunAsync(_sqlite, WorkAsync, stop.Token));

        Assert.Equal("old", await ReadAsync());

        async Task WorkAsync(TransactionBuilder transaction, CancellationToken token)
        {
            await _sales.Set<CartLine>().ExecuteDeleteAsync(token);
            await stop.CancelAsync();
        }
    }

    private async Task<string> ReadAsync() =>
        string.Join(' ', await _sqlite.QueryAsync<string>("SELECT item FROM line ORDER BY item"));
}

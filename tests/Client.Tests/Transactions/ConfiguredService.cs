using System.Data.Common;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Testing;
using Microsoft.AspNetCore.Builder;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.Extensions.DependencyInjection;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A service with one endpoint, whose context each test configures. It gets the number of its call.</summary>
internal sealed class ConfiguredService(ShopDatabases shop, GrainKeeperTestServer server, bool isMySql)
    : IAsyncDisposable
{
    private readonly JoiningService _service =
        new(shop, server.ConnectString, isMySql ? StoreKind.PooledMySql : StoreKind.Postgres);

    private readonly List<DbDataSource> _sources = [];
    private ServerVersion? _version;

    /// <summary>The number of the running call in its transaction, from 0.</summary>
    public int Call { get; private set; }

    public BranchOptions Options { get; set; } = new();

    public string Text => isMySql
        ? shop.MySql.TextOf("stock") + ";AllowUserVariables=true;UseAffectedRows=false;IgnoreCommandTransaction=true"
        : shop.Stock.ConnectionString;

    public DbDataSource Database => _service.Database;

    public ServerVersion Version => _version ??= ServerVersion.AutoDetect(Text);

    /// <summary>Returns a query for the tenant that <see cref="Choose"/> has set, or for <c>none</c>.</summary>
    public string Tenant => isMySql
        ? "SELECT cast(coalesce(@tenant, 'none') AS char) AS Value"
        : "SELECT coalesce(nullif(current_setting('app.tenant', true), ''), 'none') AS \"Value\"";

    public string Choose(string tenant) => $"SET {(isMySql ? "@tenant" : "app.tenant")} = '{tenant}'";

    public Task<string> ReadTenantAsync(DatabaseFacade database) => database.SqlQueryRaw<string>(Tenant).SingleAsync();

    public DbDataSource Postgres(string settings, Action<NpgsqlDataSourceBuilder> configure)
    {
        var builder = new NpgsqlDataSourceBuilder($"{Text};{settings}");
        configure(builder);
        _sources.Add(builder.Build());
        return _sources[^1];
    }

    public DbDataSource MySql(Action<MySqlDataSourceBuilder> configure)
    {
        var builder = new MySqlDataSourceBuilder(Text);
        configure(builder);
        _sources.Add(builder.Build());
        return _sources[^1];
    }

    /// <summary>Starts with a data source or a connection string for each request.</summary>
    public Task StartAsync(
        Func<object> target, Func<DatabaseFacade, Task<string>> endpoint, params IInterceptor[] interceptors) =>
        StartAsync(
            options => ((target(), isMySql) switch
            {
                (DbDataSource source, true) => options.UseMySql(source, Version),
                (DbDataSource source, false) => options.UseNpgsql(source),
                (var text, true) => options.UseMySql((string)text, Version),
                (var text, false) => options.UseNpgsql((string)text),
            }).AddInterceptors(interceptors),
            endpoint);

    public Task StartAsync(Action<DbContextOptionsBuilder> configure, Func<DatabaseFacade, Task<string>> endpoint) =>
        _service.StartAsync(
            app => WorkStepTests.Report(app).MapPost("/", (Empty context) => endpoint(context.Database))
                .JoinTransaction<Empty>(Options),
            builder => builder.Services.AddDbContext<Empty>(options =>
                configure(options.UseGrainKeeperTransactions().EnableServiceProviderCaching(false))));

    /// <summary>Requires the same answers without a transaction and in one.</summary>
    public async Task ExpectAsync(params string[] answers)
    {
        Assert.Equal(answers, await CallAloneAsync(answers.Length));
        Assert.Equal(answers, await CallJoinedAsync(answers.Length));
    }

    /// <summary>Requires answers without a transaction, and in one a refusal of the last call.</summary>
    public async Task ExpectRefusalAsync(string remedy, params string[] answers)
    {
        Assert.Equal(answers, await CallAloneAsync(answers.Length));
        var joined = await CallJoinedAsync(answers.Length);
        Assert.Equal(answers[..^1], joined[..^1]);
        Assert.StartsWith("500 ", joined[^1], StringComparison.Ordinal);
        Assert.Contains(remedy, joined[^1], StringComparison.Ordinal);
    }

    public async Task<string[]> CallJoinedAsync(int calls)
    {
        var answers = new string[calls];
        await using (var transaction = await _service.Keeper.Transactions.BeginAsync())
        {
            for (Call = 0; Call < calls; Call++)
            {
                answers[Call] = await transaction.CallAsync(PostAsync);
            }

            await transaction.CommitOrThrowAsync();
        }

        await _service.Keeper.Branches.Idle;
        return answers;
    }

    public async ValueTask DisposeAsync()
    {
        await _service.DisposeAsync();
        foreach (var source in _sources)
        {
            await source.DisposeAsync();
        }
    }

    private async Task<string[]> CallAloneAsync(int calls)
    {
        var answers = new string[calls];
        for (Call = 0; Call < calls; Call++)
        {
            answers[Call] = await PostAsync();
        }

        return answers;
    }

    private async Task<string> PostAsync()
    {
        using var response = await _service.Http.PostAsync("/", null);
        var body = await response.Content.ReadAsStringAsync();
        return response.IsSuccessStatusCode ? body : $"{(int)response.StatusCode} {body}";
    }

    private sealed class Empty(DbContextOptions<Empty> options) : DbContext(options);
}

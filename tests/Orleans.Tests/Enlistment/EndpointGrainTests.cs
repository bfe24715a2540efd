using System.Net;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using Npgsql;

namespace GrainKeeper.Orleans.Tests.Enlistment;

/// <summary>An endpoint that joins by the attribute, and changes both a row and a grain.</summary>
[Collection(nameof(GrainKeeperFixture))]
[Trait("Tier", "Full")]
public sealed class EndpointGrainTests(GrainKeeperFixture keeper)
{
    [Fact]
    public async Task Row_and_grain_of_an_endpoint_commit_only_if_its_call_succeeds_and_the_caller_commits()
    {
        var servers = await PurseCluster.CreateChrootAsync(keeper);
        using var postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
        await using var database =
            NpgsqlDataSource.Create($"Host=127.0.0.1:{postgres.Port};Username=gk;Database=postgres");
        await database.CreateCommand("create table payment (amount int)").ExecuteNonQueryAsync();
        await using var bank = await new PurseCluster(servers, new()).StartAsync();
        var purse = bank.NewPurse();
        await using var app = Build(servers, database);
        app.MapPost("/{amount}/{status}", [JoinTransaction<Store>] async (Store store, int amount, int status) =>
        {
            await purse.Add(amount);
            await store.Database.ExecuteSqlAsync($"insert into payment values ({amount})");
            return Results.StatusCode(status);
        });
        await app.StartAsync();
        var http = app.Services.GetRequiredService<IHttpClientFactory>().CreateClient("own");

        await CallAsync(1, HttpStatusCode.OK, commits: false);
        await CallAsync(2, HttpStatusCode.PaymentRequired, commits: true);
        await CallAsync(4, HttpStatusCode.OK, commits: true);
        await PostAsync(8, HttpStatusCode.OK);

        await bank.SettlesAsync(purse, 12);
        await using var rows = database.CreateCommand(
            "select array_agg(amount order by amount) from payment where not exists (select from pg_prepared_xacts)");
        int[] committed = [4, 8];
        Assert.Equal(committed, await rows.ExecuteScalarAsync());

        async Task CallAsync(int amount, HttpStatusCode status, bool commits)
        {
            await using var caller = await bank.Keeper.Transactions.BeginAsync();
            await caller.CallAsync(() => PostAsync(amount, status));
            await (commits ? caller.CommitOrThrowAsync() : Task.CompletedTask);
        }

        async Task PostAsync(int amount, HttpStatusCode status)
        {
            using var response = await http.PostAsync($"{app.Urls.Single()}/{amount}/{(int)status}", null);
            Assert.Equal(status, response.StatusCode);
        }
    }

    [Fact]
    public async Task Endpoint_releases_a_grain_that_it_has_read_for_a_writer_that_waits()
    {
        var servers = await PurseCluster.CreateChrootAsync(keeper);
        using var postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
        await using var database =
            NpgsqlDataSource.Create($"Host=127.0.0.1:{postgres.Port};Username=gk;Database=postgres");
        await using var bank = await new PurseCluster(servers, new()).StartAsync();
        var (purse, read, written) = (bank.NewPurse(), new TaskCompletionSource(), new TaskCompletionSource());
        await using var app = Build(servers, database);
        app.MapPost("/", async () =>
        {
            await purse.Read();
            read.SetResult();
            await written.Task;
        }).JoinTransaction<Store>(new() { Begins = true });
        await app.StartAsync();
        var http = app.Services.GetRequiredService<IHttpClientFactory>().CreateClient("own");

        var request = http.PostAsync(app.Urls.Single(), null);
        await Task.WhenAny(read.Task, request);
        var failure = await Record.ExceptionAsync(() => purse.Add(5));
        written.SetResult();

        using var response = await request;
        Assert.Equal((null, HttpStatusCode.OK, 5), (failure, response.StatusCode, await purse.Read()));
    }

    [Fact]
    public async Task One_clause_catches_the_exception_of_a_grain_in_and_around_every_work()
    {
        var servers = await PurseCluster.CreateChrootAsync(keeper);
        using var postgres = await ExternalStoreProcess.StartPostgresAsync("max_prepared_transactions=10");
        await using var database =
            NpgsqlDataSource.Create($"Host=127.0.0.1:{postgres.Port};Username=gk;Database=postgres");
        await using var bank = await new PurseCluster(servers, new()).StartAsync();
        await using var connection = database.CreateConnection();
        var (purse, caught, steps) = (bank.NewPurse(), new List<string>(), new Queue<Func<Task>>());
        var stock = CashierGrain.With(bank.Client, _ => throw new OutOfStockException("no tea"));
        await using var app = Build(servers, database);
        app.Use((http, next) => CatchAsync(() => next(http)));
        app.MapPost("/", () => steps.Dequeue()()).JoinTransaction<Store>(new() { Begins = true });
        await app.StartAsync();
        var http = app.Services.GetRequiredService<IHttpClientFactory>().CreateClient("own");
        Func<Func<Task>, Task>[] works =
        [
            work => CatchAsync(() => bank.Keeper.Transactions.RunAsync(connection, (_, _) => work())),
            work => CatchAsync(() => bank.Keeper.Transactions.RunAsync(bank.Grains, connection, (_, _) => work())),
            async work =>
            {
                steps.Enqueue(work);
                using var response = await http.PostAsync(app.Urls.Single(), null);
            },
        ];

        foreach (var grain in (ICashier[])[stock, CashierGrain.With(bank.Client, upper => upper.Own(stock).Run())])
        {
            foreach (var run in works)
            {
                await run(async () =>
                {
                    await purse.Add(30);
                    await CatchAsync(grain.Run, rethrows: true);
                });
            }
        }

        string[] around = ["OrleansTransactionAborted", "OutOfStock", "OrleansTransactionAborted"];
        Assert.Equal(
            around.Concat(around).SelectMany(type => (string[])["OrleansTransactionAborted", type]),
            caught.Select(type => type[..^nameof(Exception).Length]));
        Assert.Equal(0, await purse.Read());

        async Task CatchAsync(Func<Task> step, bool rethrows = false)
        {
            try
            {
                await step();
            }
            catch (Exception e) when (e.GetBaseException() is OutOfStockException { Message: "no tea" })
            {
                caught.Add(e.GetType().Name);
                if (rethrows)
                {
                    throw;
                }
            }
        }
    }

    private static WebApplication Build(string servers, NpgsqlDataSource database)
    {
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(o => o.Listen(IPAddress.Loopback, 0));
        builder.Configuration["GrainKeeper:Servers"] = servers;
        builder.Configuration["GrainKeeper:ClusterId"] = TestSilo.Cluster;
        builder.Configuration["GrainKeeper:ConnectAtStart"] = "true";
        builder.AddGrainKeeperTransactions(database);
        builder.Services.AddRouting().AddDbContext<Store>(o => o.UseNpgsql(database).UseGrainKeeperTransactions());
        builder.Services.AddHttpClient("own").AddGrainKeeperTransactionHandler()
            .ConfigurePrimaryHttpMessageHandler(() => new SocketsHttpHandler { UseProxy = false });
        return builder.Build();
    }

    private sealed class Store(DbContextOptions<Store> options) : DbContext(options);
}

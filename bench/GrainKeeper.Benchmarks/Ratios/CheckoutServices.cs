using System.Data.Common;
using System.Diagnostics;
using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Npgsql;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>
/// Three web services, each a process with its own database. Clients send orders to the first, which changes a row in
/// each database: by calls in a transaction, on its own three connections, or by calls with local commits.
/// With attributes, all three use EF Core. A cart calls only the second service, once for each of its lines.
/// The first also has endpoints that call nobody: one with <c>Begins</c>, and one with a transaction of EF Core.
/// </summary>
internal sealed class CheckoutServices(ConnectString servers, string postgres) : IAsyncDisposable
{
    private const int Lines = 3;
    private static readonly string[] Databases = ["gk_orders", "gk_stock", "gk_payment"];

    // On a slower network: the port before those of the called services' relays, and how much higher these listen.
    private static readonly int Relays = NumberOf("GK_BENCH_RELAYS");
    private static readonly int RelayOffset = NumberOf("RELAY_OFFSET");
    private readonly HttpClient _http = new(new SocketsHttpHandler { UseProxy = false });
    private readonly List<Process> _processes = [];
    private string? _orders;

    /// <summary>Runs a service until its input is closed. Its first line of output is its address.</summary>
    public static async Task ServeAsync(string servers, string postgres, string database, string[] called)
    {
        var sources = Databases.ToDictionary(name => name, name => SourceOf(postgres, name));
        var own = sources[database];
        var relay = Relays > 0 && called is [] ? Relays + Array.IndexOf(Databases, database) : (int?)null;
        var builder = WebApplication.CreateSlimBuilder(["--urls", $"http://127.0.0.1:{relay + RelayOffset ?? 0}"]);
        builder.Logging.ClearProviders();
        builder.AddGrainKeeperClient(configure: client => client.Servers = servers);

        // The caller also changes the databases of the services on its own connections.
        builder.Services.AddGrainKeeperTransactions(o => o.Recover(called is [] ? [own] : sources.Values));
        builder.Services.AddDbContextPool<CheckoutStore>(o => o.UseNpgsql(own).UseGrainKeeperTransactions());
        builder.Services.AddHttpClient("called").AddGrainKeeperTransactionHandler()
            .ConfigurePrimaryHttpMessageHandler(() => new SocketsHttpHandler { UseProxy = false });
        await using var app = builder.Build();
        var keeper = app.Services.GetRequiredService<IGrainKeeperClient>();
        var http = app.Services.GetRequiredService<IHttpClientFactory>().CreateClient("called");
        app.MapPost("/branch/{row}", (HttpContext request, int row) =>
            request.JoinTransactionAsync(own, (_, connection, _) => ChangeAsync(connection, row)));
        app.MapPost("/services/{row}", (int row) => OrderAsync(own, row, transaction =>
            Task.WhenAll(called.Select(url => transaction.CallAsync(() => PostAsync(http, $"{url}/branch/{row}"))))));
        app.MapPost("/joined/{row}", [JoinTransaction<CheckoutStore>] (CheckoutStore store, int row) =>
            store.ChangeAsync(row));
        app.MapPost("/attributes/{row}", (CheckoutStore store, int row) =>
            keeper.Transactions.RunAsync(store, async (transaction, token) =>
            {
                await store.ChangeAsync(row);
                await Task.WhenAll(
                    called.Select(url => transaction.CallAsync(() => PostAsync(http, $"{url}/joined/{row}"), token)));
            }));
#if !EARLIER_RELEASE
        app.MapPost("/begins/{row}", (CheckoutStore store, int row) => store.ChangeAsync(row))
            .JoinTransaction<CheckoutStore>(new() { Begins = true });
#endif
        app.MapPost("/endpoint/{row}", async (CheckoutStore store, int row) =>
        {
            await using var transaction = await store.Database.BeginTransactionAsync();
            await store.ChangeAsync(row);
            await transaction.CommitAsync();
        });
        app.MapPost("/enlisted/{row}", async (int row) =>
        {
            await using var stock = sources[Databases[1]].CreateConnection();
            await using var payment = sources[Databases[2]].CreateConnection();
            await OrderAsync(own, row, async transaction =>
            {
                await transaction.EnlistAsync(stock);
                await transaction.EnlistAsync(payment);
                await Task.WhenAll(ChangeAsync(stock, row), ChangeAsync(payment, row));
            });
        });
        app.MapPost("/unsafe/{row}", async (int row) =>
        {
            await using var connection = await own.OpenConnectionAsync();
            await using var transaction = await connection.BeginTransactionAsync();
            await ChangeAsync(connection, row);
            await Task.WhenAll(called.Select(url => PostAsync(http, $"{url}/unsafe/{row}")));
            await transaction.CommitAsync();
        });
        await using var defaultPool = NpgsqlDataSource.Create($"{postgres};Database={database}");
        MapCarts("carts", new BranchOptions { Continues = false });
        MapCarts("continued-carts", new BranchOptions { Continues = true });
        await app.StartAsync();
        Console.WriteLine(relay is null ? app.Urls.Single() : $"http://127.0.0.1:{relay}");
        await Console.In.ReadToEndAsync();
        await app.StopAsync();

        void MapCarts(string kind, BranchOptions options)
        {
            app.MapPost($"/{kind}/line/{{row}}", (HttpContext request, int row) =>
                request.JoinTransactionAsync(defaultPool, (_, connection, _) => ChangeAsync(connection, row), options));
            app.MapPost($"/{kind}/{{row}}", (int row) => OrderAsync(defaultPool, row, async transaction =>
            {
                foreach (var line in Enumerable.Range(Lines * row, Lines))
                {
                    await transaction.CallAsync(() => PostAsync(http, $"{called[0]}/{kind}/line/{line}"));
                }
            }));
        }

        async Task OrderAsync(NpgsqlDataSource source, int row, Func<TransactionBuilder, Task> others)
        {
            await using var connection = source.CreateConnection();
            await using var transaction = await keeper.Transactions.BeginAsync();
            await transaction.EnlistAsync(connection);
            await ChangeAsync(connection, row);
            await others(transaction);
            await transaction.CommitOrThrowAsync();
        }
    }

    public async Task<Func<int, CancellationToken, Task>> CreateAsync(string kind)
    {
        _orders ??= await StartAsync(
            Databases[0], await StartAsync(Databases[1]), await StartAsync(Databases[2]));

        // A service commits a moment after its caller, so the client's next order takes another row.
        var (sent, rows) = (0, kind is "carts" or "continued-carts" ? 1_000 / Lines : 1_000);
        return (client, _) => PostAsync(_http, $"{_orders}/{kind}/{Interlocked.Increment(ref sent) % rows}");
    }

    public async ValueTask DisposeAsync()
    {
        _http.Dispose();
        foreach (var process in _processes)
        {
            process.StandardInput.Close();
            await process.WaitForExitAsync();
            process.Dispose();
        }
    }

    private static int NumberOf(string variable) =>
        int.Parse(Environment.GetEnvironmentVariable(variable) ?? "0", CultureInfo.InvariantCulture);

    private static NpgsqlDataSource SourceOf(string postgres, string database) =>
        NpgsqlDataSource.Create($"{postgres};Database={database};Maximum Pool Size=40");

    private static async Task PostAsync(HttpClient http, string url)
    {
        using var response = await http.PostAsync(url, null);
        response.EnsureSuccessStatusCode();
    }

    private static async Task ChangeAsync(DbConnection connection, int row)
    {
        await using var command = (NpgsqlCommand)connection.CreateCommand();
        command.CommandText = "update bench set n = n + 1 where id = $1";
        command.Parameters.AddWithValue(row);
        await command.ExecuteNonQueryAsync();
    }

    private async Task<string> StartAsync(string database, params string[] called)
    {
        await using (var server = NpgsqlDataSource.Create(postgres))
        await using (var own = SourceOf(postgres, database))
        {
            await server.CreateCommand($"drop database if exists {database}").ExecuteNonQueryAsync();
            await server.CreateCommand($"create database {database}").ExecuteNonQueryAsync();
            await own.CreateCommand("create table bench (id int primary key, n bigint); "
                + "insert into bench select generate_series(0, 999), 0").ExecuteNonQueryAsync();
        }

        var program = typeof(Program).Assembly.Location;
        var start = new ProcessStartInfo("dotnet", [program, "checkout", $"{servers}", postgres, database, .. called])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
        };
        _processes.Add(Process.Start(start)!);
        return await _processes[^1].StandardOutput.ReadLineAsync()
            ?? throw new InvalidOperationException($"the service of {database} has not started");
    }
}

using System.Net;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using MySqlConnector;
using Npgsql;
using static GrainKeeper.Client.Tests.Transactions.HotelContexts;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>A web service with <see cref="HotelEndpoints"/>, and its caller.</summary>
internal sealed class HotelService(HotelDatabases databases) : IAsyncDisposable
{
    /// <summary>The message of an endpoint that is asked to fail at its end.</summary>
    public const string Overbooked = "the hotel is overbooked";

    private WebApplication? _app;
    private HttpClient _http = null!;

    public GrainKeeperClient Keeper => _app!.Services.GetRequiredService<GrainKeeperClient>();

    public async Task StartAsync(string servers, BranchOptions options)
    {
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(o => o.Listen(IPAddress.Loopback, 0));
        builder.AddGrainKeeperClient(configure: s => (s.Servers, s.ConnectAtStart) = (servers, true));
        builder.Services.AddGrainKeeperTransactions(Recover);
        builder.Services.AddRouting().AddHttpContextAccessor().AddSingleton(databases).AddScoped<HotelVisit>();
        builder.Services.AddHttpClient("own", http => http.BaseAddress = new(_app!.Urls.Single()))
            .ConfigurePrimaryHttpMessageHandler(() => new SocketsHttpHandler { UseProxy = false })
            .AddGrainKeeperTransactionHandler();
        AddContexts(builder.Services);
        _app = builder.Build();
        _app.Use(RunAsync);
        foreach (var endpoint in HotelEndpoints.All.Append(HotelEndpoints.Lobby))
        {
            Map(endpoint, HotelWork.None, options, AnswerAsync);
            Map(endpoint, HotelWork.Begins, options with { Begins = true }, AnswerAsync);
            Map(endpoint, HotelWork.Behaviour, null, visit => WrapAsync(visit, options));
            Map(endpoint, HotelWork.OpenContext, null, KeepOpenAsync);
        }

        await _app.StartAsync();
        _http = _app.Services.GetRequiredService<IHttpClientFactory>().CreateClient("own");
    }

    /// <summary>Returns the status and the body of the response.</summary>
    public async Task<string> PostAsync(
        HotelEndpoint endpoint, string tenant, int day, HotelWork work = HotelWork.None, bool fails = false)
    {
        var path = $"{work}/{endpoint.Name}?tenant={tenant}&day={day}&fails={fails}";
        using var response = await _http.PostAsync(path, null);
        return $"{(int)response.StatusCode} {await response.Content.ReadAsStringAsync()}";
    }

    public async ValueTask DisposeAsync()
    {
        await (_app?.StopAsync() ?? Task.CompletedTask);
        await (_app?.DisposeAsync() ?? default);
    }

    private static async Task<string> AnswerAsync(HotelVisit visit)
    {
        var answer = $"{await visit.Endpoint.Run(visit)} {string.Join(',', visit.Notes)}";
        return visit.Fails ? throw new OverflowException(Overbooked) : answer;
    }

    private static async Task<string> KeepOpenAsync(HotelVisit visit)
    {
        await visit.Database.OpenConnectionAsync();
        var answer = await AnswerAsync(visit);
        await visit.Db.SaveChangesAsync();
        return answer;
    }

    private static void Join(RouteHandlerBuilder endpoint, Type? context, BranchOptions options) =>
        _ = context?.Name switch
        {
            nameof(Desk) => endpoint.JoinTransaction<Desk>(options),
            nameof(Kitchen) => endpoint.JoinTransaction<Kitchen>(options),
            nameof(PooledDesk) => endpoint.JoinTransaction<PooledDesk>(options),
            nameof(SchemaDesk) => endpoint.JoinTransaction<SchemaDesk>(options),
            nameof(RoutedDesk) => endpoint.JoinTransaction<RoutedDesk>(options),
            nameof(ConfiguredDesk) => endpoint.JoinTransaction<ConfiguredDesk>(options),
            _ => endpoint,
        };

    /// <summary>The middleware, which chooses the tenant and reports exceptions.</summary>
    private static async Task RunAsync(HttpContext http, Func<Task> next)
    {
        var visit = http.RequestServices.GetRequiredService<HotelVisit>();
        visit.Tenant = visit.Endpoint.Filter is null ? visit.Asked : null;
        await (visit.Endpoint.Middleware?.Invoke(visit) ?? Task.CompletedTask);
        if (await Record.ExceptionAsync(next) is { } error && !http.Response.HasStarted)
        {
            http.Response.Clear();
            await Results.Text($"{error.Message} {error.InnerException?.Message}", statusCode: 500).ExecuteAsync(http);
        }
    }

    private void Map(HotelEndpoint endpoint, HotelWork work, BranchOptions? options, Func<HotelVisit, Task<string>> run)
    {
        var mapped = _app!.MapPost($"{work}/{endpoint.Name}", (HotelVisit visit) => run(visit)).WithMetadata(endpoint);
        mapped.AddEndpointFilter((call, next) =>
        {
            endpoint.Filter?.Invoke(call.GetArgument<HotelVisit>(0));
            return next(call);
        });
        if (options is not null)
        {
            Join(mapped, endpoint.Context, options);
            Join(mapped, endpoint.Second, options);
        }
    }

    private Task<string> WrapAsync(HotelVisit visit, BranchOptions options) => Keeper.Transactions.RunAsync(
        visit.Db,
        async (transaction, token) =>
        {
            await transaction.EnlistAsync(visit.Get(visit.Endpoint.Second ?? visit.Endpoint.Context), token);
            return await AnswerAsync(visit);
        },
        new EnlistedWorkOptions { MaxAttempts = 1, Settings = new() { LockWait = options.LockWait } });

    private void Recover(TransactionRecoveryOptions options) => options
        .Recover(databases.Sources.OfType<NpgsqlDataSource>()).Recover(databases.Sources.OfType<MySqlDataSource>());

    private void AddContexts(IServiceCollection services)
    {
        var shared = databases.TextOf(null);
        services.AddDbContext<Desk>((request, options) =>
        {
            var visit = request.GetRequiredService<HotelVisit>();
            options.AddInterceptors(visit.Endpoint.Interceptor is { } create ? [create(visit)] : []);
            databases.Use(options, visit.Endpoint.Target?.Invoke(visit) ?? shared, visit.Endpoint.Retries);
        });
        services.AddDbContext<ConfiguredDesk>().AddDbContext<Kitchen>(Configure);
        services.AddDbContextPool<PooledDesk>(Configure, poolSize: 2);
        services.AddDbContextPool<SchemaDesk>(
            (host, options) => Configure(options.AddInterceptors(new HotelInterceptors.SetUpAndUndo(
                () => host.GetRequiredService<IHttpContextAccessor>().HttpContext!.RequestServices
                    .GetRequiredService<HotelVisit>(),
                Tenancy.Schema))),
            poolSize: 2);
        services.AddPooledDbContextFactory<RoutedDesk>(Configure, poolSize: 2).AddScoped(request =>
        {
            var text = request.GetRequiredService<HotelVisit>().Text;
            var desk = request.GetRequiredService<IDbContextFactory<RoutedDesk>>().CreateDbContext();
            desk.Database.SetConnectionString(text);
            return desk;
        });

        void Configure(DbContextOptionsBuilder options) => databases.Use(options, shared);
    }
}

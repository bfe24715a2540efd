using System.Net;
using System.Reflection;
using Dapper;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Mvc.ApplicationParts;
using Microsoft.AspNetCore.Mvc.Controllers;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>How a service registers its context.</summary>
public enum StoreKind
{
    Postgres,
    PooledPostgres,
    PooledMySql,
}

/// <summary>A web service with the lines of carts, and its caller. A request names its cart in the query.</summary>
internal sealed class JoiningService(ShopDatabases shop, string servers, StoreKind kind) : IAsyncDisposable
{
    /// <summary>The lines of a new cart.</summary>
    public const string Unchanged = "old=1";

    public WebApplication App { get; private set; } = null!;

    public HttpClient Http { get; private set; } = null!;

    public GrainKeeperClient Keeper => App.Services.GetRequiredService<GrainKeeperClient>();

    public System.Data.Common.DbDataSource Database => kind == StoreKind.PooledMySql ? shop.MySql.Stock : shop.Stock;

    public async Task StartAsync(Action<WebApplication> map, Action<WebApplicationBuilder>? configure = null)
    {
        await using var connection = await Database.OpenConnectionAsync();
        await connection.ExecuteAsync(
            "CREATE TABLE IF NOT EXISTS line (cart int, item varchar(20), n int, PRIMARY KEY (cart, item))");
        var builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(o => o.Listen(IPAddress.Loopback, 0));
        builder.AddGrainKeeperClient(configure: s => (s.Servers, s.ConnectAtStart) = (servers, servers.Length > 0));
        builder.Services.AddRouting().AddHttpContextAccessor().AddScoped<Cart>().AddMvcCore()
            .ConfigureApplicationPartManager(parts => parts.FeatureProviders.Add(new Controllers()));
        _ = kind == StoreKind.Postgres
            ? builder.Services.AddDbContext<CartStore>(Configure)
            : builder.Services.AddDbContextPool<CartStore>(Configure, poolSize: 2);
        builder.Services.AddHttpClient("own", http => http.BaseAddress = new(App.Urls.Single()))
            .ConfigurePrimaryHttpMessageHandler(() => new SocketsHttpHandler { UseProxy = false })
            .AddGrainKeeperTransactionHandler();
        configure?.Invoke(builder);
        map(App = builder.Build());
        await App.StartAsync();

        // The branches must finish by themselves, so the host prepares without a worker.
        Keeper.Workers.StartWorkers = null;
        Http = App.Urls.Count == 0 ? null! : App.Services.GetRequiredService<IHttpClientFactory>().CreateClient("own");
    }

    // EF Core throws if it caches more than 20 configurations in one process.
    public void Configure(DbContextOptionsBuilder options) => (kind switch
    {
        StoreKind.Postgres => options.UseNpgsql(shop.Stock, o => o.EnableRetryOnFailure()),
        StoreKind.PooledPostgres => options.UseNpgsql(shop.Stock.ConnectionString + ";Password=secret"),
        _ => options.UseMySql(
            shop.MySql.TextOf("stock") + ";IgnoreCommandTransaction=true",
            ServerVersion.AutoDetect(shop.MySql.TextOf("stock")),
            o => o.EnableRetryOnFailure()),
    }).UseGrainKeeperTransactions().UseLockGuard().EnableServiceProviderCaching(false);

    public async Task<int> CreateCartAsync()
    {
        var cart = shop.NextOrder();
        await using var connection = await Database.OpenConnectionAsync();
        await connection.ExecuteAsync($"INSERT INTO line VALUES ({cart}, 'old', 1)");
        return cart;
    }

    /// <summary>Returns the committed lines of a cart, when all branches have ended.</summary>
    public async Task<string> ReadAsync(int cart)
    {
        await Keeper.Branches.Idle;
        await using var connection = await Database.OpenConnectionAsync();
        return string.Join(' ', await connection.QueryAsync<string>(
            $"SELECT concat(item, '=', n) FROM line WHERE cart = {cart} ORDER BY item"));
    }

    /// <summary>Returns the status, some headers and the body of the response, and the cart's lines.</summary>
    /// <param name="path">The endpoint.</param>
    /// <param name="commits">Whether the transaction commits; null for a request without one.</param>
    public async Task<(string Response, string Lines)> PostAsync(string path, bool? commits)
    {
        var cart = await CreateCartAsync();
        string response;
        await using (var transaction = await Keeper.Transactions.BeginAsync())
        {
            response = await (commits is null ? SendAsync() : transaction.CallAsync(SendAsync));
            await (commits == true ? transaction.CommitOrThrowAsync() : Task.CompletedTask);
        }

        return (response, await ReadAsync(cart));

        async Task<string> SendAsync()
        {
            using var body = new StringContent("""{"item":"sent","n":7}""", null, "application/json");
            using var sent = await Http.PostAsync($"{path}?cart={cart}", body);
            object?[] parts =
            [
                (int)sent.StatusCode, await sent.Content.ReadAsStringAsync(), sent.Content.Headers.ContentType,
                sent.Headers.Location, sent.Headers.ETag,
            ];
            return string.Join(' ', parts).Trim();
        }
    }

    public ValueTask DisposeAsync() => App?.DisposeAsync() ?? default;

    // The controller is internal, so that the hosts of other tests do not find it.
    private sealed class Controllers : IApplicationFeatureProvider<ControllerFeature>
    {
        public void PopulateFeature(IEnumerable<ApplicationPart> parts, ControllerFeature feature)
        {
            feature.Controllers.Clear();
            feature.Controllers.Add(typeof(CartController).GetTypeInfo());
        }
    }
}

/// <summary>A row of the table <c>line</c>.</summary>
public sealed class CartLine
{
    public int Cart { get; set; }

    public string Item { get; set; } = string.Empty;

    public int N { get; set; }
}

/// <summary>The context of <see cref="JoiningService"/>.</summary>
public sealed class CartStore(DbContextOptions<CartStore> options) : DbContext(options)
{
    internal static void Map(ModelBuilder modelBuilder)
    {
        var line = modelBuilder.Entity<CartLine>().ToTable("line");
        line.HasKey(l => new { l.Cart, l.Item });
        line.Property(l => l.Cart).HasColumnName("cart");
        line.Property(l => l.Item).HasColumnName("item");
        line.Property(l => l.N).HasColumnName("n").IsConcurrencyToken();
    }

    protected override void OnModelCreating(ModelBuilder modelBuilder) => Map(modelBuilder);
}

/// <summary>The repository of a request's cart.</summary>
public sealed class Cart(CartStore store, IHttpContextAccessor request)
{
    public int Id { get; } = int.Parse(request.HttpContext!.Request.Query["cart"]!, provider: null);

    public CartStore Store => store;

    public IQueryable<CartLine> Lines => store.Set<CartLine>().Where(l => l.Cart == Id).OrderBy(l => l.Item);

    public CartLine Add(string item, int n = 1) => store.Add(new CartLine { Cart = Id, Item = item, N = n }).Entity;

    public Task<int> SaveAsync(string item, int n = 1)
    {
        Add(item, n);
        return store.SaveChangesAsync();
    }
}

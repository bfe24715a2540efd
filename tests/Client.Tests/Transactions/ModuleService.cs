using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.EntityFrameworkCore;
using Microsoft.Extensions.DependencyInjection;
using MySqlConnector;
using Npgsql;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>What runs the command of a <see cref="ModuleService"/>.</summary>
public enum CommandWork
{
    Behaviour,
    Begins,
    Called,

    /// <summary>Each of the endpoint's two contexts has a branch, because their options differ.</summary>
    CalledWithTwoBranches,
}

/// <summary>A service with two modules, whose contexts have one pool. It runs a command in each kind of work.</summary>
/// <param name="shop">The databases.</param>
/// <param name="servers">The connect string.</param>
/// <param name="settings">The end of the connection string.</param>
/// <param name="isMySql">Whether it uses MySQL or MariaDB.</param>
internal sealed class ModuleService(ShopDatabases shop, string servers, string settings = "", bool isMySql = false)
    : IAsyncDisposable
{
    private readonly JoiningService _service = new(shop, servers, isMySql ? StoreKind.PooledMySql : StoreKind.Postgres);
    private readonly string _text = (isMySql ? shop.MySql.TextOf("stock") : shop.Stock.ConnectionString)
        + $";Application Name={Guid.NewGuid()};{settings}";

    /// <summary>Gets the request's contexts and cart, and returns the body of the response.</summary>
    public delegate Task<object> Command(Sales sales, Books books, int cart);

    public ITransactions Transactions => _service.Keeper.Transactions;

    /// <summary>Lets a context join the running work, as a module does.</summary>
    public static async Task<T> JoinAsync<T>(T context)
        where T : DbContext
    {
        await TransactionWork.Current!.EnlistAsync(context);
        return context;
    }

    /// <summary>Starts the service.</summary>
    /// <param name="command">The command.</param>
    /// <param name="namesBoth">Whether the work names the second context before the command.</param>
    public Task StartAsync(Command command, bool namesBoth = false) => _service.StartAsync(
        app =>
        {
            WorkStepTests.Report(app).MapPost($"{CommandWork.Behaviour}", (Sales sales, Books books, int cart) =>
                Transactions.RunAsync(
                    sales,
                    async (_, _) => await AnswerAsync(sales, namesBoth ? await JoinAsync(books) : books, cart),
                    new EnlistedWorkOptions { MaxAttempts = 1 }));
            foreach (var kind in Enum.GetValues<CommandWork>().Except([CommandWork.Behaviour]))
            {
                var endpoint = app.MapPost($"{kind}", AnswerAsync)
                    .JoinTransaction<Sales>(new() { Begins = kind == CommandWork.Begins });
                _ = kind == CommandWork.CalledWithTwoBranches
                    ? endpoint.JoinTransaction<Books>(new() { Timeout = TimeSpan.FromMinutes(1) })
                    : namesBoth ? endpoint.JoinTransaction<Books>() : null;
            }

            async Task<IResult> AnswerAsync(Sales sales, Books books, int cart) =>
                Results.Text($"{await command(sales, books, cart)}");
        },
        builder => builder.Services.AddScoped(_ => new Sales(Options())).AddScoped(_ => new Books(Options())));

    /// <summary>Returns the status and the body of the response, and the lines of a new cart.</summary>
    public async Task<(string Response, string Lines)> PostAsync(CommandWork kind)
    {
        var cart = await _service.CreateCartAsync();
        return (await SendAsync(kind, cart), await _service.ReadAsync(cart));
    }

    /// <summary>Returns the status and the body. A caller's transaction commits after a success.</summary>
    public async Task<string> SendAsync(CommandWork kind, int cart)
    {
        if (kind is CommandWork.Behaviour or CommandWork.Begins)
        {
            return await RequestAsync();
        }

        await using var transaction = await Transactions.BeginAsync();
        var answer = await transaction.CallAsync(RequestAsync);
        await (answer is ['2', ..] ? transaction.CommitAsync() : Task.CompletedTask);
        return answer;

        async Task<string> RequestAsync()
        {
            using var response = await _service.Http.PostAsync($"{kind}?cart={cart}", null);
            return $"{(int)response.StatusCode} {await response.Content.ReadAsStringAsync()}";
        }
    }

    public Task<int> CreateCartAsync() => _service.CreateCartAsync();

    public Task<string> ReadAsync(int cart) => _service.ReadAsync(cart);

    public DbContextOptions Options(bool canJoin = true)
    {
        var options = isMySql
            ? new DbContextOptionsBuilder().UseMySql(_text, new MariaDbServerVersion("10.11.0"))
            : new DbContextOptionsBuilder().UseNpgsql(_text);
        return (canJoin ? options.UseGrainKeeperTransactions() : options).EnableServiceProviderCaching(false).Options;
    }

    public async ValueTask DisposeAsync()
    {
        await _service.DisposeAsync();
        if (isMySql)
        {
            await using var pooled = new MySqlConnection(_text);
            await MySqlConnection.ClearPoolAsync(pooled);
        }
        else
        {
            await using var pooled = new NpgsqlConnection(_text);
            NpgsqlConnection.ClearPool(pooled);
        }
    }
}

/// <summary>The context of a module, with the table <c>line</c>.</summary>
internal abstract class ModuleContext(DbContextOptions options) : DbContext(options)
{
    public CartLine Add(int cart, string item) => Add(new CartLine { Cart = cart, Item = item, N = 1 }).Entity;

    public Task<int> SaveAsync(int cart, string item)
    {
        Add(cart, item);
        return SaveChangesAsync();
    }

    public Task<int> CountAsync(int cart) => Set<CartLine>().CountAsync(line => line.Cart == cart);

    protected override void OnModelCreating(ModelBuilder modelBuilder) => CartStore.Map(modelBuilder);
}

internal sealed class Sales(DbContextOptions options) : ModuleContext(options);

internal sealed class Books(DbContextOptions options) : ModuleContext(options);

using System.Data;
using System.Data.Common;
using System.Text.Json;
using GrainKeeper.Client;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Simulation.Library;

/// <summary>A process that calls, and is an instance of each service.</summary>
internal interface ICartProcess
{
    GrainKeeperClient Client { get; }

    bool IsDead { get; }

    /// <summary>Starts work on its thread pool.</summary>
    void Run(Func<Task> work);

    void Die();
}

/// <summary>
/// The services <c>stock</c> and <c>audit</c>, which the first one calls, and the requests to them. These pass the
/// library's handler and its <see cref="CartHost"/>. The endpoints join by <c>JoinTransaction</c>, or by a callback.
/// </summary>
/// <param name="carts">The callers, with the processes and databases.</param>
/// <param name="loop">The clock.</param>
/// <param name="random">Random numbers.</param>
internal sealed class CartServices(Carts carts, EventLoop loop, SimRandom random)
{
    public const string Shop = "shop";
    public const string Stock = "stock";
    public const string Audit = "audit";

    /// <summary>The database of a resource without savepoints.</summary>
    public const string Files = "files";

    private readonly List<(CartConnection Connection, ICartProcess Process)> _connections = [];
    private readonly Dictionary<(ICartProcess, string), CartHost> _hosts = [];

    /// <summary>The connections that living processes have not closed.</summary>
    public IEnumerable<string> Open =>
        from each in _connections
        where each.Connection.State == ConnectionState.Open && !each.Process.IsDead
        select $"a connection of {each.Connection.Session.Cart.Name} to {each.Connection.Database}";

    /// <summary>Makes a call with up to two requests. Returns null if it has failed.</summary>
    /// <remarks>A work may send them without <c>CallAsync</c>, and then fails with them.</remarks>
    public async Task<CartReply?> CallAsync(TransactionBuilder caller, CartCall call)
    {
        if (TransactionWork.Current is not null && call.Cart.Meets(random, 0.3))
        {
            return await SendAsync();
        }

        CartReply? reply = null;
        await carts.TryAsync(call.Cart, async () => reply = await caller.CallAsync(SendAsync));
        return reply;

        async Task<CartReply> SendAsync()
        {
            var answer = await RequestAsync(call) ?? await RequestAsync(call)
                ?? throw new IOException("the service does not answer");
            return random.Chance(0.05) ? throw new IOException("the caller rejects the response") : answer;
        }
    }

    /// <summary>Carries a command of a database, or its answer.</summary>
    public async Task TravelAsync(Cart cart, ICartProcess process)
    {
        // All other participants wait for the commit of a last database, so that has many faults.
        var (delay, death, loss) = cart.IsCommittingLast ? (0.15, 0.03, 0.1) : (0.02, 0.001, 0.002);
        var longest = cart.IsCommittingLast ? 5_000 : 300;
        await ProgramContext.DelayAsync(random.Below(cart.Meets(random, delay) ? longest : 4), default);
        if (carts.IsFaulty() && cart.Meets(random, death))
        {
            process.Die();
            await new TaskCompletionSource().Task;
        }

        _ = cart.Meets(random, loss) ? throw new IOException("the connection broke") : 0;
    }

    /// <summary>Returns a closed connection, which must be closed again at the end.</summary>
    /// <param name="process">Its process.</param>
    /// <param name="database">The name of its database.</param>
    /// <param name="begin">Returns the cart of each transaction that it begins.</param>
    public CartConnection Connect(ICartProcess process, string database, Func<Cart> begin)
    {
        var created = new CartConnection(carts.Databases[database], begin, cart => TravelAsync(cart, process));
        _connections.Add((created, process));
        return created;
    }

    public CartHost HostOf(ICartProcess process, string service) =>
        _hosts.GetValueOrDefault((process, service)) ?? (_hosts[(process, service)] = new(process, service));

    /// <summary>Runs one copy of a call's request, on the thread pool of a process.</summary>
    public Task ServeAsync(
        ICartProcess process,
        CartCall call,
        (string, string)[] headers,
        Action<MemoryExchange> respond,
        CancellationToken aborted)
    {
        var (cart, service) = (call.Cart, call.Service);
        var options = new BranchOptions
        {
            Timeout = TimeSpan.FromSeconds(cart.Meets(random, 0.05) ? 0.3 : cart.IsMild ? 120 : 10),
        };

        // One endpoint of the stock lacks the option.
        options = service == Audit ? options with { Continues = cart.AuditContinues }
            : cart.Meets(random, 0.06) ? options
            : options with { Continues = true };
        var endpoint = cart.HasContexts
            ? CartHost.Map(http => RunWithContextAsync(http, call, process), options)
            : CartHost.Map(http => RunCallbackAsync(http, call, process, options), null);
        return carts.TryAsync(cart, () => HostOf(process, service).ServeAsync(endpoint, headers, Respond, aborted));

        void Respond(MemoryExchange exchange)
        {
            carts.Check(cart, exchange.Failure);
            respond(exchange);
        }
    }

    private static Task AnswerAsync(HttpContext http, CartReply? reply)
    {
        http.Response.StatusCode = reply is null ? StatusCodes.Status409Conflict : StatusCodes.Status200OK;
        return http.Response.Body.WriteAsync(JsonSerializer.SerializeToUtf8Bytes(reply)).AsTask();
    }

    private async Task<CartReply?> RequestAsync(CartCall call)
    {
        using var http = new HttpMessageInvoker(new TransactionHandler(call.Service == Audit ? Stock : Shop)
        {
            InnerHandler = new CartNetwork(carts, loop, random, call),
        });
        using var request = new HttpRequestMessage(HttpMethod.Post, $"http://{call.Service}.invalid/");
        try
        {
            using var response = await http.SendAsync(request, default);
            var body = await response.EnsureSuccessStatusCode().Content.ReadAsByteArrayAsync();
            return JsonSerializer.Deserialize<CartReply>(body);
        }
        catch (HttpRequestException)
        {
            return null;
        }
    }

    private async Task RunWithContextAsync(HttpContext http, CartCall call, ICartProcess process)
    {
        var context = http.RequestServices.GetRequiredService<CartContext>();
        var session =
            await context.OpenAsync(() => Connect(process, call.Service, () => call.Cart), http.RequestAborted);
        await AnswerAsync(http, await WorkAsync(context.Transaction, session, call, process));
    }

    private async Task RunCallbackAsync(HttpContext http, CartCall call, ICartProcess process, BranchOptions options)
    {
        CartSession? used = null;
        var result = await http.JoinTransactionAsync(new BranchDatabase<DbConnection>(Create), RunAsync, options);
        if (options.Continues && result is CartReply)
        {
            // A lazy result reads on the connection while the response is written.
            await used!.ExecuteAsync("SELECT").EndedOnPool();
        }

        // An endpoint may still fail after its branch has voted.
        await AnswerAsync(http, random.Chance(0.02) ? null : result as CartReply);

        Task<(DbConnection, EnlistedRun)> Create(CancellationToken token)
        {
            var created = Connect(process, call.Service, () => call.Cart);
            return Task.FromResult(((DbConnection)created, created.CreateRun()));
        }

        async Task<object> RunAsync(TransactionBuilder branch, DbConnection connection, CancellationToken token) =>
            await WorkAsync(branch, used = ((CartConnection)connection).Session, call, process)
            ?? (object)TypedResults.Conflict();
    }

    /// <summary>Returns null if it refuses by its status.</summary>
    private async Task<CartReply?> WorkAsync(
        TransactionBuilder branch, CartSession session, CartCall call, ICartProcess process)
    {
        var (cart, row) = (call.Cart, call.IsForbidden ? Cart.Forbidden : call.Cart.NextRow(call.Service));
        var seen = await session.InsertAsync(row);
        var reply = new CartReply([row], seen) { Missed = [.. call.Earlier.Except(seen)] };
        if (random.Chance(0.3))
        {
            branch.AfterCommit(_ =>
            {
                cart.NoteAction(row);
                return Task.CompletedTask;
            });
        }

        if (call.Service == Stock && cart.Meets(random, 0.08))
        {
            var (files, file) =
                (new CartSession(carts.Databases[Files], cart, () => TravelAsync(cart, process)), cart.NextRow(Files));
            files.Rows.Add(file);
            branch.Enlist(files);
            reply = reply with { Rows = [.. reply.Rows, file] };
        }

        if (call.Service == Stock && random.Chance(0.25)
            && await CallAsync(branch, new(cart, Audit, call.Instance + 1, [])) is { } audit)
        {
            reply = reply with { Rows = [.. reply.Rows, .. audit.Rows], Seen = [.. seen, .. audit.Seen] };
        }

        // The work may catch the error of a statement, after which its transaction cannot continue.
        await (random.Chance(0.05) ? session.ExecuteAsync("FAIL") : Task.CompletedTask).EndedOnPool();
        return !random.Chance(0.08) ? reply : random.Chance(0.5) ? null : throw new IOException("the service refuses");
    }
}

/// <summary>What a caller asks of a service.</summary>
/// <param name="Cart">The transaction.</param>
/// <param name="Service">The service, whose database has the same name.</param>
/// <param name="Instance">The instance that the load balancer usually chooses.</param>
/// <param name="Earlier">The rows that the call must see.</param>
internal sealed record CartCall(Cart Cart, string Service, int Instance, string[] Earlier)
{
    /// <summary>Whether it writes <see cref="Cart.Forbidden"/>.</summary>
    public bool IsForbidden { get; init; }
}

using System.Data;
using System.Data.Common;
using GrainKeeper.Client;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Transactions;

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
/// The services <c>stock</c> and <c>audit</c>, which the first one calls, and the requests to them. It replaces HTTP,
/// and uses the library as <c>TransactionHandler</c> and <c>HttpBranches</c> do.
/// </summary>
/// <param name="carts">The callers, with the processes and databases.</param>
/// <param name="loop">The clock.</param>
/// <param name="random">Random numbers.</param>
internal sealed class CartServices(Carts carts, EventLoop loop, SimRandom random)
{
    public const string Stock = "stock";
    public const string Audit = "audit";

    /// <summary>The database of a resource without savepoints.</summary>
    public const string Files = "files";

    private const long Millisecond = EventLoop.Millisecond;

    private readonly List<(CartConnection Connection, ICartProcess Process)> _connections = [];

    /// <summary>The connections that living processes have not closed.</summary>
    public IEnumerable<string> Open =>
        from each in _connections
        where each.Connection.State == ConnectionState.Open && !each.Process.IsDead
        select $"a connection of {each.Connection.Session.Cart.Name} to {each.Connection.Database}";

    /// <summary>Makes a call with up to two requests. Returns null if it has failed.</summary>
    public async Task<CartReply?> CallAsync(TransactionBuilder caller, CartCall call)
    {
        CartReply? reply = null;
        await carts.TryAsync(call.Cart, async () => reply = await caller.RunCallAsync(SendAsync, default));
        return reply;

        async Task<CartReply> SendAsync(ServiceCall own)
        {
            var answer = await RequestAsync(own, call) ?? await RequestAsync(own, call)
                ?? throw new IOException("the service does not answer");
            return random.Chance(0.05) ? throw new IOException("the caller rejects the response") : answer;
        }
    }

    /// <summary>Carries a command of a database, or its answer.</summary>
    public async Task TravelAsync(Cart cart, ICartProcess process)
    {
        await ProgramContext.DelayAsync(random.Below(Meets(cart, 0.02) ? 300 : 4), default);
        if (carts.IsFaulty() && Meets(cart, 0.001))
        {
            process.Die();
            await new TaskCompletionSource().Task;
        }

        _ = Meets(cart, 0.002) ? throw new IOException("the connection broke") : 0;
    }

    /// <summary>Whether a cart meets a failure that may abort it.</summary>
    private bool Meets(Cart cart, double chance) => !cart.IsMild && random.Chance(chance);

    private async Task<CartReply?> RequestAsync(ServiceCall own, CartCall call)
    {
        var (number, header) = await own.Calls.BeginRequestAsync(call.Service == Audit ? Stock : "shop", default);
        var hasVotes = false;
        try
        {
            // A handler below the library's may repeat the request, with its number.
            var response = await ExchangeAsync(own.Token.ToString(), header, call)
                ?? (random.Chance(0.5) ? await ExchangeAsync(own.Token.ToString(), header, call) : null);
            if (response?.Reply is null)
            {
                (response?.Failure == JoinFailure.Misdirected ? own.Calls : null)?.NoteMisdirected();
                return null;
            }

            var votes = own.Accept(response.Vote, number, response.Keys);
            hasVotes = true;
            if (random.Chance(0.05))
            {
                // The body of the response is cut off.
                own.Withdraw(votes);
                return null;
            }

            return response.Reply;
        }
        finally
        {
            (hasVotes ? null : own.Calls)?.Fail(number);
        }
    }

    /// <summary>Returns the first response to a request and its hedge; null if none arrives in time.</summary>
    private async Task<Response?> ExchangeAsync(string token, string header, CartCall call)
    {
        var (cart, first) = (call.Cart, new TaskCompletionSource<Response?>());
        var isHedged = random.Chance(0.1);
        loop.After((cart.IsMild && call.Service == Stock ? 4_000 : 600) * Millisecond, () => first.TrySetResult(null));
        for (var copies = isHedged ? 2 : 1; copies > 0; copies--)
        {
            var instance = Meets(cart, 0.04) ? call.Instance + 1 : call.Instance;
            var aborted = new CancellationTokenSource();
            var isLost = !(isHedged && cart.IsMild) && random.Chance(0.1);
            Carry(cart, () =>
            {
                var service = carts.Instance(instance);
                service.Run(() => ServeAsync(service, new(token, header, call, aborted.Token), response =>
                    Carry(cart, () => first.TrySetResult(isLost ? null : response))));
                if (!Meets(cart, 0.3))
                {
                    service.Run(CancelAsync);
                }

                async Task CancelAsync()
                {
                    await first.Task;
                    Carry(cart, () => service.Run(() => ProgramContext.CancelAsync(aborted)));
                }
            });
        }

        var response = await first.Task;

        // In a mild cart, no copy arrives after the next request.
        await ProgramContext.DelayAsync(cart.IsMild ? 15 : 0, default);
        return response;
    }

    private void Carry(Cart cart, Action arrive)
    {
        if (!Meets(cart, 0.01))
        {
            loop.After(random.Between(0, (Meets(cart, 0.04) ? 1_500 : 3) * Millisecond), arrive);
        }
    }

    private async Task ServeAsync(ICartProcess process, Request request, Action<Response> respond)
    {
        var (cart, service) = (request.Call.Cart, request.Call.Service);
        var incoming = new IncomingRequest(request.Header, service, new object()) { EndsWithWork = random.Chance(0.5) };
        var options = new BranchOptions
        {
            Request = incoming, Timeout = TimeSpan.FromSeconds(Meets(cart, 0.05) ? 0.3 : cart.IsMild ? 120 : 10),
        };

        // One endpoint of the stock lacks the option.
        options = service == Audit ? options with { Continues = cart.AuditContinues }
            : Meets(cart, 0.06) ? options
            : options with { Continues = true };
        CartSession? used = null;
        Response response = new(null);
        await carts.TryAsync(cart, async () =>
        {
            try
            {
                var branch = await process.Client.Transactions.JoinAsync(
                    request.Token, new BranchDatabase<DbConnection>(Create), RunAsync, options, request.Aborted);
                if (branch.EndTurn is { } endTurn)
                {
                    // A lazy result reads on the connection while the response is written.
                    await used!.ExecuteAsync("SELECT").EndedOnPool();
                    endTurn();
                }

                response = new(branch.Result, branch.Vote, string.Join(',', incoming.Keys));
            }
            catch (JoinFailedException e)
            {
                response = new(null, Failure: e.Reason);
                throw;
            }
        });
        respond(response);

        Task<(DbConnection, EnlistedRun)> Create(CancellationToken token)
        {
            var created = new CartConnection(carts.Databases[service], cart, () => TravelAsync(cart, process));
            _connections.Add((created, process));
            return Task.FromResult(((DbConnection)created, created.CreateRun()));
        }

        Task<CartReply> RunAsync(TransactionBuilder branch, DbConnection connection, CancellationToken token) =>
            WorkAsync(branch, used = ((CartConnection)connection).Session, request.Call, process);
    }

    private async Task<CartReply> WorkAsync(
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

        if (call.Service == Stock && Meets(cart, 0.08))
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
        return random.Chance(0.08) ? throw new IOException("the service refuses") : reply;
    }

    private sealed record Request(string Token, string Header, CartCall Call, CancellationToken Aborted);

    private sealed record Response(
        CartReply? Reply, string Vote = "", string? Keys = null, JoinFailure? Failure = null);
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

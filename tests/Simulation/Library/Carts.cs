using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Transactions;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Callers fill carts by several calls to a service with <c>Continues</c>, and commit them: by hand, by
/// <c>RunAsync</c>, or in an endpoint with <c>Begins</c>. The library's hosts run on both sides. Calls fail, overlap or
/// reach another instance. Their messages are lost, late, repeated or hedged.
/// </summary>
internal sealed class Carts
{
    /// <summary>The database of the callers.</summary>
    public const string Orders = "orders";

    private static readonly TransactionSettings Settings = new() { Timeout = TimeSpan.FromSeconds(3) };

    private readonly EventLoop _loop;
    private readonly Trace _trace;
    private readonly SimRandom _random;

    public Carts(EventLoop loop, Trace trace, SimRandom random, Func<bool> isReachable)
    {
        (_loop, _trace, _random, Services) = (loop, trace, random, new(this, loop, random.Fork()));
        foreach (var name in (string[])[Orders, CartServices.Stock, CartServices.Audit, CartServices.Files])
        {
            Databases[name] = new(name, loop) { IsReachable = isReachable };
        }
    }

    /// <summary>Returns the running process for any number.</summary>
    public required Func<int, ICartProcess> Instance { get; init; }

    /// <summary>Whether processes may die.</summary>
    public required Func<bool> IsFaulty { get; init; }

    /// <summary>Whether the servers issue tickets. Otherwise all callers commit by hand.</summary>
    public bool HasTickets { get; init; }

    /// <inheritdoc cref="Cart.IsExcused"/>
    public Func<Cart, bool> IsExcused { get; init; } = _ => false;

    /// <summary>Precedes each commit.</summary>
    public Func<Task> Committing { get; init; } = () => Task.CompletedTask;

    public SortedDictionary<string, CartDatabase> Databases { get; } = new(StringComparer.Ordinal);

    public List<Cart> All { get; } = [];

    /// <summary>The number of callers that have not returned, or have died.</summary>
    public int Running { get; private set; }

    public CartServices Services { get; }

    /// <summary>Runs one caller, on the thread pool of its process.</summary>
    /// <param name="process">The caller.</param>
    /// <param name="isMild">See <see cref="Cart.IsMild"/>. Servers and processes must have no faults then.</param>
    public async Task RunAsync(ICartProcess process, bool isMild)
    {
        var cart = Add(isMild);
        Running++;
        await TryAsync(cart, () => (HasTickets ? _random.Below(3) : 0) switch
        {
            0 => CommitByHandAsync(cart, process),
            1 => RunAsWorkAsync(cart, process),
            _ => RunAsEndpointAsync(cart, process),
        });
        cart.Require(!isMild || cart.Outcome is not null, "a cart ends without a fault", "its caller has failed");
        Running--;
    }

    /// <summary>Runs a step of a program, which may fail only as documented.</summary>
    public async Task TryAsync(Cart cart, Func<Task> step) => Check(cart, await FailureOfAsync(step));

    /// <summary>Requires that a step has succeeded, or has failed as documented.</summary>
    public void Check(Cart cart, Exception? failure)
    {
        if (failure is { } e)
        {
            _trace.Write(cart.Name, $"{e.Message}");
            var isExpected = e is GrainKeeperException or IOException or OperationCanceledException
                or ObjectDisposedException || (e is InvalidOperationException && e.Message.Contains("has ended"));
            cart.Require(isExpected, "calls fail only as documented", isExpected ? e.Message : $"{e}");
        }
    }

    private static async Task<Exception?> FailureOfAsync(Func<Task> step)
    {
        try
        {
            await step();
            return null;
        }
        catch (Exception e)
        {
            return e;
        }
    }

    private Cart Add(bool isMild)
    {
        All.Add(new($"cart {All.Count + 1}", _loop)
        {
            IsMild = isMild, AuditContinues = _random.Chance(0.5), HasContexts = _random.Chance(0.5),
            IsExcused = IsExcused,
        });
        return All[^1];
    }

    private async Task CommitByHandAsync(Cart cart, ICartProcess process)
    {
        var ticket = new TransactionTicket($"root:1:{All.Count}", [], 0, []);
        await using var transaction =
            new TransactionBuilder((TransactionClient)process.Client.Transactions, Settings, ticket);
        CartSession? own = null;
        if (_random.Chance(0.7))
        {
            Task TravelAsync() => Services.TravelAsync(cart, process);
            var orders = Databases[Orders];
            own = orders is CartLastDatabase
                ? new LastCartSession(orders, cart, TravelAsync)
                : new CartSession(orders, cart, TravelAsync);
            transaction.Enlist(own);
        }

        if (await FillAsync(cart, transaction, own))
        {
            var outcome = await transaction.TryCommitAsync();
            bool? hasCommitted = outcome is TransactionOutcome.InDoubt ? null : outcome is TransactionOutcome.Committed;
            End(cart, hasCommitted, outcome as TransactionOutcome.Aborted);
        }
    }

    /// <summary>Each attempt is a cart of its own, so a repeated one must not commit.</summary>
    private async Task RunAsWorkAsync(Cart cart, ICartProcess process)
    {
        var attempts = 0;
        await using var connection = Services.Connect(process, Orders, Begin);
        var run = connection.CreateRun(new() { MaxAttempts = 3, Settings = Settings });
        var failure = await FailureOfAsync(
            () => run.RunAsync(process.Client.Transactions, NoGrains.Instance, WorkAsync, default));
        Check(cart, failure);
        End(cart, failure);

        Cart Begin()
        {
            if (attempts++ > 0)
            {
                End(cart, hasCommitted: false, aborted: null);
                cart = Add(cart.IsMild);
            }

            return cart;
        }

        async Task WorkAsync(TransactionBuilder transaction, CancellationToken token) =>
            _ = await FillAsync(cart, transaction, connection.Session) ? 0 : throw new IOException("it is cancelled");
    }

    /// <summary>The client learns the outcome only from the status.</summary>
    private async Task RunAsEndpointAsync(Cart cart, ICartProcess process)
    {
        var limit = TimeSpan.FromSeconds(cart.IsMild ? 120 : _random.Pick([0.3, 3, 3]));
        var success = _random.Pick([StatusCodes.Status200OK, StatusCodes.Status303SeeOther]);
        using var aborted = new CancellationTokenSource();
        if (cart.Meets(_random, 0.1))
        {
            ProgramContext.CancelAfter(aborted, TimeSpan.FromMilliseconds(_random.Below(300)));
        }

        var endpoint = CartHost.Map(WorkAsync, new() { Begins = true, Timeout = limit });
        await Services.HostOf(process, CartServices.Shop).ServeAsync(endpoint, [], Respond, aborted.Token);

        async Task WorkAsync(HttpContext http)
        {
            var context = http.RequestServices.GetRequiredService<CartContext>();
            var own = await context.OpenAsync(() => Services.Connect(process, Orders, () => cart), http.RequestAborted);
            var isWanted = await FillAsync(cart, context.Transaction, own);
            http.Response.StatusCode = isWanted ? success : StatusCodes.Status409Conflict;
        }

        void Respond(MemoryExchange response)
        {
            Check(cart, response.Failure);
            if (response.Failure is not null)
            {
                End(cart, response.Failure);
                return;
            }

            var isUnknown = response.StatusCode == StatusCodes.Status504GatewayTimeout;
            End(cart, isUnknown ? null : response.StatusCode == success, aborted: null);
        }
    }

    /// <summary>Writes the caller's own row, and makes its calls. Returns whether it wants to commit.</summary>
    private async Task<bool> FillAsync(Cart cart, TransactionBuilder transaction, CartSession? own)
    {
        _trace.Write(cart.Name, $"begins as {transaction.Id}");
        if (own is not null)
        {
            own.Rows.Add(cart.NextRow(Orders));
            cart.Count(new([.. own.Rows], []));
        }

        List<string> items = [];
        var instance = _random.Below(2);
        for (var steps = _random.Between(1, 4); steps > 0; steps--)
        {
            await (cart.Meets(_random, 0.15) ? Task.WhenAll(AddAsync(), AddAsync()) : AddAsync());
            await ProgramContext.DelayAsync(_random.Below(20), default);
        }

        cart.IsWanted = !cart.Meets(_random, 0.1);
        await (cart.IsWanted ? Committing() : Task.CompletedTask);
        return cart.IsWanted;

        async Task AddAsync()
        {
            var call = new CartCall(cart, CartServices.Stock, instance, [.. items])
            {
                IsForbidden = _random.Chance(0.04) && !items.Contains(Cart.Forbidden),
            };
            if (await Services.CallAsync(transaction, call) is { } reply)
            {
                _trace.Write(cart.Name, $"counts {string.Join(' ', reply.Rows)}");
                items.Add(reply.Rows[0]);
                cart.Count(reply);
            }
        }
    }

    // A work that has failed has not begun to commit.
    private void End(Cart cart, Exception? failure) => End(
        cart,
        failure is null ? true : cart.IsWanted && !failure.IsNotApplied ? null : false,
        (failure as CommitAbortedException)?.Outcome);

    private void End(Cart cart, bool? hasCommitted, TransactionOutcome.Aborted? aborted)
    {
        _trace.Write(cart.Name, $"has committed: {hasCommitted?.ToString() ?? "unknown"}");
        cart.Outcome = hasCommitted;
        var reasons = string.Join("; ", aborted?.Votes.Select(no => no.Reason) ?? []);
        if (cart.IsMild && cart.Counts(Cart.Forbidden))
        {
            var isExplained = reasons.Contains(CartSession.Violation, StringComparison.Ordinal);
            cart.Require(isExplained, "the caller learns why its branch cannot prepare", reasons);
        }
        else if (cart.IsMild)
        {
            cart.Require(cart.Outcome == true, "a cart commits despite failed calls and lost responses", reasons);
        }
    }
}

using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Simulation.Library;

/// <summary>
/// Callers fill carts by several calls to a service with <c>Continues</c>, and commit them. The library's hosts run on
/// both sides. Calls fail, overlap or reach another instance. Their messages are lost, late, repeated or hedged.
/// </summary>
internal sealed class Carts
{
    private const string Orders = "orders";

    private readonly EventLoop _loop;
    private readonly Trace _trace;
    private readonly SimRandom _random;
    private readonly CartServices _services;

    public Carts(EventLoop loop, Trace trace, SimRandom random, Func<bool> isReachable)
    {
        (_loop, _trace, _random, _services) = (loop, trace, random, new(this, loop, random.Fork()));
        foreach (var name in (string[])[Orders, CartServices.Stock, CartServices.Audit, CartServices.Files])
        {
            Databases[name] = new(name, loop) { IsReachable = isReachable };
        }
    }

    /// <summary>Returns the running process for any number.</summary>
    public required Func<int, ICartProcess> Instance { get; init; }

    /// <summary>Whether processes may die.</summary>
    public required Func<bool> IsFaulty { get; init; }

    /// <inheritdoc cref="Cart.IsExcused"/>
    public Func<Cart, bool> IsExcused { get; init; } = _ => false;

    /// <summary>Precedes each commit.</summary>
    public Func<Task> Committing { get; init; } = () => Task.CompletedTask;

    public SortedDictionary<string, CartDatabase> Databases { get; } = new(StringComparer.Ordinal);

    public List<Cart> All { get; } = [];

    /// <summary>The number of carts whose callers have not returned, or have died.</summary>
    public int Running { get; private set; }

    /// <summary>The connections that living processes have not closed.</summary>
    public IEnumerable<string> Open => _services.Open;

    /// <summary>Runs one cart, on the thread pool of its process.</summary>
    /// <param name="process">The caller.</param>
    /// <param name="isMild">See <see cref="Cart.IsMild"/>. Servers and processes must have no faults then.</param>
    public async Task RunAsync(ICartProcess process, bool isMild)
    {
        var cart = new Cart($"cart {All.Count + 1}", _loop)
        {
            IsMild = isMild, AuditContinues = _random.Chance(0.5), IsExcused = IsExcused,
        };
        All.Add(cart);
        Running++;
        await TryAsync(cart, () => FillAsync(cart, process));
        cart.Require(!isMild || cart.Outcome is not null, "a cart ends without a fault", "its caller has failed");
        Running--;
    }

    /// <summary>Runs a step of a program, which may fail only as documented.</summary>
    public async Task TryAsync(Cart cart, Func<Task> step)
    {
        try
        {
            await step();
        }
        catch (Exception e)
        {
            _trace.Write(cart.Name, $"{e.Message}");
            var isExpected = e is GrainKeeperException or IOException or OperationCanceledException
                or ObjectDisposedException || (e is InvalidOperationException && e.Message.Contains("has ended"));
            cart.Require(isExpected, "calls fail only as documented", isExpected ? e.Message : $"{e}");
        }
    }

    private async Task FillAsync(Cart cart, ICartProcess process)
    {
        var settings = new TransactionSettings { Timeout = TimeSpan.FromSeconds(3) };
        var ticket = new TransactionTicket($"root:1:{All.Count}", [], 0, []);
        await using var transaction =
            new TransactionBuilder((TransactionClient)process.Client.Transactions, settings, ticket);
        _trace.Write(cart.Name, $"begins as {transaction.Id}");
        if (_random.Chance(0.7))
        {
            var own = new CartSession(Databases[Orders], cart, () => _services.TravelAsync(cart, process));
            own.Rows.Add(cart.NextRow(Orders));
            transaction.Enlist(own);
            cart.Count(new([.. own.Rows], []));
        }

        List<string> items = [];
        var instance = _random.Below(2);
        for (var steps = _random.Between(1, 4); steps > 0; steps--)
        {
            await (!cart.IsMild && _random.Chance(0.15) ? Task.WhenAll(AddAsync(), AddAsync()) : AddAsync());
            await ProgramContext.DelayAsync(_random.Below(20), default);
        }

        if (cart.IsMild || _random.Chance(0.9))
        {
            await Committing();
            var outcome = await transaction.TryCommitAsync();
            _trace.Write(cart.Name, $"ends with {outcome.GetType().Name}");
            cart.Outcome = outcome is TransactionOutcome.InDoubt ? null : outcome is TransactionOutcome.Committed;
            CheckProgress(cart, outcome, items.Contains(Cart.Forbidden));
        }

        async Task AddAsync()
        {
            var call = new CartCall(cart, CartServices.Stock, instance, [.. items])
            {
                IsForbidden = _random.Chance(0.04) && !items.Contains(Cart.Forbidden),
            };
            if (await _services.CallAsync(transaction, call) is { } reply)
            {
                _trace.Write(cart.Name, $"counts {string.Join(' ', reply.Rows)}");
                items.Add(reply.Rows[0]);
                cart.Count(reply);
            }
        }
    }

    private static void CheckProgress(Cart cart, TransactionOutcome outcome, bool isForbidden)
    {
        var reasons = string.Join("; ", (outcome as TransactionOutcome.Aborted)?.Votes.Select(no => no.Reason) ?? []);
        if (cart.IsMild && isForbidden)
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

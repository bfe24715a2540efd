using GrainKeeper.Client.Telemetry;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// All that an asynchronous flow knows about transactions: its work, its running call, and its request. It is
/// immutable, because the tasks that a flow starts keep it. <c>WorkScopeTests</c> has the effect of each way to leave.
/// </summary>
internal sealed record WorkScope
{
    private static readonly AsyncLocal<WorkScope?> _current = new();
    private static readonly WorkScope _outside = new();

    /// <summary>That of the caller. A new value lasts until the nearest async method returns.</summary>
    public static WorkScope Current
    {
        get => _current.Value ?? _outside;
        set => _current.Value = value;
    }

    /// <summary>The last work that the flow has entered, even if it has left it, or that has ended.</summary>
    public AmbientWork? Work { get; init; }

    public WorkPlace Place { get; init; }

    /// <summary>For each transaction, the last call that the flow has begun. The innermost one is the last.</summary>
    public ServiceCall[] Calls { get; private init; } = [];

    /// <summary>
    /// Where its requests through the handler belong. By default that is the <see cref="WorkCall"/>. In
    /// <c>CallAsync</c> it is that call, and none after its end. Others stay outside of the transaction.
    /// </summary>
    public (ServiceCall? Call, bool StayOutside) Http { get; init; }

    /// <summary>The request that it serves; null outside of a web host.</summary>
    public AmbientRequest? Request { get; init; }

    /// <summary>The transactions that it runs, also without a work.</summary>
    public TransactionFlow[] Flows { get; init; } = [];

    /// <summary>Those of them that it has left.</summary>
    public TransactionFlow[] LeftFlows { get; init; } = [];

    /// <summary>Returns the scope of the steps within a call.</summary>
    public WorkScope With(ServiceCall call) =>
        this with { Calls = [.. Calls.Where(other => other.Calls != call.Calls && !other.HasEnded), call] };
}

/// <summary>Where a flow is with respect to its <see cref="WorkScope.Work"/>.</summary>
internal enum WorkPlace
{
    /// <summary>It has not entered a work in its request.</summary>
    Before,

    /// <summary>Its steps join the work, until that ends.</summary>
    Within,

    /// <summary>It runs the product's own steps, which neither join nor are refused.</summary>
    Aside,

    /// <summary>The program has left the work, and also the transaction that Orleans keeps in the flow.</summary>
    Separate,
}

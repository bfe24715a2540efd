using GrainKeeper.Client.Transactions;
using Orleans.Transactions;
using TransactionInfo = Orleans.Transactions.TransactionInfo;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// One call of a grain's method in an enlisted transaction, on the grain's side. A task that outlasts the method keeps
/// Orleans' transaction, so that alone does not show whether the method still runs. Thread-safe.
/// </summary>
internal sealed class JoinedMethod(TransactionInfo transaction, GrainTransactions grains)
{
    private readonly Lock _lock = new();
    private readonly TransactionFlow _flow = new();

    /// <summary>Whether the caller has left its method's transaction, although Orleans still has it.</summary>
    public static bool IsLeft => Current?._flow.IsLeft == true;

    /// <summary>The running method whose transaction the caller uses, or null.</summary>
    public static JoinedMethod? Running =>
        Current is { _flow: { IsLeft: false, Ended.IsCompleted: false } } method ? method : null;

    // The method may run other transactions.
    private static JoinedMethod? Current =>
        GrainScope.Current.Method is { } method && TransactionContext.GetTransactionInfo()?.TransactionId == method.Id
            ? method
            : null;

    private Guid Id => transaction.TransactionId;

    /// <summary>Runs the method, on the caller's scheduler.</summary>
    public async Task RunAsync(IIncomingGrainCallContext context)
    {
        _flow.Enter();
        GrainScope.Current = GrainScope.Current with { Method = this };
        try
        {
            await context.Invoke();
        }
        finally
        {
            lock (_lock)
            {
                _flow.End();
            }
        }
    }

    /// <summary>Makes the method's call fail, even if it catches the exception. False if it has returned.</summary>
    public bool TryFail(Exception failure)
    {
        lock (_lock)
        {
            if (_flow.Ended.IsCompleted)
            {
                return false;
            }

            transaction.RecordException(failure, grains.Exceptions);
            return true;
        }
    }
}

using System.Reflection;
using System.Runtime.ExceptionServices;
using Orleans.Serialization.Invocation;
using Orleans.Transactions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Runs a delegate like a grain's method that joins a transaction. It is never sent. Orleans has no other public way to
/// continue a transaction that it does not commit itself.
/// </summary>
internal sealed class JoinedCalls(GrainTransactions grains, Func<Task> calls)
    : TransactionTaskRequest(grains.Exceptions, grains.Services)
{
    private Exception? _thrown;

    /// <summary>Runs the calls, and adds their participants to a copy of the transaction.</summary>
    /// <returns>Why they have failed, or null.</returns>
    public async Task<Exception?> RunAsync(TransactionInfo copy)
    {
        (TransactionOption, TransactionInfo) = (TransactionOption.Join, copy);
        await Invoke();
        return _thrown ?? copy.MustAbort(grains.Exceptions);
    }

    /// <summary>Runs the calls without the caller's transaction. <c>RunTransaction</c> refuses that.</summary>
    public async Task SuppressAsync()
    {
        TransactionOption = TransactionOption.Suppress;
        await Invoke();
        if (_thrown is not null)
        {
            ExceptionDispatchInfo.Throw(_thrown);
        }
    }

    public override object GetTarget() => calls;

    public override void SetTarget(ITargetHolder holder) => throw new NotSupportedException("the target is fixed");

    public override string GetMethodName() => calls.Method.Name;

    public override string GetInterfaceName() => nameof(JoinedCalls);

    public override string GetActivityName() => nameof(JoinedCalls);

    public override Type GetInterfaceType() => typeof(JoinedCalls);

    public override MethodInfo GetMethod() => calls.Method;

    protected override async Task InvokeInner()
    {
        try
        {
            await calls();
        }
        catch (Exception e)
        {
            // Orleans would serialize it, which not every exception permits.
            _thrown = e;
        }
    }
}

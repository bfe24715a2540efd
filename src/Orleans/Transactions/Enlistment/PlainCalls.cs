using System.Collections.Concurrent;
using GrainKeeper.Client.Transactions;
using Orleans.CodeGeneration;
using Orleans.Metadata;
using Orleans.Transactions;
using TransactionInfo = Orleans.Transactions.TransactionInfo;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Refuses calls of methods with neither <c>[Transaction]</c> nor <c>[ReadOnly]</c>, in a work and in a
/// <see cref="JoinedMethod"/>. They would take effect in each attempt, and stay after an abort.
/// </summary>
internal static class PlainCalls
{
    // Its value is Orleans' id of the transaction. A new type of exception would be unknown to callers of 0.11.0.
    private const string Mark = "GrainKeeper.RefusedIn";
    private const string Contracts = "GrainKeeper.Contracts";

    // The attribute alone would only hide a write of plain state.
    private const string Remedy = "if the method changes nothing, give it [ReadOnly]. Otherwise keep the grain's state "
        + "in ITransactionalState, or call it after the commit";

    private static readonly ConcurrentDictionary<Type, bool> _isExempt = new();

    /// <summary>Throws for a plain call in a transaction, which then fails even if the caller catches that.</summary>
    public static void Check(IOutgoingGrainCallContext context)
    {
        var isInWork = JoiningTransactionClient.IsInWork;
        if ((!isInWork && JoinedMethod.Running is null) || !IsPlain(context))
        {
            return;
        }

        var step = $"the call of {context.InterfaceName}.{context.MethodName}";
        if ((RefuseInMethod(step, Remedy) ?? (isInWork ? AmbientWork.Refuse(step, Remedy) : null)) is { } refusal)
        {
            throw refusal;
        }
    }

    /// <inheritdoc cref="TransactionWork.RefuseInMethod"/>
    public static Exception? RefuseInMethod(string step, string remedy)
    {
        if (JoinedMethod.Running is not { } method)
        {
            return null;
        }

        var refusal = AmbientWork.Refuse(step, remedy);
        refusal.Data[Mark] = TransactionContext.GetRequiredTransactionInfo().Id;
        return method.TryFail(refusal) ? refusal : null;
    }

    /// <summary>Returns the refusal with which a call has failed, unless it is that of another transaction.</summary>
    public static Exception? FindRefusal(Exception failure, TransactionInfo? transaction) =>
        CallFailures.Unwrap(failure) is var cause && cause.Data[Mark] is string id && id == transaction?.Id
            ? cause
            : null;

    /// <summary>Makes the caller's work or method fail with the refusal of a grain that it has called.</summary>
    public static void PassOn(Exception refusal)
    {
        AmbientWork.Current?.Refuse(refusal);
        JoinedMethod.Running?.TryFail(refusal);
    }

    private static bool IsPlain(IOutgoingGrainCallContext context) =>
        !(context.Request is IRequest request && request.Options.HasFlag(InvokeMethodOptions.ReadOnly))
        && !_isExempt.GetOrAdd(context.Request.GetInterfaceType(), IsExempt);

    // Streams, reminders, storage and GrainKeeper's client call grains that the program cannot change.
    private static bool IsExempt(Type contract) => contract.IsAssignableTo(typeof(IGrainObserver))
        || contract.Assembly.IsDefined(typeof(FrameworkPartAttribute), inherit: false)
        || contract == typeof(IEnlistedGrain) || contract.Assembly.GetName().Name == Contracts;
}

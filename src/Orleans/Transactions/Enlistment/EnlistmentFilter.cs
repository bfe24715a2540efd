using Orleans.Serialization.Invocation;
using Orleans.Transactions;
using Orleans.Transactions.Abstractions;

namespace GrainKeeper.Orleans.Enlistment;

/// <summary>
/// Observes the grain calls of enlisted transactions: reports their locks and Orleans' votes to the states, and refuses
/// calls that would commit separately. All other calls pass unchanged.
/// </summary>
internal sealed class EnlistmentFilter : IIncomingGrainCallFilter, IOutgoingGrainCallFilter
{
    private const string Key = "grainkeeper.transaction";

    /// <summary>Sends the name of the record with all calls of the current async method.</summary>
    public static void Mark(TransactionInfo transaction, string record) =>
        RequestContext.Set(Key, transaction.Id + record);

    public Task Invoke(IIncomingGrainCallContext context) =>
        context.Request is TransactionRequestBase { TransactionInfo: { } info } && FindRecord(info) is { } record
            && context.TargetContext.GetComponent<StateDrivers>() is { } states
            ? InvokeAndWatchAsync(context, states, info, record)
            : context.Invoke();

    public Task Invoke(IOutgoingGrainCallContext context)
    {
        if (context.Request is not TransactionRequestBase request)
        {
            return context.Invoke();
        }

        if (request.TransactionOption == TransactionOption.Create
            && FindRecord(TransactionContext.GetTransactionInfo()) is not null)
        {
            throw new NotSupportedException(
                $"{context.InterfaceName}.{context.MethodName} has TransactionOption.Create, so it would commit "
                + "separately: use CreateOrJoin, or call it outside of EnlistAsync");
        }

        if (request.GetInterfaceType() != typeof(ITransactionManagerExtension)
            || EnlistedStateDriver.FindRecord(request.GetArgument(0) as string) is null)
        {
            return context.Invoke();
        }

        // The manager exists only as a name. Pings need no answer, because the state reads its record itself.
        if (context.MethodName == nameof(ITransactionManagerExtension.Prepared))
        {
            var voter = (ParticipantId)request.GetArgument(3)!;
            context.SourceContext?.GetComponent<StateDrivers>()?[voter.Name]
                .OnVote((Guid)request.GetArgument(1)!, (TransactionalStatus)request.GetArgument(4)!);
        }

        context.Response = Response.Completed;
        return Task.CompletedTask;
    }

    // The request context also reaches other transactions, which the calls start.
    private static string? FindRecord(TransactionInfo? transaction) =>
        RequestContext.Get(Key) is string mark && transaction?.Id is { } id
            && mark.StartsWith(id, StringComparison.Ordinal)
            ? mark[id.Length..]
            : null;

    private static async Task InvokeAndWatchAsync(
        IIncomingGrainCallContext context, StateDrivers states, TransactionInfo info, string record)
    {
        var since = Environment.TickCount64;
        try
        {
            await context.Invoke();
        }
        finally
        {
            foreach (var (name, state) in states)
            {
                if (info.Participants.ContainsKey(new(name, context.TargetContext.GrainReference, default)))
                {
                    state.OnLocked(info.TransactionId, record, since);
                }
            }
        }
    }
}

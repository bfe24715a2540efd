using System.Runtime.CompilerServices;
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

    // Unlike the request context, it does not reach the called grains.
    private static readonly AsyncLocal<StrongBox<Guid?>> Running = new();

    /// <summary>Runs an enlisted transaction's calls, and sends the name of its record with them.</summary>
    public static async Task RunMarkedAsync(TransactionInfo transaction, string record, Func<Task> calls)
    {
        RequestContext.Set(Key, transaction.Id + record);
        var running = Running.Value = new(transaction.TransactionId);
        try
        {
            await calls();
        }
        finally
        {
            running.Value = null;
        }
    }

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

        if (request.TransactionOption != TransactionOption.Suppress && Running.Value?.Value is { } enlisted
            && TransactionContext.GetTransactionInfo() is { } ambient && ambient.TransactionId != enlisted)
        {
            throw new NotSupportedException(
                "RunTransaction with TransactionOption.Create would commit separately: use CreateOrJoin, or call it "
                + "outside of EnlistAsync");
        }

        if (request.GetInterfaceType() != typeof(ITransactionManagerExtension)
            || EnlistedStateDriver.FindRecord(request.GetArgument(0) as string) is not { } record)
        {
            return context.Invoke();
        }

        // The manager exists only as a name, and the state reads its record itself.
        var (id, sender) = ((Guid)request.GetArgument(1)!, (ParticipantId)request.GetArgument(3)!);
        var state = context.SourceContext?.GetComponent<StateDrivers>()?[sender.Name];
        if (context.MethodName == nameof(ITransactionManagerExtension.Prepared))
        {
            state?.OnVote(id, (TransactionalStatus)request.GetArgument(4)!);
        }
        else
        {
            state?.OnPing(id, record, (DateTime)request.GetArgument(2)!);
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
